# A group of one primary and its replicas. `redis` and `sentinel` take whatever a RedisFailover takes there: settings of
# redis.conf in `redis.customConfig`, affinity, tolerations, an exporter.
redis:
  replicas: 3
  resources: {}
  # Without a volume the data live as long as the pods.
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

# Each server is a sentinel, too. These settings are theirs.
sentinel:
  replicas: 3
  customConfig:
    down-after-milliseconds: "5000"

# Where pods may run, unless `redis` or `sentinel` have an affinity of their own.
affinity: {}

auth:
  # The name of a secret with the key `password`.
  secretPath: ""

networkPolicy:
  # Lets clients reach servers, sentinels and exporters, and nobody but the operator anything more.
  enabled: false
  # Who reaches servers and sentinels, as in a NetworkPolicy; otherwise everybody.
  from: []
  # Also covers outgoing connections, which a default-deny namespace requires.
  egress: false
