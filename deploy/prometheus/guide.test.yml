# promtool test rules guide.test.yml: checks how these rules behave, including where that differs from their intent.
rule_files: [guide.rules.yml]
evaluation_interval: 15s
tests:
  - name: "a server that is down alerts, but an unreachable exporter does not"
    interval: 15s
    input_series:
      - { series: 'redis_up{instance="a"}', values: '0x20' }
      - { series: 'up{job="exporter",instance="b"}', values: '0x20' }
    alert_rule_test:
      - eval_time: 2m
        alertname: RedisDown
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations: { summary: "Redis instance a is down" }
  - name: "every replica alerts as if it were a primary without replicas"
    interval: 15s
    input_series:
      - { series: 'redis_connected_slaves{instance="a"}', values: '2x20' }
      - { series: 'redis_connected_slaves{instance="b"}', values: '0x20' }
    alert_rule_test:
      - eval_time: 3m
        alertname: RedisReplicaDisconnected
        exp_alerts:
          - exp_labels: { severity: warning, instance: b }
            exp_annotations: { summary: "Redis master has fewer than 2 connected replicas" }
  - name: "replication lag as reported by Redoubt's exporter"
    interval: 15s
    input_series:
      - { series: 'redis_replication_lag{instance="a"}', values: '7x30' }
    alert_rule_test:
      - eval_time: 4m
        alertname: RedisReplicationLagHigh
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "Redis replication lag exceeds 5 seconds on a" }
  - name: "a server without maxmemory always alerts"
    interval: 15s
    input_series:
      - { series: 'redis_memory_used_bytes{instance="a"}', values: '95x40' }
      - { series: 'redis_memory_max_bytes{instance="a"}', values: '0x40' }
    alert_rule_test:
      - eval_time: 8m
        alertname: RedisMemoryUsageHigh
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "Redis memory usage above 90% on a" }
  - name: "evictions, hit rate, clients and a growing slow log"
    interval: 15s
    input_series:
      - { series: 'redis_evicted_keys_total{instance="a"}', values: '0+3000x60' }
      - { series: 'redis_keyspace_hits_total{instance="a"}', values: '1+1x60' }
      - { series: 'redis_keyspace_misses_total{instance="a"}', values: '1+1x60' }
      - { series: 'redis_slowlog_length{instance="a"}', values: '0+2x60' }
      - { series: 'redis_connected_clients{instance="a"}', values: '90x60' }
      - { series: 'redis_config_maxclients{instance="a"}', values: '100x60' }
    alert_rule_test:
      - eval_time: 14m
        alertname: RedisEvictionsHigh
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "Redis evicting keys at >100/s on a" }
      - eval_time: 14m
        alertname: RedisKeyspaceHitRateLow
        exp_alerts:
          - exp_labels: { severity: info, instance: a }
            exp_annotations: { summary: "Redis cache hit rate below 80% on a" }
      - eval_time: 14m
        alertname: RedisSlowlogGrowing
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "Redis slow log growing rapidly on a" }
      - eval_time: 14m
        alertname: RedisConnectionsNearLimit
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "Redis connected clients above 80% of maxclients" }
  - name: "a primary that stays down for longer than a failover takes"
    interval: 15s
    input_series:
      - { series: 'redis_sentinel_master_status{instance="a",master_name="g",master_status="odown"}', values: '0x20' }
    alert_rule_test:
      - eval_time: 2m
        alertname: RedisSentinelDown
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, master_name: g, master_status: odown }
            exp_annotations: { summary: "Redis Sentinel reports master unhealthy" }
