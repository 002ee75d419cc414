# compose.yaml with metadata in DynamoDB and uploads in Redis, for clusters that began with these:
#
#   docker compose -f deploy/compose.yaml -f deploy/compose.dynamodb.yaml up -d
#
# PostgreSQL starts too, and stays empty.

x-member: &member
  volumes: ["./config.dynamodb.json:/etc/zot/config.json:ro"]

x-node: &node
  <<: *member
  depends_on:
    redis: {condition: service_healthy}
    dynamodb: {condition: service_healthy}

services:
  gateway1: *member
  gateway2: *member
  node1: *node
  node2: *node
  node3: *node
  node4: *node

  redis:
    image: redis:7-bookworm
    restart: unless-stopped
    # Without protected mode, which refuses connections from other containers; the official image has it off, others do not. It is only on `back`.
    command: ["redis-server", "--protected-mode", "no", "--save", "", "--appendonly", "no", "--maxmemory", "200mb", "--maxmemory-policy", "allkeys-lru"]
    tmpfs: ["/data"]
    mem_limit: 256m
    networks: [back]
    healthcheck:
      interval: 5s
      timeout: 15s
      retries: 3
      start_period: 5m
      test: ["CMD", "redis-cli", "ping"]
  dynamodb:
    image: amazon/dynamodb-local:1.25.1
    restart: unless-stopped
    # Its own user could not write to a new volume.
    user: root
    command: ["-jar", "DynamoDBLocal.jar", "-sharedDb", "-dbPath", "/data"]
    # Where AWS cannot be reached, its telemetry would hold up the start for a minute and more. Its option `-disableTelemetry` is read too late.
    environment: {DDB_LOCAL_TELEMETRY: "0"}
    volumes: ["dynamodb:/data"]
    mem_limit: 1g
    networks: [back]
    healthcheck:
      interval: 5s
      timeout: 15s
      retries: 3
      start_period: 5m
      test: ["CMD", "curl", "-s", "-o", "/dev/null", "http://127.0.0.1:8000"]

volumes:
  dynamodb:
