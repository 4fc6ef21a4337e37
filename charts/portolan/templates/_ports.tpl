{{/* The optional ports that the options of a role open, as JSON: the number for each name. Arguments: root, role. */}}
{{- define "portolan.extraPorts" -}}
{{- $own := index .root.Values .role "config" -}}
{{- $given := mergeOverwrite (dict) (.root.Values.config.ports | default dict) ($own.ports | default dict) -}}
{{- $fixed := dict "http" 8500 "dns" 8600 "server" 8300 "serf_lan" 8301 "serf_wan" 8302 -}}
{{- $taken := values $fixed -}}
{{- $open := dict -}}
{{- range $key, $number := $given -}}
  {{- $number = int $number -}}
  {{- $isOfServers := has $key (list "etcd" "zookeeper") -}}
  {{- if hasKey $fixed $key -}}
    {{- if ne $number (get $fixed $key) -}}
      {{- fail (printf "ports.%s can't be changed in config: services and probes need the default ports" $key) -}}
    {{- end -}}
  {{- else if and $isOfServers (eq $.role "agent") -}}
    {{- if gt (dig "ports" $key 0 $own | int) 0 -}}
      {{- fail (printf "only servers can open ports.%s: set it in server.config" $key) -}}
    {{- end -}}
  {{- else if and (gt $number 0) (or $isOfServers (has $key (list "https" "dns_tls" "dns_https"))) -}}
    {{- if has $number $taken }}{{ fail (printf "ports.%s can't be %d, which is another port of the pod" $key $number) }}{{ end -}}
    {{- $taken = append $taken $number -}}
    {{- $_ := set $open (replace "_" "-" $key) $number -}}
  {{- end -}}
{{- end -}}
{{- toJson $open -}}
{{- end -}}

{{/* The same as ports of a Service. Each line begins with its line break and its indentation. Arguments: root, role. */}}
{{- define "portolan.extraServicePorts" -}}
{{- range $name, $number := include "portolan.extraPorts" . | fromJson }}
    - { name: {{ $name }}, port: {{ int $number }}, targetPort: {{ $name }} }
{{- end -}}
{{- end -}}

{{/* The certificates for the open ports of a role, as JSON: the name of the Secret for each protocol. Arguments: root, role. */}}
{{- define "portolan.certificates" -}}
{{- $ports := include "portolan.extraPorts" . | fromJson -}}
{{- $used := dict -}}
{{- range $protocol, $secret := .root.Values.certificates | default dict -}}
  {{- $isDns := and (eq $protocol "https") (or (hasKey $ports "dns-tls") (hasKey $ports "dns-https")) -}}
  {{- if and $secret (or (hasKey $ports $protocol) $isDns) }}{{ $_ := set $used $protocol $secret }}{{ end -}}
{{- end -}}
{{- toJson $used -}}
{{- end -}}

{{/* The options that the open ports and their certificates need, as JSON. Arguments: root, role. */}}
{{- define "portolan.portOptions" -}}
{{- $options := dict -}}
{{- /* By default, these two would listen only on the loopback address of the pod. */ -}}
{{- range $protocol, $_ := pick (include "portolan.extraPorts" . | fromJson) "etcd" "zookeeper" -}}
  {{- $options = merge $options (dict "addresses" (dict $protocol "0.0.0.0")) -}}
{{- end -}}
{{- range $protocol, $_ := include "portolan.certificates" . | fromJson -}}
  {{- $folder := printf "/etc/portolan/tls/%s" $protocol -}}
  {{- $files := dict "cert_file" (printf "%s/tls.crt" $folder) "key_file" (printf "%s/tls.key" $folder) -}}
  {{- $options = merge $options (eq $protocol "https" | ternary (dict "tls" (dict "https" $files)) (dict $protocol (dict "tls" $files))) -}}
{{- end -}}
{{- toJson $options -}}
{{- end -}}

{{/*
The values of `networkPolicy`, as JSON. `helm upgrade --reuse-values` keeps the defaults of an earlier chart, which had the
policy off. Such values lack `dnsClients`, and get the present defaults for both.
*/}}
{{- define "portolan.networkPolicy" -}}
{{- $policy := deepCopy .Values.networkPolicy -}}
{{- $namespace := dict "matchLabels" (dict "kubernetes.io/metadata.name" "kube-system") -}}
{{- $coreDns := dict "namespaceSelector" $namespace "podSelector" (dict "matchLabels" (dict "k8s-app" "kube-dns")) -}}
{{- if not (hasKey $policy "dnsClients") -}}
  {{- $_ := set $policy "dnsClients" (list $coreDns) -}}
  {{- $_ := set $policy "enabled" true -}}
{{- else if and (not $policy.enabled) (ne (toJson $policy.dnsClients) (toJson (list $coreDns))) -}}
  {{- fail "networkPolicy.dnsClients has no effect without the policy. Set networkPolicy.enabled=true too, or remove that value." -}}
{{- end -}}
{{- toJson $policy -}}
{{- end -}}
