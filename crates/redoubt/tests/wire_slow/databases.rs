//! Clusters with multiple databases.

use crate::support::backup::backup;
use crate::support::cluster::{Node, cluster_with, start_with};
use crate::support::server::{Client, Server, ask, wait_until};
use keyspace::Slot;
use std::net::TcpStream;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

const FOUR: &[&str] = &["--cluster-databases", "4", "--enable-debug-command", "yes"];

/// The slot of `{c}`, which belongs to the second node.
const SLOT: u16 = 7_365;

impl Node {
    /// Returns a connection that has selected database `db`.
    fn in_db(&self, db: u32) -> Client<TcpStream> {
        let mut client = self.server.connect();
        assert_eq!(ask(&mut client, &format!("select {db}")), "OK");
        client
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.server.port)
    }

    /// Returns the value of `{c}key` in each database.
    fn values_in_all_databases(&self) -> [String; 4] {
        [0, 1, 2, 3].map(|db| ask(&mut self.in_db(db), "get {c}key"))
    }

    /// Sets `{c}key` to a different value in each database.
    fn fill(&self) -> [String; 4] {
        [0, 1, 2, 3].map(|db| {
            assert_eq!(ask(&mut self.in_db(db), &format!("set {{c}}key in-{db}")), "OK");
            format!("in-{db}")
        })
    }
}

/// The expected replies are those of Valkey 9.1.
#[test]
fn clients_can_select_a_database() {
    assert_eq!(Slot::of(b"c"), Slot(SLOT));
    let nodes = cluster_with(FOUR);
    let mut client = nodes[1].in_db(3);
    for (line, expected) in [
        ("select 4", "ERR DB index is out of range"),
        ("set c 1", "OK"),
        ("move c 2", "Integer(1)"),
        ("set c 1", "OK"),
        ("move c 4", "ERR DB index is out of range"),
        ("copy c c db 1", "Integer(1)"),
        ("copy c c db 9", "ERR DB index is out of range"),
        ("swapdb 0 1", "ERR SWAPDB is not allowed in cluster mode"),
        ("cluster countkeysinslot 7365", "Integer(1)"),
        ("select 0", "OK"),
        ("cluster countkeysinslot 7365", "Integer(0)"),
    ] {
        assert_eq!(ask(&mut client, line), expected, "{line}");
    }
    assert!(nodes[1].ask("cluster slot-stats slotsrange 7365 7365").contains("Integer(3)"));
    assert!(nodes[1].ask("info keyspace").contains("\r\ndb1:keys=1,"));

    nodes[0].ok("config set cluster-forward yes");
    let values = nodes[0].fill();
    assert_eq!(
        (nodes[1].values_in_all_databases(), nodes[0].values_in_all_databases()),
        (values.clone(), values)
    );
}

/// Counters move between databases and are incremented in whichever database contains them.
#[test]
fn a_slot_migrates_with_all_databases_while_keys_move_between_them() {
    const KEYS: usize = 400;
    let nodes = cluster_with(FOUR);
    let source = &nodes[1];
    let target = &nodes[0];
    let ends = AtomicBool::new(false);
    let mut clients = [source, target].map(|node| [0, 1, 2, 3].map(|db| node.in_db(db)));
    let mut call = |db: usize, line: &str| {
        let mut replies = [0, 1, 1].into_iter().map(|node| ask(&mut clients[node][db], line));
        replies.find(|answer| !answer.starts_with("MOVED")).unwrap_or_default()
    };
    let mut round = |round: usize| {
        for key in 0..KEYS {
            let here = (key + round) % 4;
            let next = (key + round + 1) % 4;
            let counted = format!("Integer({})", round + 1);
            assert_eq!(call(here, &format!("incr {{c}}{key}")), counted, "{key} in {here}");
            assert_eq!(call(here, &format!("move {{c}}{key} {next}")), "Integer(1)");
        }
    };
    round(0);
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut number = 1;
            while !ends.load(Ordering::Relaxed) {
                round(number);
                number += 1;
            }
            round(number);
        });
        let id = target.ask("cluster myid");
        source.ok(&format!("cluster migrateslots slotsrange 7000 8000 node {id}"));
        source.wait_for_transfer("success");
        ends.store(true, Ordering::Relaxed);
    });
    for db in 0..4 {
        assert_eq!(ask(&mut target.in_db(db), "dbsize"), format!("Integer({})", KEYS / 4));
    }
    source.wait("info keyspace", |text| !text.contains("keys="));
    nodes[3].wait("debug digest", |digest| digest == target.ask("debug digest"));
}

