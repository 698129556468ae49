apiVersion: redoubt.io/v1
kind: RedoubtCluster
metadata:
  name: shop
spec:
  storage:
    size: 10Gi
  resources:
    limits:
      memory: 4Gi
