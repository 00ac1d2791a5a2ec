# The values from which `make manifest` generates deploy/kubernetes.yaml.
identity:
  secretName: kraft-join-token
  hasToken: true
