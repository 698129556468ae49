# An external MetalLB address for the primary of the RedisFailover `redis-ha`, for example on k3s with servicelb disabled.
# The Service selects the primary by its label, so clients keep the same address after a failover.
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata:
  name: redis
  namespace: metallb-system
spec:
  addresses:
    - 10.0.0.240-10.0.0.250
---
apiVersion: metallb.io/v1beta1
kind: L2Advertisement
metadata:
  name: redis
  namespace: metallb-system
spec:
  ipAddressPools:
    - redis
---
apiVersion: v1
kind: Service
metadata:
  name: redis-ha-external
  namespace: production
spec:
  type: LoadBalancer
  selector:
    redoubt.io/kind: RedisFailover
    redoubt.io/group: redis-ha
    redoubt.io/role: primary
  ports:
    - name: redis
      port: 6379
      targetPort: redis
