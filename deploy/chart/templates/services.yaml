{{- $name := include "kraft-node.fullname" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "kraft-node.labels" . | nindent 4 }}
spec:
  # Gives each pod its name. A pod becomes ready only after the other pods have reached it.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "kraft-node.selectorLabels" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: node, port: 9093, targetPort: node}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-bootstrap
  labels: {{- include "kraft-node.labels" . | nindent 4 }}
spec:
  # Brokers that are not in sync still serve. With full disks, you need them to delete topics.
  publishNotReadyAddresses: true
  selector: {{- include "kraft-node.selectorLabels" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- if .Values.registry.enabled }}
    - {name: registry, port: 8081, targetPort: registry}
    {{- end }}
{{- if .Values.external.enabled }}
{{- range $index := until (int .Values.replicas) }}
{{- $external := toJson $.Values.external | replace "$(POD_INDEX)" (toString $index) | fromJson }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $index }}-external
  labels: {{- include "kraft-node.labels" $ | nindent 4 }}
  annotations: {{ toJson $external.annotations }}
spec:
  type: {{ $external.type }}
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $index }}}
  ports:
    - name: external
      port: {{ int $external.port }}
      targetPort: external
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ int $external.port }}
      {{- end }}
{{- end }}
{{- end }}
