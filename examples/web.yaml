# A web server with a published port and a named volume. The volume outlives the workload.
apiVersion: bargee/v1
kind: Workload
metadata:
  name: web
  application: demo               # workloads in an application share a network and volumes
  labels: {tier: front}           # copied to the container
spec:
  image: localtest/busybox:1      # built locally by scripts/engines.sh, not pulled
  command: [httpd, -f, -p, "8080", -h, /www]
  ports: ["127.0.0.1:18080:8080"] # localhost only: curl http://127.0.0.1:18080
  volumes: ["pages:/www"]         # named bargee-demo.pages in the engine
  # httpd ignores SIGTERM as PID 1, so keep the grace period short.
  stop: {grace: 1s}
