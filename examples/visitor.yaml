# Fetches the page from `web` by its DNS name every five seconds. Watch it with `bargee logs -f
# visitor`.
apiVersion: bargee/v1
kind: Workload
metadata:
  name: visitor
  application: demo
spec:
  image: localtest/busybox:1
  user: "65534:65534"
  env:
    URL: http://web:8080/
  # A shell that runs as PID 1 ignores SIGTERM unless it sets a trap.
  command:
    - sh
    - -c
    - |
      trap 'exit 0' TERM
      while :; do
        wget -q -O - "$URL" || echo "failed to fetch $URL; retrying in 5s"
        sleep 5 &
        wait
      done
  restart: {policy: always, delay: 2s, maxDelay: 60s}
  log: {maxSize: 256Ki, maxFiles: 2}
