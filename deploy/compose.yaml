# A whole cluster on one machine: a load balancer, two gateways, three nodes, and what they share.
#
#   docker compose -f deploy/compose.yaml up -d            (or docker-compose, the first version)
#   docker push localhost:8080/hello:v1
#   docker compose -f deploy/compose.yaml exec node1 zot cluster status /etc/zot/config.json
#   docker compose -f deploy/compose.yaml up -d node4      (a fourth node takes its share)
#
# The first `up` compiles the image. With ZOT_PROFILE=dev it skips the optimisation, which is enough for a trial.
# Data is in volumes: `down` keeps it, `down --volumes` throws it away.

x-member: &member
  image: localhost/zot
  pull_policy: never
  restart: unless-stopped
  # More than `http.limits.drainTimeout`, so that requests in progress can finish.
  stop_grace_period: 75s
  read_only: true
  # The image declares a volume there, which a cluster does not use and `down` would leave behind.
  tmpfs: ["/var/lib/registry:ro"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Enough for transfers at the default `http.limits`.
  mem_limit: 6g

# Do not publish their ports: config.json trusts `X-Forwarded-For` from all private addresses, because that of `lb` varies.
x-gateway: &gateway
  <<: *member
  command: ["zot-gateway", "serve", "/etc/zot/config.json"]
  volumes: ["./config.json:/etc/zot/config.json:ro"]
  # Gateways are stateless. Without this, each would get a volume that `down` leaves behind.
  tmpfs: ["/var/lib/registry:ro", "/var/lib/zot"]
  networks: [front, back]
  depends_on:
    node1: {condition: service_healthy}
    node2: {condition: service_healthy}
    node3: {condition: service_healthy}
  healthcheck: &health
    test: ["CMD", "zot-gateway", "ready", "/etc/zot/config.json"]
    interval: 5s
    timeout: 15s
    retries: 3
    start_period: 5m

x-node: &node
  <<: *member
  command: ["zot-node", "serve", "/etc/zot/config.json"]
  environment:
    AWS_ACCESS_KEY_ID: &access-key ${AWS_ACCESS_KEY_ID:-zot}
    AWS_SECRET_ACCESS_KEY: &secret-key ${AWS_SECRET_ACCESS_KEY:-not-a-secret-yet}
  networks: [back]
  depends_on: &shared
    s3: {condition: service_healthy}
    postgres: {condition: service_healthy}
  healthcheck:
    <<: *health
    test: ["CMD-SHELL", "zot cluster status /etc/zot/config.json --node $$HOSTNAME:9090 --ready"]
    # Images without metadata have to be adopted first, however many there are. If startup fails, the process exits on its own.
    start_period: 24h

services:
  lb:
    image: haproxy:3.0
    restart: unless-stopped
    # There is no authentication, so only this machine may connect. Configure it before you set ZOT_LISTEN to another address.
    ports: ["${ZOT_LISTEN:-127.0.0.1}:8080:8080", "127.0.0.1:8404:8404"]
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    networks: [front]
    depends_on:
      gateway1: {condition: service_healthy}
      gateway2: {condition: service_healthy}
    healthcheck:
      <<: *health
      test: ["CMD", "bash", "-c", "</dev/tcp/127.0.0.1/8404"]

  gateway1:
    <<: *gateway
    hostname: gateway1
  gateway2:
    <<: *gateway
    hostname: gateway2

  # A node knows itself among `cluster.nodes` by its host name.
  node1:
    <<: *node
    hostname: node1
    # One service builds the image for all. Without BuildKit, each service with this key would compile it again.
    build: {context: .., dockerfile: deploy/Dockerfile, args: {REVISION: "${REVISION:-unknown}", PROFILE: "${ZOT_PROFILE:-dist}"}}
    volumes: ["./config.json:/etc/zot/config.json:ro", "node1:/var/lib/zot"]
  node2:
    <<: *node
    hostname: node2
    volumes: ["./config.json:/etc/zot/config.json:ro", "node2:/var/lib/zot"]
  node3:
    <<: *node
    hostname: node3
    volumes: ["./config.json:/etc/zot/config.json:ro", "node3:/var/lib/zot"]
  # One that is not among them joins, with the address at which the others reach it.
  node4:
    <<: *node
    profiles: [more]
    hostname: node4
    command: ["zot-node", "serve", "/etc/zot/config.json", "--advertise", "node4:9090"]
    volumes: ["./config.json:/etc/zot/config.json:ro", "node4:/var/lib/zot"]

  # A stand-in for Amazon's S3; in production, use S3 or a compatible service.
  s3:
    image: chrislusf/seaweedfs:4.48
    hostname: s3
    restart: unless-stopped
    command: ["mini", "-dir=/data", "-ip=s3", "-ip.bind=0.0.0.0", "-bucket=zot", "-admin.ui=false", "-webdav=false", "-master.telemetry=false"]
    environment:
      AWS_ACCESS_KEY_ID: *access-key
      AWS_SECRET_ACCESS_KEY: *secret-key
    volumes: ["s3:/data"]
    mem_limit: 2g
    networks: [back]
    healthcheck:
      <<: *health
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8333/healthz"]
  # Metadata, uploads in progress and sessions. It needs no password, but is reachable only on the `back` network.
  postgres:
    image: postgres:17-bookworm
    restart: unless-stopped
    environment: {POSTGRES_USER: zot, POSTGRES_DB: zot, POSTGRES_HOST_AUTH_METHOD: trust}
    volumes: ["postgres:/var/lib/postgresql/data"]
    mem_limit: 1g
    networks: [back]
    healthcheck:
      <<: *health
      # At this address, it responds only once its database is created.
      test: ["CMD", "pg_isready", "-q", "-h", "127.0.0.1", "-U", "zot"]

networks:
  front:
  back:

volumes:
  node1:
  node2:
  node3:
  node4:
  s3:
  postgres:
