{{- $identity := .Values.identity }}
{{- if or (gt (len .Release.Name) 40) (not (regexMatch "^[a-z][a-z0-9-]*$" .Release.Name)) }}
{{- fail "The release's name becomes a host name. Use up to 40 letters, digits and dashes, and begin with a letter." }}
{{- end }}
{{- if and $identity.hasToken (not $identity.secretName) }}
{{- fail "identity.hasToken needs the Secret with the token. Set identity.secretName." }}
{{- end }}
{{- if and $identity.copiedFrom $identity.movedFrom }}
{{- fail "identity.copiedFrom contradicts identity.movedFrom. Remove one of the two." }}
{{- end }}
{{- if and .Values.external.enabled (not .Values.secure) (not .Values.external.allowPlaintext) }}
{{- fail "external.enabled would open a cluster without logins. Set secure=true, or external.allowPlaintext=true." }}
{{- end }}
{{- if and .Values.external.enabled (gt (int .Values.replicas) 1) }}
{{- $address := printf "%s:%s" .Values.external.host (include "kraft.text" .Values.external.port) }}
{{- if not (contains "$(POD_INDEX)" $address) }}
{{- fail "Each pod needs its own address. Put $(POD_INDEX) into external.host or external.port." }}
{{- end }}
{{- end }}
{{- if and (eq .Values.external.type "LoadBalancer") (eq .Values.external.host "$(HOST_IP)") }}
{{- fail "Set external.host to the load balancers' names, such as kafka-$(POD_INDEX).example.com." }}
{{- end }}
