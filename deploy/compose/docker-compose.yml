# Three metadata nodes and three data nodes on one machine, each with a volume of its own. docker-compose 1.29 and
# compose v2 take it. Build the image first: deploy/image
#
#   docker-compose up -d meta-1
#   docker-compose exec -T meta-1 /atoll node invite -q --role server --uses 6 > join/token
#   docker-compose up -d
#   docker-compose exec meta-1 /atoll ns create acme
#   redis-cli -a <token>
#
# Backups: `atoll backup schedule --to /backups/NAME` writes below ./backups or ATOLL_BACKUP_DIR, which user 65532 must be able to write to. For a bucket
# or encryption, put ATOLL_BACKUP_ACCESS_KEY, ATOLL_BACKUP_SECRET_KEY and ATOLL_BACKUP_KEY into an .env file. `./restore PLACE` begins a cluster from backups.
#
# The profile groups adds a second group of three data nodes:
#
#   docker-compose exec meta-1 /atoll group create 2
#   docker-compose exec -T meta-1 /atoll node invite -q --group 2 --uses 3 > join/token
#   docker-compose --profile groups up -d
#   docker-compose exec meta-1 /atoll ns move acme --to 2
#
# `docker-compose --profile grow up -d` adds a fourth data node, `--profile monitoring` Prometheus with Atoll's alerts, and
# Grafana with a dashboard: on 127.0.0.1:9090 and 127.0.0.1:3000 (admin, admin).
# Clients that ask the nodes where the primary is, as Sentinel's do, are told the containers' names. Where they run outside, say in an .env file by
# which addresses they reach the nodes: ATOLL_RESP_ADVERTISE_1=127.0.0.1:6379, ATOLL_RESP_ADVERTISE_2=127.0.0.1:6380 and so on.
#
# Ports are published on the loopback alone: clients speak plain text. Between the containers everything is TLS, and the
# join token in join/token lets the others in at their first start. It is a file, since another value in .env would make every
# container anew, the primary's too.

x-atoll: &atoll
  image: ${ATOLL_IMAGE:-atoll:dev}
  restart: unless-stopped
  stop_grace_period: 30s
  networks: [atoll]

x-meta: &meta
  <<: *atoll
  healthcheck: &health
    test: [CMD, /atoll, health, meta]
    interval: 2s
    timeout: 5s
    retries: 15
    start_period: 30s

x-data: &data
  <<: *atoll
  depends_on:
    meta-1:
      condition: service_healthy
  healthcheck:
    <<: *health
    test: [CMD, /atoll, health, data]

x-environment: &environment
  ATOLL_DATA_DIR: /data
  ATOLL_CLUSTER_ADDR: 0.0.0.0:7379
  # Clients and the admin API reach the containers by the ports that are published on the loopback below.
  ATOLL_ALLOW_PLAINTEXT: "true"
  ATOLL_METRICS_ADDR: 0.0.0.0:9379 # not published: only the containers reach it

x-meta-environment: &meta-environment
  <<: *environment
  ATOLL_HTTP_ADDR: 0.0.0.0:8379

x-joining-environment: &joining-environment
  <<: *meta-environment
  ATOLL_JOIN_TOKEN_FILE: /join/token
  ATOLL_JOIN_TOKEN: ${ATOLL_JOIN_TOKEN:-} # of an .env that has it: the file does as well

x-backup-environment: &backup-environment
  <<: *environment
  ATOLL_BACKUP_ACCESS_KEY: ${ATOLL_BACKUP_ACCESS_KEY:-}
  ATOLL_BACKUP_SECRET_KEY: ${ATOLL_BACKUP_SECRET_KEY:-}
  ATOLL_BACKUP_KEY: ${ATOLL_BACKUP_KEY:-}

x-data-environment: &data-environment
  <<: *backup-environment
  ATOLL_BACKUP_LOG_EVERY: ${ATOLL_BACKUP_LOG_EVERY:-1m}
  ATOLL_RESP_ADDR: 0.0.0.0:6379
  ATOLL_JOIN: meta-1:7379,meta-2:7379,meta-3:7379
  ATOLL_JOIN_TOKEN_FILE: /join/token
  ATOLL_JOIN_TOKEN: ${ATOLL_JOIN_TOKEN:-}
  ATOLL_ADMIN_ADDR: meta-1:8379 # that the commands ask in these containers, given a token

