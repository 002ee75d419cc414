# compose.yaml with TLS everywhere: gateways serve HTTPS, the load balancer passes it through, members use mutual TLS.
#
#   deploy/certificates.sh
#   docker compose -f deploy/compose.yaml -f deploy/compose.tls.yaml up -d
#   curl --cacert deploy/certificates/ca.pem https://localhost:8443/v2/
#
# To terminate TLS at the load balancer instead, give `lb` haproxy.tls.cfg and certificates/haproxy.pem. In `http` of the configuration, remove `tls`,
# set `port` to 8080, and copy `trustedProxies` from config.json.

x-member: &member
  volumes:
    - ./config.tls.json:/etc/zot/config.json:ro
    - ./certificates:/etc/zot/certificates:ro

services:
  lb:
    ports: ["${ZOT_LISTEN:-127.0.0.1}:8443:8443"]
    volumes:
      - ./haproxy.passthrough.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro
      - ./certificates/ca.pem:/etc/haproxy/ca.pem:ro
  gateway1: *member
  gateway2: *member
  node1: *member
  node2: *member
  node3: *member
  node4: *member
