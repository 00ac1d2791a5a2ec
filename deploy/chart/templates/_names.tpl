{{- define "kraft-node.isDependency" -}}
{{- if contains "/charts/" .Template.BasePath }}true{{ end }}
{{- end }}

{{/*
Whether the objects have the bare name of the release: "true", or empty.

They have it if the chart is the whole release. As a dependency, the chart shares the release with other
charts, and adds its own name. Before 0.20.0 it did not. Host names, claims and the selector of a cluster
cannot change, so a dependency keeps the bare name if it finds its StatefulSet, or a claim that was kept.
The answer is stored in the values, because each lookup is a request.
*/}}
{{- define "kraft-node.usesReleaseName" -}}
{{- if not (kindIs "bool" .Values.useReleaseName) }}
{{- $isBare := not (or .Values.nameOverride .Values.fullnameOverride) }}
{{- if and $isBare (include "kraft-node.isDependency" .) }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $found := dig "spec" "selector" "matchLabels" dict $set }}
{{- $containers := dig "spec" "template" "spec" "containers" list $set }}
{{- $isOurs := false }}
{{- range $containers }}{{ $isOurs = or $isOurs (eq .name "kraft") }}{{ end }}
{{- if not $set }}
{{- /* A claim has the labels of its StatefulSet's selector. */}}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- if regexMatch (printf "^data-%s-[0-9]+$" $.Release.Name) .metadata.name }}
{{- $found = pick (.metadata.labels | default dict) "app.kubernetes.io/name" "app.kubernetes.io/instance" | merge $found }}
{{- $isOurs = true }}
{{- end }}
{{- end }}
{{- end }}
{{- $isBare = and $isOurs (deepEqual $found (dict "app.kubernetes.io/name" .Release.Name)) }}
{{- end }}
{{- $_ := set .Values "useReleaseName" $isBare }}
{{- end }}
{{- if .Values.useReleaseName }}true{{ end }}
{{- end }}

{{/* The name of the StatefulSet, with which the names of all other objects begin. */}}
{{- define "kraft-node.fullname" -}}
{{- if include "kraft-node.usesReleaseName" . }}{{ .Release.Name }}
{{- else }}{{ .Values.fullnameOverride | default (printf "%s-%s" .Release.Name (.Values.nameOverride | default .Chart.Name)) }}
{{- end }}
{{- end }}

{{- define "kraft-node.selectorLabels" -}}
{{- if include "kraft-node.usesReleaseName" . -}}
app.kubernetes.io/name: {{ .Release.Name | quote }}
{{- else -}}
app.kubernetes.io/name: {{ .Values.nameOverride | default .Chart.Name | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}
{{- end }}

{{/* The labels that objects and pods share. A pod has no version, or each new chart would restart it. */}}
{{- define "kraft-node.sharedLabels" -}}
{{- $own := include "kraft-node.selectorLabels" . | fromYaml }}
{{- merge $own (dict "app.kubernetes.io/instance" .Release.Name) (.Values.commonLabels | default dict) | toYaml }}
{{- end }}

{{- define "kraft-node.labels" -}}
{{- $ofHelm := dict "app.kubernetes.io/managed-by" .Release.Service "app.kubernetes.io/version" .Chart.AppVersion }}
{{- $_ := set $ofHelm "helm.sh/chart" (printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_") }}
{{- merge $ofHelm (include "kraft-node.sharedLabels" . | fromYaml) | toYaml }}
{{- end }}

{{- define "kraft-node.secretName" -}}
{{ .Values.identity.secretName | default (printf "%s-identity" (include "kraft-node.fullname" .)) }}
{{- end }}

{{/* Empty for the namespace's default. `helm upgrade --reuse-values` may lack the whole value. */}}
{{- define "kraft-node.serviceAccountName" -}}
{{- with .Values.serviceAccount }}{{ .name | default (ternary (include "kraft-node.fullname" $) "" (eq (toString .create) "true")) }}{{ end }}
{{- end }}

{{/* The pods that found the cluster. Further pods are left out, so that scaling restarts no pod. */}}
{{- define "kraft-node.firstPods" -}}
{{- $name := include "kraft-node.fullname" . }}
{{- range $index := until (int (min 3 .Values.replicas)) }}
{{- if $index }},{{ end }}{{ $name }}-{{ $index }}.{{ $name }}.$(POD_NAMESPACE).svc
{{- end }}
{{- end }}

{{/* Helm reads a file's numbers as floats, which rounds Kafka's "unlimited" up to a number that is too large. */}}
{{- define "kraft-node.withLargestLong" -}}
{{ replace "9223372036854776000" "9223372036854775807" . }}
{{- end }}

{{/* A value as the text of a setting. Helm would print a large number with an exponent. */}}
{{- define "kraft-node.text" -}}
{{- if kindIs "slice" . }}{{ join "," . }}
{{- else if kindIs "string" . }}{{ . }}
{{- else }}{{ include "kraft-node.withLargestLong" (toJson .) }}
{{- end }}
{{- end }}
