# Three metadata nodes and three data nodes on one machine, with HAProxy as the one address for Redis clients, the admin
# API and the console. ./up builds the image, starts this file and schedules backups; docs/install.md#docker-compose describes the rest. It
# works with docker-compose 1.29, and uses nothing that compose v2 lacks.
#
# Ports are published on the loopback alone, because clients speak plain text. The nodes speak TLS among themselves.

x-mounts:
  - &secrets secrets:/secrets:ro
  - &backup-volume backups:/var/backups # for clusters whose backups are scheduled there; `down -v` deletes it
  - &backup-directory ${ATOLL_BACKUP_DIR:-./backups}:/backups

x-atoll: &atoll
  image: ${ATOLL_IMAGE:-atoll:dev}
  restart: unless-stopped
  stop_grace_period: 30s
  networks: [atoll]

x-node: &node
  <<: *atoll
  depends_on:
    secrets: &secrets-exist
      condition: service_completed_successfully

# Docker can only check health by starting a process, which is slow on a busy machine. Its result is shown by
# `docker-compose ps`, and nothing depends on it. HAProxy uses the HTTP probes.
x-health: &health
  interval: 10s
  timeout: 30s
  retries: 3
  start_period: 30s

x-meta: &meta
  <<: *node
  healthcheck:
    <<: *health
    test: [CMD, /atoll, health, meta]

x-data: &data
  <<: *node
  group_add: ["${HOST_GID:-65532}"] # the group that can read the backups in ./backups; ./up sets it in .env
  healthcheck:
    <<: *health
    test: [CMD, /atoll, health, data]

x-environment: &environment
  ATOLL_DATA_DIR: /data
  ATOLL_CLUSTER_ADDR: 0.0.0.0:7379
  ATOLL_JOIN: meta-1:7379,meta-2:7379,meta-3:7379
  ATOLL_BOOTSTRAP_EXPECT: 3
  ATOLL_CLUSTER_SECRET_FILE: /secrets/cluster-secret
  ATOLL_ALLOW_PLAINTEXT: "true"
  ATOLL_UPGRADE_HOLD: ${ATOLL_UPGRADE_HOLD:-}
  # Only other containers reach these two.
  ATOLL_METRICS_ADDR: 0.0.0.0:9379
  ATOLL_PROBE_ADDR: 0.0.0.0:9380

x-meta-environment: &meta-environment
  <<: *environment
  ATOLL_HTTP_ADDR: 0.0.0.0:8379
  ATOLL_HTTP_HOSTS: haproxy
  ATOLL_CLIENT_URL: redis://127.0.0.1:${HAPROXY_PORT:-6378} # what the console tells tenants to connect to
  ATOLL_ADMIN_TOKEN_FILE: /secrets/admin-token

x-backup-environment: &backup-environment
  <<: *environment
  ATOLL_BACKUP_CREDENTIALS: # passed on if it is set: instance takes the role of an EC2 host
  ATOLL_BACKUP_ACCESS_KEY: ${ATOLL_BACKUP_ACCESS_KEY:-}
  # ./up copies the files in ./keys to the volume "secrets", and sets these two in .env.
  ATOLL_BACKUP_SECRET_KEY_FILE: ${CONTAINER_BACKUP_SECRET_KEY_FILE:-}
  ATOLL_BACKUP_KEY_FILE: ${CONTAINER_BACKUP_KEY_FILE:-}
  # Keys that an older .env sets still work, but `docker inspect` shows them.
  ATOLL_BACKUP_SECRET_KEY: ${ATOLL_BACKUP_SECRET_KEY:-}
  ATOLL_BACKUP_KEY: ${ATOLL_BACKUP_KEY:-}

x-data-environment: &data-environment
  <<: *backup-environment
  ATOLL_BACKUP_LOG_EVERY: ${ATOLL_BACKUP_LOG_EVERY:-1m}
  ATOLL_RESP_ADDR: 0.0.0.0:6379
  ATOLL_BALANCER_ADDR: 0.0.0.0:6378 # for HAProxy
  ATOLL_TRUSTED_PROXIES: haproxy
  ATOLL_SHUTDOWN_DELAY: 1s # longer than HAProxy takes to notice that a node is not ready
  ATOLL_ADMIN_ADDR: meta-1:8379 # for the operator's commands in these containers, which also need ATOLL_TOKEN

