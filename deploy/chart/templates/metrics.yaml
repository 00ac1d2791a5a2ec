{{- $name := include "kraft-node.fullname" . }}
{{- if .Values.metrics.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels: {{- merge dict .Values.metrics.labels (include "kraft-node.labels" . | fromYaml) | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "kraft-node.selectorLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: node
      {{- if .Values.secure }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}-bootstrap
        ca:
          secret: {name: {{ include "kraft-node.secretName" . }}, key: ca.crt}
      basicAuth:
        username: {name: {{ $name }}-metrics, key: username}
        password: {name: {{ include "kraft-node.secretName" . }}, key: metrics-password}
---
# A PodMonitor takes even the user's name only from a Secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-metrics
  labels: {{- include "kraft-node.labels" . | nindent 4 }}
stringData: {username: metrics}
      {{- end }}
{{- end }}
