# Prometheus and Grafana beside the cluster of compose.yaml:
#
#   docker compose -f deploy/compose.yaml -f deploy/compose.monitoring.yaml up -d
#
# The dashboard is at http://localhost:3000/d/zot, the alerts are at http://localhost:9091/alerts.

services:
  prometheus:
    image: prom/prometheus:v2.55.1
    restart: unless-stopped
    command: ["--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus", "--storage.tsdb.retention.time=15d"]
    # No authentication: the ports are published on localhost only.
    ports: ["127.0.0.1:9091:9090"]
    volumes:
      - ./monitoring/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./monitoring/rules.yml:/etc/prometheus/rules.yml:ro
      - prometheus:/prometheus
    networks: [front, back]
  grafana:
    image: grafana/grafana:12.4.0
    restart: unless-stopped
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./monitoring/grafana-datasource.yml:/etc/grafana/provisioning/datasources/zot.yml:ro
      - ./monitoring/grafana-dashboards.yml:/etc/grafana/provisioning/dashboards/zot.yml:ro
      - ./monitoring/dashboard.json:/var/lib/grafana/dashboards/zot.json:ro
    networks: [front]
    depends_on: [prometheus]

volumes:
  prometheus:
