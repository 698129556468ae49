//! Elections between an embedded sentinel that `requirepass` protects and a peer's sentinel that sends it no password.

use super::CaseContext;
use harness::failure::{During, Outcome};
use harness::node::Node;
use harness::wait;
use harness::wire::{ValueExt, Wire};

const TIMEOUT_MS: u64 = 60_000;

/// Each of the two sentinels wins an election with the other's vote.
pub fn elections(context: &CaseContext) -> Outcome {
    // A sentinel with a quorum of 3 votes, but never becomes a candidate.
    fail_over(context, "peer-leads", 2, 3).during(|| "the peer is the candidate".to_owned())?;
    fail_over(context, "redoubt-leads", 3, 2).during(|| "Redoubt is the candidate".to_owned())
}

fn fail_over(context: &CaseContext, name: &str, peer_quorum: u8, embedded_quorum: u8) -> Outcome {
    let directory = context.directory.join(name);
    let passwords = vec!["requirepass secret".to_owned(), "masterauth secret".to_owned()];
    let mut primary =
        Node::server(&context.redoubt, &directory.join("primary"), ports::free(1)?, &passwords)?;
    let monitor = |quorum| {
        vec![
            format!("sentinel monitor g 127.0.0.1 {} {quorum}", primary.port),
            "sentinel auth-pass g secret".to_owned(),
            "sentinel down-after-milliseconds g 2000".to_owned(),
            "sentinel failover-timeout g 10000".to_owned(),
        ]
    };
    let embedded = ports::free(1)?;
    let own =
        vec![format!("replicaof 127.0.0.1 {}", primary.port), format!("sentinel-port {embedded}")];
    let settings = [passwords, own, monitor(embedded_quorum)].concat();
    let replica =
        Node::server(&context.redoubt, &directory.join("replica"), ports::free(1)?, &settings)?;
    replica.linked()?;
    let peer = Node::sentinel(
        &context.redis,
        &directory.join("peer"),
        ports::free(1)?,
        &monitor(peer_quorum),
    )?;
    let until_both = |what: &str, expected: &[(&str, &str)]| {
        let holds = |port| {
            let group = Wire::open(port, TIMEOUT_MS, None)
                .and_then(|mut it| it.ok(&["SENTINEL", "MASTER", "g"]));
            group
                .is_ok_and(|group| expected.iter().all(|(name, value)| group.field(name) == *value))
        };
        wait::until(what, TIMEOUT_MS, || (holds(embedded) && holds(peer.port)).then_some(()))
    };
    until_both("discovery", &[("num-other-sentinels", "1"), ("num-slaves", "1")])?;
    primary.kill();
    until_both("a failover", &[("port", &replica.port.to_string())])
}
