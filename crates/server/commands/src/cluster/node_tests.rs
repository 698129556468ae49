//! Tests of commands on a cluster node. The expected replies were observed with Redis 7.0.15.

use crate::harness::Server;
use ::cluster::{Endpoint, OpenSlot, Owner, Routes};
use engine::connections::mailbox::{Answer, Message, Via};
use engine::context::Outcome;
use keyspace::Slot;

const CROSS_SLOT: &str = "-CROSSSLOT Keys in request don't hash to the same slot\r\n";
const TRY_AGAIN: &str = "-TRYAGAIN Multiple keys request during rehashing of slot\r\n";
const ABORTED: &str = "-EXECABORT Transaction discarded because of previous errors.\r\n";

/// The slot of the keys with the tag `tag`.
fn slot(tag: &str) -> u16 {
    Slot::of(tag.as_bytes()).0
}

/// Returns routes in which this node owns the slots of `here`, `near` and `leaves`, the first other node owns those of
/// `comes` and `there`, and the rest are unassigned.
fn routes() -> Routes {
    let node = |port| Endpoint { host: "127.0.0.1".into(), port, tls_port: 0 };
    let mut routes = Routes { nodes: vec![node(7002)], is_down: false, ..Routes::default() };
    for (tags, owner) in
        [(&["here", "near", "leaves"][..], Owner::Me), (&["comes", "there"], Owner::Other(0))]
    {
        for tag in tags {
            routes.owners[usize::from(slot(tag))] = owner;
        }
    }
    routes
}

/// Like [`routes`], with the slot of `leaves` migrating to the other node and the slot of `comes` being imported.
fn open_routes() -> Routes {
    let open =
        [(slot("leaves"), OpenSlot::MigratingTo(0)), (slot("comes"), OpenSlot::ImportingFrom(0))];
    Routes { open: open.into(), ..routes() }
}

/// Creates a cluster node with the given routing table.
fn node(routes: Routes) -> Server {
    let server = Server::new();
    server.node().enter_cluster();
    change(&server, routes);
    server
}

fn change(server: &Server, routes: Routes) {
    server.node().set_routes(routes, ());
}

fn moved(tag: &str) -> String {
    format!("-MOVED {} 127.0.0.1:7002\r\n", slot(tag))
}

fn ask(tag: &str) -> String {
    format!("-ASK {} 127.0.0.1:7002\r\n", slot(tag))
}

#[track_caller]
fn check(server: &mut Server, rows: &[(&str, &str)]) {
    for (line, expected) in rows {
        server.check(line, expected);
    }
}

#[test]
fn clients_are_redirected_to_the_slot_owner() {
    check(
        &mut node(routes()),
        &[
            ("set {here}1 v", "+OK\r\n"),
            ("get {here}1", "$1\r\nv\r\n"),
            ("get {there}1", &moved("there")),
            ("set {there}1 v", &moved("there")),
            ("get {free}1", "-CLUSTERDOWN Hash slot not served\r\n"),
            ("mget {here}1 {here}2", "*2\r\n$1\r\nv\r\n$-1\r\n"),
            ("mget {here}1 {there}1", CROSS_SLOT),
            ("mget {here}1 {near}1", CROSS_SLOT),
            ("mset {there}1 a {there}2 b", &moved("there")),
            ("ping", "+PONG\r\n"),
            ("dbsize", ":1\r\n"),
            ("eval 'return 1' 0", ":1\r\n"),
            ("publish {there}1 x", ":0\r\n"),
            ("spublish {there}1 x", &moved("there")),
            ("ssubscribe {here}1 {near}1", CROSS_SLOT),
            ("watch {here}1 {there}1", CROSS_SLOT),
            ("watch {here}1", "+OK\r\n"),
            ("watch {near}1", "+OK\r\n"),
        ],
    );
}

