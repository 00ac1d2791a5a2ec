apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{ include "kraft.labels" . }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "kraft.labels" . }}
