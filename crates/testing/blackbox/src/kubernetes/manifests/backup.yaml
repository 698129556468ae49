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
apiVersion: v1
kind: Secret
metadata:
  name: backups
stringData:
  passphrase: open sesame
---
apiVersion: redoubt.io/v1
kind: RedoubtCluster
metadata:
  name: shop
spec:
  storage:
    size: 1Gi
  backup:
    claim: backups
    every: 12h
    keep: 7d
    passphrase:
      secret: backups