#[test]
fn a_transaction_runs_where_all_its_keys_are() {
    let mut server = node(routes());
    check(
        &mut server,
        &[
            ("multi", "+OK\r\n"),
            ("set {here}1 a", "+QUEUED\r\n"),
            ("get {there}1", &moved("there")),
            ("exec", ABORTED),
            ("multi", "+OK\r\n"),
            ("set {here}1 a", "+QUEUED\r\n"),
            ("set {near}1 a", "+QUEUED\r\n"),
            ("exec", CROSS_SLOT),
            ("exec", "-ERR EXEC without MULTI\r\n"),
            ("get {here}1", "$-1\r\n"),
            ("multi", "+OK\r\n"),
            ("set {here}1 a", "+QUEUED\r\n"),
            ("ping", "+QUEUED\r\n"),
            ("exec", "*2\r\n+OK\r\n+PONG\r\n"),
            ("multi", "+OK\r\n"),
            ("set {here}1 b", "+QUEUED\r\n"),
        ],
    );
    let away = Routes { owners: Routes::default().owners, ..routes() };
    change(&server, away);
    check(&mut server, &[("exec", "-CLUSTERDOWN Hash slot not served\r\n")]);
}

#[test]
fn a_migrating_slot_is_served_while_its_keys_are_local() {
    let mut server = node(routes());
    server.check("mset {leaves}1 a {leaves}2 b", "+OK\r\n");
    change(&server, open_routes());
    check(
        &mut server,
        &[
            ("get {leaves}1", "$1\r\na\r\n"),
            ("get {leaves}3", &ask("leaves")),
            ("set {leaves}3 c", &ask("leaves")),
            ("mget {leaves}1 {leaves}2", "*2\r\n$1\r\na\r\n$1\r\nb\r\n"),
            ("mget {leaves}1 {leaves}3", TRY_AGAIN),
            ("mget {leaves}3 {leaves}4", &ask("leaves")),
            ("get {here}1", "$-1\r\n"),
            ("multi", "+OK\r\n"),
            ("get {leaves}1", "+QUEUED\r\n"),
            ("get {leaves}2", "+QUEUED\r\n"),
            ("exec", "*2\r\n$1\r\na\r\n$1\r\nb\r\n"),
            ("eval \"return redis.call('get', KEYS[1])\" 1 {leaves}1", "$1\r\na\r\n"),
            ("eval \"return redis.call('get', KEYS[1])\" 1 {leaves}3", &ask("leaves")),
            ("sort {leaves}3 store {leaves}4", &ask("leaves")),
            ("del {leaves}1", ":1\r\n"),
            ("get {leaves}1", &ask("leaves")),
            ("exists {leaves}2", ":1\r\n"),
        ],
    );
    change(&server, routes());
    server.check("get {leaves}1", "$-1\r\n");
}

#[test]
fn an_importing_slot_is_served_after_asking() {
    let mut server = node(open_routes());
    check(
        &mut server,
        &[
            ("get {comes}1", &moved("comes")),
            ("asking", "+OK\r\n"),
            ("get {comes}1", "$-1\r\n"),
            ("get {comes}1", &moved("comes")),
            ("asking", "+OK\r\n"),
            ("ping", "+PONG\r\n"),
            ("get {comes}1", &moved("comes")),
            ("asking", "+OK\r\n"),
            ("get {there}1", &moved("there")),
            ("get {comes}1", &moved("comes")),
            ("asking", "+OK\r\n"),
            ("mget {comes}1 {comes}2", TRY_AGAIN),
            ("asking", "+OK\r\n"),
            ("mget {comes}1 {comes}1", "*2\r\n$-1\r\n$-1\r\n"),
            ("asking", "+OK\r\n"),
            ("eval \"return redis.call('set', KEYS[1], 'v')\" 1 {comes}1", "+OK\r\n"),
            ("asking", "+OK\r\n"),
            ("multi", "+OK\r\n"),
            ("get {comes}1", "+QUEUED\r\n"),
            ("eval \"return redis.call('get', KEYS[1])\" 1 {comes}1", "+QUEUED\r\n"),
            ("exec", "*2\r\n$1\r\nv\r\n$1\r\nv\r\n"),
            ("get {comes}1", &moved("comes")),
            ("multi", "+OK\r\n"),
            ("asking", "+QUEUED\r\n"),
            ("get {comes}1", &moved("comes")),
            ("exec", ABORTED),
        ],
    );
    server.check("asking", "+OK\r\n");
    let (payload, _) = server.run(&[b"dump", b"{comes}1"]);
    let payload = payload.splitn(2, |&byte| byte == b'\n').nth(1).expect("a bulk string");
    let words: [&[u8]; 4] = [b"restore-asking", b"{comes}2", b"0", &payload[..payload.len() - 2]];
    assert_eq!(server.run(&words).0, b"+OK\r\n");
}

