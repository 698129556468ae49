//! Dispatches to the mode selected on the command line.

use crate::console::Console;
use crate::monitor::{intrinsic, latency, lru, spectrum, stat};
use crate::options::{Mode, Options};
use crate::session::{CliError, Session, Source};
use crate::transfer::snapshot::SnapshotKind;
use crate::transfer::{pipe, snapshot, stream};
use crate::{cluster, eval, keys, repl};

/// Runs `mode`. `args` holds the positional arguments.
pub(crate) fn run(
    mode: Mode,
    console: &mut Console,
    options: Options,
    args: &[Vec<u8>],
) -> Result<(), CliError> {
    let source = if options.debug_mode.is_some() { Source::Lines } else { Source::Arguments };
    let session = &mut Session::new(options, source);
    match mode {
        Mode::Cluster => cluster::run(console, &session.options, args),
        Mode::LatencyHistory => latency::run(session, console, true),
        Mode::Latency => latency::run(session, console, false),
        Mode::LatencyDistribution => spectrum::run(session, console),
        Mode::Stream => stream::run(session, console),
        Mode::Snapshot(path) => snapshot::run(session, console, &path, SnapshotKind::All),
        Mode::Functions(path) => snapshot::run(session, console, &path, SnapshotKind::Functions),
        Mode::Pipe => pipe::run(session, console),
        Mode::Sizes(measure) => keys::sizes::run(session, console, measure),
        Mode::KeyStats => keys::keystats::run(session, console),
        Mode::HotKeys => keys::hotkeys::run(session, console),
        Mode::Stat => stat::run(session, console),
        Mode::Scan => keys::list::run(session, console),
        Mode::Lru(keys) => lru::run(session, console, keys),
        Mode::Intrinsic(span) => intrinsic::run(console, span),
        Mode::Eval => script(session, console),
    }
}

/// Runs or debugs the script specified on the command line.
fn script(session: &mut Session, console: &mut Console) -> Result<(), CliError> {
    let eval = session.options.eval.clone().unwrap_or_default();
    if eval.debug_mode.is_none() {
        return eval::run(session, console, &eval);
    }
    if eval::begin(session, console, &eval)? { repl::run(session, console) } else { Ok(()) }
}
