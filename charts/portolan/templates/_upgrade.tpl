{{/* Changes whenever Kubernetes replaces the pods of the servers. Argument: the root. */}}
{{- define "portolan.serverChecksum" -}}
{{- include "portolan.pod" (dict "root" . "role" "server") | sha256sum -}}
{{- end -}}

{{/*
Refuses an upgrade that would stop a server while another one is down. Argument: the root.

Kubernetes replaces the pods from the highest number down, and with the policy Parallel it waits only for those that it
has passed. OrderedReady would wait for all, but could neither start a cluster nor bring one back, because no server is
ready without the others. So this looks for a ready pod above one that is down. An upgrade that first replaces the pods
that are down is allowed: it may repair them.
*/}}
{{- define "portolan.checkUpgrade" -}}
{{- $name := printf "%s-server" (include "portolan.name" .) -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- if and $installed (not .Values.server.upgradeWhileDown) -}}
{{- $replicas := int $installed.spec.replicas -}}
{{- $replaces := ne (dig "metadata" "annotations" "checksum/pods" "" $installed) (include "portolan.serverChecksum" .) -}}
{{- $down := list -}}
{{- range $number := until $replicas -}}
  {{- $podName := printf "%s-%d" $name $number -}}
  {{- $pod := lookup "v1" "Pod" $.Release.Namespace $podName -}}
  {{- $ready := false -}}
  {{- range dig "status" "conditions" list $pod -}}
    {{- if and (eq .type "Ready") (eq .status "True") }}{{ $ready = true }}{{ end -}}
  {{- end -}}
  {{- $stays := lt $number (int $.Values.server.replicas) -}}
  {{- if or (not $ready) (dig "metadata" "deletionTimestamp" "" $pod) -}}
    {{- if $stays }}{{ $down = append $down $podName }}{{ end -}}
  {{- else if and $down (or $replaces (not $stays)) -}}
    {{- fail (printf "this upgrade would stop %s while %s is not ready, which can stop all writes. Bring that server back first, or set server.upgradeWhileDown=true" $podName (first $down)) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
