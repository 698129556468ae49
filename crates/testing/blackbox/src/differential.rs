//! `cargo xtask differential`: sends the same random commands to Redoubt and Redis 8.8, and compares replies, keyspace
//! events, `WATCH`, the resulting data and its encodings.
//!
//! Commands run in rounds. Each round starts with empty servers and has its own seed, so it can be reproduced. A round
//! that differs is shrunk to the few commands that cause the difference.

mod background;
mod endpoint;
mod generator;
mod grammar;
mod pair;
mod regions;
mod replies;
mod shapes;
mod shrink;
mod state;

use crate::interop::CaseContext;
use background::Background;
use generator::{CommandGenerator, Step};
use grammar::Grammar;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::setup::peers::Peer;
use harness::subject::Subject;
use harness::wait;
use harness::wire::Wire;
use harness::workspace;
use pair::{Difference, Pair};
pub(crate) use regions::regions;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// The number of commands in a round.
const ROUND: usize = 1000;
/// The pipeline depth.
const BATCH: usize = 100;
/// The number of differences after which the task stops.
const DIFFERENCES_MAX: usize = 50;
/// The timeout for replicas to catch up after a round.
const REPLICA_MS: u64 = 20_000;
/// The number of commands in `cargo xtask test`.
const SHORT: usize = 40_000;
/// The number of commands with replicas in `cargo xtask test`.
const SHORT_REPLICATED: usize = 10_000;

/// The groups of command shapes, by their name in `--types`.
const TYPES: [(&str, &[&str]); 6] = [
    ("strings", shapes::STRINGS),
    ("lists", shapes::LISTS),
    ("sets", shapes::SETS),
    ("hashes", shapes::HASHES),
    ("sorted-sets", shapes::SORTED_SETS),
    ("streams", shapes::STREAMS),
];

/// The options of the task.
#[derive(clap::Args)]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
pub struct Arguments {
    #[command(flatten)]
    subject: Subject,
    /// The number of commands
    #[arg(long, default_value_t = 1_000_000)]
    commands: usize,
    /// The random seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Only these data types, such as lists,sets
    #[arg(long, default_value = "", hide_default_value = true)]
    types: String,
    /// Compare a primary with its replicas instead of with Redis
    #[arg(long)]
    replicated: bool,
    /// Compare the endpoint of a changing cluster with Redis 8.8
    #[arg(long, conflicts_with_all = ["replicated", "types"])]
    endpoint: bool,
    /// Move every value to disk between commands
    #[arg(long)]
    tiered: bool,
    /// Save snapshots and defragment during the commands; with --replicated, also start each round with a full sync
    #[arg(long, conflicts_with = "endpoint")]
    background: bool,
}

/// What a run sends.
#[derive(Default)]
struct Plan<'a> {
    commands: usize,
    seed: u64,
    /// The comma-separated data types, or all if it is empty.
    types: &'a str,
    has_background_work: bool,
}

/// Runs the task.
///
/// # Errors
/// Returns an error if a program is missing or a difference is found.
pub fn task(arguments: Arguments) -> Outcome {
    let Arguments { subject, commands, seed, types, replicated, endpoint, tiered, background } =
        arguments;
    let redoubt = subject.resolve()?.offloading_all(tiered);
    // The effects of most commands must also suit the oldest replicas.
    let peer = if replicated { Peer::Redis7 } else { Peer::Redis8 };
    let context = CaseContext::new(&redoubt, peer, workspace::scratch("differential")?);
    if endpoint {
        return endpoint::compare(&context, commands, 10, seed);
    }
    let plan = Plan { commands, seed, types: &types, has_background_work: background };
    if replicated {
        return replicas(&context, &plan);
    }
    compare(&context, &plan)
}

/// Runs the short version for `cargo xtask test`.
///
/// # Errors
/// Returns an error that lists the differences.
pub fn short(context: &CaseContext) -> Outcome {
    compare(context, &Plan { commands: SHORT, seed: 6, ..Plan::default() })
}

/// Runs the short version with replicas.
///
/// # Errors
/// Returns an error that describes the difference.
pub fn short_replicated(context: &CaseContext) -> Outcome {
    replicas(context, &Plan { commands: SHORT_REPLICATED, seed: 7, ..Plan::default() })
}

/// Runs the short version on the endpoint. The peer of `context` must be Redis 8.
///
/// # Errors
/// Returns an error that describes the difference.
pub fn short_endpoint(context: &CaseContext) -> Outcome {
    endpoint::compare(context, SHORT_REPLICATED, 2, 8)
}

