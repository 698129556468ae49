# The image of the operator and of the pods that it creates.
image:
  repository: redoubt
  # Defaults to the appVersion of this chart.
  tag: ""
  pullPolicy: IfNotPresent
# Also added to the pods of groups, so the secrets must exist in their namespaces too.
imagePullSecrets: []
# The cluster's DNS domain. By default it is detected.
clusterDomain: ""
# The format of the operator's log: legacy, logfmt or json.
logFormat: legacy

# One replica is the leader, and another takes over within seconds if it fails. Groups stay available without the operator.
replicas: 2

# Support for the CRDs of other operators. Disable an entry while the original operator is installed.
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
