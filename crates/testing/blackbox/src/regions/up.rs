//! `redoubt up --regions` with TLS, in both modes.

use harness::failure::{During, Failure, Outcome, ensure};
use harness::process::Process;
use harness::program::Program;
use harness::verdicts::Verdicts;
use harness::{run, wait, workspace};
use std::fs;

/// The distance between the ports of two regions.
const PORT_DISTANCE: u16 = 100;
const LIMIT_MS: u64 = 90_000;

/// Runs the cases whose names start with `only`.
pub(super) fn execute(program: &Program, only: &str, verdicts: &mut Verdicts) {
    for (name, is_active_active) in [("up-passive", false), ("up-active-active", true)] {
        if name.starts_with(only) {
            verdicts.outcome(name, write_in_both(program, name, is_active_active));
        }
    }
}

/// Returns the first port of two adjacent free ranges.
fn adjacent_ports() -> Outcome<u16> {
    let ranges = (0..8).map(|_| ports::free(PORT_DISTANCE)).collect::<Result<Vec<_>, _>>()?;
    let first = ranges.iter().find(|first| ranges.contains(&(**first + PORT_DISTANCE)));
    first.copied().ok_or_else(|| Failure::new("no adjacent ranges of ports are free"))
}

/// Increments a counter in each region, with a switchover in between if only one accepts writes.
fn write_in_both(program: &Program, name: &str, is_active_active: bool) -> Outcome {
    let dir = workspace::scratch(name)?;
    let port = adjacent_ports()?;
    let log = dir.join("output");
    let mut up = program.command();
    up.current_dir(&dir).args(["up", "--regions", "2", "--nodes", "1", "--tls"]);
    up.args(["--port", &port.to_string(), "--sentinel-port", &(port + 10).to_string()]);
    up.args(is_active_active.then_some("--active-active"));
    let _supervisor = Process::start(up, &log)?.with_graceful_stop();
    let output = || fs::read_to_string(&log).unwrap_or_default();
    wait::until("both regions", LIMIT_MS, || output().contains("  region-2 at ").then_some(()))
        .during(output)?;
    let cli = |port: u16, line: &str| {
        let mut cli = program.command();
        // The certificates of one region are valid in all.
        cli.current_dir(dir.join("redoubt-regions/region-2/tls")).args([
            "cli",
            "-p",
            &port.to_string(),
        ]);
        cli.args(["--tls", "--cacert", "ca.crt", "--cert", "client.crt", "--key", "client.key"]);
        run::output(cli.args(line.split(' '))).map(|reply| reply.trim().to_owned())
    };
    cli(port, "INCR count")?;
    let text = output();
    let hint = text.lines().find_map(|line| line.split_once("try: redoubt "));
    ensure(hint.is_some() != is_active_active, || text.clone())?;
    if let Some((_, arguments)) = hint {
        run::output(program.command().args(arguments.split(' ')).args(["--timeout", "60000"]))?;
    }
    cli(port + PORT_DISTANCE, "INCR count")?;
    wait::until("both increments in both regions", LIMIT_MS, || {
        let has_both = |port| cli(port, "GET count").is_ok_and(|count| count == "2");
        (has_both(port) && has_both(port + PORT_DISTANCE)).then_some(())
    })
}