# The profile "regions" adds the standby region west. The other nodes are in the region "default".
x-west-meta: &west-meta
  <<: *meta
  profiles: [regions]
  environment:
    <<: *meta-environment
    ATOLL_REGION: west
    ATOLL_JOIN: &both-regions west-meta-1:7379,west-meta-2:7379,west-meta-3:7379,meta-1:7379,meta-2:7379,meta-3:7379
    ATOLL_BOOTSTRAP_EXPECT: 0 # Only the first region starts a cluster.
    ATOLL_HTTP_HOSTS: west-haproxy
    ATOLL_CLIENT_URL: redis://127.0.0.1:${WEST_HAPROXY_PORT:-6377}

x-west-data: &west-data
  <<: *data
  profiles: [regions]
  environment:
    <<: *data-environment
    ATOLL_REGION: west
    ATOLL_JOIN: *both-regions
    ATOLL_BOOTSTRAP_EXPECT: 0
    ATOLL_TRUSTED_PROXIES: west-haproxy
    ATOLL_ADMIN_ADDR: west-meta-1:8379

services:
  secrets: # generates the cluster secret and the first admin token, unless the volume has them
    image: ${ATOLL_IMAGE:-atoll:dev}
    network_mode: none
    command: [cluster, secret, /data/cluster-secret, /data/admin-token]
    volumes: ["secrets:/data"]

  haproxy: &haproxy
    image: ${HAPROXY_IMAGE:-haproxy:2.6}
    restart: unless-stopped
    stop_signal: SIGTERM
    labels: {atoll.config: "3"} # Raise it when haproxy.cfg changes, so that compose recreates the container.
    networks: [atoll]
    entrypoint: [haproxy, -W, -db, -f, /haproxy.cfg]
    volumes: ["./haproxy.cfg:/haproxy.cfg:ro"]
    ports: ["127.0.0.1:${HAPROXY_PORT:-6378}:6379"]

  meta-1:
    <<: *meta
    command: [meta, --node-id, meta-1, --advertise-host, meta-1]
    environment: *meta-environment
    volumes: ["meta-1:/data", *secrets]
    ports: ["127.0.0.1:${ATOLL_HTTP_PORT:-8379}:8379"]
    depends_on: # so that `up meta-1` starts a metadata service that answers
      secrets: *secrets-exist
      meta-2: {condition: service_started}
      meta-3: {condition: service_started}
  meta-2:
    <<: *meta
    command: [meta, --node-id, meta-2, --advertise-host, meta-2]
    environment: *meta-environment
    volumes: ["meta-2:/data", *secrets]
  meta-3:
    <<: *meta
    command: [meta, --node-id, meta-3, --advertise-host, meta-3]
    environment: *meta-environment
    volumes: ["meta-3:/data", *secrets]

  data-1:
    <<: *data
    command: [data, --node-id, data-1, --advertise-host, data-1]
    environment:
      <<: *data-environment
      ATOLL_ADVERTISE_RESP_ADDR: ${ATOLL_RESP_ADVERTISE_1:-}
    volumes: ["data-1:/data", *secrets, *backup-volume, *backup-directory]
    ports: ["127.0.0.1:${ATOLL_RESP_PORT_1:-6379}:6379"]
  data-2:
    <<: *data
    command: [data, --node-id, data-2, --advertise-host, data-2]
    environment:
      <<: *data-environment
      ATOLL_ADVERTISE_RESP_ADDR: ${ATOLL_RESP_ADVERTISE_2:-}
    volumes: ["data-2:/data", *secrets, *backup-volume, *backup-directory]
    ports: ["127.0.0.1:${ATOLL_RESP_PORT_2:-6380}:6379"]
  data-3:
    <<: *data
    command: [data, --node-id, data-3, --advertise-host, data-3]
    environment:
      <<: *data-environment
      ATOLL_ADVERTISE_RESP_ADDR: ${ATOLL_RESP_ADVERTISE_3:-}
    volumes: ["data-3:/data", *secrets, *backup-volume, *backup-directory]
    ports: ["127.0.0.1:${ATOLL_RESP_PORT_3:-6381}:6379"]
  data-4:
    <<: *data
    profiles: [grow]
    command: [data, --node-id, data-4, --advertise-host, data-4]
    environment:
      <<: *data-environment
      ATOLL_ADVERTISE_RESP_ADDR: ${ATOLL_RESP_ADVERTISE_4:-}
    volumes: ["data-4:/data", *secrets, *backup-volume, *backup-directory]
    ports: ["127.0.0.1:${ATOLL_RESP_PORT_4:-6382}:6379"]

  data-5:
    <<: *data
    profiles: [groups]
    command: [data, --node-id, data-5, --advertise-host, data-5, --group, "2"]
    environment:
      <<: *data-environment
      ATOLL_ADVERTISE_RESP_ADDR: ${ATOLL_RESP_ADVERTISE_5:-}
      ATOLL_FROM: ${ATOLL_FROM:-} # after ./restore, the backup destination
    volumes: ["data-5:/data", *secrets, *backup-volume, *backup-directory]
    ports: ["127.0.0.1:${ATOLL_RESP_PORT_5:-6383}:6379"]
  data-6:
    <<: *data
    profiles: [groups]
    command: [data, --node-id, data-6, --advertise-host, data-6, --group, "2"]
    environment:
      <<: *data-environment
      ATOLL_ADVERTISE_RESP_ADDR: ${ATOLL_RESP_ADVERTISE_6:-}
      ATOLL_FROM: ${ATOLL_FROM:-}
    volumes: ["data-6:/data", *secrets, *backup-volume, *backup-directory]
    ports: ["127.0.0.1:${ATOLL_RESP_PORT_6:-6384}:6379"]
  data-7:
    <<: *data
    profiles: [groups]
    command: [data, --node-id, data-7, --advertise-host, data-7, --group, "2"]
    environment:
      <<: *data-environment
      ATOLL_ADVERTISE_RESP_ADDR: ${ATOLL_RESP_ADVERTISE_7:-}
      ATOLL_FROM: ${ATOLL_FROM:-}
    volumes: ["data-7:/data", *secrets, *backup-volume, *backup-directory]
    ports: ["127.0.0.1:${ATOLL_RESP_PORT_7:-6385}:6379"]

  west-haproxy:
    <<: *haproxy
    profiles: [regions]
    environment: {NODE_PREFIX: west-}
    ports: ["127.0.0.1:${WEST_HAPROXY_PORT:-6377}:6379"]
  west-meta-1:
    <<: *west-meta
    command: [meta, --node-id, west-meta-1, --advertise-host, west-meta-1]
    volumes: ["west-meta-1:/data", *secrets]
  west-meta-2:
    <<: *west-meta
    command: [meta, --node-id, west-meta-2, --advertise-host, west-meta-2]
    volumes: ["west-meta-2:/data", *secrets]
  west-meta-3:
    <<: *west-meta
    command: [meta, --node-id, west-meta-3, --advertise-host, west-meta-3]
    volumes: ["west-meta-3:/data", *secrets]
  west-data-1:
    <<: *west-data
    command: [data, --node-id, west-data-1, --advertise-host, west-data-1]
    volumes: ["west-data-1:/data", *secrets, *backup-volume, *backup-directory]
  west-data-2:
    <<: *west-data
    command: [data, --node-id, west-data-2, --advertise-host, west-data-2]
    volumes: ["west-data-2:/data", *secrets, *backup-volume, *backup-directory]
  west-data-3:
    <<: *west-data
    command: [data, --node-id, west-data-3, --advertise-host, west-data-3]
    volumes: ["west-data-3:/data", *secrets, *backup-volume, *backup-directory]

  restore: # run by ./restore: fills the empty volumes of meta-1 and data-1
    <<: *atoll
    profiles: [restore]
    restart: "no"
    entrypoint: [/atoll, backup, restore, --meta-dir, /meta, --meta-node-id, meta-1, --node-id, data-1]
    environment: *backup-environment
    volumes: ["meta-1:/meta", "data-1:/data", *secrets, "backups:/var/backups:ro", "${ATOLL_BACKUP_DIR:-./backups}:/backups:ro"]

  prometheus:
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    profiles: [monitoring]
    restart: unless-stopped
    networks: [atoll]
    volumes:
      - ../prometheus:/etc/prometheus:ro
      - prometheus:/prometheus
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
  grafana:
    image: ${GRAFANA_IMAGE:-grafana/grafana:12.1.0}
    profiles: [monitoring]
    restart: unless-stopped
    networks: [atoll]
    volumes:
      - ../grafana/provisioning:/etc/grafana/provisioning:ro
      - ../grafana/atoll.json:/var/lib/grafana/dashboards/atoll.json:ro
      - grafana:/var/lib/grafana
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]

networks:
  atoll:

volumes:
  secrets:
  backups:
  prometheus:
  grafana:
  meta-1:
  meta-2:
  meta-3:
  data-1:
  data-2:
  data-3:
  data-4:
  data-5:
  data-6:
  data-7:
  west-meta-1:
  west-meta-2:
  west-meta-3:
  west-data-1:
  west-data-2:
  west-data-3:
