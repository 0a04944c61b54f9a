# A web server on one node, and a client on every node with the label role=kiosk. The clients start
# only once the server is healthy. Deploy with: bargee deploy --cluster -f examples/cluster/
apiVersion: bargee/v1
kind: Workload
metadata:
  name: server
  application: site
spec:
  placement: {node: node-1}
  image: localtest/busybox:1
  command:
    - sh
    - -c
    - echo "Hello from $BARGEE_NODE" >/tmp/index.html; exec httpd -f -p 127.0.0.1:18090 -h /tmp
  # Application networks do not span nodes. The quick start's nodes share one host.
  network: host
  healthCheck: {test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:18090"], interval: 2s}
  stop: {grace: 1s}
---
apiVersion: bargee/v1
kind: Workload
metadata:
  name: kiosk
  application: site
spec:
  placement:
    selector: {role: kiosk}
  dependsOn: {server: healthy}
  image: localtest/busybox:1
  command:
    - sh
    - -c
    - |
      trap 'exit 0' TERM
      while :; do
        echo "$BARGEE_NODE fetched: $(wget -q -O - http://127.0.0.1:18090)"
        sleep 5 &
        wait
      done
  network: host