fn chosen(types: &str) -> Outcome<Vec<&'static str>> {
    let known = |name: &str| TYPES.iter().any(|(known, _)| *known == name);
    let unknown = types.split(',').find(|name| !name.is_empty() && !known(name));
    ensure(unknown.is_none(), || format!("unknown type: {}", unknown.unwrap_or_default()))?;
    let wanted = |name: &str| types.is_empty() || types.split(',').any(|word| word == name);
    let mut shapes: Vec<&str> = shapes::KEYS.to_vec();
    for (_, of_type) in TYPES.iter().filter(|(name, _)| wanted(name)) {
        shapes.extend_from_slice(of_type);
    }
    Ok(shapes)
}

fn start(context: &CaseContext, program: &Program, name: &str) -> Outcome<Node> {
    let settings = ["enable-debug-command yes".to_owned()];
    Node::server(program, &context.directory.join(name), ports::free(1)?, &settings)
}

/// Sends at least `commands` commands to both servers in rounds, and reports one example for each cause of a difference.
fn compare(context: &CaseContext, plan: &Plan<'_>) -> Outcome {
    let Plan { commands, seed, types, has_background_work } = *plan;
    let redoubt = start(context, &context.redoubt, "redoubt")?;
    let redis = start(context, &context.redis, "redis")?;
    // Redis checks the timeouts of blocking commands at this frequency.
    redis.query(&["CONFIG", "SET", "hz", "500"])?;
    // Small nodes let approximate trims remove something.
    for node in [&redoubt, &redis] {
        node.query(&["CONFIG", "SET", "stream-node-max-entries", "3"])?;
    }
    let grammar = Grammar::read(&mut redis.wire()?)?;
    let mut pair = Pair::open(&redoubt, &redis)?;
    let background = has_background_work.then(|| Background::start(&redoubt)).transpose()?;
    let mut reports = BTreeMap::new();
    let mut sent = 0;
    let mut round = 0;
    while sent < commands && reports.len() < DIFFERENCES_MAX {
        let mut generator = generator(seed, round, [&chosen(types)?, shapes::QUEUES].concat());
        let grammar = types.is_empty().then_some(&grammar);
        let groups: Vec<_> = (0..ROUND).map(|_| generator.next(grammar)).collect();
        let protocol = if round % 2 == 0 { "2" } else { "3" };
        sent += groups.iter().map(Vec::len).sum::<usize>();
        for difference in pair.execute(&groups, protocol)? {
            if let Entry::Vacant(entry) = reports.entry(difference.cause.clone()) {
                let example = example(&mut pair, groups.clone(), protocol, difference)?;
                entry.insert(format!("round {round} of seed {seed}, RESP{protocol}: {example}"));
            }
        }
        round += 1;
    }
    ensure(reports.is_empty(), || {
        let count = reports.len();
        format!("{count} differences\n  {}", reports.into_values().collect::<Vec<_>>().join("\n  "))
    })?;
    background.map_or(Ok(()), Background::finish)?;
    println!("{sent} commands of seed {seed}: no difference");
    Ok(())
}

/// Describes `difference`, with the few of `groups` that cause it.
fn example(
    pair: &mut Pair,
    groups: Vec<Vec<Step>>,
    protocol: &str,
    mut difference: Difference,
) -> Outcome<String> {
    let few = shrink::shrink(groups, |groups| {
        let mut found = pair.execute(groups, protocol)?.into_iter();
        let same = found.find(|found| found.cause == difference.cause);
        Ok(same.map(|same| difference = same).is_some())
    })?;
    let lines: Vec<String> = few.iter().flatten().map(Step::shown).collect();
    Ok(format!("{}\n    {}", difference.description, lines.join("\n    ")))
}

fn generator(seed: u64, round: u64, shapes: Vec<&'static str>) -> CommandGenerator {
    CommandGenerator::new(seed.wrapping_mul(1_000_003).wrapping_add(round), shapes)
}

/// Generates the commands of a round from `shapes`, grouped by transaction.
fn groups(seed: u64, round: u64, shapes: Vec<&'static str>) -> Vec<Vec<Step>> {
    let mut generator = generator(seed, round, shapes);
    (0..ROUND).map(|_| generator.next(None)).collect()
}

