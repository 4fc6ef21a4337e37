image:
  repository: registry.example/portolan
  tag: v1
  pullPolicy: Always
  pullSecrets: [registry]
server:
  replicas: 5
  storage:
    size: 100Gi
    className: fast
  resources:
    limits:
      memory: 4Gi
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 1
          podAffinityTerm:
            topologyKey: topology.kubernetes.io/zone
            labelSelector:
              matchLabels:
                app.kubernetes.io/component: server
  nodeSelector:
    disk: fast
  tolerations:
    - key: servers
      effect: NoSchedule
  priorityClassName: system-cluster-critical
  podAnnotations:
    example/team: "1"
agent:
  enabled: true
  hostPath: /var/lib/portolan
  podAnnotations:
    example/team: "1"
gossip:
  key: AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=
secure:
  authority:
    key: an-authority-for-the-checks-of-the-chart
  join:
    key: a-join-secret-for-the-checks-of-the-chart
service:
  type: LoadBalancer
  annotations:
    example/internal: "true"
networkPolicy:
  enabled: true
  clients:
    - podSelector: {}
  datacenters:
    - ipBlock: { cidr: 192.0.2.0/24 }
monitoring:
  serviceMonitor:
    enabled: true
    labels:
      release: prometheus
  prometheusRule:
    enabled: true
    labels:
      release: prometheus
  dashboard:
    enabled: true
