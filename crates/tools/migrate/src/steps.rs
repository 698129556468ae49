//! The steps of a migration, and the conditions under which each may run.

use crate::check;
use crate::control::{self, Listener, Request};
use crate::copy::{Copier, Trigger};
use crate::deployment::{Deployment, Side};
use crate::error::{Error, Result};
use crate::event::Event;
use crate::options::{CopyOptions, CutoverOptions, Migration, Step};
use crate::servers::Servers;
use crate::session::Interrupt;
use crate::state::{Idle, State, Store};
use crate::{definitions, fence, guards, import};
use signal_hook::consts::{SIGINT, SIGTERM};
use std::sync::Arc;

/// Runs `step`, and returns whether it has passed.
pub(crate) fn run(step: Step, migration: &Migration) -> Result<bool> {
    let Migration { source, target, directory, format, .. } = migration;
    let changes_state = matches!(step, Step::Copy(_) | Step::Rollback(..) | Step::Abandon);
    let store = changes_state.then(|| Store::lock(directory)).transpose()?;
    let state = if matches!(step, Step::Check) { None } else { State::read(migration)? };
    match (step, state, store) {
        (Step::Check, ..) => {
            source.check_seeds()?;
            target.check_seeds()?;
            check::run(&mut connect(source, None)?, &mut connect(target, None)?, *format)
        }
        (Step::Copy(_) | Step::Verify, Some(state), _) if state.serving == Side::Target => {
            // The copy may have died right after it had recorded the cutover.
            admit_writers(migration, target, &state);
            Err(Error::Fatal(
                "the cutover is complete, and the target serves the clients. To return to the source, run \
                 `redoubt migrate rollback`"
                    .to_owned(),
            ))
        }
        (Step::Cutover(_), Some(state), _) if state.serving == Side::Target => {
            confirm(migration, &state, target, source)
        }
        (Step::Copy(options), state, Some(store)) => {
            let trigger = Trigger::Requests(Listener::bind(directory)?);
            copy(migration, source, target, &store, state, options, trigger)
        }
        (Step::Rollback(options, cutover), state, Some(store)) => {
            roll_back(migration, &store, state, options, cutover)
        }
        (Step::Abandon, state, Some(store)) => abandon(migration, &store, state.as_ref()),
        (Step::Cutover(options), ..) => {
            control::request(directory, Request::Cutover(options), *format)
        }
        _ => control::request(directory, Request::Verify, *format),
    }
}

fn connect(deployment: &Deployment, state: Option<&State>) -> Result<Servers> {
    Servers::connect(
        deployment,
        state.map(|state| state.nodes(deployment.side)).unwrap_or_default(),
    )
}

/// Repeats the result of a completed cutover from `retired` to `serving`, unless writes have reached `retired` since.
fn confirm(
    migration: &Migration,
    state: &State,
    serving: &Deployment,
    retired: &Deployment,
) -> Result<bool> {
    if let Idle::Retired(writes) = &state.idle {
        match connect(retired, Some(state))
            .and_then(|mut servers| guards::late_writes(writes, &mut servers))
        {
            Ok(None) => {}
            Ok(Some(late)) => {
                let side = serving.side;
                return Err(Error::Fatal(format!(
                    "{late}, so the {side} may be missing writes. Stop any clients that still use it"
                )));
            }
            Err(error) => migration.format.print(&Event::Warning {
                message: format!(
                    "cannot check that the {} receives no writes: {error}",
                    retired.side
                ),
            }),
        }
    }
    if matches!(state.idle, Idle::Overwritten(_)) {
        let message =
            format!("the {} may accept writes, because a rollback has started", retired.side);
        migration.format.print(&Event::Warning { message });
    }
    let mut servers = connect(serving, Some(state))?;
    import::admit_writers(&mut servers)?;
    let primaries = servers.layout.primaries();
    let serving = serving.side.to_string();
    migration.format.print(&Event::CutOver { serving, primaries, pause_ms: None, skipped_keys: 0 });
    Ok(true)
}

/// Lets `deployment` accept writes and expire keys.
fn reopen(deployment: &Deployment, state: Option<&State>) -> Result<Servers> {
    let mut servers = connect(deployment, state)?;
    let mut replicas = servers.replicas()?;
    for node in servers.nodes(&mut replicas) {
        import::end(node)?;
        fence::lift(node)?;
    }
    import::admit_writers(&mut servers)?;
    Ok(servers)
}

/// Ends the exclusion of other writers from `deployment`, or warns that it may continue.
fn admit_writers(migration: &Migration, deployment: &Deployment, state: &State) {
    let servers = connect(deployment, Some(state));
    if let Err(error) = servers.and_then(|mut servers| import::admit_writers(&mut servers)) {
        let message = format!(
            "the {} may reject writes until you set `import-exclusive no` on its nodes: {error}",
            deployment.side
        );
        migration.format.print(&Event::Warning { message });
    }
}

