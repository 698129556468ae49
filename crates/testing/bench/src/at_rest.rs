//! `cargo xtask bench --at-rest`: measures the cost of encryption at rest with `redoubt benchmark`, in alternating rounds.

use crate::report::{median, table_header};
use crate::workload::Template;
use crate::{BenchContext, REDOUBT, generator};
use harness::failure::{Failure, Outcome, ensure};
use harness::node::Node;
use harness::run;
use harness::verdicts::Verdicts;
use std::time::Duration;

/// The maximum ratio of a cost with encryption to that without it.
const RATIO_MAX: f64 = 1.1;

fn start(context: &BenchContext<'_>, name: &str, settings: &[String]) -> Outcome<Node> {
    let node = Node::server(
        &context.programs[REDOUBT].1,
        &context.directory.join(name),
        ports::free(1)?,
        settings,
    )?;
    generator::fill_with(node.port, &Template::new("SET key:{key} {value}"), context.plan.keys)?;
    Ok(node)
}

/// Runs `redoubt benchmark` with `options`, and returns a column of its result.
fn load(context: &BenchContext<'_>, node: &Node, options: &str, column: &str) -> Outcome<f64> {
    let mut command = context.programs[REDOUBT].1.command();
    command.args(
        format!("benchmark --csv -d 64 -p {} -r {} {options}", node.port, context.plan.keys)
            .split(' '),
    );
    let output = run::output(&mut command)?.replace('"', "");
    let mut rows = output.lines().map(|line| line.split(','));
    let value = rows
        .next()
        .zip(rows.next())
        .and_then(|(names, values)| names.zip(values).find(|(name, _)| *name == column));
    value
        .and_then(|(_, value)| value.parse().ok())
        .ok_or_else(|| Failure::new(format!("no {column} in {output}")))
}

/// Measures a cost without and with encryption, and returns a table row with the medians.
fn compare(
    context: &BenchContext<'_>,
    name: &str,
    verdicts: &mut Verdicts,
    cost: impl Fn(bool) -> Outcome<f64>,
) -> Outcome<String> {
    let rounds = (0..context.plan.rounds)
        .map(|_| Ok([cost(false)?, cost(true)?]))
        .collect::<Outcome<Vec<_>>>()?;
    let [without, with] =
        [0, 1].map(|side| median(&rounds.iter().map(|round| round[side]).collect::<Vec<_>>()));
    verdicts.outcome(
        name,
        ensure(with <= without * RATIO_MAX, || format!("{with:.3} instead of {without:.3}")),
    );
    Ok(format!("| {name} | {without:.3} | {with:.3} |\n"))
}

/// Measures `SET` with an append-only file, and `SAVE`, without and with `encryption-key-file`.
pub(crate) fn measure(context: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let key_file = context.directory.join("keys");
    std::fs::write(&key_file, "a".repeat(64))?;
    let settings =
        ["appendonly yes".to_owned(), format!("encryption-key-file \"{}\"", key_file.display())];
    let nodes = [start(context, "plain", &settings[..1])?, start(context, "encrypted", &settings)?];
    let node = |is_encrypted| &nodes[usize::from(is_encrypted)];
    let set = compare(context, "`SET`, µs", verdicts, |side| {
        Ok(1e6 / load(context, node(side), "-t set -n 100000", "rps")?)
    })?;
    let save = compare(context, "`SAVE`, s", verdicts, |side| {
        let start = base::clock::monotonic_us();
        node(side).query(&["SAVE"])?;
        Ok(Duration::from_micros(base::clock::monotonic_us() - start).as_secs_f64())
    })?;
    let header = table_header("Measurement", &["Plain", "Encrypted"]);
    Ok(format!(
        "{} keys, {} rounds.\n\n{header}{set}{save}",
        context.plan.keys, context.plan.rounds
    ))
}