#[test]
fn a_key_by_key_migration_covers_all_databases() {
    let nodes = cluster_with(FOUR);
    let source = &nodes[1];
    let target = &nodes[0];
    let values = source.fill();
    target.ok(&format!("cluster setslot {SLOT} importing {}", source.ask("cluster myid")));
    source.ok(&format!("cluster setslot {SLOT} migrating {}", target.ask("cluster myid")));
    let mut client = source.in_db(2);
    assert!(ask(&mut client, "move {c}key 1").starts_with("TRYAGAIN "));
    assert_eq!(ask(&mut client, "del {c}key"), "Integer(1)");
    assert!(ask(&mut client, "get {c}key").starts_with("ASK "));
    assert_eq!(ask(&mut source.in_db(3), "get {c}key"), values[3]);

    let mut fix = Command::new(Server::program());
    let fixed = fix.args(["cli", "--cluster", "fix", &source.address()]).output().unwrap();
    assert!(fixed.status.success(), "{}", String::from_utf8_lossy(&fixed.stdout));
    assert_eq!(target.values_in_all_databases(), ["in-0", "in-1", "Null", "in-3"]);
}

#[test]
fn a_backup_restores_every_database() {
    let nodes = cluster_with(FOUR);
    let store = tempfile::tempdir().unwrap();
    let values = nodes[1].fill();
    backup(&["run", &nodes[0].address(), "--once"], store.path());
    let others = cluster_with(FOUR);
    backup(&["restore", &others[0].address()], store.path());
    assert_eq!(others[1].values_in_all_databases(), values);
}

/// A single-database node would mistake the keys of the second database for keys of an incoming slot migration.
#[test]
fn single_and_multi_database_nodes_cannot_join_one_cluster() {
    let start = |options| start_with(tempfile::tempdir().unwrap(), options).expect("a node");
    let one = start(&["--logfile", "log"]);
    let several = start(FOUR);
    // An empty node would adapt.
    one.ok("cluster addslots 0");
    several.meet(&one);
    let log = || std::fs::read_to_string(one.server.dir.path().join("log")).unwrap();
    wait_until(|| log().contains("cannot be in this cluster: cluster-databases"), log);
    assert!(one.ask("cluster info").contains("cluster_known_nodes:1\r\n"));

    several.ok("cluster addslotsrange 0 16383");
    several.wait("cluster info", |text| text.contains("cluster_state:ok"));
    let values = several.fill();
    several.ok("save");
    let mut dir = several.server.kill();
    for (count, complaint) in [
        ("1", "cannot change between 1 and a higher value"),
        ("2", "has keys, but cluster-databases is 2"),
    ] {
        let output_text;
        (dir, output_text) =
            start_with(dir, &["--cluster-databases", count]).err().expect("no start");
        assert!(output_text.contains(complaint), "{output_text}");
    }
    let more = start_with(dir, &["--cluster-databases", "8"]).expect("a node");
    more.wait("cluster info", |text| text.contains("cluster_state:ok"));
    assert_eq!(more.values_in_all_databases(), values);
    let refused = start_with(one.server.kill(), FOUR).err().expect("no start");
    assert!(refused.1.contains("belongs to a node with one database"), "{}", refused.1);
}
