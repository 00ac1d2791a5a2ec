{{- if .Values.metrics.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{ merge (dict "app.kubernetes.io/name" .Release.Name) .Values.metrics.labels | toJson }}
spec:
  selector:
    matchLabels: {{ include "kraft.labels" . }}
  podMetricsEndpoints:
    - port: node
      {{- if .Values.secure }}
      scheme: https
      tlsConfig:
        serverName: {{ .Release.Name }}-bootstrap
        ca:
          secret: {name: {{ include "kraft.secretName" . }}, key: ca.crt}
      basicAuth:
        username: {name: {{ .Release.Name }}-metrics, key: username}
        password: {name: {{ include "kraft.secretName" . }}, key: metrics-password}
---
# A PodMonitor takes even the user's name only from a Secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}-metrics
  labels: {{ include "kraft.labels" . }}
stringData: {username: metrics}
      {{- end }}
{{- end }}
