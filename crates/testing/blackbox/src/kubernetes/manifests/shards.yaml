apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 1Gi
---
apiVersion: redoubt.io/v1
kind: RedoubtCluster
metadata:
  name: shop
spec:
  shards: 3
  servers: 2
  storage:
    size: 1Gi
  tls:
    enabled: true
  backup:
    persistentVolumeClaim: backups
