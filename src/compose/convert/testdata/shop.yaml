# A project as the loader passes it on: interpolated, with absolute paths and normalized forms.
services:
  web_app:
    image: shop/web:2
    container_name: storefront
    command: serve --title "My shop"
    restart: unless-stopped
    environment: {PORT: 8080, MODE: production}
    labels: {traefik.enable: true}
    ports: ["80:8080", {target: 53, published: 5353, host_ip: 127.0.0.1, protocol: udp}]
    volumes:
      - /srv/shop/static:/static:ro,z
      - {type: bind, source: /mnt, target: /mnt, bind: {create_host_path: false, propagation: rslave}}
      - {type: tmpfs, target: /scratch, tmpfs: {size: 8m, mode: 0770}}
      - /var/cache
    secrets: [password]
    configs: [{source: settings, target: /etc/shop.ini, mode: 0440, uid: "1000"}]
    networks: {default: , proxy: , back: }
    extra_hosts: {host.docker.internal: host-gateway}
    healthcheck: {test: "wget -qO- localhost:8080", interval: 1m30s, retries: 5}
    depends_on:
      db: {condition: service_healthy}
      worker: {condition: service_started, restart: true}
    logging: {driver: json-file, options: {max-size: 5m, max-file: "2", tag: web}}
  worker:
    image: shop/worker:2
    ports: ["9000-9009:9000"]
    volumes: [/tmp/jobs]
    links: ["db:database"]
    deploy:
      replicas: 2
      restart_policy: {condition: on-failure, max_attempts: 3}
      resources:
        limits: {cpus: "0.5", memory: 256M, pids: 100}
        reservations: {devices: [{driver: nvidia, device_ids: ["1"], capabilities: [gpu]}]}
  db:
    image: postgres:17
    volumes: ["data:/var/lib/postgresql/data", "archive:/archive:nocopy"]
    mac_address: 02:42:ac:11:00:02
    networks: {default: , back: {ipv4_address: 10.5.0.5, priority: 1}}
    devices: ["/dev/fuse:/dev/fuse", "/dev/sda:/dev/xvda:r"]
    ulimits: {nproc: 512, nofile: {soft: 1024, hard: 4096}}
  backup:
    image: shop/backup:2
    network_mode: service:db
    volumes_from: ["db:ro"]
volumes:
  data:
  archive: {external: true, name: shop-archive}
networks:
  proxy: {external: true}
  back: {internal: true, ipam: {config: [{subnet: 10.5.0.0/24}]}}
  unused: {enable_ipv4: false}
secrets:
  password: {file: /srv/shop/password.txt}
configs:
  settings:
    content: |
      [shop]
      currency = EUR
