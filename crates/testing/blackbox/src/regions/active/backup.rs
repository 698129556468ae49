//! A backup of a region restores to an RDB file that Redis loads.

use super::deployment::{ActiveActiveRegions, expect, send_all};
use harness::failure::Outcome;
use harness::node::Node;
use harness::program::Program;
use harness::setup::peers::Peer;
use harness::{run, wait, workspace};

/// Backs up a region during a partition, with confirmed, unconfirmed and expired keys.
pub(super) fn into_redis(program: &Program) -> Outcome {
    let redis = Peer::Redis8.program()?;
    let pair = ActiveActiveRegions::pair(program, "active-backup")?;
    let node = pair.primary(0);
    let directory = workspace::scratch("active-backup-files")?;
    send_all(node, "INCRBY count 2; RPUSH list a; MSET doomed 1 expired 1; XADD log 2-1 f v")?;
    send_all(node, "XGROUP CREATE log g 0")?;
    pair.wait_until_confirmed()?;
    // The group passes an entry that arrives later.
    pair.partition(true, |_, _| true);
    send_all(node, "XADD log 4-1 f v; XREADGROUP GROUP g c NOACK STREAMS log >")?;
    send_all(pair.primary(1), "XADD log 3-1 f v; INCRBY count 3; RPUSH list b")?;
    pair.heal()?;
    pair.partition(true, |_, _| true);
    send_all(node, "DEL doomed; INCR count; HSET hash f v; PEXPIRE expired 1")?;
    wait::retry("the key to expire", || expect(node, "EXISTS expired", "0"))?;
    let store = directory.join("store");
    let address = format!("127.0.0.1:{}", node.port);
    run::output(program.command().args(["backup", "run"]).arg(&store).args([&address, "--once"]))?;
    let file = directory.join("dump.rdb");
    run::output(program.command().args(["backup", "restore"]).args([store, file]))?;
    let redis = Node::server(&redis, &directory, ports::free(1)?, &[])?;
    [
        ("DBSIZE", "4"),
        ("EXISTS doomed expired", "0"),
        ("GET count", "6"),
        ("LRANGE list 0 -1", "a b"),
        ("HGET hash f", "v"),
        ("XAUTOCLAIM log g c 0 0 JUSTID", "0-0 3-1 "),
    ]
    .into_iter()
    .try_for_each(|(line, expected)| expect(&redis, line, expected))
}
