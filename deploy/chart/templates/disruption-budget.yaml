apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "kraft-node.fullname" . }}
  labels: {{- include "kraft-node.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "kraft-node.selectorLabels" . | nindent 6 }}
