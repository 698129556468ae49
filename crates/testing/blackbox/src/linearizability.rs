//! `cargo xtask linearizability`: checks that the histories of concurrent connections are linearizable.
//!
//! Eight connections each send a few random commands to a server with four threads: multi-key commands, transactions,
//! blocking pops and expiring keys. A search then looks for a total order in which a sequential model produces the same
//! replies, and no command precedes one that completed before it started. Each round starts with an empty keyspace,
//! which keeps the search small.

mod model;
mod search;

use crate::interop::CaseContext;
use base::clock::monotonic_us;
use base::random::Random;
use harness::failure::{Failure, Outcome};
use harness::node::Node;
use harness::program::Kind;
use harness::setup::peers::Peer;
use harness::subject::Subject;
use harness::wire::{Wire, shown};
use harness::workspace;
use model::{Op, Value};
use search::Call;
use std::sync::Barrier;
use std::thread;

/// The number of concurrent connections.
const CLIENTS: usize = 8;
/// The number of commands per connection and round.
const CALLS: usize = 4;
/// The number of rounds in `cargo xtask test`.
const SHORT: u64 = 400;

/// The options of the task.
#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    subject: Subject,
    /// The number of histories
    #[arg(long, default_value_t = 20_000)]
    rounds: u64,
    /// The random seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Move every value to disk between commands
    #[arg(long)]
    tiered: bool,
}

/// Runs the task.
///
/// # Errors
/// Returns an error if the program is missing or a round is not linearizable.
pub fn task(arguments: Arguments) -> Outcome {
    let Arguments { subject, rounds, seed, tiered } = arguments;
    let redoubt = subject.resolve()?.offloading_all(tiered);
    rounds_of(
        &CaseContext::new(&redoubt, Peer::Redis7, workspace::scratch("linear")?),
        rounds,
        seed,
    )
}

/// Runs the short version for `cargo xtask test`.
///
/// # Errors
/// Returns an error if a round is not linearizable.
pub fn short(context: &CaseContext) -> Outcome {
    rounds_of(context, SHORT, 5)
}

fn rounds_of(context: &CaseContext, rounds: u64, seed: u64) -> Outcome {
    let settings = match context.redoubt.kind {
        Kind::Redoubt => vec!["io-threads 4".to_owned(), "io-threads-always-active yes".to_owned()],
        Kind::Redis => Vec::new(),
    };
    let node = Node::server(
        &context.redoubt,
        &context.directory.join("node"),
        ports::free(1)?,
        &settings,
    )?;
    let barrier = Barrier::new(CLIENTS);
    let histories: Vec<Outcome<Vec<Vec<Call>>>> = thread::scope(|scope| {
        let clients: Vec<_> = (0..CLIENTS)
            .map(|client| {
                let node = &node;
                let barrier = &barrier;
                scope.spawn(move || execute(node, barrier, rounds, seed, client))
            })
            .collect();
        clients.into_iter().map(|client| client.join().unwrap_or_else(|_| broken())).collect()
    });
    let mut histories = histories.into_iter().collect::<Outcome<Vec<_>>>()?;
    for round in 0..rounds {
        let calls: Vec<Vec<Call>> =
            histories.iter_mut().map(|history| std::mem::take(&mut history[at(round)])).collect();
        if !search::is_linear(&calls) {
            return Err(Failure::new(format!(
                "round {round} of seed {seed}: {}",
                format_history(&calls)
            )));
        }
    }
    println!("{rounds} rounds of seed {seed}: all linearizable");
    Ok(())
}

fn broken<T>() -> Outcome<T> {
    Err(Failure::new("a client's thread panicked"))
}

fn at(round: u64) -> usize {
    usize::try_from(round).unwrap_or(usize::MAX)
}

/// Runs one connection's part of every round. The first connection flushes the keyspace.
fn execute(
    node: &Node,
    barrier: &Barrier,
    rounds: u64,
    seed: u64,
    client: usize,
) -> Outcome<Vec<Vec<Call>>> {
    let opened = node.wire();
    let mut random = Random::from_seed(seed.wrapping_mul(31) + client as u64);
    let mut history = Vec::new();
    let mut failed = None;
    let mut wire = opened.map_err(|failure| failed = Some(failure)).ok();
    for _ in 0..rounds {
        // A failed client must still reach the barrier, or the others would block forever.
        if client == 0
            && let Some(Err(failure)) = wire.as_mut().map(|wire| wire.ok(&["FLUSHALL"]))
        {
            failed = Some(failure);
        }
        barrier.wait();
        let mut calls = Vec::new();
        for _ in 0..CALLS {
            let op = Op::generate(&mut random);
            match wire.as_mut().map(|wire| call(wire, op)) {
                Some(Ok(call)) => calls.push(call),
                Some(Err(failure)) => (failed, wire) = (Some(failure), None),
                None => {}
            }
        }
        history.push(calls);
        barrier.wait();
    }
    failed.map_or(Ok(history), Err)
}

fn call(wire: &mut Wire, op: Op) -> Outcome<Call> {
    let requests = op.requests();
    let start = monotonic_us();
    let replies = wire.replies(requests.iter())?;
    let end = monotonic_us();
    let reply = replies.last().map_or(Value::Null, |reply| Value::of(&shown(reply)));
    Ok(Call { op, reply, start, end })
}

/// Formats the history of a round in chronological order.
fn format_history(calls: &[Vec<Call>]) -> String {
    let mut lines: Vec<_> = calls
        .iter()
        .enumerate()
        .flat_map(|(client, calls)| calls.iter().map(move |call| (call.start, client, call)))
        .collect();
    lines.sort_by_key(|line| line.0);
    let line = |(_, client, call): &(_, usize, &Call)| {
        let (start, end) = (call.start, call.end);
        format!("\n    client {client} {start}..{end} us: {:?} -> {:?}", call.op, call.reply)
    };
    format!("not linearizable:{}", lines.iter().map(line).collect::<String>())
}
