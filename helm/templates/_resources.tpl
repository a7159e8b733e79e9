{{- /* The daemon's resources. Requests that the values omit follow the number of packet threads, if that is known. */ -}}
{{- define "holdfast.resources" -}}
{{- $resources := deepCopy .Values.resources }}
{{- $limits := $resources.limits | default dict }}
{{- $limit := toString ($limits.cpu | default 0) }}
{{- $limitMillicores := int (mulf (trimSuffix "m" $limit) (hasSuffix "m" $limit | ternary 1 1000)) }}
{{- $threads := int (.Values.config.node).shards | default (min 256 (div $limitMillicores 1000)) }}
{{- $cores := max 1 (div $threads 4) }}
{{- $mebibytes := add 1024 (mul 16 (max 0 (sub $threads 8))) }}
{{- $requests := dict "cpu" (toString $cores) "memory" (printf "%dMi" $mebibytes) }}
{{- /* Kubernetes rejects a request above its limit. */}}
{{- if and $limitMillicores (lt $limitMillicores (mul $cores 1000)) }}{{ $_ := set $requests "cpu" $limit }}{{ end }}
{{- with $limits.memory }}
{{- if lt (include "holdfast.bytes" . | int64) (mul $mebibytes 1048576) }}{{ $_ := set $requests "memory" . }}{{ end }}
{{- end }}
{{- range $name, $request := $resources.requests }}
{{- $_ := set $requests $name $request }}
{{- if kindIs "invalid" $request }}{{ $_ := unset $requests $name }}{{ end }}
{{- end }}
{{- if and (hasKey $resources "requests") (kindIs "invalid" $resources.requests) }}{{ $requests = dict }}{{ end }}
{{- toYaml (set $resources "requests" $requests) }}
{{- end }}

{{- /* Converts a quantity such as 1.5Gi to a number. */ -}}
{{- define "holdfast.bytes" -}}
{{- $units := dict "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- $unit := regexFind "[kKMGT]i?$" (toString .) }}
{{- mulf (trimSuffix $unit (toString .)) (get $units $unit | default 1) | int64 }}
{{- end }}