/// Sends random commands, including nondeterministic ones, to a primary, and compares it with a Redis replica and a
/// Redoubt replica after every round. Effects that Redis 7.0 does not support are tested with only the Redoubt replica.
fn replicas(context: &CaseContext, plan: &Plan<'_>) -> Outcome {
    let Plan { commands, seed, types, has_background_work } = *plan;
    let mut nodes = vec![start(context, &context.redoubt, "primary")?];
    for (name, program) in [("replica", &context.redoubt), ("redis-replica", &context.redis)] {
        let node = start(context, program, name)?;
        node.follow(nodes[0].port)?;
        nodes.push(node);
    }
    let mut shapes = chosen(types)?;
    shapes.extend_from_slice(shapes::EFFECTS);
    let background = has_background_work.then(|| Background::start(&nodes[0])).transpose()?;
    let mut round = 0;
    let mut run_round = |nodes: &[Node], shapes: &[&'static str]| {
        let steps = groups(seed, round, shapes.to_vec()).concat();
        if has_background_work {
            background::start_full_sync(&nodes[0], &nodes[1])?;
        }
        round += 1;
        send_and_compare(nodes, &steps, round - 1)
    };
    let mut sent = 0;
    while sent < commands {
        sent += run_round(&nodes, &shapes)?;
    }
    nodes.truncate(2);
    shapes.extend_from_slice(shapes::NEWER_EFFECTS);
    while sent < commands + commands / 4 {
        sent += run_round(&nodes, &shapes)?;
    }
    background.map_or(Ok(()), Background::finish)?;
    println!("{sent} commands of seed {seed}: all replicas match the primary");
    Ok(())
}

/// Sends `steps` to the first of `nodes`, waits for the others to catch up, and compares their data.
fn send_and_compare(nodes: &[Node], steps: &[Step], round: u64) -> Outcome<usize> {
    let mut primary = nodes[0].wire()?;
    for batch in steps.chunks(BATCH) {
        let lines = || batch.iter().map(Step::shown).collect::<Vec<_>>().join("\n    ");
        let replies = primary.replies(batch.iter().map(|step| &step.arguments));
        replies.during(|| format!("round {round}:\n    {}", lines()))?;
    }
    drop(primary);
    let mut primary = nodes[0].wire()?;
    let digest = |wire: &mut Wire| wire.ok(&["DEBUG", "DIGEST"]);
    let offset = |node: &Node| node.info("replication", "master_repl_offset");
    for replica in &nodes[1..] {
        let mut wire = replica.wire()?;
        let (left, right) = wait::until("a replica's offset", REPLICA_MS, || {
            let before = offset(&nodes[0]);
            (offset(replica) == before).then_some(())?;
            let digests = (digest(&mut primary).ok()?, digest(&mut wire).ok()?);
            // The primary may have deleted an expired key between the two.
            (offset(&nodes[0]) == before).then_some(digests)
        })?;
        if left != right {
            let found = state::replica_difference(&mut primary, &mut wire)?.unwrap_or_default();
            let directory = replica.directory.display();
            return Err(Failure::new(format!("round {round}: {directory} differs: {found}")));
        }
    }
    Ok(steps.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether an argument still contains shape syntax. Range bounds, which have a bracket before a lowercase
    /// letter, and the ID `$` do not count.
    fn is_template(word: &[u8]) -> bool {
        let text = String::from_utf8_lossy(word);
        let group = |at: usize| {
            text[at + 1..].starts_with(|next: char| next.is_ascii_uppercase() || next == '$')
        };
        text.contains(['|', ')', ']'])
            || text.len() > 1 && text.contains('$')
            || text.match_indices(['(', '[']).any(|(at, _)| group(at))
    }

    #[test]
    fn no_command_is_empty() {
        for round in 0..100 {
            let steps = groups(1, round, vec!["RANDOMKEY"]).concat();
            assert!(steps.iter().all(|step| !step.arguments.is_empty()), "round {round}");
        }
    }

    #[test]
    fn every_shape_can_be_generated() {
        let mut shapes = chosen("").ok().unwrap();
        shapes.extend_from_slice(shapes::EFFECTS);
        shapes.extend_from_slice(shapes::NEWER_EFFECTS);
        shapes.extend_from_slice(shapes::QUEUES);
        for shape in shapes {
            let steps = groups(1, 1, vec![shape]).concat();
            for step in &steps {
                let template = step.arguments.iter().any(|word| is_template(word));
                assert!(!template, "{shape}: {}", step.shown());
            }
            let name = shape.trim_start_matches(['=', '%', '@', '~', ' ', '(']);
            let name = name.split([' ', '|']).next().unwrap_or_default();
            assert!(
                steps
                    .iter()
                    .any(|step| step.arguments.first().is_some_and(|word| word == name.as_bytes())),
                "{shape}"
            );
        }
        assert!(chosen("nothing").is_err());
    }
}
