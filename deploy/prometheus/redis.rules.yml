# Alerts for Redis, Valkey and Redoubt: single servers, groups under Sentinel, and clusters. They work with the metrics of
# a Redoubt server, of `redoubt exporter` and of redis_exporter. To monitor several groups with one Prometheus, add a
# `group` label to their series (docs/operate/monitoring.md).
groups:
  - name: redis-availability
    rules:
      - alert: RedisDown
        # A server that serves its own metrics cannot report that it is down, so also check the scrape status.
        expr: redis_up == 0 or up{job=~"redis.*"} == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Redis instance {{ $labels.instance }} is down"
      - alert: RedisMetricsAbsent
        expr: absent(redis_up)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "No Redis instance is reporting metrics"
      - alert: RedisPrimaryMissing
        expr: |
          count by (group) (redis_instance_info{role="slave"} unless on (job, instance) redis_standby_passive == 1)
          unless on (group) (redis_instance_info{role="master"} unless on (job, instance) redis_standby_passive == 1)
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Group {{ $labels.group }} has replicas but no primary and cannot accept writes"
      - alert: RedisTwoPrimaries
        expr: |
          count by (group) (
            redis_instance_info{role="master", redis_mode="standalone"} unless on (job, instance) redis_standby_passive == 1
          ) > 1
          and on (group) redis_sentinel_masters
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Split brain: group {{ $labels.group }} has {{ $value }} primaries, and writes to one of them will be lost"
      - alert: RedisReplicaMissing
        expr: |
          sum by (group) (redis_connected_slaves)
          < max_over_time(sum by (group) (redis_connected_slaves)[1h:1m])
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.group }} has {{ $value }} connected replicas, fewer than earlier in the last hour"
      - alert: RedisReplicaDisconnected
        expr: redis_master_link_up == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Replica {{ $labels.instance }} is disconnected from its primary {{ $labels.master_host }}:{{ $labels.master_port }}"
      - alert: RedisReplicationLagHigh
        expr: redis_connected_slave_lag_seconds > 5
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Replica {{ $labels.slave_ip }}:{{ $labels.slave_port }} is {{ $value }} s behind its primary"
      - alert: RedisFullSyncsRepeated
        expr: increase(redis_replica_resyncs_full[15m]) > 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is serving repeated full syncs; increase repl-backlog-size or the replica output buffer limit"
      - alert: RedisFailover
        # A failover changes the address label and increases the configuration epoch.
        expr: |
          max by (group, master_name) (max_over_time(redis_sentinel_master_config_epoch[5m]))
          > min by (group, master_name) (min_over_time(redis_sentinel_master_config_epoch[5m]))
        labels:
          severity: info
        annotations:
          summary: "Group {{ $labels.master_name }} failed over to a new primary"
      - alert: RedisSentinelSeesPrimaryDown
        # Each status is a separate series. Aggregate them so that a status change does not reset the alert's timer.
        expr: max by (group, instance, master_name) (redis_sentinel_master_status) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Sentinel {{ $labels.instance }} reports that the primary of {{ $labels.master_name }} is down"
      - alert: RedisSentinelQuorumLost
        expr: max by (group, instance, master_name) (redis_sentinel_master_ckquorum_status) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The sentinels of {{ $labels.master_name }} have no quorum and cannot fail over"
      - alert: RedisClusterDown
        expr: redis_cluster_state == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.instance }} reports that the cluster is down"
      - alert: RedisLosslessNoQuorum
        # A replica that is not a voter never has a quorum, even in a healthy group.
        expr: |
          redis_lossless_has_quorum == 0
          unless on (instance) (redis_lossless_state{state=~"new|learner"} and on (instance) redis_slave_info)
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no quorum of lossless voters and rejects commands"
      - alert: RedisLosslessVoterOutOfSync
        # Aggregate the states, so that a change of state or primary does not reset the alert's timer.
        expr: max by (group, voter) (redis_lossless_voter_state{state!~"primary|in-sync|replaced"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Voter {{ $labels.voter }} is unreachable or behind, and does not count toward the quorum"
      - alert: RedisLosslessVoterReplaced
        expr: max by (group, voter) (redis_lossless_voter_state{state="replaced"})
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Voter {{ $labels.voter }} has lost its data; run LOSSLESS ADD {{ $labels.voter }} on the primary"
      - alert: RedisLosslessElectionsFrequent
        expr: max by (group) (changes(redis_lossless_term[15m])) > 4
        labels:
          severity: warning
        annotations:
          summary: "The voters of group {{ $labels.group }} have held {{ $value }} elections in 15 minutes"
      - alert: RedisRegionLinkDown
        expr: redis_standby_link_up == 0 or redis_region_peer_link_up == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is not replicating with another region"
      - alert: RedisRegionLagHigh
        expr: redis_standby_lag_seconds > 10 or redis_region_peer_lag_seconds > 10
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Replication between {{ $labels.instance }} and another region lags by {{ $value | humanizeDuration }}"
      - alert: RedisRegionConflicts
        expr: >-
          increase(redis_region_conflicts_total[5m]) > 100
          and increase(redis_region_conflicts_total[5m]) > 0.01 * increase(redis_commands_processed_total[5m])
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} discards many writes that conflict with other regions"
      - alert: RedisRegionFenced
        expr: redis_standby_fenced == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} rejects writes because another region was promoted"
      - alert: RedisWritesDiscarded
        expr: redis_kept_files > 0 or redis_kept_files_failures_total > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has discarded writes that the primary may not have; check its kept files"
      - alert: RedisNotSaved
        expr: redis_rdb_last_bgsave_status == 0 or redis_aof_last_write_status == 0 or redis_lossless_short_of_space == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} failed to write its RDB or AOF file, or has no disk space for more data"
      - alert: RedisCertificateExpiring
        expr: min by (job, instance) ({__name__=~"redis_tls_(server|client|ca)_cert_expires_in_seconds"}) < 14 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A TLS certificate of {{ $labels.instance }} expires in less than 14 days"
      - alert: RedisBackupOld
        expr: time() - (redoubt_backup_recovery_point_timestamp_seconds > 0) > 120
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The recovery point of backup {{ $labels.instance }} is {{ $value | humanizeDuration }} old"
      - alert: RedisBackupMissing
        # The first backup has to upload the whole dataset.
        expr: redoubt_backup_recovery_point_timestamp_seconds == 0
        for: 1h
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has not completed its first backup"
      - alert: RedisBackupHistoryBroken
        expr: redoubt_backup_break_timestamp_seconds > 0
        labels:
          severity: critical
        annotations:
          summary: "The servers of backup {{ $labels.instance }} have returned without most of their keys; run redoubt backup list"
      - alert: RedisBackupUnverified
        expr: time() - redoubt_backup_verified_timestamp_seconds > 8 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "No backup of {{ $labels.instance }} has been verified for more than 8 days; run redoubt backup verify"
  - name: redis-performance
    rules:
      - alert: RedisMemoryUsageHigh
        # Skip servers without maxmemory, and those that can offload values to tiered storage.
        expr: redis_memory_used_bytes / (redis_memory_max_bytes > 0) > 0.9 unless redis_tier_status == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of maxmemory"
      - alert: RedisTieredStorageFull
        expr: redis_tier_status == 0 or redis_tier_live_bytes / redis_tier_max_bytes > 0.75
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The tiered storage of {{ $labels.instance }} is nearly full, or accepts no more values"
      - alert: RedisEvictionsHigh
        expr: rate(redis_evicted_keys_total[5m]) > 100
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is evicting {{ $value | humanize }} keys per second"
      - alert: RedisKeyspaceHitRateLow
        # The hit rate is not meaningful on servers with few reads.
        expr: |
          rate(redis_keyspace_hits_total[5m])
          / (rate(redis_keyspace_hits_total[5m]) + rate(redis_keyspace_misses_total[5m]) > 10) < 0.8
        for: 10m
        labels:
          severity: info
        annotations:
          summary: "The keyspace hit rate of {{ $labels.instance }} is {{ $value | humanizePercentage }}"
      - alert: RedisSlowlogGrowing
        # The length of the slow log is capped by slowlog-max-len, but its IDs keep growing.
        expr: increase(redis_slowlog_last_id[5m]) > 10
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} had {{ $value | humanize }} slow commands in 5 minutes"
      - alert: RedisConnectionsNearLimit
        expr: redis_connected_clients / redis_config_maxclients > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of maxclients"
      - alert: RedisConnectionsRejected
        expr: increase(redis_rejected_connections_total[5m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is rejecting connections because maxclients is reached"
