# Further ports, and what a platform such as OpenShift demands.
commonLabels:
  example/team: a
config:
  ports: { https: 8501, dns_tls: 8853 }
certificates: { https: my-https, etcd: my-etcd, zookeeper: my-zookeeper }
server:
  config:
    ports: { etcd: 2379, zookeeper: 2181 }
  podLabels:
    example/team: b
  podSecurityContext: { runAsUser: null, runAsGroup: null, fsGroup: null }
  securityContext: { readOnlyRootFilesystem: false }
  topologySpreadConstraints:
    - { maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule }
  extraEnv:
    - { name: TZ, value: UTC }
  extraEnvFrom:
    - secretRef: { name: my-environment }
  extraVolumes:
    - { name: scratch, emptyDir: {} }
  extraVolumeMounts:
    - { name: scratch, mountPath: /tmp }
agent:
  enabled: true
snapshots:
  enabled: true
  existingClaim: my-backups