#[test]
fn a_replica_serves_reads_after_readonly() {
    let mut server = node(routes());
    server.follow("127.0.0.1", 7002);
    change(&server, Routes { primary: Some(0), ..routes() });
    check(
        &mut server,
        &[
            ("get {there}1", &moved("there")),
            ("readonly", "+OK\r\n"),
            ("get {there}1", "$-1\r\n"),
            ("mget {there}1 {there}2", "*2\r\n$-1\r\n$-1\r\n"),
            ("set {there}1 v", &moved("there")),
            ("eval \"return redis.call('get', KEYS[1])\" 1 {there}1", "$-1\r\n"),
            ("multi", "+OK\r\n"),
            ("get {there}1", "+QUEUED\r\n"),
            ("exec", "*1\r\n$-1\r\n"),
            ("readwrite", "+OK\r\n"),
            ("get {there}1", &moved("there")),
            ("readonly", "+OK\r\n"),
            ("reset", "+RESET\r\n"),
            ("get {there}1", &moved("there")),
        ],
    );
}

#[test]
fn a_cluster_that_is_down_returns_clusterdown() {
    let mut server = node(routes());
    server.check("set {here}1 v", "+OK\r\n");
    change(&server, Routes { is_down: true, ..routes() });
    let down = "-CLUSTERDOWN The cluster is down\r\n";
    check(
        &mut server,
        &[
            ("get {here}1", down),
            ("get {there}1", down),
            ("ping", "+PONG\r\n"),
            ("spublish {here}1 x", ":0\r\n"),
            ("config set cluster-allow-pubsubshard-when-down no", "+OK\r\n"),
            ("spublish {here}1 x", down),
            ("config set cluster-allow-reads-when-down yes", "+OK\r\n"),
            ("get {here}1", "$1\r\nv\r\n"),
            (
                "set {here}1 w",
                "-CLUSTERDOWN The cluster is down and only accepts read commands\r\n",
            ),
        ],
    );
}

/// Returns the messages sent to the event loop, as text.
fn mail(server: &Server) -> Vec<String> {
    let text_of = |message| match message {
        Message::Answer(_, Answer::Refused(text), _) => Some(text),
        Message::EndShardChannel(_, name) => Some(String::from_utf8_lossy(&name).into_owned()),
        Message::Push(push) if matches!(push.via, Via::Tracking(..)) => Some("invalidate".into()),
        _ => None,
    };
    server.node().connections().loops().mailboxes()[0]
        .take()
        .into_iter()
        .filter_map(text_of)
        .collect()
}

#[test]
fn losing_a_slot_notifies_waiters_subscribers_and_watchers() {
    let mut server = node(routes());
    server.check("watch {here}w", "+OK\r\n");
    let watched = server.session.watched.as_ref().map(|watched| watched.flag.clone());
    let watched = watched.expect("a watched key");
    for key in [&b"{here}1"[..], b"{near}1"] {
        server.session = server.other_session();
        let (_, outcome) = server.begin(&[b"blpop", key, b"0"]);
        assert!(matches!(outcome, Outcome::Blocked));
    }
    server.session = server.other_session();
    for line in ["hello 3", "client tracking on", "get {here}absent", "get {near}absent"] {
        server.line(line);
    }
    let other = server.other_session();
    let _reader = std::mem::replace(&mut server.session, other);
    server.line("ssubscribe {here}c");
    server.line("ssubscribe {near}c");
    mail(&server);
    change(&server, open_routes());
    assert_eq!(mail(&server), [""; 0]);
    assert!(!watched.is_dirty());
    let mut gone = routes();
    gone.owners[usize::from(slot("here"))] = Owner::Other(0);
    change(&server, gone);
    assert_eq!(mail(&server), ["invalidate", moved("here")[1..].trim_end(), "{here}c"]);
    assert!(watched.is_dirty());
    change(&server, Routes { is_down: true, ..routes() });
    assert_eq!(mail(&server), ["CLUSTERDOWN The cluster is down"]);
}

