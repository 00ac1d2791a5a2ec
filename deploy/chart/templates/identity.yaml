{{- if not .Values.identity.secretName }}
{{- $name := include "kraft-node.secretName" . }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- range list "join-secret" "admin-password" "metrics-password" }}
{{- $_ := set $data . (get $data . | default (randAlphaNum 32 | b64enc)) }}
{{- end }}
{{- if and .Values.secure (not (hasKey $data "ca.crt")) }}
{{- $authority := genCA (printf "%s authority" (include "kraft-node.fullname" .)) 3650 }}
{{- $_ := merge $data (dict "ca.crt" (b64enc $authority.Cert) "ca.key" (b64enc $authority.Key)) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "kraft-node.labels" . | nindent 4 }}
  # The volumes outlive the release, and belong to this Secret.
  annotations: {helm.sh/resource-policy: keep}
data: {{- toYaml $data | nindent 2 }}
{{- end }}
