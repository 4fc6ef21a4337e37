{{- $values := include "portolan.secureValues" . | fromJson -}}
{{- range $part, $isUsed := include "portolan.secure" . | fromJson }}
{{- $own := index $values $part }}
{{- if and $isUsed (not $own.existingSecret) }}
{{- $stored := lookup "v1" "Secret" $.Release.Namespace $own.name }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $own.name }}
  labels:
    {{- include "portolan.labels" (dict "root" $ "role" $part) | nindent 4 }}
  annotations:
    # The volumes of the servers outlive the release, and their data has this secret.
    helm.sh/resource-policy: keep
data:
  secret: {{ $own.key | b64enc | default (dig "data" "secret" "" $stored) | default (randBytes 32 | b64enc) | quote }}
{{- end }}
{{- end }}
