# Tests of the rules, for `promtool test rules`.
rule_files: [portolan/files/rules.yaml]
evaluation_interval: 30s
tests:
  # A healthy cluster raises no alert.
  - interval: 30s
    input_series:
      - { series: 'portolan_raft_leader{job="a", instance="1"}', values: 1x60 }
      - { series: 'portolan_raft_leader{job="a", instance="2"}', values: 0x60 }
      - { series: 'portolan_raft_servers{job="a", instance="1"}', values: 3x60 }
      - { series: 'portolan_autopilot_failure_tolerance{job="a", instance="1"}', values: 1x60 }
      - { series: 'portolan_raft_last_contact_seconds{job="a", instance="2"}', values: 0.1x60 }
      - { series: 'portolan_members_failed{job="a", instance="1"}', values: 0x60 }
      - { series: 'portolan_writes_total{job="a", instance="1", outcome="ok"}', values: 0+3000x60 }
      - { series: 'portolan_writes_total{job="a", instance="1", outcome="unknown"}', values: 0+3x60 }
      - { series: 'portolan_commit_seconds_bucket{job="a", instance="1", le="0.01"}', values: 0+3000x60 }
      - { series: 'portolan_commit_seconds_bucket{job="a", instance="1", le="+Inf"}', values: 0+3000x60 }
      - { series: 'portolan_http_refused_total{job="a", instance="1", bound="requests"}', values: 7x60 }
    alert_rule_test: &silent
      - { eval_time: 25m, alertname: PortolanNoLeader }
      - { eval_time: 25m, alertname: PortolanNoMetrics }
      - { eval_time: 25m, alertname: PortolanNoFailureTolerance }
      - { eval_time: 25m, alertname: PortolanServerWithoutLeader }
      - { eval_time: 25m, alertname: PortolanMembersFailed }
      - { eval_time: 25m, alertname: PortolanWritesFail }
      - { eval_time: 25m, alertname: PortolanCommitsSlow }
      - { eval_time: 25m, alertname: PortolanRequestsRefused }
    promql_expr_test:
      - expr: job:portolan_writes:rate5m
        eval_time: 25m
        exp_samples:
          - { labels: 'job:portolan_writes:rate5m{job="a", outcome="ok"}', value: 100 }
          - { labels: 'job:portolan_writes:rate5m{job="a", outcome="unknown"}', value: 0.1 }

  # A single server has no failure tolerance, which is no reason for an alert.
  - interval: 30s
    input_series:
      - { series: 'portolan_raft_leader{job="a"}', values: 1x60 }
      - { series: 'portolan_raft_servers{job="a"}', values: 1x60 }
      - { series: 'portolan_autopilot_failure_tolerance{job="a"}', values: 0x60 }
    alert_rule_test: *silent

  # A cluster without a leader.
  - interval: 30s
    input_series:
      - { series: 'portolan_raft_leader{namespace="n", job="a", instance="1"}', values: 1x10 0x50 }
      - { series: 'portolan_raft_leader{namespace="n", job="a", instance="2"}', values: 0x60 }
      - { series: 'portolan_raft_leader{namespace="n", job="b", instance="3"}', values: 1x60 }
      - { series: 'portolan_raft_last_contact_seconds{job="a", instance="2"}', values: 0x10 90x50 }
    alert_rule_test:
      - { eval_time: 5m, alertname: PortolanNoLeader }
      - eval_time: 10m
        alertname: PortolanNoLeader
        exp_alerts:
          - exp_labels: { namespace: n, job: a, severity: critical }
            exp_annotations:
              summary: The cluster a has no leader.
              description: Writes and linearizable reads fail until more than half of the servers reach each other.
      - eval_time: 10m
        alertname: PortolanServerWithoutLeader
        exp_alerts:
          - exp_labels: { job: a, instance: "2", severity: warning }
            exp_annotations:
              summary: The server 2 has no contact with the leader.
              description: Its stale reads and DNS answers are 1m 30s old.

  # All servers of one cluster disappear, and those of another one stay.
  - interval: 30s
    input_series:
      - { series: 'portolan_raft_leader{job="a"}', values: 1x10 }
      - { series: 'portolan_raft_leader{job="b"}', values: 1x60 }
    alert_rule_test:
      - { eval_time: 5m, alertname: PortolanNoMetrics }
      - eval_time: 15m
        alertname: PortolanNoMetrics
        exp_alerts:
          - exp_labels: { job: a, severity: critical }
            exp_annotations:
              summary: No server of the cluster a delivers metrics.
              description: All servers are down, or Prometheus can't reach them.

  # One of three servers is down, writes are slow and fail, and a client opens too many connections.
  - interval: 30s
    input_series:
      - { series: 'portolan_raft_servers{job="a"}', values: 3x60 }
      - { series: 'portolan_autopilot_failure_tolerance{job="a"}', values: 0x60 }
      - { series: 'portolan_members_failed{job="a"}', values: 1x60 }
      - { series: 'portolan_writes_total{job="a", outcome="ok"}', values: 0+90x60 }
      - { series: 'portolan_writes_total{job="a", outcome="not_applied"}', values: 0+10x60 }
      - { series: 'portolan_commit_seconds_bucket{job="a", le="1"}', values: 0+0x60 }
      - { series: 'portolan_commit_seconds_bucket{job="a", le="2"}', values: 0+100x60 }
      - { series: 'portolan_commit_seconds_bucket{job="a", le="+Inf"}', values: 0+100x60 }
      - { series: 'portolan_http_refused_total{job="a", instance="1", bound="connections"}', values: 0+1x60 }
    alert_rule_test:
      - eval_time: 25m
        alertname: PortolanNoFailureTolerance
        exp_alerts:
          - exp_labels: { job: a, severity: warning }
            exp_annotations:
              summary: The cluster a can't lose another server.
              description: A server is down or lags behind. The next failure stops writes.
      - eval_time: 25m
        alertname: PortolanMembersFailed
        exp_alerts:
          - exp_labels: { job: a, severity: warning }
            exp_annotations:
              summary: "The cluster a has failed members: 1."
              description: A host or its agent is down. `portolan members` lists them.
      - eval_time: 25m
        alertname: PortolanWritesFail
        exp_alerts:
          - exp_labels: { job: a, severity: warning }
            exp_annotations:
              summary: More than 1 % of the writes to the cluster a fail.
              description: Without a steady leader, clients get "not applied" or "outcome unknown".
      - eval_time: 25m
        alertname: PortolanCommitsSlow
        exp_alerts:
          - exp_labels: { job: a, severity: warning }
            exp_annotations:
              summary: Commits in the cluster a take 1.99s.
              description: The disks or the servers are overloaded. The latency of fsync is the latency of a write.
      - eval_time: 25m
        alertname: PortolanRequestsRefused
        exp_alerts:
          - exp_labels: { job: a, instance: "1", bound: connections, severity: info }
            exp_annotations:
              summary: The agent 1 refuses requests above the limit "connections".
              description: A client opens too many connections or sends too many requests at once.

  # A datacenter is down when no server reaches it.
  - interval: 1m
    input_series:
      - { series: 'portolan_datacenter_up{job="a", instance="1", remote="west"}', values: 0x10 }
      - { series: 'portolan_datacenter_up{job="a", instance="1", remote="north"}', values: 0x10 }
      - { series: 'portolan_datacenter_up{job="a", instance="2", remote="north"}', values: 1x10 }
    alert_rule_test:
      - eval_time: 5m
        alertname: PortolanDatacenterDown
        exp_alerts:
          - exp_labels: { job: a, remote: west, severity: critical }
            exp_annotations:
              summary: The cluster a does not reach the datacenter west.
              description: Requests for it fail. `portolan datacenter ls` shows the last error.
