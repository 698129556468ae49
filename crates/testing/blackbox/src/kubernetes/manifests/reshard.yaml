apiVersion: redoubt.io/v1
kind: RedoubtCluster
metadata:
  name: again
spec:
  shards: 3
  servers: 1
  storage:
    size: 1Gi
  password:
    enabled: false
  restore:
    persistentVolumeClaim: backups
    path: shop
