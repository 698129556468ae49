//! Serves the clients that the Service still routes to a former primary.
//!
//! kube-proxy follows the role label with a delay, and some libraries never reconnect after `READONLY`. So forwarding is
//! enabled while the server is the primary, where it has no effect, and stays enabled for a while after its label has changed.
//! Clients are then disconnected, and reach the new primary when they reconnect. A pod that is deleted in the meantime
//! stops its server only after that.

use super::Agent;
use super::connector::refusal;
use super::control::with_server;
use super::files::MountedFiles;
use super::settings::ValidSettings;
use super::shared::ServerStart;
use crate::facts::Role;
use base::{HostPort, Millis, clock};
use client::Client;
use std::thread;
use std::time::Duration;

/// The settings that make a replica forward writes, and disconnect a client whose write it cannot forward.
pub(super) const SETTINGS: [&str; 2] = ["replica-forward", "replica-forward-disconnect"];
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_millis(500);
/// How long after the label has changed clients are disconnected. By then kube-proxy has normally followed.
const DISCONNECT_AFTER: Millis = Millis(10_000);
/// How long after the label has changed clients are disconnected again, and forwarding ends.
const END_AFTER: Millis = Millis(60_000);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The user's settings apply.
    Off,
    /// Forwarding is enabled.
    On,
    /// Forwarding is enabled, and clients have been disconnected once.
    Ending,
}

/// Runs for the life of the process.
pub(super) fn run(agent: &Agent) {
    let mut state = State::Off;
    let mut number = 0;
    let mut demoted = None;
    loop {
        thread::sleep(POLL_INTERVAL);
        let running = agent.shared.running().filter(|started| !started.mounted.facts.is_sharded);
        let Some(started) = running else { continue };
        if number != started.number {
            number = started.number;
            state = if started.was_primary { State::On } else { State::Off };
        }
        let role = agent.shared.observed().role;
        let now = clock::monotonic();
        demoted = demoted.or(Some(now)).filter(|_| role == Role::Replica);
        let since = if agent.kubernetes.is_some() {
            demoted.zip(agent.shared.labelled_replica()).map(|(demoted, label)| demoted.max(label))
        } else {
            demoted
        };
        let desired = next(state, role, since.map(|since| now.since(since)));
        let transition = |server: &mut Client| enter(desired, agent, &started, server);
        // A failed transition is retried.
        if desired != state && with_server(agent, &started, TIMEOUT, transition).is_ok() {
            state = desired;
        }
        agent.shared.set_routed(state == State::On && agent.kubernetes.is_some());
    }
}

/// Returns the state that follows `state`. `labelled` is how long the pod has been labelled as a replica.
fn next(state: State, role: Role, labelled: Option<Millis>) -> State {
    match (state, labelled) {
        _ if role == Role::Primary => State::On,
        (State::On, Some(time)) if time >= DISCONNECT_AFTER => State::Ending,
        (State::Ending, Some(time)) if time >= END_AFTER => State::Off,
        _ => state,
    }
}

fn enter(
    state: State,
    agent: &Agent,
    started: &ServerStart,
    server: &mut Client,
) -> Result<(), String> {
    let [forward, disconnect] = SETTINGS;
    if state == State::On {
        return call(server, &["CONFIG", "SET", forward, "yes", disconnect, "yes"]);
    }
    if let Some(ip) = agent.options.ip {
        // Sidecars connect over loopback and stay.
        let address = HostPort::new(ip.to_string(), started.mounted.facts.port).to_string();
        let kill = ["CLIENT", "KILL", "TYPE", "normal", "LADDR", &address];
        if state == State::Ending {
            // In a transaction, it closes each connection after its next forwarded reply, so that no write fails.
            [&["MULTI"][..], &kill, &["EXEC"]].iter().try_for_each(|args| call(server, args))?;
        } else {
            call(server, &kill)?;
        }
    }
    if state == State::Off {
        let values = ValidSettings::read(&MountedFiles::read(&agent.paths)?).values;
        let [first, second] = SETTINGS.map(|name| values.get(name).map_or("no", String::as_str));
        call(server, &["CONFIG", "SET", forward, first, disconnect, second])?;
    }
    Ok(())
}

fn call(server: &mut Client, args: &[&str]) -> Result<(), String> {
    refusal(&server.call(args).map_err(|error| error.to_string())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarding_ends_only_after_the_label_has_changed() {
        for (state, role, labelled, expected) in [
            (State::Off, Role::Replica, Some(END_AFTER), State::Off),
            (State::Off, Role::Primary, None, State::On),
            (State::On, Role::Replica, None, State::On),
            (State::On, Role::Replica, Some(Millis(9_999)), State::On),
            (State::On, Role::Replica, Some(END_AFTER), State::Ending),
            (State::Ending, Role::Replica, Some(DISCONNECT_AFTER), State::Ending),
            (State::Ending, Role::Primary, None, State::On),
            (State::Ending, Role::Replica, Some(END_AFTER), State::Off),
        ] {
            assert_eq!(next(state, role, labelled), expected, "{state:?} {role:?} {labelled:?}");
        }
    }
}
