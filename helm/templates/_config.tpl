{{- /* Strings, numbers and lists are written alike in JSON and in TOML. */ -}}
{{- define "holdfast.table" -}}
{{- range $key, $value := . }}
{{- if not (kindIs "invalid" $value) }}
{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The values' sections with what the chart adds, without the members. */ -}}
{{- define "holdfast.sections" -}}
{{- $all := deepCopy .Values.config }}
{{- $_ := set $all "node" (merge (dict "reload_on_change" true) ($all.node | default dict)) }}
{{- $_ := set $all "tun" (merge (dict) ($all.tun | default dict) (dict "conntrack" false)) }}
{{- with .Values.fastPathInterfaces }}{{ $_ := set $all.tun "fast_path" . }}{{ end }}
{{- /* The pods' environment has the listeners. A wildcard here would include the anycast address. */}}
{{- $_ := set $all "http" ($all.http | default dict) }}
{{- if (.Values.web).tlsSecret }}
{{- $web := dict "certificate" "/etc/holdfast/web-tls.pem" "key" "/etc/holdfast/web-tls.key" }}
{{- $_ := set $all "web" (merge $web ($all.web | default dict)) }}
{{- end }}
{{- $cluster := dict
  "id" (include "holdfast.clusterId" .)
  "automatic" true
  "listen" "0.0.0.0:1710"
  "ca" "/etc/holdfast/ca.pem"
  "certificate" "/etc/holdfast/node-{id}.pem"
  "key" "/etc/holdfast/node-{id}.key" }}
{{- $_ := set $all "cluster" (merge $cluster ($all.cluster | default dict)) }}
{{- if not (include "holdfast.isAnycast" .) }}{{ $_ := unset $all "anycast" }}{{ end }}
{{- toJson $all }}
{{- end }}

{{- define "holdfast.toml" -}}
# Generated from the values of the Helm release {{ .Release.Name }}. Change the values, not this file.
{{- range $section, $content := include "holdfast.sections" . | fromJson }}
{{- if kindIs "map" $content }}

[{{ $section }}]
{{- include "holdfast.table" $content }}
{{- else }}
{{- range $content }}

[[{{ $section }}]]
{{- include "holdfast.table" . }}
{{- end }}
{{- end }}
{{- end }}
{{- $name := include "holdfast.name" . }}
{{- $witnesses := list }}
{{- range .Values.witnesses }}{{ $witnesses = append $witnesses (int .) }}{{ end }}
{{- range $pod := until (int .Values.replicas) }}

[[member]]
id = {{ add1 $pod }}
address = "{{ $name }}-{{ $pod }}.{{ $name }}:1710"
{{- if has (int (add1 $pod)) $witnesses }}
witness = true
{{- end }}
{{- end }}
{{ end }}

{{- /* Settings that a reload cannot apply. If they change, the pods restart one at a time. */ -}}
{{- define "holdfast.restartKeys" -}}
{{- $all := include "holdfast.sections" . | fromJson }}
{{- range $section, $keys := .Files.Get "restart-keys.yaml" | fromYaml }}
{{- range $key, $value := index $all $section }}
{{- if has $key $keys }}
{{ $section }}.{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The first member that is not a witness. The check runs with its ID, so that it covers the whole configuration. */ -}}
{{- define "holdfast.firstServing" -}}
{{- $witnesses := list }}
{{- range .Values.witnesses }}{{ $witnesses = append $witnesses (int .) }}{{ end }}
{{- $serving := list }}
{{- range $member := untilStep 1 10 1 }}
{{- if not (has $member $witnesses) }}{{ $serving = append $serving $member }}{{ end }}
{{- end }}
{{- first $serving }}
{{- end }}
