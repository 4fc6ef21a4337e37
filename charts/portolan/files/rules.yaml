# Recording and alert rules for Prometheus. A cluster is what has the same labels `namespace` and `job`; without
# Kubernetes there is only `job`.
groups:
  - name: portolan-rates
    rules:
      - record: job:portolan_http_requests:rate5m
        expr: sum by (namespace, job, status) (rate(portolan_http_requests_total[5m]))
      - record: job:portolan_dns_queries:rate5m
        expr: sum by (namespace, job, code) (rate(portolan_dns_queries_total[5m]))
      - record: job:portolan_writes:rate5m
        expr: sum by (namespace, job, outcome) (rate(portolan_writes_total[5m]))
      - record: job:portolan_commit_seconds:p99
        expr: histogram_quantile(0.99, sum by (namespace, job, le) (rate(portolan_commit_seconds_bucket[5m])))
  - name: portolan-alerts
    rules:
      - alert: PortolanNoLeader
        expr: max by (namespace, job) (portolan_raft_leader) < 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: The cluster {{ $labels.job }} has no leader.
          description: Writes and linearizable reads fail until more than half of the servers reach each other.
      - alert: PortolanNoMetrics
        expr: |
          max by (namespace, job) (max_over_time(portolan_raft_leader[1h]))
            unless max by (namespace, job) (portolan_raft_leader)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: No server of the cluster {{ $labels.job }} delivers metrics.
          description: All servers are down, or Prometheus can't reach them.
      - alert: PortolanNoFailureTolerance
        expr: |
          max by (namespace, job) (portolan_autopilot_failure_tolerance) < 1
            and max by (namespace, job) (portolan_raft_servers) > 2
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The cluster {{ $labels.job }} can't lose another server.
          description: A server is down or lags behind. The next failure stops writes.
      - alert: PortolanServerWithoutLeader
        expr: portolan_raft_last_contact_seconds > 5
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The server {{ $labels.instance }} has no contact with the leader.
          description: Its stale reads and DNS answers are {{ $value | humanizeDuration }} old.
      - alert: PortolanMembersFailed
        expr: max by (namespace, job) (portolan_members_failed) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The cluster {{ $labels.job }} has failed members: {{ $value }}."
          description: A host or its agent is down. `portolan members` lists them.
      - alert: PortolanDatacenterDown
        expr: max by (namespace, job, remote) (portolan_datacenter_up) < 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: The cluster {{ $labels.job }} does not reach the datacenter {{ $labels.remote }}.
          description: Requests for it fail. `portolan datacenter ls` shows the last error.
      - alert: PortolanWritesFail
        expr: |
          sum by (namespace, job) (job:portolan_writes:rate5m{outcome=~"not_applied|unknown"})
            > 0.01 * sum by (namespace, job) (job:portolan_writes:rate5m)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: More than 1 % of the writes to the cluster {{ $labels.job }} fail.
          description: Without a steady leader, clients get "not applied" or "outcome unknown".
      - alert: PortolanCommitsSlow
        expr: job:portolan_commit_seconds:p99 > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Commits in the cluster {{ $labels.job }} take {{ $value | humanizeDuration }}.
          description: The disks or the servers are overloaded. The latency of fsync is the latency of a write.
      - alert: PortolanRequestsRefused
        expr: sum by (namespace, job, instance, bound) (rate(portolan_http_refused_total[5m])) > 0
        for: 5m
        labels:
          severity: info
        annotations:
          summary: The agent {{ $labels.instance }} refuses requests above the limit "{{ $labels.bound }}".
          description: A client opens too many connections or sends too many requests at once.
