# promtool test rules redis.test.yml: checks which alerts fire and which do not.
rule_files: [redis.rules.yml]
evaluation_interval: 15s
tests:
  - name: "a server is down, scraped directly or through an exporter"
    interval: 15s
    input_series:
      - { series: 'up{job="redis",instance="a"}', values: '1 0x20' }
      - { series: 'redis_up{instance="b"}', values: '1 0x20' }
      - { series: 'redis_up{instance="c"}', values: '1x20' }
    alert_rule_test:
      - eval_time: 2m
        alertname: RedisDown
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, job: redis }
            exp_annotations: { summary: "Redis instance a is down" }
          - exp_labels: { severity: critical, instance: b }
            exp_annotations: { summary: "Redis instance b is down" }
  - name: "a failover of a few seconds is reported as an event, not an outage"
    interval: 15s
    input_series:
      - { series: 'redis_instance_info{group="g",instance="a",role="master"}', values: '1x8 stale' }
      - { series: 'redis_instance_info{group="g",instance="b",role="slave"}', values: '1x10 stale' }
      - { series: 'redis_instance_info{group="g",instance="b",role="master"}', values: '_x10 1x40' }
      - { series: 'redis_instance_info{group="g",instance="c",role="slave"}', values: '1x50' }
      - { series: 'redis_sentinel_master_config_epoch{group="g",instance="b",master_name="g",master_address="a"}', values: '3x10 stale' }
      - { series: 'redis_sentinel_master_config_epoch{group="g",instance="b",master_name="g",master_address="b"}', values: '_x10 4x40' }
    alert_rule_test:
      - eval_time: 4m
        alertname: RedisFailover
        exp_alerts:
          - exp_labels: { severity: info, group: g, master_name: g }
            exp_annotations: { summary: "Group g failed over to a new primary" }
      - eval_time: 4m
        alertname: RedisPrimaryMissing
        exp_alerts: []
      - eval_time: 4m
        alertname: RedisTwoPrimaries
        exp_alerts: []
  - name: "only the group without a primary alerts"
    interval: 15s
    input_series:
      - { series: 'redis_instance_info{group="g",instance="a",role="slave"}', values: '1x20' }
      - { series: 'redis_instance_info{group="h",instance="b",role="slave"}', values: '1x20' }
      - { series: 'redis_instance_info{group="h",instance="c",role="master"}', values: '1x20' }
    alert_rule_test:
      - eval_time: 2m
        alertname: RedisPrimaryMissing
        exp_alerts:
          - exp_labels: { severity: critical, group: g }
            exp_annotations: { summary: "Group g has replicas but no primary and cannot accept writes" }
  - name: "two primaries alert only if they are in the same Sentinel group"
    interval: 15s
    input_series:
      - { series: 'redis_instance_info{group="g",instance="a",role="master",redis_mode="standalone"}', values: '1x20' }
      - { series: 'redis_instance_info{group="g",instance="b",role="master",redis_mode="standalone"}', values: '1x20' }
      - { series: 'redis_instance_info{group="h",instance="c",role="master",redis_mode="standalone"}', values: '1x20' }
      - { series: 'redis_sentinel_masters{group="g",instance="a"}', values: '1x20' }
      - { series: 'redis_sentinel_masters{group="h",instance="c"}', values: '1x20' }
    alert_rule_test:
      - eval_time: 2m
        alertname: RedisTwoPrimaries
        exp_alerts:
          - exp_labels: { severity: critical, group: g }
            exp_annotations: { summary: "Split brain: group g has 2 primaries, and writes to one of them will be lost" }
  - name: "a standby primary is no second primary, and does not hide a missing one"
    interval: 15s
    input_series:
      - { series: 'redis_instance_info{group="g",instance="a",role="master",redis_mode="standalone"}', values: '1x20' }
      - { series: 'redis_standby_passive{group="g",instance="a"}', values: '0x20' }
      - { series: 'redis_instance_info{group="g",instance="b",role="master",redis_mode="standalone"}', values: '1x20' }
      - { series: 'redis_standby_passive{group="g",instance="b"}', values: '1x20' }
      - { series: 'redis_instance_info{group="h",instance="c",role="slave",redis_mode="standalone"}', values: '1x20' }
      - { series: 'redis_standby_passive{group="h",instance="c"}', values: '0x20' }
      - { series: 'redis_instance_info{group="h",instance="d",role="master",redis_mode="standalone"}', values: '1x20' }
      - { series: 'redis_standby_passive{group="h",instance="d"}', values: '1x20' }
      - { series: 'redis_instance_info{group="i",instance="e",role="slave",redis_mode="standalone"}', values: '1x20' }
      - { series: 'redis_standby_passive{group="i",instance="e"}', values: '1x20' }
      - { series: 'redis_instance_info{group="i",instance="f",role="master",redis_mode="standalone"}', values: '1x20' }
      - { series: 'redis_standby_passive{group="i",instance="f"}', values: '1x20' }
      - { series: 'redis_sentinel_masters{group="g",instance="a"}', values: '1x20' }
    alert_rule_test:
      - eval_time: 2m
        alertname: RedisTwoPrimaries
        exp_alerts: []
      - eval_time: 2m
        alertname: RedisPrimaryMissing
        exp_alerts:
          - exp_labels: { severity: critical, group: h }
            exp_annotations: { summary: "Group h has replicas but no primary and cannot accept writes" }
  - name: "a replica is missing, lagging or disconnected; replicas without sub-replicas do not alert"
    interval: 15s
    input_series:
      - { series: 'redis_connected_slaves{group="g",instance="a"}', values: '2x40 1x40' }
      - { series: 'redis_connected_slaves{group="g",instance="b"}', values: '0x80' }
      - { series: 'redis_connected_slave_lag_seconds{instance="a",slave_ip="x",slave_port="1"}', values: '0x60 9x20' }
      - { series: 'redis_master_link_up{instance="b",master_host="a",master_port="1"}', values: '1x60 0x20' }
    alert_rule_test:
      - eval_time: 19m
        alertname: RedisReplicaMissing
        exp_alerts:
          - exp_labels: { severity: warning, group: g }
            exp_annotations: { summary: "Group g has 1 connected replicas, fewer than earlier in the last hour" }
      - eval_time: 19m
        alertname: RedisReplicationLagHigh
        exp_alerts:
          - exp_labels: { severity: warning, instance: a, slave_ip: x, slave_port: "1" }
            exp_annotations: { summary: "Replica x:1 is 9 s behind its primary" }
      - eval_time: 19m
        alertname: RedisReplicaDisconnected
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, master_host: a, master_port: "1" }
            exp_annotations: { summary: "Replica b is disconnected from its primary a:1" }
  - name: "memory usage alerts only if maxmemory is set"
    interval: 15s
    input_series:
      - { series: 'redis_memory_used_bytes{instance="a"}', values: '95x40' }
      - { series: 'redis_memory_max_bytes{instance="a"}', values: '100x40' }
      - { series: 'redis_memory_used_bytes{instance="b"}', values: '95x40' }
      - { series: 'redis_memory_max_bytes{instance="b"}', values: '0x40' }
    alert_rule_test:
      - eval_time: 8m
        alertname: RedisMemoryUsageHigh
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "a is using 95% of maxmemory" }
  - name: "the hit rate covers the last minutes and ignores idle servers"
    interval: 15s
    input_series:
      - { series: 'redis_keyspace_hits_total{instance="a"}', values: '1000000+150x80' }
      - { series: 'redis_keyspace_misses_total{instance="a"}', values: '0+150x80' }
      - { series: 'redis_keyspace_hits_total{instance="b"}', values: '0+1x80' }
      - { series: 'redis_keyspace_misses_total{instance="b"}', values: '0+2x80' }
    alert_rule_test:
      - eval_time: 18m
        alertname: RedisKeyspaceHitRateLow
        exp_alerts:
          - exp_labels: { severity: info, instance: a }
            exp_annotations: { summary: "The keyspace hit rate of a is 50%" }
  - name: "slow commands are counted even if the slow log is full"
    interval: 15s
    input_series:
      - { series: 'redis_slowlog_last_id{instance="a"}', values: '500+5x60' }
      - { series: 'redis_slowlog_length{instance="a"}', values: '128x60' }
    alert_rule_test:
      - eval_time: 14m
        alertname: RedisSlowlogGrowing
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "a had 100 slow commands in 5 minutes" }
  - name: "sentinels report the primary down or have no quorum"
    interval: 15s
    input_series:
      - { series: 'redis_sentinel_master_status{instance="a",master_name="g",master_status="ok"}', values: '1x8 stale' }
      - { series: 'redis_sentinel_master_status{instance="a",master_name="g",master_status="sdown"}', values: '_x8 0x4 stale' }
      - { series: 'redis_sentinel_master_status{instance="a",master_name="g",master_status="odown"}', values: '_x12 0x16' }
      - { series: 'redis_sentinel_master_ckquorum_status{instance="a",master_name="g",message="NOQUORUM"}', values: '0x28' }
    alert_rule_test:
      - eval_time: 4m
        alertname: RedisSentinelSeesPrimaryDown
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, master_name: g }
            exp_annotations: { summary: "Sentinel a reports that the primary of g is down" }
      - eval_time: 4m
        alertname: RedisSentinelQuorumLost
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, master_name: g }
            exp_annotations: { summary: "The sentinels of g have no quorum and cannot fail over" }
  - name: "clusters, disks and clients"
    interval: 15s
    input_series:
      - { series: 'redis_cluster_state{instance="a"}', values: '0x40' }
      - { series: 'redis_rdb_last_bgsave_status{instance="a"}', values: '0x40' }
      - { series: 'redis_connected_clients{instance="a"}', values: '90x40' }
      - { series: 'redis_config_maxclients{instance="a"}', values: '100x40' }
      - { series: 'redis_rejected_connections_total{instance="a"}', values: '0x20 1x20' }
      - { series: 'redis_evicted_keys_total{instance="a"}', values: '0+3000x40' }
      - { series: 'redis_replica_resyncs_full{instance="a"}', values: '0+1x40' }
      - { series: 'redis_lossless_short_of_space{instance="voter"}', values: '1x40' }
    alert_rule_test:
      - eval_time: 8m
        alertname: RedisClusterDown
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations: { summary: "Node a reports that the cluster is down" }
      - eval_time: 8m
        alertname: RedisNotSaved
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations: { summary: "a failed to write its RDB or AOF file, or has no disk space for more data" }
          - exp_labels: { severity: critical, instance: voter }
            exp_annotations: { summary: "voter failed to write its RDB or AOF file, or has no disk space for more data" }
      - eval_time: 8m
        alertname: RedisConnectionsNearLimit
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "a is using 90% of maxclients" }
      - eval_time: 8m
        alertname: RedisConnectionsRejected
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "a is rejecting connections because maxclients is reached" }
      - eval_time: 8m
        alertname: RedisEvictionsHigh
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "a is evicting 200 keys per second" }
      - eval_time: 8m
        alertname: RedisFullSyncsRepeated
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "a is serving repeated full syncs; increase repl-backlog-size or the replica output buffer limit" }
  - name: "no metrics at all"
    interval: 15s
    input_series:
      - { series: 'up{job="redis",instance="a"}', values: '1x40' }
    alert_rule_test:
      - eval_time: 6m
        alertname: RedisMetricsAbsent
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations: { summary: "No Redis instance is reporting metrics" }
  - name: "expiring certificates"
    interval: 1m
    input_series:
      - { series: 'redis_tls_server_cert_expires_in_seconds{job="redis",instance="a"}', values: '5000000x10' }
      - { series: 'redis_tls_ca_cert_expires_in_seconds{job="redis",instance="a"}', values: '172800x10' }
      - { series: 'redis_tls_server_cert_expires_in_seconds{job="redis",instance="b"}', values: '5000000x10' }
    alert_rule_test:
      - eval_time: 6m
        alertname: RedisCertificateExpiring
        exp_alerts:
          - exp_labels: { severity: warning, job: redis, instance: a }
            exp_annotations: { summary: "A TLS certificate of a expires in less than 14 days" }
  - name: "stalled, missing and unverified backups"
    interval: 1m
    input_series:
      - { series: 'redoubt_backup_recovery_point_timestamp_seconds{instance="a"}', values: '60x70' }
      - { series: 'redoubt_backup_recovery_point_timestamp_seconds{instance="b"}', values: '60+60x70' }
      - { series: 'redoubt_backup_recovery_point_timestamp_seconds{instance="c"}', values: '0x70' }
      - { series: 'redoubt_backup_verified_timestamp_seconds{instance="a"}', values: '0x70' }
      - { series: 'redoubt_backup_break_timestamp_seconds{instance="a"}', values: '0x70' }
      - { series: 'redoubt_backup_break_timestamp_seconds{instance="b"}', values: '0x5 300x65' }
    alert_rule_test:
      - eval_time: 10m
        alertname: RedisBackupHistoryBroken
        exp_alerts:
          - exp_labels: { severity: critical, instance: b }
            exp_annotations: { summary: "The servers of backup b have returned without most of their keys; run redoubt backup list" }
      - eval_time: 10m
        alertname: RedisBackupOld
        exp_alerts:
          - exp_labels: { severity: critical, instance: a }
            exp_annotations: { summary: "The recovery point of backup a is 9m 0s old" }
      - eval_time: 59m
        alertname: RedisBackupMissing
        exp_alerts: []
      - eval_time: 61m
        alertname: RedisBackupMissing
        exp_alerts:
          - exp_labels: { severity: critical, instance: c }
            exp_annotations: { summary: "c has not completed its first backup" }
      - eval_time: 10m
        alertname: RedisBackupUnverified
        exp_alerts: []
  - name: "links between regions"
    interval: 1m
    input_series:
      - { series: 'redis_standby_link_up{instance="a"}', values: '1x5' }
      - { series: 'redis_standby_lag_seconds{instance="a"}', values: '0.3x5' }
      - { series: 'redis_region_peer_link_up{instance="b",peer="paris"}', values: '0x5' }
      - { series: 'redis_region_peer_lag_seconds{instance="b",peer="paris"}', values: '60x5' }
    alert_rule_test:
      - eval_time: 3m
        alertname: RedisRegionLinkDown
        exp_alerts:
          - exp_labels: { severity: critical, instance: b, peer: paris }
            exp_annotations: { summary: "b is not replicating with another region" }
      - eval_time: 3m
        alertname: RedisRegionLagHigh
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, peer: paris }
            exp_annotations: { summary: "Replication between b and another region lags by 1m 0s" }
  - name: "conflicts between regions"
    interval: 1m
    input_series:
      - { series: 'redis_region_conflicts_total{instance="often"}', values: '0+100x15' }
      - { series: 'redis_commands_processed_total{instance="often"}', values: '0+1000x15' }
      - { series: 'redis_region_conflicts_total{instance="busy"}', values: '0+100x15' }
      - { series: 'redis_commands_processed_total{instance="busy"}', values: '0+100000x15' }
      - { series: 'redis_region_conflicts_total{instance="idle"}', values: '0+5x15' }
      - { series: 'redis_commands_processed_total{instance="idle"}', values: '0+10x15' }
    alert_rule_test:
      - eval_time: 12m
        alertname: RedisRegionConflicts
        exp_alerts:
          - exp_labels: { severity: warning, instance: often }
            exp_annotations: { summary: "often discards many writes that conflict with other regions" }
  - name: "discarded writes"
    interval: 1m
    input_series:
      - { series: 'redis_kept_files{instance="a"}', values: '0 1 0' }
      - { series: 'redis_kept_files_failures_total{instance="a"}', values: '0 0 0' }
      - { series: 'redis_kept_files{instance="b"}', values: '0 0 0' }
      - { series: 'redis_kept_files_failures_total{instance="b"}', values: '0 1 0' }
    alert_rule_test:
      - eval_time: 1m
        alertname: RedisWritesDiscarded
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations: { summary: "a has discarded writes that the primary may not have; check its kept files" }
          - exp_labels: { severity: warning, instance: b }
            exp_annotations: { summary: "b has discarded writes that the primary may not have; check its kept files" }
      - eval_time: 2m
        alertname: RedisWritesDiscarded
        exp_alerts: []
  - name: "tiered storage"
    interval: 1m
    input_series:
      - { series: 'redis_tier_status{instance="a"}', values: '1x10' }
      - { series: 'redis_tier_live_bytes{instance="a"}', values: '50x10' }
      - { series: 'redis_tier_max_bytes{instance="a"}', values: '100x10' }
      - { series: 'redis_memory_used_bytes{instance="a"}', values: '95x10' }
      - { series: 'redis_memory_max_bytes{instance="a"}', values: '100x10' }
      - { series: 'redis_tier_status{instance="b"}', values: '1x10' }
      - { series: 'redis_tier_live_bytes{instance="b"}', values: '80x10' }
      - { series: 'redis_tier_max_bytes{instance="b"}', values: '100x10' }
      - { series: 'redis_tier_status{instance="c"}', values: '0x10' }
    alert_rule_test:
      - eval_time: 6m
        alertname: RedisTieredStorageFull
        exp_alerts:
          - exp_labels: { severity: warning, instance: b }
            exp_annotations: { summary: "The tiered storage of b is nearly full, or accepts no more values" }
          - exp_labels: { severity: warning, instance: c }
            exp_annotations: { summary: "The tiered storage of c is nearly full, or accepts no more values" }
      - eval_time: 6m
        alertname: RedisMemoryUsageHigh
        exp_alerts: []
  - name: "lossless quorum"
    interval: 1m
    input_series:
      - { series: 'redis_lossless_has_quorum{instance="healthy"}', values: '1 0 1x5' }
      - { series: 'redis_lossless_has_quorum{instance="isolated"}', values: '1 0x5' }
      - { series: 'redis_lossless_state{instance="isolated",state="candidate"}', values: '1x6' }
      - { series: 'redis_slave_info{instance="isolated"}', values: '1x6' }
      - { series: 'redis_lossless_has_quorum{instance="joining"}', values: '0x6' }
      - { series: 'redis_lossless_state{instance="joining",state="new"}', values: '1x6' }
      - { series: 'redis_slave_info{instance="joining"}', values: '1x6' }
      - { series: 'redis_lossless_has_quorum{instance="first"}', values: '0x6' }
      - { series: 'redis_lossless_state{instance="first",state="new"}', values: '1x6' }
    alert_rule_test:
      - eval_time: 3m
        alertname: RedisLosslessNoQuorum
        exp_alerts:
          - exp_labels: { severity: critical, instance: isolated }
            exp_annotations: { summary: "isolated has no quorum of lossless voters and rejects commands" }
          - exp_labels: { severity: critical, instance: first }
            exp_annotations: { summary: "first has no quorum of lossless voters and rejects commands" }
  - name: "lossless voters"
    interval: 1m
    input_series:
      - { series: 'redis_lossless_voter_state{group="g",voter="a",state="primary"}', values: '1x6' }
      - { series: 'redis_lossless_voter_state{group="g",voter="b",state="in-sync"}', values: '1x6' }
      - { series: 'redis_lossless_voter_state{group="g",voter="c",state="unreachable"}', values: '1 1 stale' }
      - { series: 'redis_lossless_voter_state{group="g",voter="c",state="syncing"}', values: '_ _ 1x4' }
      - { series: 'redis_lossless_voter_state{group="g",voter="d",state="replaced"}', values: '1x6' }
      - { series: 'redis_lossless_term{group="g"}', values: '1+1x6' }
      - { series: 'redis_lossless_term{group="rolled"}', values: '1 2 3 3 3 3 3' }
    alert_rule_test:
      - eval_time: 3m
        alertname: RedisLosslessVoterOutOfSync
        exp_alerts:
          - exp_labels: { severity: warning, group: g, voter: c }
            exp_annotations: { summary: "Voter c is unreachable or behind, and does not count toward the quorum" }
      - eval_time: 3m
        alertname: RedisLosslessVoterReplaced
        exp_alerts:
          - exp_labels: { severity: warning, group: g, voter: d }
            exp_annotations: { summary: "Voter d has lost its data; run LOSSLESS ADD d on the primary" }
      - eval_time: 6m
        alertname: RedisLosslessElectionsFrequent
        exp_alerts:
          - exp_labels: { severity: warning, group: g }
            exp_annotations: { summary: "The voters of group g have held 6 elections in 15 minutes" }
