apiVersion: redoubt.io/v1
kind: RedoubtCluster
metadata:
  name: shop
spec:
  storage:
    size: 1Gi
  password:
    enabled: false
  tls:
    secret: certificate
