# A job that writes the page served by `web`, then exits. Its final state is Succeeded.
apiVersion: bargee/v1
kind: Workload
metadata:
  name: page
  application: demo
spec:
  image: localtest/busybox:1
  workingDir: /www
  env: {GREETING: "Hello from bargee"}
  # bargee sets variables such as BARGEE_NAME and BARGEE_APPLICATION in every container.
  command:
    - sh
    - -c
    - echo "$GREETING, written by $BARGEE_APPLICATION/$BARGEE_NAME" >index.html
  volumes: ["pages:/www"]
  restart: {policy: on-failure}   # restart only after a non-zero exit code
