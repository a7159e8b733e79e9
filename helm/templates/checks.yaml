{{- /* Checks that the schema cannot express. */ -}}
{{- range .Values.witnesses }}
{{- if gt (int .) (int $.Values.replicas) }}
{{- fail (printf "witnesses: member %d does not exist, because replicas is %d" (int .) (int $.Values.replicas)) }}
{{- end }}
{{- end }}
{{- if and .Values.witnesses (ge (len (uniq .Values.witnesses)) (int .Values.replicas)) }}
{{- fail "witnesses: all members are witnesses; at least one member must serve subscribers" }}
{{- end }}
{{- if and .Values.fastPathInterfaces (hasKey (.Values.config.tun | default dict) "fast_path") }}
{{- fail "fastPathInterfaces and config.tun.fast_path set the same list; remove one of them" }}
{{- end }}
{{- if and (eq .Values.certificates.source "cert-manager") (not .Values.certificates.issuer.name) }}
{{- fail "certificates.issuer.name is missing: set it to the cert-manager issuer that signs the members' certificates" }}
{{- end }}
{{- if and (eq .Values.certificates.source "secret") (not .Values.certificates.secret) }}
{{- fail "certificates.secret is missing: set it to the name of the Secret that contains ca.pem, node-1.pem, node-1.key and so on" }}
{{- end }}
{{- range $list, $file := dict "lac" "secret_file" "radius" "secret_file" "coa_client" "secret_file" "user" "password_file" }}
{{- range $index, $entry := index $.Values.config $list }}
{{- if and (index $entry $file) (not $.Values.secrets) }}
{{- fail (printf "config.%s[%d].%s refers to a key of a Secret, but `secrets` is empty; set `secrets` to the name of that Secret" $list $index $file) }}
{{- end }}
{{- end }}
{{- end }}
{{- range $index, $account := .Values.config.account }}
{{- if and (or $account.password_hash_file $account.token_hash_file) (not $.Values.secrets) }}
{{- fail (printf "config.account[%d] refers to a key of a Secret, but `secrets` is empty; set `secrets` to the name of that Secret" $index) }}
{{- end }}
{{- end }}
{{- if and (.Values.config.web).sso_secret_file (not .Values.secrets) }}
{{- fail "config.web.sso_secret_file refers to a key of a Secret, but `secrets` is empty; set `secrets` to the name of that Secret" }}
{{- end }}
{{- if and (or .Values.config.account (hasKey .Values.config "web")) (not (.Values.web).tlsSecret) }}
{{- fail "web.tlsSecret is missing: the console and the HTTP API need TLS; set it to the name of a Secret with tls.crt and tls.key" }}
{{- end }}
{{- if and (include "holdfast.isAnycast" .) (not (.Values.config.anycast).neighbours) }}
{{- fail "config.anycast.neighbours is missing: list the routers to which the members announce config.anycast.addresses" }}
{{- end }}
{{- if and .Values.test.user (not (and .Values.test.passwordKey .Values.secrets)) }}
{{- fail "test.passwordKey or `secrets` is missing: set `secrets` to the name of a Secret, and test.passwordKey to the key that holds the password of test.user" }}
{{- end }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]*[a-z0-9])?$" (include "holdfast.name" .)) }}
{{- fail (printf "invalid release name %q: it is used as a Service name, so it must start with a letter and contain only lower-case letters, digits and hyphens" .Release.Name) }}
{{- end }}
