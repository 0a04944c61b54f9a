# Prints the host name and the time, using the host network and a bind-mounted host file. If the
# host path does not exist, the workload waits for it and its status shows why.
apiVersion: bargee/v1
kind: Workload
metadata:
  name: clock
  application: demo
spec:
  image: localtest/busybox:1
  network: host
  volumes: ["/etc/hostname:/etc/host-name:ro"]
  command:
    - sh
    - -c
    - |
      trap 'exit 0' TERM
      while :; do
        echo "$(cat /etc/host-name): $(date)"
        sleep 10 &
        wait
      done
