//! `cargo xtask differential`: sends the same random commands to Redoubt and Redis 7.0.15, and compares replies, expiry
//! times, digests and DUMP payloads.
//!
//! Commands run in rounds. Each round starts with empty servers and has its own seed, so it can be reproduced. A round
//! that differs is shrunk to the few commands that cause the difference.

mod endpoint;
mod generator;
mod regions;
mod shapes;
mod shrink;
mod state;

use crate::interop::CaseContext;
use generator::{CommandGenerator, CompareMode, Step};
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::setup::peers::Peer;
use harness::subject::Subject;
use harness::wait;
use harness::wire::{Wire, shown};
use harness::workspace;
pub(crate) use regions::regions;
use resp::Value;

/// The number of commands in a round.
const ROUND: usize = 1000;
/// The pipeline depth.
const BATCH: usize = 100;
/// The number of differences after which the task stops.
const DIFFERENCES_MAX: usize = 12;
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
}

/// Runs the task.
///
/// # Errors
/// Returns an error if a program is missing or a difference is found.
pub fn task(arguments: Arguments) -> Outcome {
    let Arguments { subject, commands, seed, types, replicated, endpoint, tiered } = arguments;
    let redoubt = subject.resolve()?.offloading_all(tiered);
    let peer = if endpoint { Peer::Redis8 } else { Peer::Redis7 };
    let context = CaseContext::new(&redoubt, peer, workspace::scratch("differential")?);
    if endpoint {
        return endpoint::compare(&context, (commands, 10), seed);
    }
    if replicated {
        return replicas(&context, commands, seed, &types);
    }
    compare(&context, commands, seed, &types)
}

/// Runs the short version for `cargo xtask test`.
///
/// # Errors
/// Returns an error that lists the differences.
pub fn short(context: &CaseContext) -> Outcome {
    compare(context, SHORT, 6, "")
}

/// Runs the short version with replicas.
///
/// # Errors
/// Returns an error that describes the difference.
pub fn short_replicated(context: &CaseContext) -> Outcome {
    replicas(context, SHORT_REPLICATED, 7, "")
}

