# Nine widely copied alert rules, unmodified, to show that existing rules keep working. Some of their expressions do not
# match their intent (docs/operate/monitoring.md); redis.rules.yml has corrected versions of all nine. Load only one of the two
# files.
groups:
  - name: redis-availability
    rules:
      - alert: RedisDown
        expr: redis_up == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Redis instance {{ $labels.instance }} is down"
      - alert: RedisReplicaDisconnected
        expr: redis_connected_slaves < 2
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Redis master has fewer than 2 connected replicas"
      - alert: RedisReplicationLagHigh
        expr: redis_replication_lag > 5
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "Redis replication lag exceeds 5 seconds on {{ $labels.instance }}"
      - alert: RedisMemoryUsageHigh
        expr: redis_memory_used_bytes / redis_memory_max_bytes > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Redis memory usage above 90% on {{ $labels.instance }}"
      - alert: RedisEvictionsHigh
        expr: rate(redis_evicted_keys_total[5m]) > 100
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Redis evicting keys at >100/s on {{ $labels.instance }}"
      - alert: RedisKeyspaceHitRateLow
        expr: redis_keyspace_hits_total / (redis_keyspace_hits_total + redis_keyspace_misses_total) < 0.8
        for: 10m
        labels:
          severity: info
        annotations:
          summary: "Redis cache hit rate below 80% on {{ $labels.instance }}"
      - alert: RedisSentinelDown
        expr: redis_sentinel_master_status != 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Redis Sentinel reports master unhealthy"
  - name: redis-performance
    rules:
      - alert: RedisSlowlogGrowing
        expr: increase(redis_slowlog_length[5m]) > 10
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Redis slow log growing rapidly on {{ $labels.instance }}"
      - alert: RedisConnectionsNearLimit
        expr: redis_connected_clients / redis_config_maxclients > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Redis connected clients above 80% of maxclients"
