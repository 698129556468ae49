apiVersion: v1
kind: Secret
metadata:
  name: login
stringData:
  password: old
---
apiVersion: redoubt.io/v1
kind: RedoubtCluster
metadata:
  name: shop
spec:
  storage:
    size: 1Gi
  password:
    secret: login
  podTemplate:
    spec:
      containers:
      - name: redis
        args: ["--old-password", "15"]
