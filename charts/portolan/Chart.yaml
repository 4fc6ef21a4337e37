apiVersion: v2
name: portolan
description: Portolan, service discovery and a key-value store with Consul's API
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.25.0-0"
