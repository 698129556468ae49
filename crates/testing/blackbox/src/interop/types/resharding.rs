//! Reshards a cluster under writes, and compares it with a single server that received the same writes.

use super::contents::{Contents, same_reply};
use super::families::{FAMILIES, Family, TAGS};
use super::writer::{Router, Writer};
use super::{CaseContext, LIMIT_MS, connect, server, words};
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::Node;
use harness::wire::ValueExt;
use harness::{run, shards};
use resp::Value;

/// The source, the target and the number of slots of each migration. The first tag moves twice and the second once, so
/// that each node ends up with one tag.
const MIGRATIONS: [(usize, usize, &str); 2] = [(0, 1, "11000"), (1, 2, "5500")];
/// The queries that any node answers for the whole cluster.
const QUERIES: [&str; 4] = [
    "TS.MRANGE - + WITHLABELS FILTER suite=types",
    "TS.MRANGE - + AGGREGATION max 50 FILTER suite=types GROUPBY kind REDUCE sum",
    "TS.MGET FILTER kind=raw",
    "TS.QUERYINDEX suite=types",
];

/// Checks that no sample, compaction rule, vector or other write is lost, and that queries cover all nodes.
pub fn under_writes(context: &CaseContext) -> Outcome {
    let families: Vec<&Family> = FAMILIES.iter().collect();
    let nodes = cluster(context)?;
    let mut writer = Writer::create(nodes[0].port, &families)?;
    for (source, target, slots) in MIGRATIONS {
        let source = &nodes[source];
        let target = &nodes[target];
        writer.write_during(|| reshard(context, source, target, slots))?;
        shards::agree(&nodes)?;
    }
    for node in &nodes {
        let keys = connect(node.port)?.ok(&["DBSIZE"])?.text();
        ensure(keys != "0", || format!("the node at port {} has no keys", node.port))?;
    }
    check_counts(nodes[0].port, writer.written())?;

    let reference = server(context, &context.redoubt, "reference", &[])?;
    Writer::create(reference.port, &families)?.catch_up(&writer)?;
    let expected = Contents::read(reference.port, &families)?;
    expected.compare(&Contents::read(nodes[0].port, &families)?)?;
    for line in QUERIES {
        let expected = sorted_reply(&reference, line)?;
        ensure(expected.items().len() >= TAGS.len(), || format!("{line} omits series"))?;
        for node in &nodes {
            same_reply(line, &expected, &sorted_reply(node, line)?)
                .during(|| format!("port {}", node.port))?;
        }
    }
    Ok(())
}

/// Starts three primaries, the first of which owns all slots.
fn cluster(context: &CaseContext) -> Outcome<Vec<Node>> {
    let mut nodes: Vec<Node> = Vec::new();
    for name in ["first", "second", "third"] {
        let bus = ports::free(1)?.to_string();
        let timeout = format!("cluster-node-timeout {LIMIT_MS}");
        let settings = ["cluster-enabled yes", &timeout, &format!("cluster-port {bus}")];
        let node = server(context, &context.redoubt, name, &settings)?;
        if nodes.is_empty() {
            shards::own_everything(&node)?;
        }
        nodes.push(node);
    }
    shards::join(&nodes)?;
    Ok(nodes)
}

fn reshard(context: &CaseContext, source: &Node, target: &Node, slots: &str) -> Outcome {
    let id = |node: &Node| Ok::<_, Failure>(connect(node.port)?.ok(&["CLUSTER", "MYID"])?.text());
    let mut command =
        context.redoubt.client().ok_or_else(|| Failure::new("cannot find the CLI"))?;
    command.args(["--cluster", "reshard", &format!("127.0.0.1:{}", source.port)]);
    command.args(["--cluster-from", &id(source)?, "--cluster-to", &id(target)?]);
    run::output(command.args(["--cluster-slots", slots, "--cluster-yes"])).map(drop)
}

/// Checks the numbers of samples, rules and vectors without relying on another server.
fn check_counts(port: u16, written: u64) -> Outcome {
    let mut router = Router::new(port);
    for tag in TAGS {
        let lines = [format!("TS.INFO {tag}raw"), format!("VCARD {tag}q8")];
        let replies = router.send(&lines.map(|line| words(&line)))?;
        let rules = replies[0].items().chunks_exact(2).find(|pair| pair[0].text() == "rules");
        let rules = rules.map_or(0, |pair| pair[1].items().len());
        let found = (replies[0].field("totalSamples"), rules, replies[1].text());
        let expected = (written.to_string(), 2, (written + 1).to_string());
        ensure(found == expected, || {
            format!("{tag} has {found:?} samples, rules and vectors instead of {expected:?}")
        })?;
    }
    Ok(())
}

/// Returns the reply to a query with its series sorted by name.
fn sorted_reply(node: &Node, line: &str) -> Outcome<Value> {
    let mut series = connect(node.port)?.pipeline(&[words(line)])?[0].items().to_vec();
    series.sort_by_key(|one| one.items().first().unwrap_or(one).text());
    Ok(Value::Array(series))
}
