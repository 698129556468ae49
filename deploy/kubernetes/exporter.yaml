# A standalone exporter for a group, which Prometheus discovers through the annotations. To run an exporter as a sidecar of
# each server instead, set `spec.redis.exporter` in a RedisFailover. To use redis_exporter with the same arguments, set
# `image: oliver006/redis_exporter:latest` and remove `command`.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: redis-exporter
  namespace: monitoring
spec:
  replicas: 1
  selector:
    matchLabels:
      app: redis-exporter
  template:
    metadata:
      labels:
        app: redis-exporter
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9121"
    spec:
      containers:
        - name: redis-exporter
          image: redoubt:1.0.0
          command: [redoubt, exporter]
          args:
            # Service and namespace of the group.
            - --redis.addr=redis://redis-ha-master.production:6379
            - --redis.password=$(REDIS_PASSWORD)
            - --include-system-metrics
            - --is-cluster
          env:
            - name: REDIS_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: redis-secret
                  key: password
          ports:
            - containerPort: 9121
              name: metrics
          resources:
            requests:
              cpu: 100m
              memory: 128Mi
            limits:
              cpu: 200m
              memory: 256Mi
