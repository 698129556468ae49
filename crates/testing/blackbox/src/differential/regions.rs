//! Random commands on regions with active-active replication.
//!
//! With writes in one region at a time, its replies must equal those of a plain server. With concurrent writes, the
//! regions and a replica must end up equal.

use super::{BATCH, Pair, Step, chosen, groups, shapes, state};
use harness::failure::{Failure, Outcome};
use harness::node::Node;
use harness::program::Program;
use harness::{wait, workspace};

const LIMIT_MS: u64 = 30_000;

/// Runs `rounds` rounds of each kind.
pub(crate) fn regions(program: &Program, rounds: u64) -> Outcome {
    let directory = workspace::scratch("active-differential")?;
    let first = ports::free(4)?;
    let start = |offset: u16, more: &[String]| {
        let settings = [&["enable-debug-command yes".to_owned()], more].concat();
        Node::server(program, &directory.join(offset.to_string()), first + offset, &settings)
    };
    let peers = |region: u16| format!("r{}=127.0.0.1:{}", 1 - region, first + 1 - region);
    let named =
        |region: u16| [format!("region-name r{region}"), format!("region-peers {}", peers(region))];
    let nodes = [start(0, &named(0))?, start(1, &named(1))?, start(2, &named(1))?];
    nodes[2].follow(nodes[1].port)?;
    let plain = start(3, &[])?;
    let mut shapes = chosen("")?;
    // On a plain server, PFCOUNT caches its result in the value.
    shapes.retain(|shape| !shape.contains("SWAPDB") && !shape.contains("PFCOUNT"));
    for round in 0..rounds {
        let node = &nodes[usize::from(round % 2 == 1)];
        let differences =
            Pair::open(node, &plain)?.execute(&groups(1, round, shapes.clone()), "2")?;
        if let Some(found) = differences.first() {
            return Err(Failure::new(format!(
                "round {round} differs from a plain server: {}",
                found.description
            )));
        }
        converge(&nodes, round)?;
    }
    let conflicts =
        nodes[0].info("region", "region_conflicts") + &nodes[1].info("region", "region_conflicts");
    harness::failure::ensure(conflicts == "00", || {
        "writes in one region have caused conflicts".to_owned()
    })?;
    shapes.extend(
        shapes::EFFECTS
            .iter()
            .chain(shapes::NEWER_EFFECTS)
            .filter(|shape| !shape.contains("SWAPDB")),
    );
    for round in 0..rounds {
        let steps: [Vec<Step>; 2] = [2, 3].map(|seed| groups(seed, round, shapes.clone()).concat());
        let mut wires = [nodes[0].wire()?, nodes[1].wire()?];
        // Every other round is a partition.
        for node in nodes.iter().take(2).filter(|_| round % 2 == 1) {
            node.query(&["CONFIG", "SET", "region-peers", ""])?;
        }
        for (left, right) in steps[0].chunks(BATCH).zip(steps[1].chunks(BATCH)) {
            for (wire, batch) in wires.iter_mut().zip([left, right]) {
                wire.replies(batch.iter().map(|step| &step.arguments))?;
            }
        }
        for (node, region) in nodes.iter().zip(0..2) {
            node.query(&["CONFIG", "SET", "region-peers", &peers(region)])?;
        }
        converge(&nodes, round)?;
    }
    println!(
        "{rounds} rounds match a plain server, and {rounds} rounds of concurrent writes converge"
    );
    Ok(())
}

fn converge(nodes: &[Node; 3], round: u64) -> Outcome {
    let digest = |node: &Node| node.query(&["DEBUG", "DIGEST"]).ok();
    let is_confirmed =
        |node: &Node| node.query(&["REGION", "WAIT", "1", "1000"]).is_ok_and(|count| count == "1");
    let is_equal = || {
        nodes[..2].iter().all(is_confirmed)
            && nodes.iter().all(|node| digest(node) == digest(&nodes[0]))
    };
    if wait::until("equal digests", LIMIT_MS, || is_equal().then_some(())).is_ok() {
        return Ok(());
    }
    let mut found = Vec::new();
    for node in [&nodes[0], &nodes[2]] {
        found.push(state::replica_difference(&mut nodes[1].wire()?, &mut node.wire()?)?);
    }
    Err(Failure::new(format!("round {round}: the other region or the replica differs: {found:?}")))
}
