{{/*
The values of `secure`, as JSON. `helm upgrade --reuse-values` leaves them out if the earlier chart had none.
Argument: the root.
*/}}
{{- define "portolan.secureValues" -}}
{{- $given := .Values.secure | default dict -}}
{{- $values := dict "enabled" (dig "enabled" true $given) -}}
{{- range $part := list "authority" "join" -}}
  {{- $key := dig $part "key" "" $given | trim -}}
  {{- $existing := dig $part "existingSecret" "" $given -}}
  {{- if and $key $existing -}}
    {{- fail (printf "set only one of secure.%s.key and secure.%s.existingSecret" $part $part) -}}
  {{- end -}}
  {{- if and $key (or (contains "," $key) (not (regexMatch "^[!-~]{32,}$" $key))) -}}
    {{- fail (printf "secure.%s.key must be one word of at least 32 ASCII characters without a comma, as `portolan keygen` prints it" $part) -}}
  {{- end -}}
  {{- if and (or $key $existing) (not $values.enabled) -}}
    {{- fail (printf "secure.%s has no effect with secure.enabled=false: remove one of them" $part) -}}
  {{- end -}}
  {{- $name := $existing | default (printf "%s-%s" (include "portolan.name" $) $part) -}}
  {{- $_ := set $values $part (dict "key" $key "existingSecret" $existing "name" $name) -}}
{{- end -}}
{{- toJson $values -}}
{{- end -}}

{{/*
Decides which secrets the pods use, and prints {"authority": BOOLEAN, "join": BOOLEAN}. Argument: the root.

A new cluster has both. One that `portolan secure` has converted has only the join secret, because its authority never
leaves the servers. One that is not secure has none: a new pod with either could not join it. So the chart generates
secrets only if it knows that the cluster is new.
*/}}
{{- define "portolan.secure" -}}
{{- $values := include "portolan.secureValues" . | fromJson -}}
{{- $namespace := .Release.Namespace -}}
{{- $servers := printf "%s-server" (include "portolan.name" .) -}}
{{- $installed := lookup "v1" "ConfigMap" $namespace $servers -}}
{{- $volume := lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-0" $servers) -}}
{{- $exists := or .Release.IsUpgrade $installed $volume -}}

{{- $uses := dict -}}
{{- range $part := list "authority" "join" -}}
  {{- $own := index $values $part -}}
  {{- $stored := dict -}}
  {{- if and $exists (not $own.existingSecret) }}{{ $stored = lookup "v1" "Secret" $namespace $own.name }}{{ end -}}
  {{- $_ := set $uses $part (not (empty (or $own.key $own.existingSecret $stored))) -}}
  {{- if and $stored (not $values.enabled) -}}
    {{- fail (printf "secure.enabled=false can't undo a secure cluster. If this cluster is not secure, delete the secret %s" $own.name) -}}
  {{- end -}}
  {{- if and (eq $part "authority") $stored $own.key (ne (dig "data" "secret" "" $stored | b64dec | trim) $own.key) -}}
    {{- fail "secure.authority.key differs from the authority of this cluster, which can't change" -}}
  {{- end -}}
{{- end -}}

{{- if and $values.enabled (not $exists) -}}
  {{- /* Without access to Kubernetes, even a list is missing. A fixed gossip key then suggests repeated rendering. */ -}}
  {{- $isFixed := or .Values.gossip.key .Values.gossip.existingSecret -}}
  {{- if or (not $isFixed) (lookup "v1" "Secret" $namespace "") -}}
    {{- $uses = dict "authority" true "join" true -}}
  {{- else if not $uses.join -}}
    {{- fail "without access to Kubernetes, the chart can't tell whether this cluster is new. For a new one, set secure.authority and secure.join (key or existingSecret). For an existing one that is not secure, set secure.enabled=false" -}}
  {{- end -}}
{{- end -}}

{{- if and $uses.authority $installed (not (contains "authority_file" (dig "data" "1-chart.json" "" $installed))) -}}
  {{- fail (printf "an authority (secure.authority, or the secret %s) can't be added to an existing cluster. Run `portolan secure` on a server, and then set only secure.join" $values.authority.name) -}}
{{- end -}}
{{- if and $uses.authority (not $uses.join) -}}
  {{- fail "a secure cluster needs secure.join.key or secure.join.existingSecret. `portolan cluster token` on a server prints the join secret after the last dot" -}}
{{- end -}}
{{- toJson $uses -}}
{{- end -}}
