# No public registry has the image. docs/kubernetes.md says how to build and load one.
image:
  repository: portolan
  # Default: the appVersion of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of secrets of type kubernetes.io/dockerconfigjson.
  pullSecrets: []

# For use as a subchart: "condition: portolan.enabled" in the parent's dependency. The chart reads nothing from `global`.
enabled: true
# These replace the chart's name in labels and names, or the whole beginning of names. Neither can change later.
nameOverride: ""
fullnameOverride: ""
# Labels of all objects and pods, except for volume claims.
commonLabels: {}

# Options of the program's configuration file, for servers and agents, such as:
#   datacenter: dc1
#   recursors: ["10.96.0.10"]
# docs/configuration.md lists them all. The pods, Services and network policy get the ports that these open:
#   ports: {https: 8501, etcd: 2379, zookeeper: 2181, dns_tls: 8853, dns_https: 8443}
config: {}

# For each of these ports, the name of a secret of type kubernetes.io/tls. It is mounted at /etc/portolan/tls/PROTOCOL.
certificates:
  # Also for DNS over TLS and HTTPS.
  https: ""
  etcd: ""
  zookeeper: ""

server:
  # An odd number. The cluster works while more than half of the servers do.
  replicas: 3
  # Allows an upgrade that stops a server while another one is down. Of three servers, that stops all writes for a while.
  upgradeWhileDown: false
  # A server gives up its vote when a lower `replicas` removes it. For that, a Role lets it read the number of replicas.
  leaveOnScaleDown: true
  # Options for servers only. They override those of `config`.
  config: {}
  storage:
    size: 10Gi
    # Default: the default storage class of the cluster.
    className: ""
  # Memory: 400 MiB for each million keys, or 100 MiB for each 100,000 service instances.
  resources:
    requests:
      cpu: 100m
      memory: 256Mi
  # Default: no two servers on the same node.
  affinity: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  # A constraint without a labelSelector selects the servers.
  topologySpreadConstraints: []
  # Each key replaces that of the chart, which satisfies the Pod Security level `restricted` as user 8500. "" removes it.
  podSecurityContext: {}
  securityContext: {}
  extraEnv: []
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []

# Each server saves a full backup at regular times.
snapshots:
  enabled: false
  interval: 1h
  # How many snapshots each server keeps.
  keep: 24
  # A volume claim that all servers can mount. Default: each server's own volume.
  existingClaim: ""
  resources:
    requests:
      cpu: 10m
      memory: 32Mi

# An agent on each node. It holds the registrations of the pods there and runs their health checks.
agent:
  enabled: false
  # Options for agents only. They override those of `config`.
  config: {}
  # A folder on each node that keeps the registrations when a pod is replaced. It must exist and belong to user 8500.
  # Default: the registrations are lost with the pod.
  hostPath: ""
  resources:
    requests:
      cpu: 50m
      memory: 64Mi
  affinity: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  podAnnotations: {}
  # These work as for the servers.
  podLabels: {}
  podSecurityContext: {}
  securityContext: {}
  extraEnv: []
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []

# The key that encrypts the traffic between servers and agents. By default, the first installation generates one.
gossip:
  # A key from `portolan keygen`.
  key: ""
  # The name of a secret whose entry encrypt.json holds {"encrypt": "KEY"}.
  existingSecret: ""

# In a secure cluster, each pod has a certificate, and only `kubectl exec` into a server manages the hosts. By default, the
# first installation generates both secrets. An upgrade adds none: README.md says how to convert a cluster.
secure:
  # With false, a new cluster is not secure.
  enabled: true
  # The secret of the authority that issues the certificates. Only servers get it, and it never changes.
  authority:
    # A key from `portolan keygen`.
    key: ""
    # The name of a secret whose entry `secret` holds such a key.
    existingSecret: ""
  # The secret with which new pods join. After `portolan secure`, `node rm` or `cluster token -rotate`, set it to what
  # `portolan cluster token` prints after the last dot.
  join:
    key: ""
    existingSecret: ""

# Lets the servers restore deleted Secrets from their data, and generate those of a new cluster, which `--no-hooks`
# needs. With `helm template` and Argo CD, they always do.
restoreSecrets: false

# The service through which clients reach the servers, HTTP on port 8500 and DNS on port 8600.
service:
  type: ClusterIP
  annotations: {}

# Whoever reaches the HTTP port may read and write all keys, services and sessions, also in a secure cluster. So a
# NetworkPolicy limits who reaches the pods.
networkPolicy:
  enabled: true
  # Who may use HTTP, DNS and the ports in `config`, as a list of NetworkPolicyPeer. An empty list allows the pods of the
  # release's namespace. To keep these in a list of your own, add {podSelector: {}}.
  clients: []
  # Who else may use DNS on port 8600, in the same form.
  dnsClients:
    - namespaceSelector:
        matchLabels: { kubernetes.io/metadata.name: kube-system }
      podSelector:
        matchLabels: { k8s-app: kube-dns }
  # The servers of other datacenters that may connect to port 8302, in the same form. An empty list allows none.
  datacenters: []

# These need the Prometheus Operator, except for the dashboard.
monitoring:
  serviceMonitor:
    enabled: false
    interval: 30s
    # With access control: a Secret whose key "token" has a token that may read all agents.
    tokenSecret: ""
    labels: {}
  # The rules cover all clusters that Prometheus watches, so enable them in one release only.
  prometheusRule:
    enabled: false
    labels: {}
  # A ConfigMap for Grafana's sidecar.
  dashboard:
    enabled: false
    labels:
      grafana_dashboard: "1"