#[test]
fn keys_are_counted_named_and_dropped_by_slot() {
    let mut server = node(routes());
    let here = slot("here");
    for number in 0..200 {
        server.check(&format!("set {{here}}{number} v"), "+OK\r\n");
    }
    server.check("set {near}1 v", "+OK\r\n");
    check(
        &mut server,
        &[
            ("cluster keyslot foo", ":12182\r\n"),
            ("cluster keyslot {here}1", &format!(":{here}\r\n")),
            (&format!("cluster countkeysinslot {here}"), ":200\r\n"),
            (&format!("cluster getkeysinslot {} 10", slot("near")), "*1\r\n$7\r\n{near}1\r\n"),
            (&format!("cluster getkeysinslot {here} 0"), "*0\r\n"),
            ("cluster countkeysinslot 16384", "-ERR Invalid slot\r\n"),
            ("cluster countkeysinslot -1", "-ERR Invalid slot\r\n"),
            ("cluster countkeysinslot x", "-ERR value is not an integer or out of range\r\n"),
            ("cluster getkeysinslot 16384 1", "-ERR Invalid slot or number of keys\r\n"),
            ("cluster getkeysinslot 1 -1", "-ERR Invalid slot or number of keys\r\n"),
        ],
    );
    assert!(server.line(&format!("cluster getkeysinslot {here} 10")).starts_with("*10\r\n"));
    server.logged();
    assert_eq!(server.drop_slots(&[Slot(here)]), 0, "the node still serves the slot");
    let mut without = routes();
    without.owners[usize::from(here)] = Owner::Other(0);
    change(&server, without);
    assert_eq!(server.drop_slots(&[Slot(here), Slot(slot("there"))]), 200);
    let logged = server.logged();
    assert!(logged.iter().all(|line| line.starts_with("DEL {here}")), "{logged:?}");
    assert_eq!(logged.len(), 200);
    check(
        &mut server,
        &[(&format!("cluster countkeysinslot {here}"), ":0\r\n"), ("dbsize", ":1\r\n")],
    );
}

/// Matches Valkey 8 without `cluster-slot-stats-enabled`.
#[test]
fn slots_are_ordered_by_their_keys() {
    let mut owned = Routes { is_down: false, ..Routes::default() };
    owned.owners[..3].fill(Owner::Me);
    let mut server = node(owned);
    // Search for a key in slot 1.
    let key = (0..1 << 20).map(|number: u32| number.to_string()).find(|key| slot(key) == 1);
    server.check(&format!("set {} v", key.expect("some number")), "+OK\r\n");
    let stat =
        |slot: u16, keys: u16| format!("*2\r\n:{slot}\r\n*2\r\n$9\r\nkey-count\r\n:{keys}\r\n");
    let [zero, one, two] = [(0, 0), (1, 1), (2, 0)].map(|(slot, keys)| stat(slot, keys));
    let beyond = "-ERR Limit has to lie in between 1 and 16384 (maximum number of slots).\r\n";
    let twice = "-ERR Multiple filters of the same type are disallowed.\r\n";
    check(
        &mut server,
        &[
            ("cluster slot-stats slotsrange 1 16383", &format!("*2\r\n{one}{two}")),
            ("cluster slot-stats orderby key-count", &format!("*3\r\n{one}{zero}{two}")),
            ("cluster slot-stats orderby key-count asc", &format!("*3\r\n{zero}{two}{one}")),
            ("cluster slot-stats orderby key-count limit 1 desc", &format!("*1\r\n{one}")),
            ("cluster slot-stats orderby key-count limit 0", beyond),
            ("cluster slot-stats orderby key-count asc desc", twice),
            ("cluster slot-stats orderby key-count x", "-ERR syntax error\r\n"),
            ("cluster slot-stats slotsrange 0 16384", "-ERR Invalid or out of range slot\r\n"),
            (
                "cluster slot-stats slotsrange 2 1",
                "-ERR Start slot number 2 is greater than end slot number 1\r\n",
            ),
        ],
    );
    assert!(server.line("cluster slot-stats orderby cpu-usec").starts_with("-ERR "));
}

