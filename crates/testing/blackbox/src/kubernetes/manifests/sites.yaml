apiVersion: v1
kind: Secret
metadata:
  name: berlin
stringData:
  password: berlin
---
apiVersion: redoubt.io/v1
kind: RedoubtCluster
metadata:
  name: berlin
spec:
  password:
    secret: berlin
---
apiVersion: redoubt.io/v1
kind: RedoubtCluster
metadata:
  name: paris
spec:
  storage:
    size: 1Gi
  replicaOf:
    addresses: ["berlin-sentinel.other-site.svc.cluster.local:26379"]
    password:
      secret: berlin
