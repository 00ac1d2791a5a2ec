# docs/kubernetes.md explains these values.

# The StatefulSet is named RELEASE, or RELEASE-CHART as another chart's dependency. Its name cannot change.
nameOverride: ""
fullnameOverride: ""
# Set this to true for a dependency that `helm template` has installed with a chart before 0.20.0.
useReleaseName: null

# No image is published: build deploy/Containerfile, and push the image to your registry.
image: localhost/kraft-node
imagePullPolicy: IfNotPresent
imagePullSecrets: []

replicas: 3
# TLS, the user admin, and ACLs. This cannot change after the installation.
secure: false

identity:
  # Your own Secret. Without one, the chart makes the Secret NAME-identity, which outlives the release.
  secretName: ""
  # Whether your Secret has the key join-token instead of join-secret.
  hasToken: false
  # The id of the cluster on kept volumes whose Secret is lost.
  clusterId: ""
  # STATEFULSET.NAMESPACE of the cluster whose volumes were restored here: as a separate copy, or as its successor.
  copiedFrom: ""
  movedFrom: ""

# Settings of each node, such as `num.partitions: 6`.
settings: {}
# A Secret whose keys become variables of each node, such as KRAFT_OBJECT_STORAGE_ACCESS_SECRET.
settingsSecretName: ""

# A file for `kraft apply`, with topics, users, acls, quotas, configs and schemas.
apply: {}
# A Secret whose keys become variables of `kraft apply`, for the users' `password_env`.
applySecretName: ""

# A Service for each pod, for clients outside Kubernetes. $(POD_INDEX) stands for the pod's number.
external:
  enabled: false
  type: NodePort # or LoadBalancer
  host: $(HOST_IP)
  port: 3009$(POD_INDEX)
  annotations: {}
  # Without `secure`, whoever reaches these ports can read and change everything.
  allowPlaintext: false

# Further names and addresses for the nodes' certificates.
certificateHosts: []

registry:
  enabled: false

metrics:
  # Needs the Prometheus operator.
  podMonitor: false
  labels: {}

bucket:
  # Such as s3://logs/$(POD_NAMESPACE).
  url: ""

storage:
  size: 20Gi
  className: ""

resources:
  requests: {cpu: "1", memory: 1Gi}
  limits: {memory: 2Gi}

# The nodes' service account, such as one with a cloud role for the bucket. Empty is the namespace's default.
serviceAccount:
  create: false
  name: ""
  annotations: {}

# Labels of all objects and pods.
commonLabels: {}
# For the nodes' pods, and not for those of the hooks.
podLabels: {}
podAnnotations: {}
volumes: []
volumeMounts: []

# Set the three ids to null if the platform assigns them.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  # Otherwise each mount would set the group of every file, which takes long.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# Two pods on one machine would lose the majority together. Turn this off only for trials.
onePodPerMachine: true
nodeSelector: {}
tolerations: []
priorityClassName: ""
clusterDomain: cluster.local