/// Uses the values from the documentation and tests of Valkey 8: request and reply bytes count toward the key's slot.
#[test]
fn slot_stats_report_resource_usage() {
    let mut owned = Routes { is_down: false, ..Routes::default() };
    owned.owners.fill(Owner::Me);
    let mut server = node(owned);
    let usage = |server: &Server, key: &str| {
        let usage = server.node().data().slots().usages.of(slot(key));
        (usage.bytes_in, usage.bytes_out)
    };
    server.check("set key value", "+OK\r\n");
    assert_eq!(usage(&server, "key"), (0, 0), "no client requested it");
    server.check("config set cluster-slot-stats-enabled yes", "+OK\r\n");
    for (lines, expected) in [
        (&["set key value"][..], (33, 5)),
        (&["ping", "info", "cluster keyslot key"], (0, 0)),
        (&["mget {key}1 {key}2", "get {key}1"], (38 + 25, 14 + 5)),
        (&["mget {key}1 other"], (0, 0)),
        (&["multi", "set key value", "exec"], (15 + 33 + 14, 4 + 5)),
        (&["ssubscribe key", "sunsubscribe key"], (30 + 32, 34 + 36)),
        (&["spublish key hello"], (38, 4)),
    ] {
        for line in lines {
            server.line(line);
        }
        assert_eq!(usage(&server, "key"), expected, "{lines:?}");
        server.check("config resetstat", "+OK\r\n");
        assert_eq!(usage(&server, "key"), (0, 0));
    }
    server.check("set key value", "+OK\r\n");
    let order = server.line("cluster slot-stats orderby network-bytes-in limit 1");
    let expected = format!("*1\r\n*2\r\n:{}\r\n*8\r\n$9\r\nkey-count\r\n:1\r\n", slot("key"));
    assert!(order.starts_with(&expected), "{order}");
    assert!(order.ends_with("$17\r\nnetwork-bytes-out\r\n:5\r\n"), "{order}");
    change(&server, routes());
    assert_eq!(usage(&server, "key"), (0, 0), "the slot was lost");
}

#[test]
fn scripts_access_one_slot_unless_flagged() {
    let mut server = node(routes());
    let get = |head: &str, key: &str| {
        format!("eval \"{head}return redis.call('get', '{key}')\" 1 {{here}}1")
    };
    let elsewhere = "-ERR Script attempted to access a non local key in a cluster node";
    let crossing = "-ERR Script attempted to access keys that do not hash to the same slot";
    for (head, key, expected) in [
        ("", "{here}2", "$-1\r\n"),
        ("", "{near}2", "$-1\r\n"),
        ("", "{there}2", elsewhere),
        ("#!lua\\n", "{here}2", "$-1\r\n"),
        ("#!lua\\n", "{near}2", crossing),
        ("#!lua\\n", "{there}2", elsewhere),
        ("#!lua flags=allow-cross-slot-keys\\n", "{near}2", "$-1\r\n"),
        (
            "#!lua flags=no-cluster\\n",
            "{here}2",
            "-ERR Can not run script on cluster, 'no-cluster' flag is set.",
        ),
    ] {
        let text_of = server.line(&get(head, key));
        assert!(text_of.starts_with(expected), "{head:?} {key}: {text_of}");
    }
}

