# Existing secrets, and options of each kind.
gossip:
  existingSecret: my-gossip
secure:
  authority:
    existingSecret: my-authority
  join:
    existingSecret: my-join
config:
  datacenter: east-1
  recursors: ["10.96.0.10"]
  log_json: true
  dns_config:
    node_ttl: 30s
    service_ttl:
      "*": 5s
    soa:
      min_ttl: 10
  limits:
    kv_max_value_size: 1048576
  http_config:
    response_headers:
      X-Frame-Options: DENY
server:
  config:
    performance:
      raft_multiplier: 2
agent:
  enabled: true
  config:
    leave_on_terminate: false
    services:
      - name: node-exporter
        port: 9100
        check:
          tcp: localhost:9100
          interval: 10s
