//! The basic cases of forwarding in a cluster.

use crate::support::cluster::cluster;
use crate::support::forwards::KEYS;
use crate::support::server::ask;

#[test]
fn any_node_serves_any_key() {
    let nodes = cluster();
    for node in &nodes {
        node.ok("config set cluster-forward yes");
    }
    for (at, node) in nodes.iter().enumerate() {
        let mut client = node.server.connect();
        let mut check = |line: &str, expected: &str| {
            assert_eq!(ask(&mut client, line), expected, "{line} at node {at}");
        };
        for key in KEYS {
            check(&format!("set {key} {at}"), "OK");
            check(&format!("get {key}"), &at.to_string());
        }
        let [one, two, three] = KEYS;
        check(&format!("mset {one} 1 {two} 2 {three} 3"), "OK");
        check(
            &format!("mget {three} nosuch {one} {two}"),
            "Array([Bulk([51]), Null, Bulk([49]), Bulk([50])])",
        );
        check(&format!("exists {one} {two} {three} {one} nosuch"), "Integer(4)");
        check(&format!("incr {two}"), "Integer(3)");
        check(&format!("eval return(redis.call('incr',KEYS[1])) 1 {two}"), "Integer(4)");
        check("multi", "OK");
        check(&format!("incr {two}"), "QUEUED");
        check(&format!("get {two}"), "QUEUED");
        check("exec", "Array([Integer(5), Bulk([53])])");
        check("multi", "OK");
        check(&format!("get {one}"), "QUEUED");
        check(&format!("get {two}"), "QUEUED");
        check(
            "exec",
            "EXECABORT Transaction discarded because of: CROSSSLOT Keys in a transaction must hash to the same slot: 'hello' \
             and '{c}' do not. Use a common hash tag, as in '{user1}:name' and '{user1}:city', or a placement rule. If the transaction is \
             only a pipeline, set endpoint-split-transactions",
        );
        check(&format!("del {one} {two} {three} nosuch"), "Integer(3)");
        check("ping", "PONG");
    }
}
