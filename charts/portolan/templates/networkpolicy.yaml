{{- if .Values.networkPolicy.enabled -}}
{{- $pods := dict "app.kubernetes.io/name" "portolan" "app.kubernetes.io/instance" .Release.Name -}}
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
    # Servers and agents among themselves.
    - from:
        - podSelector:
            matchLabels:
              {{- toYaml $pods | nindent 14 }}
    - ports:
        - { port: http }
        - { port: dns-tcp }
        - { port: dns-udp, protocol: UDP }
      {{- with .Values.networkPolicy.clients }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- with .Values.networkPolicy.datacenters }}
    - ports:
        - { port: links }
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
