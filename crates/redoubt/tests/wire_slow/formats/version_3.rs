//! The samples of format version 3. `samples-v3/README.md` lists the commands that wrote them.

use super::samples::{HOST, check_data, copy, reserve, start, start_at, wait_for_primary};
use crate::support::active_active::{expect, run, synchronize_fully, wait_for};
use crate::support::backup::backup;
use crate::support::lossless::{elected, field};
use crate::support::server::{Server, ask};
use std::fs;

#[test]
fn data_types_indexes_and_users_load_from_plain_and_encrypted_files() {
    for (sample, more) in [("node", ""), ("encrypted", " --encryption-key-file keys")] {
        for append_only in ["yes", "no"] {
            let dir = copy(3, sample);
            fs::write(dir.path().join("keys"), "0123456789abcdef".repeat(4)).unwrap();
            if append_only == "yes" {
                fs::remove_file(dir.path().join("dump.rdb")).unwrap();
            }
            let server =
                start(dir, &format!("--acl-replication yes --appendonly {append_only}{more}"));
            check_data(&server);
            expect(&server, "acl users", "base default tail");
            for user in ["base", "tail"] {
                let mut client = server.connect();
                assert_eq!(ask(&mut client, &format!("auth {user} secret")), "OK");
                assert_eq!(ask(&mut client, "hget base:hash color"), "red");
                assert!(ask(&mut client, "del base:hash").starts_with("NOPERM"));
            }
        }
    }
}

#[test]
fn backup_stores_are_restored_and_continued() {
    let key = tempfile::NamedTempFile::new().unwrap();
    fs::write(&key, "sample passphrase\n").unwrap();
    let encrypted = ["--key-file", key.path().to_str().unwrap()];
    for (sample, options) in [("backup", &[][..]), ("backup-encrypted", &encrypted[..])] {
        let store = copy(3, sample);
        let server = Server::start(&["--repl-diskless-sync-delay", "0"]);
        let address = format!("127.0.0.1:{}", server.port);
        let tool = |arguments: &[&str]| backup(&[arguments, options].concat(), store.path());
        tool(&["restore", &address]);
        check_data(&server);
        // Deriving the key again would take long in a debug build.
        if options.is_empty() {
            assert!(tool(&["verify"]).contains("34 keys"));
            tool(&["run", &address, "--once", "--keep", "36500d"]);
            assert_eq!(tool(&["list"]).lines().count(), 3);
        }
    }
}

#[test]
fn a_lossless_group_elects_a_primary() {
    let _ports = reserve(7310);
    let voters = [7311, 7312, 7313].map(|port| start_at(3, "lossless", port, "--lossless yes"));
    assert_eq!(field(&voters[elected(voters.iter())], "voters"), "3");
    wait_for_primary(&voters, "lrange list 0 -1", "base tail");
}

#[test]
fn a_lossless_cluster_serves_a_migrated_slot() {
    let _ports = reserve(7320);
    let options = format!("--lossless yes --cluster-enabled yes --cluster-announce-ip {HOST}");
    let start = |port: u16| {
        start_at(3, "lossless-cluster", port, &format!("{options} --cluster-port {}", port + 100))
    };
    let first = [7321, 7322, 7323].map(start);
    let second = [7324, 7325, 7326].map(start);
    wait_for_primary(&first, "get bar", "stayed");
    wait_for_primary(&second, "get hello", "moved");
    for voter in &first {
        wait_for(voter, "get hello", "MOVED 866");
    }
}

#[test]
fn a_passive_region_resumes_replication() {
    let _ports = reserve(7330);
    let [active, passive] = [7332, 7331].map(|port| start_at(3, "passive", port, ""));
    assert!(run(&passive, "del list").starts_with("READONLY"));
    assert_eq!(passive.info("standby_generation"), 2);
    expect(&active, "rpush list new", "3");
    wait_for(&passive, "lrange list 0 -1", "base tail new");
}

#[test]
fn active_regions_exchange_their_unsent_writes() {
    let servers = [("a", "yes"), ("b", "no")].map(|(name, append_only)| {
        let options =
            format!("--region-name {name} --appendonly {append_only} --enable-debug-command yes");
        start(copy(3, &format!("active/{name}")), &options)
    });
    synchronize_fully(&servers);
    for server in &servers {
        expect(server, "mget count doomed", "13 nil");
        expect(server, "lrange list 0 -1", "1 2 3");
        expect(server, "smembers set", "new");
        expect(server, "json.get doc", r#"{"x":1,"y":2}"#);
    }
}
