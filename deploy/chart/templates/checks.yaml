{{- $name := include "kraft-node.fullname" . }}
{{- $identity := .Values.identity }}
{{- if or (gt (len $name) 40) (not (regexMatch "^[a-z][a-z0-9-]*$" $name)) }}
{{- $rule := "up to 40 small letters, digits and dashes, of which the first is a letter" }}
{{- fail (printf "%s cannot be the host name of the pods. Set fullnameOverride to %s." $name $rule) }}
{{- end }}
{{- if and (include "kraft-node.usesReleaseName" .) (or .Values.nameOverride .Values.fullnameOverride) }}
{{- fail "useReleaseName contradicts nameOverride and fullnameOverride. Remove one of the two." }}
{{- end }}
{{- range list "app.kubernetes.io/name" "app.kubernetes.io/instance" }}
{{- if hasKey (merge dict ($.Values.commonLabels | default dict) ($.Values.podLabels | default dict)) . }}
{{- fail (printf "The chart finds its pods by the label %s. Remove it from commonLabels and podLabels." .) }}
{{- end }}
{{- end }}
{{- if and (.Values.serviceAccount).annotations (not .Values.serviceAccount.create) }}
{{- fail "serviceAccount.annotations are for a service account that the chart makes. Set serviceAccount.create=true." }}
{{- end }}
{{- range .Values.volumes }}
{{- if has .name (list "data" "tmp" "authority") }}
{{- fail (printf "The chart has its own volume named %s. Give yours another name." .name) }}
{{- end }}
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
{{- $address := printf "%s:%s" .Values.external.host (include "kraft-node.text" .Values.external.port) }}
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
{{- /* Under another name, an upgrade would delete the pods of the cluster, and start an empty one. */}}
{{- if and .Release.IsUpgrade (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- $isOfRelease := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $.Release.Name }}
{{- $chart := dig "metadata" "labels" "helm.sh/chart" "" . }}
{{- $isOfChart := or (not (include "kraft-node.isDependency" $)) (regexMatch (printf "^%s-[0-9]+[.]" $.Chart.Name) $chart) }}
{{- if and $isOfRelease $isOfChart }}
{{- $cause := printf "The cluster is named %s, and these values would replace it with an empty cluster %s." .metadata.name $name }}
{{- fail (printf "%s Restore nameOverride, fullnameOverride and useReleaseName." $cause) }}
{{- end }}
{{- end }}
{{- end }}
{{- /* A hook drains the pods that an upgrade removes. Here, no hook can: it is an installation, or no pod runs. */}}
{{- $running := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- if or .Release.IsInstall (not $running) }}
{{- $prefix := printf "data-%s-" $name }}
{{- $needed := 0 }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- $mayHaveData := and (or .spec.volumeName .spec.dataSource) (not .metadata.deletionTimestamp) }}
{{- if and $mayHaveData (regexMatch (printf "^%s[0-9]+$" $prefix) .metadata.name) }}
{{- $needed = max $needed (add1 (trimPrefix $prefix .metadata.name | atoi)) }}
{{- end }}
{{- end }}
{{- if gt (int $needed) (int .Values.replicas) }}
{{- $cause := printf "replicas=%d leaves the claim %s%d without a pod, and its records may be the only copy." (int .Values.replicas) $prefix (sub $needed 1) }}
{{- $remedy := printf "Set replicas=%d, and then lower it with `helm upgrade`, which moves the records." $needed }}
{{- fail (printf "%s %s If an earlier upgrade has removed that pod, delete the claim." $cause $remedy) }}
{{- end }}
{{- end }}
