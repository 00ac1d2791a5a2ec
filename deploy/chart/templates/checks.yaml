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
{{- if and .Values.external.enabled (gt (int .Values.replicas) 10) (eq (toString .Values.external.port) "3009$(POD_INDEX)") }}
{{- fail "The default external.port has room for ten pods. Use load balancers, with $(POD_INDEX) in external.host." }}
{{- end }}
{{- if and (contains "\"password_env\":" (toJson .Values.apply)) (not .Values.applySecretName) }}
{{- fail "A password_env in apply needs the Secret with that variable. Set applySecretName." }}
{{- end }}
{{- if and .Values.apply.acls (not .Values.secure) (not (hasKey .Values.settings "authorizer.class.name")) }}
{{- fail "The ACLs in apply need a cluster that checks them. Set secure=true." }}
{{- end }}