/// Makes `deployment` reject writes, also after a restart.
fn close(deployment: &Deployment, state: Option<&State>) -> Result<()> {
    let mut servers = connect(deployment, state)?;
    let mut replicas = servers.replicas()?;
    servers.nodes(&mut replicas).try_for_each(|node| {
        fence::set(node)?;
        node.rewrite_config().map(drop)
    })
}

/// Returns to the source without copying anything.
fn abandon(migration: &Migration, store: &Store, state: Option<&State>) -> Result<bool> {
    let Migration { source, target, format, .. } = migration;
    let primaries = reopen(source, state)?.layout.primaries().join(", ");
    if let Some(state) = state.filter(|state| state.serving == Side::Target) {
        store.save(&state.switched(Side::Source, Idle::Abandoned))?;
        let loss = match state.idle {
            Idle::Overwritten(_) => {
                "an incomplete rollback has copied some of the writes made since the cutover, but not all"
            }
            _ => "the source does not have the writes made since the cutover",
        };
        let mut warnings = vec![loss.to_owned()];
        warnings.extend(
            close(target, Some(state))
                .err()
                .map(|error| format!("the target may still accept writes: {error}")),
        );
        for message in warnings {
            format.print(&Event::Warning { message });
        }
    } else if let Some(state) = state {
        admit_writers(migration, target, state);
    }
    format.print(&Event::Note { message: format!("The source accepts writes: {primaries}") });
    Ok(true)
}

fn roll_back(
    migration: &Migration,
    store: &Store,
    state: Option<State>,
    options: CopyOptions,
    cutover: CutoverOptions,
) -> Result<bool> {
    let Migration { source, target, directory, .. } = migration;
    let refusal = match state.as_ref().map(|state| (state, state.serving, &state.idle)) {
        None => Some(format!(
            "{} records no cutover; use the --dir of the migration",
            directory.display()
        )),
        Some((_, Side::Source, Idle::Abandoned)) => Some(
            "the source already serves the clients, without the writes made on the target"
                .to_owned(),
        ),
        Some((state, Side::Source, Idle::Retired(_))) => {
            return confirm(migration, state, source, target);
        }
        Some((state, Side::Source, Idle::Overwritten(_))) => {
            return abandon(migration, store, Some(state));
        }
        Some((_, Side::Target, _)) => None,
    };
    if let Some(refusal) = refusal.filter(|_| !options.replace) {
        return Err(Error::Fatal(format!(
            "{refusal}. To overwrite the source with the target, use --replace"
        )));
    }
    copy(migration, target, source, store, state, options, Trigger::Automatic(cutover))
}

/// Fails if the addresses of the sides do not permit a complete copy.
fn check_addresses(origin: &Deployment, destination: &Deployment) -> Result<()> {
    if destination.has_separate_shards {
        return Err(Error::Fatal(
            "cannot copy keys back to separate shards, because only their proxy knows where each belongs. `rollback \
             --discard-writes` returns to them, but loses every write since the cutover"
                .to_owned(),
        ));
    }
    origin.check_seeds().and_then(|()| destination.check_seeds())
}

fn copy(
    migration: &Migration,
    origin: &Deployment,
    destination: &Deployment,
    store: &Store,
    state: Option<State>,
    options: CopyOptions,
    trigger: Trigger,
) -> Result<bool> {
    let format = migration.format;
    check_addresses(origin, destination)?;
    let mut from = connect(origin, state.as_ref())?;
    let mut to = connect(destination, state.as_ref())?;
    let mut findings = check::obstacles(&mut from, &mut to)?;
    if origin.side == Side::Source {
        findings.extend(definitions::predict(&mut from, &mut to, state.clone())?);
    }
    if !options.skip_unsupported && findings.iter().any(Event::is_problem) {
        findings
            .iter()
            .filter(|finding| finding.is_problem())
            .for_each(|problem| format.print(problem));
        return Err(Error::Fatal(
            "nothing was copied. Resolve the problems above, or use --skip-unsupported".to_owned(),
        ));
    }
    if !options.replace {
        guards::protect_destination(&mut from, &mut to, state.as_ref())?;
    }
    let mut state = state.unwrap_or_else(|| State::new(origin.side));
    state.serving = origin.side;
    state.separate_shards = migration.source.separate_shards();
    if options.replace {
        state.expected_writes.clear();
    }
    for servers in [from, to] {
        state.add_nodes(servers.side, &servers.known);
    }
    let interrupt = Interrupt::default();
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(&interrupt.0))
            .map_err(|error| Error::Fatal(format!("cannot handle signals: {error}")))?;
    }
    let mut copier = Copier {
        origin,
        destination,
        options,
        trigger,
        store,
        state,
        format,
        interrupt,
        verifiers: Vec::new(),
        gaps: Vec::new(),
    };
    let result = copier.run();
    match destination.side {
        _ if copier.is_cut_over() => {}
        // The target still serves the clients. Not every source permits a fence.
        Side::Source => drop(close(destination, Some(&copier.state))),
        // A signal abandons the migration. After an error, clients may be retrying their writes on the target.
        Side::Target if copier.interrupt.check().is_err() => {
            admit_writers(migration, destination, &copier.state);
        }
        Side::Target => {}
    }
    result.map(|()| true)
}
