# The image of the operator and of the pods that it makes.
image:
  repository: redoubt
  # The version of this chart unless you name another.
  tag: ""
  pullPolicy: IfNotPresent
# Also added to the pods of groups, so the secrets must exist in their namespaces too.
imagePullSecrets: []
# The cluster's DNS domain. By default it is detected.
clusterDomain: ""

# One works; another takes over within seconds if it dies. Groups stay available without any.
replicas: 2

# Manifests of other operators that are served. Switch one off while its own operator runs.
compat:
  spotahome:
    enabled: true
  opstree:
    enabled: true
  redisEnterprise:
    enabled: true

resources:
  requests:
    cpu: 50m
    memory: 64Mi
  limits:
    memory: 256Mi
nodeSelector: {}
tolerations: []
affinity: {}

# A policy that exposes only the metrics, and allows the operator to reach the API server and the groups.
networkPolicy:
  enabled: false
