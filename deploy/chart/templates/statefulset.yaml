{{- $name := include "kraft-node.fullname" . }}
{{- $identity := .Values.identity }}
{{- $settings := dict }}
{{- if $identity.hasToken }}{{ $_ := set $settings "join.nodes" (include "kraft-node.firstPods" .) }}{{ end }}
{{- with $identity.clusterId }}{{ $_ := set $settings "cluster.id" . }}{{ end }}
{{- with $identity.copiedFrom | default $identity.movedFrom }}
{{- $former := printf "%s-$(POD_INDEX).%s.svc" (first (splitList "." .)) . }}
{{- $_ := set $settings (ternary "node.moved.from" "node.copied.from" (empty $identity.copiedFrom)) $former }}
{{- $servers := include "kraft-node.firstPods" $ | replace ".svc" ".svc:9093" }}
{{- $_ := set $settings "controller.quorum.bootstrap.servers" $servers }}
{{- end }}
{{- if .Values.secure }}
{{- $_ := set $settings "secure.authority.files" "/etc/kraft/authority/ca.crt,/etc/kraft/authority/ca.key" }}
{{- end }}
{{- if .Values.external.enabled }}
{{- $inner := ternary "SASL_SSL" "PLAINTEXT" .Values.secure }}
{{- /* A worker's address may be IPv6. A node accepts brackets around an IPv4 address too. */}}
{{- $host := .Values.external.host }}
{{- if regexMatch "^(\\$\\(HOST_IP\\)|[^[]*:.*)$" $host }}{{ $host = printf "[%s]" $host }}{{ end }}
{{- $outer := printf "%s:%s" $host (include "kraft-node.text" .Values.external.port) }}
{{- $_ := set $settings "listeners" (printf "%s://:9092,EXTERNAL://:9094" $inner) }}
{{- $advertised := printf "%s://$(POD_NAME).%s.$(POD_NAMESPACE).svc:9092,EXTERNAL://%s" $inner $name $outer }}
{{- $_ := set $settings "advertised.listeners" $advertised }}
{{- end }}
{{- if .Values.registry.enabled }}{{ $_ := set $settings "schema.registry.listener" ":8081" }}{{ end }}
{{- with .Values.bucket.url }}{{ $_ := set $settings "object.storage.url" . }}{{ end }}
{{- range $key, $value := .Values.settings }}{{ $_ := set $settings $key $value }}{{ end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "kraft-node.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  # No pod is ready without a majority, so the pods must start together. Updates still go one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "kraft-node.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      {{- $labels := include "kraft-node.sharedLabels" . | fromYaml }}
      labels: {{- merge dict (.Values.podLabels | default dict) $labels | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- with include "kraft-node.serviceAccountName" . }}
      serviceAccountName: {{ . }}
      {{- end }}
      # A node hands over its leaderships for up to 10 s, and then syncs its logs.
      terminationGracePeriodSeconds: 120
      {{- include "kraft-node.podSettings" . | nindent 6 }}
      {{- if .Values.onePodPerMachine }}
      # Two pods on one machine would lose the majority together. A pod without a machine stays Pending.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "kraft-node.selectorLabels" . | nindent 18 }}
      {{- end }}
      # Only a preference, because machines may have no zone.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "kraft-node.selectorLabels" . | nindent 14 }}
      containers:
        - name: kraft
          {{- include "kraft-node.containerSettings" . | nindent 10 }}
          args:
            - run
            - --init
            - --host=$(POD_NAME).{{ $name }}.$(POD_NAMESPACE).svc
            - --log-dirs=/var/lib/kraft/data
            - --log-format=json
            {{- if not $identity.hasToken }}
            # As a flag, this key stops an image before 0.15.0, whose pods would each found a cluster.
            - --set=join.nodes={{ include "kraft-node.firstPods" . }}
            {{- end }}
            {{- if .Values.secure }}
            - --secure
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            {{- if contains "$(POD_INDEX)" (toJson (list $settings .Values.certificateHosts)) }}
            - name: POD_INDEX
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            {{- end }}
            {{- if .Values.external.enabled }}
            - name: HOST_IP
              valueFrom:
                fieldRef: {fieldPath: status.hostIP}
            {{- end }}
            {{- if not (hasKey $settings "broker.rack") }}
            # Kubernetes copies the machine's zone to the pod from 1.35 on. An empty value is no rack.
            - name: KRAFT_BROKER_RACK
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            {{- end }}
            # For a secure cluster: the names of the bootstrap service. Add those of a load balancer.
            - name: KRAFT_NODE_CERTIFICATE_HOSTS
              value: >-
                {{- range .Values.certificateHosts }}
                {{ . }},
                {{- end }}
                {{ $name }}-bootstrap,
                {{ $name }}-bootstrap.$(POD_NAMESPACE),
                {{ $name }}-bootstrap.$(POD_NAMESPACE).svc,
                {{ $name }}-bootstrap.$(POD_NAMESPACE).svc.{{ .Values.clusterDomain }}
            {{- if $identity.hasToken }}
            - name: KRAFT_JOIN
              valueFrom:
                secretKeyRef: {name: {{ include "kraft-node.secretName" . }}, key: join-token}
            {{- else }}
            - name: KRAFT_JOIN_SECRET
              valueFrom:
                secretKeyRef: {name: {{ include "kraft-node.secretName" . }}, key: join-secret}
            {{- end }}
            {{- if .Values.secure }}
            - name: KRAFT_SECURE_ADMIN_PASSWORD
              valueFrom:
                secretKeyRef: {name: {{ include "kraft-node.secretName" . }}, key: admin-password}
            {{- end }}
            {{- range $key, $value := $settings }}
            - name: KRAFT_{{ $key | replace "_" "__" | replace "-" "___" | replace "." "_" | upper }}
              value: {{ include "kraft-node.text" $value | quote }}
            {{- end }}
          {{- with .Values.settingsSecretName }}
          envFrom:
            - secretRef: {name: {{ . }}}
          {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: node, containerPort: 9093}
            {{- if .Values.external.enabled }}
            - {name: external, containerPort: 9094}
            {{- end }}
            {{- if .Values.registry.enabled }}
            - {name: registry, containerPort: 8081}
            {{- end }}
          # There is no liveness probe: a node that cannot go on exits, and a restart mends no lost majority.
          readinessProbe:
            httpGet: {path: "/ready?scope=node", port: node}
            periodSeconds: 2
            timeoutSeconds: 5
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kraft}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.secure }}
            - {name: authority, mountPath: /etc/kraft/authority}
            {{- end }}
            {{- range .Values.volumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {sizeLimit: 16Gi}  # large upserts into Iceberg tables spill here
        {{- if .Values.secure }}
        - name: authority
          secret:
            secretName: {{ include "kraft-node.secretName" . }}
            optional: true  # only a new cluster needs ca.key
            items: [{key: ca.crt, path: ca.crt}, {key: ca.key, path: ca.key}]
        {{- end }}
        {{- range .Values.volumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
