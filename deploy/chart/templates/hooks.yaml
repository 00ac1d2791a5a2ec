{{- $name := include "kraft-node.fullname" . }}
{{- $hasMonitorUser := and .Values.secure .Values.metrics.podMonitor }}
{{- $documents := compact (list .Values.apply) }}
{{- if $hasMonitorUser }}
{{- $user := dict "mechanisms" (list "SCRAM-SHA-512") "password_env" "METRICS_PASSWORD" }}
{{- $acl := dict "principal" "metrics" "cluster" true "operations" (list "describe") }}
{{- $documents = append $documents (dict "users" (dict "metrics" $user) "acls" (list $acl)) }}
{{- end }}
{{- $hooks := dict "before" "pre-upgrade,pre-rollback" "after" "post-upgrade,post-rollback" }}
{{- if $documents }}{{ $_ := set $hooks "after" "post-install,post-upgrade,post-rollback" }}{{ end }}
{{- range $step, $events := $hooks }}
{{- with $ }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ $step }}-change
  labels: {{- include "kraft-node.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    metadata:
      # Without the name, no Service and no disruption budget takes the pod for a node.
      labels: {{- omit (include "kraft-node.sharedLabels" . | fromYaml) "app.kubernetes.io/name" | toYaml | nindent 8 }}
    spec:
      restartPolicy: Never
      {{- include "kraft-node.podSettings" . | nindent 6 }}
      containers:
        - name: hook
          {{- include "kraft-node.containerSettings" . | nindent 10 }}
          command: [python3, -u, -c, {{ .Files.Get "files/hook.py" | quote }}]
          args: [{{ $step }}, {{ $name }}, {{ .Release.Namespace | quote }}, {{ .Values.replicas | quote }}]
          env:
            - name: HOME
              value: /tmp
            {{- if and (eq $step "after") $documents }}
            - name: APPLY
              # Kubernetes expands $(NAME) and $$ in a value.
              value: |
                {{- range $documents }}
                ---
                {{- include "kraft-node.withLargestLong" (toYaml .) | replace "$" "$$" | nindent 16 }}
                {{- end }}
            {{- if $hasMonitorUser }}
            - name: METRICS_PASSWORD
              valueFrom:
                secretKeyRef: {name: {{ include "kraft-node.secretName" . }}, key: metrics-password}
            {{- end }}
            {{- end }}
            {{- if .Values.secure }}
            {{- range $variable, $key := dict "ADMIN_PASSWORD" "admin-password" "AUTHORITY" "ca.crt" }}
            - name: {{ $variable }}
              valueFrom:
                # Without a login, an upgrade that removes no pod can still go on.
                secretKeyRef: {name: {{ include "kraft-node.secretName" $ }}, key: {{ $key }}, optional: true}
            {{- end }}
            {{- end }}
          {{- if and (eq $step "after") .Values.applySecretName }}
          envFrom:
            - secretRef: {name: {{ .Values.applySecretName }}}
          {{- end }}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 512Mi}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tmp
          emptyDir: {medium: Memory}
{{- end }}
{{- end }}
