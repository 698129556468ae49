//! Files that earlier releases wrote must open completely. See docs/internals/file-formats.md.

mod samples;
mod version_3;
mod version_4;

use crate::support::server::{Server, ask, wait_until};
use resp::value::Value;
use std::process::Command;

/// The directory of a cluster node, written by commit a1c5d0a after these commands: `CLUSTER ADDSLOTSRANGE 0 16383`,
/// `CLUSTER SET-CONFIG-EPOCH 7`, `HSET h a 1`, `FUNCTION LOAD`, `BGREWRITEAOF`, `RPUSH l x y`,
/// `SET s text EXAT 4102444800`, `ACL SETUSER app on >secret ~h +hget`, `ACL SAVE` and `SHUTDOWN SAVE`.
const NODE_V2: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/wire/node-v2/.");

#[test]
fn a_node_of_format_version_2_starts_from_its_snapshot_and_from_its_append_only_file() {
    for append_only in ["yes", "no"] {
        let dir = tempfile::tempdir().unwrap();
        assert!(
            Command::new("cp").args(["-r", NODE_V2]).arg(dir.path()).status().unwrap().success()
        );
        let bus = ports::free(1).unwrap().to_string();
        let cluster = ["--cluster-enabled", "yes", "--cluster-port", &bus];
        let options = [cluster, ["--aclfile", "users.acl", "--appendonly", append_only]].concat();
        let server =
            Server::start_in(dir, &options).unwrap_or_else(|(_, output)| panic!("{output}"));
        let mut client = server.connect();
        let is_up = || ask(&mut client, "CLUSTER INFO").contains("cluster_state:ok");
        wait_until(is_up, || "the node does not serve its slots".to_owned());
        assert_eq!(ask(&mut client, "CLUSTER MYID"), "1347deb2a3168eade8663cda43377f4834d71fa5");
        assert!(ask(&mut client, "CLUSTER INFO").contains("cluster_my_epoch:7"));
        assert_eq!(ask(&mut client, "LINDEX l 1"), "y");
        assert_eq!(client.call(&["EXPIRETIME", "s"]), Value::Integer(4_102_444_800));
        assert_eq!(client.call(&["FCALL", "double", "0", "21"]), Value::Integer(42));
        assert_eq!(ask(&mut client, "AUTH app secret"), "OK");
        assert_eq!(ask(&mut client, "HGET h a"), "1");
        assert!(ask(&mut client, "GET s").starts_with("NOPERM"));
    }
}
