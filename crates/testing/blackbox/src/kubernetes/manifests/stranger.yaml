apiVersion: v1
kind: Service
metadata:
  name: redis-ha-db
spec:
  selector:
    redis.io/bdb-1: "1"
  ports:
  - name: redis
    port: 6379
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: redis-enterprise
spec:
  serviceName: redis-enterprise
  selector:
    matchLabels:
      app: redis-enterprise
  template:
    metadata:
      labels:
        app: redis-enterprise
        redis.io/bdb-1: "1"
    spec:
      terminationGracePeriodSeconds: 5
      securityContext: {runAsNonRoot: true, fsGroup: 999, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: redis
        image: redis:7.0
        command: [redis-server, --protected-mode, "no", --save, ""]
        securityContext:
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
        ports:
        - name: redis
          containerPort: 6379
        readinessProbe:
          tcpSocket:
            port: redis
          periodSeconds: 1
