# An ordinary Compose file. Deploy it with `bargee deploy -f examples/compose`.
name: site

services:
  web:
    image: localtest/busybox:1
    command: httpd -f -p 8080 -h /www
    ports: ["127.0.0.1:${PORT:-8082}:8080"]
    volumes: ["./html:/www:ro"]
    healthcheck:
      test: wget -q -O /dev/null http://127.0.0.1:8080
      interval: 2s
    stop_grace_period: 1s
    restart: unless-stopped

  client:
    image: localtest/busybox:1
    command: sh -c 'while wget -q -O - http://web:8080; do sleep 10; done'
    depends_on:
      web: {condition: service_healthy}
    stop_grace_period: 1s
    restart: unless-stopped
