# A cluster that is not secure, as Argo CD renders it.
gossip:
  existingSecret: my-gossip
secure:
  enabled: false
config:
  encrypt_verify_incoming: false
