# Three nodes. They need the Secret kraft-join-token and your image: see docs/kubernetes.md.
# `make manifest` generates this file from deploy/chart.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kraft
  labels:
    app.kubernetes.io/instance: kraft
    app.kubernetes.io/name: kraft
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: "kraft"
---
apiVersion: v1
kind: Service
metadata:
  name: kraft
  labels:
    app.kubernetes.io/instance: kraft
    app.kubernetes.io/name: kraft
spec:
  # Gives each pod its name. A pod becomes ready only after the other pods have reached it.
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: "kraft"
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: node, port: 9093, targetPort: node}
---
apiVersion: v1
kind: Service
metadata:
  name: kraft-bootstrap
  labels:
    app.kubernetes.io/instance: kraft
    app.kubernetes.io/name: kraft
spec:
  # Brokers that are not in sync still serve. With full disks, you need them to delete topics.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: "kraft"
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kraft
  labels:
    app.kubernetes.io/instance: kraft
    app.kubernetes.io/name: kraft
spec:
  serviceName: kraft
  replicas: 3
  # No pod is ready without a majority, so the pods must start together. Updates still go one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 5
  selector:
    matchLabels:
      app.kubernetes.io/name: "kraft"
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: kraft
        app.kubernetes.io/name: kraft
    spec:
      # A node hands over its leaderships for up to 10 s, and then syncs its logs.
      terminationGracePeriodSeconds: 120
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      # Two pods on one machine would lose the majority together. A pod without a machine stays Pending.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: "kraft"
      # Only a preference, because machines may have no zone.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: "kraft"
      containers:
        - name: kraft
          image: localhost/kraft-node
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          args:
            - run
            - --init
            - --host=$(POD_NAME).kraft.$(POD_NAMESPACE).svc
            - --log-dirs=/var/lib/kraft/data
            - --log-format=json
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            # Kubernetes copies the machine's zone to the pod from 1.35 on. An empty value is no rack.
            - name: KRAFT_BROKER_RACK
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            # For a secure cluster: the names of the bootstrap service. Add those of a load balancer.
            - name: KRAFT_NODE_CERTIFICATE_HOSTS
              value: >-
                kraft-bootstrap,
                kraft-bootstrap.$(POD_NAMESPACE),
                kraft-bootstrap.$(POD_NAMESPACE).svc,
                kraft-bootstrap.$(POD_NAMESPACE).svc.cluster.local
            - name: KRAFT_JOIN
              valueFrom:
                secretKeyRef: {name: kraft-join-token, key: join-token}
            - name: KRAFT_JOIN_NODES
              value: "kraft-0.kraft.$(POD_NAMESPACE).svc,kraft-1.kraft.$(POD_NAMESPACE).svc,kraft-2.kraft.$(POD_NAMESPACE).svc"
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: node, containerPort: 9093}
          # There is no liveness probe: a node that cannot go on exits, and a restart mends no lost majority.
          readinessProbe:
            httpGet: {path: "/ready?scope=node", port: node}
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: "1"
              memory: 1Gi
          volumeMounts:
            - {name: data, mountPath: /var/lib/kraft}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tmp
          emptyDir: {sizeLimit: 16Gi}  # large upserts into Iceberg tables spill here
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
