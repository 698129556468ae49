//! INFO replies of Redis 7.0.15, and the series that `redis_exporter` 1.99 produces from them.

use super::*;

fn page(text: &str, selection: InfoSelection) -> String {
    let mut page = Page::new("redis");
    collect(&mut page, &Info::read(text), selection, 1000.5);
    page.to_string()
}

#[track_caller]
fn check(text: &str, lines: &[&str]) {
    let page = page(text, InfoSelection::default());
    for line in lines {
        assert!(page.lines().any(|found| found == *line), "{line} is not in\n{page}");
    }
}

#[test]
fn fields_use_the_names_of_redis_exporter() {
    check(
        "# Memory\r\nused_memory:1024\r\n# Persistence\r\nrdb_last_bgsave_status:err\r\n\
         aof_last_write_status:ok\r\n# Stats\r\nlatest_fork_usec:500000\r\nkeyspace_hits:7\r\n",
        &[
            "redis_memory_used_bytes 1024",
            "redis_rdb_last_bgsave_status 0",
            "redis_aof_last_write_status 1",
            "redis_latest_fork_seconds 0.5",
            "# TYPE redis_keyspace_hits_total counter",
            "redis_keyspace_hits_total 7",
        ],
    );
}

#[test]
fn only_redoubt_reports_its_build() {
    let redis = "# Server\r\nredis_git_sha1:0123abcd\r\n";
    assert!(!page(redis, InfoSelection::default()).contains("redis_build_info"));
    check(
        &format!("{redis}redoubt_version:1.2.3\r\n"),
        &[r#"redis_build_info{commit="0123abcd",redoubt_version="1.2.3"} 1"#],
    );
}

#[test]
fn primary_reports_its_replicas() {
    check(
        "# Replication\r\nrole:master\r\nconnected_slaves:2\r\n\
         slave0:ip=127.0.0.1,port=1,state=online,offset=14,lag=0\r\n\
         slave1:ip=127.0.0.1,port=2,state=online,offset=10,lag=3\r\nmaster_repl_offset:14\r\n",
        &[
            "redis_connected_slaves 2",
            r#"redis_connected_slave_lag_seconds{slave_ip="127.0.0.1",slave_port="2",slave_state="online"} 3"#,
            r#"redis_connected_slave_offset_bytes{slave_ip="127.0.0.1",slave_port="1",slave_state="online"} 14"#,
            "redis_replication_lag 3",
            "redis_master_repl_offset 14",
        ],
    );
}

#[test]
fn replica_reports_its_primary() {
    check(
        "# Replication\r\nrole:slave\r\nmaster_host:db\r\nmaster_port:7\r\nmaster_link_status:up\r\n\
         master_last_io_seconds_ago:2\r\nmaster_sync_in_progress:0\r\nslave_read_repl_offset:5\r\n\
         slave_repl_offset:5\r\nslave_read_only:1\r\n",
        &[
            r#"redis_master_link_up{master_host="db",master_port="7"} 1"#,
            r#"redis_master_last_io_seconds_ago{master_host="db",master_port="7"} 2"#,
            r#"redis_slave_repl_offset{master_host="db",master_port="7"} 5"#,
            r#"redis_slave_info{master_host="db",master_port="7",read_only="1"} 1"#,
        ],
    );
}

#[test]
fn commands_databases_and_errors_are_labels() {
    check(
        "# Commandstats\r\n\
         cmdstat_config|get:calls=2,usec=30,usec_per_call=15.00,rejected_calls=0,failed_calls=1\r\n\
         # Latencystats\r\nlatency_percentiles_usec_config|get:p50=15.007,p99=16.063,p99.9=16.063\r\n\
         # Errorstats\r\nerrorstat_OOM:count=4\r\n# Keyspace\r\ndb3:keys=5,expires=1,avg_ttl=2500\r\n",
        &[
            r#"redis_commands_total{cmd="config|get"} 2"#,
            r#"redis_commands_duration_seconds_total{cmd="config|get"} 0.00003"#,
            r#"redis_commands_failed_calls_total{cmd="config|get"} 1"#,
            r#"redis_latency_percentiles_usec{cmd="config|get",quantile="99.9"} 16.063"#,
            r#"redis_latency_percentiles_usec_count{cmd="config|get"} 2"#,
            r#"redis_errors_total{err="OOM"} 4"#,
            r#"redis_db_avg_ttl_seconds{db="db3"} 2.5"#,
        ],
    );
}

#[test]
fn empty_databases_are_exported_on_request() {
    let selection = InfoSelection { empty_databases: 2, ..InfoSelection::default() };
    let page = page("# Keyspace\r\ndb0:keys=5,expires=1,avg_ttl=0\r\n", selection);
    assert!(page.contains("redis_db_keys{db=\"db0\"} 5\nredis_db_keys{db=\"db1\"} 0\n"), "{page}");
}

#[test]
fn key_size_buckets_are_numeric() {
    let selection = InfoSelection { key_sizes: true, ..InfoSelection::default() };
    let page = page("# Keysizes\r\ndb0_distrib_strings_sizes:1=3,2K=4\r\n", selection);
    assert!(
        page.contains(
            r#"redis_keysizes_key_count{bucket="2048",db="db0",measure="sizes",type="strings"} 4"#
        ),
        "{page}"
    );
}

#[test]
fn malformed_lines_are_skipped() {
    let lines = "# Commandstats\r\ncmdstat_get:calls=x\r\n# Keysizes\r\ndb0_distrib_a_b:é=1,K=2\r\n\
                 # Replication\r\nslave0:ip\r\nslavex:1\r\nmaster_\r\n# Keyspace\r\ndb\r\ndb0:keys=1\r\n:\r\n";
    let selection = InfoSelection { key_sizes: true, ..InfoSelection::default() };
    assert!(!page(lines, selection).contains("keysizes"));
}

#[test]
fn links_to_other_regions_have_series() {
    check(
        "# Replication\r\nstandby_link_up:1\r\nstandby_lag_ms:1500\r\n# Region\r\nregion_conflicts:3\r\n\
         region_peer0:name=paris,addr=h:1,link=down,lag_ms=250,pending=7,last_io_seconds=9,error=x\r\n",
        &[
            "redis_standby_link_up 1",
            "redis_standby_lag_seconds 1.5",
            "redis_region_conflicts_total 3",
            "redis_region_peer_link_up{peer=\"paris\"} 0",
            "redis_region_peer_lag_seconds{peer=\"paris\"} 0.25",
            "redis_region_peer_pending_elements{peer=\"paris\"} 7",
        ],
    );
}

#[test]
fn an_active_replica_is_a_primary() {
    assert_eq!(Info::read("# Replication\r\nrole:active-replica\r\n").get("role"), "master");
}