services:
  meta-1: # begins the cluster
    <<: *meta
    command: [meta, --node-id, meta-1, --advertise-host, meta-1]
    environment:
      <<: *meta-environment
    volumes: ["meta-1:/data"]
    ports: ["127.0.0.1:${ATOLL_HTTP_PORT:-8379}:8379"]
  meta-2:
    <<: *meta
    command: [meta, --node-id, meta-2, --advertise-host, meta-2]
    environment:
      <<: *joining-environment
      ATOLL_JOIN: meta-1:7379,meta-3:7379
    volumes: ["meta-2:/data", "${ATOLL_JOIN_DIR:-./join}:/join:ro"]
    depends_on:
      meta-1:
        condition: service_healthy
  meta-3:
    <<: *meta
    command: [meta, --node-id, meta-3, --advertise-host, meta-3]
    environment:
      <<: *joining-environment
      ATOLL_JOIN: meta-1:7379,meta-2:7379
    volumes: ["meta-3:/data", "${ATOLL_JOIN_DIR:-./join}:/join:ro"]
    depends_on:
      meta-2:
        condition: service_healthy

  data-1: # the first one becomes the primary
    <<: *data
    command: [data, --node-id, data-1, --advertise-host, data-1]
    environment:
      <<: *data-environment
      ATOLL_ADVERTISE_RESP_ADDR: ${ATOLL_RESP_ADVERTISE_1:-}
    volumes: ["data-1:/data", "${ATOLL_JOIN_DIR:-./join}:/join:ro", "${ATOLL_BACKUP_DIR:-./backups}:/backups"]
    ports: ["127.0.0.1:${ATOLL_RESP_PORT_1:-6379}:6379"]
  data-2:
    <<: *data
    command: [data, --node-id, data-2, --advertise-host, data-2]
    environment:
      <<: *data-environment
      ATOLL_ADVERTISE_RESP_ADDR: ${ATOLL_RESP_ADVERTISE_2:-}
    volumes: ["data-2:/data", "${ATOLL_JOIN_DIR:-./join}:/join:ro", "${ATOLL_BACKUP_DIR:-./backups}:/backups"]
    ports: ["127.0.0.1:${ATOLL_RESP_PORT_2:-6380}:6379"]
    depends_on:
      data-1:
        condition: service_healthy
  data-3:
    <<: *data
    command: [data, --node-id, data-3, --advertise-host, data-3]
    environment:
      <<: *data-environment
      ATOLL_ADVERTISE_RESP_ADDR: ${ATOLL_RESP_ADVERTISE_3:-}
    volumes: ["data-3:/data", "${ATOLL_JOIN_DIR:-./join}:/join:ro", "${ATOLL_BACKUP_DIR:-./backups}:/backups"]
    ports: ["127.0.0.1:${ATOLL_RESP_PORT_3:-6381}:6379"]
    depends_on:
      data-1:
        condition: service_healthy
  data-4:
    <<: *data
    profiles: [grow]
    command: [data, --node-id, data-4, --advertise-host, data-4]
    environment:
      <<: *data-environment
      ATOLL_ADVERTISE_RESP_ADDR: ${ATOLL_RESP_ADVERTISE_4:-}
    volumes: ["data-4:/data", "${ATOLL_JOIN_DIR:-./join}:/join:ro", "${ATOLL_BACKUP_DIR:-./backups}:/backups"]
    ports: ["127.0.0.1:${ATOLL_RESP_PORT_4:-6382}:6379"]

  data-5: # the first one of group 2 becomes its primary
    <<: *data
    profiles: [groups]
    command: [data, --node-id, data-5, --advertise-host, data-5, --group, "2"]
    environment:
      <<: *data-environment
      ATOLL_ADVERTISE_RESP_ADDR: ${ATOLL_RESP_ADVERTISE_5:-}
    volumes: ["data-5:/data", "${ATOLL_JOIN_DIR:-./join}:/join:ro", "${ATOLL_BACKUP_DIR:-./backups}:/backups"]
    ports: ["127.0.0.1:${ATOLL_RESP_PORT_5:-6383}:6379"]
  data-6:
    <<: *data
    profiles: [groups]
    command: [data, --node-id, data-6, --advertise-host, data-6, --group, "2"]
    environment:
      <<: *data-environment
      ATOLL_ADVERTISE_RESP_ADDR: ${ATOLL_RESP_ADVERTISE_6:-}
    volumes: ["data-6:/data", "${ATOLL_JOIN_DIR:-./join}:/join:ro", "${ATOLL_BACKUP_DIR:-./backups}:/backups"]
    ports: ["127.0.0.1:${ATOLL_RESP_PORT_6:-6384}:6379"]
    depends_on:
      data-5:
        condition: service_healthy
  data-7:
    <<: *data
    profiles: [groups]
    command: [data, --node-id, data-7, --advertise-host, data-7, --group, "2"]
    environment:
      <<: *data-environment
      ATOLL_ADVERTISE_RESP_ADDR: ${ATOLL_RESP_ADVERTISE_7:-}
    volumes: ["data-7:/data", "${ATOLL_JOIN_DIR:-./join}:/join:ro", "${ATOLL_BACKUP_DIR:-./backups}:/backups"]
    ports: ["127.0.0.1:${ATOLL_RESP_PORT_7:-6385}:6379"]
    depends_on:
      data-5:
        condition: service_healthy

  restore: # run by ./restore: fills the empty volumes of meta-1 and data-1
    <<: *atoll
    profiles: [restore]
    restart: "no"
    entrypoint: [/atoll, backup, restore, --meta-dir, /meta, --meta-node-id, meta-1, --node-id, data-1]
    environment:
      <<: *backup-environment
    volumes: ["meta-1:/meta", "data-1:/data", "${ATOLL_BACKUP_DIR:-./backups}:/backups:ro"]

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
