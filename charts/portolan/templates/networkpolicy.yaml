{{- $policy := include "portolan.networkPolicy" . | fromJson -}}
{{- if $policy.enabled -}}
{{- $pods := dict "app.kubernetes.io/name" (include "portolan.application" .) "app.kubernetes.io/instance" .Release.Name -}}
{{- $ports := include "portolan.extraPorts" (dict "root" $ "role" "server") | fromJson -}}
{{- if .Values.agent.enabled -}}
  {{- $ports = merge $ports (include "portolan.extraPorts" (dict "root" $ "role" "agent") | fromJson) -}}
{{- end -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "portolan.name" . }}
  labels:
    {{- include "portolan.labels" (dict "root" $ "role" "network") | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- toYaml $pods | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Servers and agents among themselves, and the pod of `helm test`. Kubernetes always admits the probes.
    - ports:
        - { port: http }
        - { port: dns-tcp }
        - { port: dns-udp, protocol: UDP }
        - { port: server }
        - { port: links }
        - { port: gossip-tcp }
        - { port: gossip-udp, protocol: UDP }
        {{- range $name, $_ := $ports }}
        - { port: {{ $name }} }
        {{- end }}
      from:
        - podSelector:
            matchLabels:
              {{- toYaml $pods | nindent 14 }}
    - ports:
        - { port: http }
        - { port: dns-tcp }
        - { port: dns-udp, protocol: UDP }
        {{- range $name, $_ := $ports }}
        - { port: {{ $name }} }
        {{- end }}
      from:
        {{- $policy.clients | default (list (dict "podSelector" dict)) | toYaml | nindent 8 }}
    {{- with $policy.dnsClients }}
    - ports:
        - { port: dns-tcp }
        - { port: dns-udp, protocol: UDP }
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- with $policy.datacenters }}
    - ports:
        - { port: links }
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
