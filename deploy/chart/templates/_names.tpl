{{- define "kraft.labels" -}}
{app.kubernetes.io/name: {{ .Release.Name }}}
{{- end }}

{{- define "kraft.secretName" -}}
{{ .Values.identity.secretName | default (printf "%s-identity" .Release.Name) }}
{{- end }}

{{/* The pods that found the cluster. Further pods are left out, so that scaling restarts no pod. */}}
{{- define "kraft.firstPods" -}}
{{- range $index := until (int (min 3 .Values.replicas)) }}
{{- if $index }},{{ end }}{{ $.Release.Name }}-{{ $index }}.{{ $.Release.Name }}.$(POD_NAMESPACE).svc
{{- end }}
{{- end }}

{{/* A value as the text of a setting. Helm would print a large number with an exponent. */}}
{{- define "kraft.text" -}}
{{- if kindIs "slice" . }}{{ join "," . }}{{ else if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end }}
{{- end }}
