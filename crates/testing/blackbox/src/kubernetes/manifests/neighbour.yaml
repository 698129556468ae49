apiVersion: databases.spotahome.com/v1
kind: RedisFailover
metadata:
  name: NAME
spec:
  sentinel:
    replicas: 3
    customConfig:
      down-after-milliseconds: "5000"
  redis:
    replicas: 3
    storage:
      persistentVolumeClaim:
        metadata:
          name: data
        spec:
          accessModes: ["ReadWriteOnce"]
          resources:
            requests:
              storage: 1Gi
    customConfig:
      appendonly: "yes"