/// Runs the short version on the endpoint. The peer of `context` must be Redis 8.
///
/// # Errors
/// Returns an error that describes the difference.
pub fn short_endpoint(context: &CaseContext) -> Outcome {
    endpoint::compare(context, (SHORT_REPLICATED, 2), 8)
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

/// Sends at least `commands` commands to both servers in rounds, and reports each round that differs.
fn compare(context: &CaseContext, commands: usize, seed: u64, types: &str) -> Outcome {
    let nodes =
        [start(context, &context.redoubt, "redoubt")?, start(context, &context.redis, "redis")?];
    let mut pair = Pair { redoubt: nodes[0].wire()?, redis: nodes[1].wire()?, resp3: false };
    let (mut sent, mut round, mut differences) = (0, 0, Vec::new());
    while sent < commands && differences.len() < DIFFERENCES_MAX {
        let groups = groups(seed, round, chosen(types)?);
        let steps = groups.concat();
        pair.resp3 = round % 2 == 1;
        sent += steps.len();
        if pair.execute(&steps)?.is_some() {
            let few =
                shrink::shrink(groups, |groups| Ok(pair.execute(&groups.concat())?.is_some()))?;
            let few = few.concat();
            let found = pair.execute(&few)?.unwrap_or_default();
            let lines: Vec<String> = few.iter().map(Step::shown).collect();
            let resp = if pair.resp3 { 3 } else { 2 };
            differences.push(format!(
                "round {round} of seed {seed}, RESP{resp}: {found}\n    {}",
                lines.join("\n    ")
            ));
        }
        round += 1;
    }
    if differences.is_empty() {
        println!("{sent} commands of seed {seed}: no difference");
        return Ok(());
    }
    let count = differences.len();
    Err(Failure::new(format!("{count} rounds differ\n  {}", differences.join("\n  "))))
}

/// Generates the commands of a round, grouped by transaction.
fn groups(seed: u64, round: u64, shapes: Vec<&'static str>) -> Vec<Vec<Step>> {
    let mut draw = CommandGenerator::new(seed.wrapping_mul(1_000_003).wrapping_add(round), shapes);
    (0..ROUND).map(|_| draw.next()).collect()
}

/// Connections to Redoubt and to Redis.
struct Pair {
    redoubt: Wire,
    redis: Wire,
    resp3: bool,
}

impl Pair {
    /// Runs `steps` on empty servers and returns the first difference.
    fn execute(&mut self, steps: &[Step]) -> Outcome<Option<String>> {
        let hello = if self.resp3 { "3" } else { "2" };
        for arguments in [&["RESET"][..], &["HELLO", hello], &["FLUSHALL"]] {
            self.redoubt.ok(arguments)?;
            self.redis.ok(arguments)?;
        }
        for batch in steps.chunks(BATCH) {
            let lines = || batch.iter().map(Step::shown).collect::<Vec<_>>().join("\n    ");
            let arguments = || batch.iter().map(|step| &step.arguments);
            let redis =
                self.redis.replies(arguments()).during(|| format!("Redis:\n    {}", lines()))?;
            let redoubt = self
                .redoubt
                .replies(arguments())
                .during(|| format!("Redoubt:\n    {}", lines()))?;
            for ((step, redoubt), redis) in batch.iter().zip(&redoubt).zip(&redis) {
                let [left, right] = [redoubt, redis].map(|reply| comparable(reply, step.mark));
                if !crate::doubles::are_alike(&step.arguments[0], &left, &right) {
                    let (redoubt, redis) = (shown(redoubt), shown(redis));
                    let line = step.shown();
                    return Ok(Some(format!(
                        "{line}\n    Redoubt  {redoubt}\n    Redis    {redis}"
                    )));
                }
            }
        }
        // Shrinking can remove an EXEC, and an open transaction would queue the commands that inspect the keys.
        self.redoubt.ok(&["RESET"])?;
        self.redis.ok(&["RESET"])?;
        state::difference(&mut self.redoubt, &mut self.redis)
    }
}

/// Normalizes `value` for the comparison mode `mark`.
fn comparable(value: &Value, mark: CompareMode) -> Value {
    let by_text = |items: &[Value]| {
        let mut items = items.to_vec();
        items.sort_by_key(|item| format!("{item:?}"));
        items
    };
    match (value, mark) {
        (Value::Set(items), _) => Value::Set(by_text(items)),
        (Value::Array(items), CompareMode::Unordered) => Value::Array(by_text(items)),
        (Value::Array(items), CompareMode::Pairs) => {
            let pairs: Vec<Value> =
                items.chunks(2).map(|pair| Value::Array(pair.to_vec())).collect();
            Value::Array(by_text(&pairs))
        }
        (Value::Map(pairs), CompareMode::Pairs) => {
            let mut pairs = pairs.clone();
            pairs.sort_by_key(|pair| format!("{pair:?}"));
            Value::Map(pairs)
        }
        (Value::Integer(_), CompareMode::Numbers) => Value::Integer(0),
        (Value::Array(items), CompareMode::Numbers) => {
            Value::Array(items.iter().map(|item| comparable(item, mark)).collect())
        }
        (other, CompareMode::Failed) => Value::Boolean(other.is_error()),
        (other, _) => other.clone(),
    }
}

/// Sends random commands, including nondeterministic ones, to a primary, and compares it with a Redis replica and a
/// Redoubt replica after every round. Effects that Redis 7.0 does not support are tested with only the Redoubt replica.
fn replicas(context: &CaseContext, commands: usize, seed: u64, types: &str) -> Outcome {
    let mut nodes = vec![start(context, &context.redoubt, "primary")?];
    for (name, program) in [("replica", &context.redoubt), ("redis-replica", &context.redis)] {
        let node = start(context, program, name)?;
        node.follow(nodes[0].port)?;
        nodes.push(node);
    }
    let mut shapes = chosen(types)?;
    shapes.extend_from_slice(shapes::EFFECTS);
    let (mut sent, mut round) = (0, 0);
    while sent < commands {
        let steps = groups(seed, round, shapes.clone()).concat();
        sent += send_and_compare(&nodes, &steps, round)?;
        round += 1;
    }
    nodes.truncate(2);
    shapes.extend_from_slice(shapes::NEWER_EFFECTS);
    while sent < commands + commands / 4 {
        let steps = groups(seed, round, shapes.clone()).concat();
        sent += send_and_compare(&nodes, &steps, round)?;
        round += 1;
    }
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

    #[test]
    fn unordered_replies_are_compared_without_order() {
        let bulk = |text: &str| Value::Bulk(text.as_bytes().to_vec());
        let (ab, ba) = ([bulk("a"), bulk("b")], [bulk("b"), bulk("a")]);
        let array = |items: &[Value]| Value::Array(items.to_vec());
        let alike =
            |left: &Value, right: &Value, mark| comparable(left, mark) == comparable(right, mark);
        assert!(alike(&array(&ab), &array(&ba), CompareMode::Unordered));
        assert!(!alike(&array(&ab), &array(&ba), CompareMode::Exact));
        assert!(!alike(&array(&ab), &array(&ba), CompareMode::Pairs));
        assert!(alike(&Value::Set(ab.to_vec()), &Value::Set(ba.to_vec()), CompareMode::Exact));
        assert!(alike(&Value::Integer(1), &Value::Integer(2), CompareMode::Numbers));
    }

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
