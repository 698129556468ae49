# A group of one primary and its replicas. `redis` and `sentinel` accept the same fields as in a RedisFailover, such as
# redis.conf settings in `redis.customConfig`, affinity, tolerations and an exporter.
redis:
  replicas: 3
  resources: {}
  # Without a persistent volume, data is lost when the pods are deleted.
  storage:
    persistentVolumeClaim:
      metadata:
        name: redis-data
      spec:
        accessModes:
          - ReadWriteOnce
        resources:
          requests:
            storage: 10Gi
  customConfig:
    appendonly: "yes"

# Settings for the sentinel that is embedded in each server.
sentinel:
  replicas: 3
  customConfig:
    down-after-milliseconds: "5000"

# The affinity of the pods, unless `redis` or `sentinel` specifies its own.
affinity: {}

auth:
  # The name of a secret with the key `password`.
  secretPath: ""

networkPolicy:
  # Allows clients to reach servers, sentinels and exporters. Other ports are open only to the group and the operator.
  enabled: false
  # The NetworkPolicy peers that may reach servers and sentinels. If empty, all clients may connect.
  from: []
  # Also covers outgoing connections, which a default-deny namespace requires.
  egress: false
