apiVersion: redoubt.io/v1
kind: RedoubtCluster
metadata:
  name: again
spec:
  storage:
    size: 1Gi
  restore:
    claim: backups
    folder: shop
    passphrase:
      secret: backups
  networkPolicy:
    enabled: true