#[test]
fn a_cluster_has_one_database_and_roles_of_its_own() {
    let mut server = node(routes());
    check(
        &mut server,
        &[
            ("select 0", "+OK\r\n"),
            ("select 1", "-ERR SELECT is not allowed in cluster mode\r\n"),
            ("swapdb 0 1", "-ERR SWAPDB is not allowed in cluster mode\r\n"),
            ("move {here}1 1", "-ERR MOVE is not allowed in cluster mode\r\n"),
            ("move {there}1 1", &moved("there")),
            (
                "copy {here}1 {here}2 db 1",
                "-ERR Copying to another database is not allowed in cluster mode\r\n",
            ),
            ("copy {here}1 {here}2 db 16", "-ERR DB index is out of range\r\n"),
            ("sort {here}1 by x", "*0\r\n"),
            ("replicaof 127.0.0.1 1", "-ERR REPLICAOF not allowed in cluster mode.\r\n"),
            (
                "failover",
                "-ERR FAILOVER not allowed in cluster mode. Use CLUSTER FAILOVER command instead.\r\n",
            ),
            ("info cluster", "$30\r\n# Cluster\r\ncluster_enabled:1\r\n\r\n"),
        ],
    );
    assert!(server.line("info server").contains("\r\nredis_mode:cluster\r\n"));
    assert!(server.line("hello").contains("$4\r\nmode\r\n$7\r\ncluster\r\n"));
    server.line("readonly");
    assert!(server.line("client list").contains(" flags=r "));
}

#[test]
fn clusterscan_visits_every_key_of_a_node_and_then_redirects() {
    let mut routes = routes();
    routes.owners.iter_mut().for_each(|owner| *owner = Owner::Me);
    routes.owners[16_383] = Owner::Other(0);
    let mut server = node(routes);
    let mut expected: Vec<String> = (0..40).map(|n| format!("{{{}}}{n}", n % 3)).collect();
    for key in &expected {
        server.check(&format!("set {key} v"), "+OK\r\n");
    }
    let mut cursor = "0".to_owned();
    let mut found = Vec::new();
    let error = loop {
        let reply = server.line(&format!("clusterscan {cursor} count 3"));
        if reply.starts_with('-') {
            break reply;
        }
        let mut words = reply.lines().filter(|line| !line.starts_with(['*', '$']));
        words.next().unwrap().clone_into(&mut cursor);
        found.extend(words.map(str::to_owned));
        assert!(cursor != "0" && found.len() <= expected.len(), "{found:?}");
    };
    assert_eq!(error, "-MOVED 16383 127.0.0.1:7002\r\n");
    found.sort();
    expected.sort();
    assert_eq!(found, expected);
    let end = "*2\r\n$1\r\n0\r\n*0\r\n";
    check(
        &mut server,
        &[
            ("clusterscan 0 match {a}* slot 3", end),
            ("clusterscan 0-{a}-0 match {b}*", end),
            ("clusterscan 0-{a}-0 slot 1", "-ERR Cursor slot mismatch with SLOT argument\r\n"),
            ("clusterscan 0-{a}-x", "-ERR Invalid cursor\r\n"),
        ],
    );
}

#[test]
fn the_keys_of_slots_are_deleted() {
    let mut server = node(routes());
    server.line("set {here}1 v");
    server.line("set {near}1 v");
    server.line("set {leaves}1 v");
    let here = slot("here");
    let near = slot("near");
    let trim = format!("trimslots ranges 1 {here} {here}");
    server.check(&trim, &format!("-ERR the slot {here} is served by this node\r\n"));
    server.check("trimslots ranges 2 0 5", "-ERR invalid number of ranges\r\n");
    let mut routes = routes();
    routes.owners[usize::from(here)] = Owner::Other(0);
    change(&server, routes);
    server.check_log(&trim, &["UNLINK {here}1"]);
    server.check_log(&format!("cluster flushslot {near} sync"), &["UNLINK {near}1"]);
    server.check("dbsize", ":1\r\n");
}

#[test]
fn routes_do_not_overwrite_those_of_a_later_state() {
    /// A lock whose next holder starts a migration.
    struct Guard<'a>(&'a Server);
    impl Drop for Guard<'_> {
        fn drop(&mut self) {
            change(self.0, open_routes());
        }
    }
    let mut server = node(Routes::default());
    server.node().set_routes(routes(), Guard(&server));
    server.check("get {leaves}missing", &ask("leaves"));
}
