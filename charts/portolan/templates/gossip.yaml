{{- if and .Values.gossip.key .Values.gossip.existingSecret }}
{{- fail "set only one of gossip.key and gossip.existingSecret" }}
{{- end }}
{{- with .Values.gossip.key }}
{{- if not (has (len (b64dec (trim .))) (list 16 24 32)) }}
{{- fail "gossip.key must be 16, 24 or 32 bytes in base64: use a key from `portolan keygen`" }}
{{- end }}
{{- end }}
{{- if not .Values.gossip.existingSecret -}}
{{- $name := include "portolan.gossipSecret" . -}}
{{- $stored := lookup "v1" "Secret" .Release.Namespace $name -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels:
    {{- include "portolan.labels" (dict "root" $ "role" "gossip") | nindent 4 }}
  annotations:
    # The volumes of the servers outlive the release, and their data has this key.
    helm.sh/resource-policy: keep
data:
  {{- if .Values.gossip.key }}
  encrypt.json: {{ dict "encrypt" (trim .Values.gossip.key) | toJson | b64enc }}
  {{- else if $stored }}
  encrypt.json: {{ index $stored.data "encrypt.json" }}
  {{- else }}
  encrypt.json: {{ dict "encrypt" (randBytes 32) | toJson | b64enc }}
  {{- end }}
{{- end }}
