//! Replication with other regions: sets the password for them, and makes the server passive or promotes it.
//!
//! Only the agent of a primary changes the mode; the server passes it to its replicas. Removing `replicaOf` promotes a
//! shard once it has the last write of a passive source, or has lost its source but not its data. The two changes of a
//! switchover can therefore reach the pods in any order.

use super::Agent;
use super::connector::{Connector, refusal};
use super::files::{self, MountedFiles};
use crate::facts::CrossRegionLink;
use base::{Millis, clock};
use client::Client;
use standby::{LinkReport, Refusal, Report, parse_addresses};
use std::fs;
use std::thread;
use std::time::Duration;

/// The polling interval.
const PERIOD: Duration = Duration::from_millis(500);
/// The timeout for a reply from the local server.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The interval at which the password is read again.
const PASSWORD_PERIOD: Millis = Millis(10_000);
/// The lag from which a source that fails is considered lost.
const LOST_AFTER: Millis = Millis(10_000);
/// The file that records that the manifest has made this pod passive. A pod whose configuration is outdated must not
/// promote a shard that its primary has just demoted.
const MARKER: &str = "redoubt.replica-of";

/// The next change of a primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Nothing,
    Demote,
    Promote,
    AwaitSource,
    AwaitData,
}

/// Runs for the life of the process.
pub(super) fn run(agent: &Agent) {
    let mut password_due = (0, Millis(0));
    let mut last_message = String::new();
    loop {
        thread::sleep(PERIOD);
        let Some(started) = agent.shared.running().filter(|started| !started.is_witness) else {
            continue;
        };
        let Ok(mounted) = MountedFiles::read(&agent.paths) else { continue };
        if mounted.facts.region.is_none() && !agent.paths.data().join(MARKER).exists() {
            continue;
        }
        let connector = Connector::new(&mounted, &agent.shared.passwords(), &agent.paths);
        let Some(mut server) = connector.server(&agent.options.server_host(), TIMEOUT) else {
            continue;
        };
        let link = mounted.facts.region.as_ref();
        let now = clock::monotonic();
        let is_due = started.number != password_due.0 || now >= password_due.1;
        let login = link.filter(|_| is_due).map_or(Ok(()), |link| {
            set_password(agent, link, &mut server)?;
            password_due = (started.number, now + PASSWORD_PERIOD);
            Ok(())
        });
        let message = reconcile(agent, link, &mut server).and(login).err().unwrap_or_default();
        if message != last_message && !message.is_empty() {
            super::log(&message);
        }
        last_message = message;
    }
}

fn set_password(agent: &Agent, link: &CrossRegionLink, server: &mut Client) -> Result<(), String> {
    let password = match (&link.password, &agent.kubernetes) {
        (Some((secret, key)), Some(kubernetes)) => kubernetes.secret(secret, key)?,
        (Some(_), None) => return Err("no Kubernetes API server is configured".to_owned()),
        (None, _) => agent.shared.passwords().presented,
    };
    // With an empty value, the server would log in as the internal user of this group.
    let password = if password.is_empty() { "none" } else { &password };
    call(server, &["CONFIG", "SET", "region-auth", password]).map(drop)
}

fn reconcile(
    agent: &Agent,
    link: Option<&CrossRegionLink>,
    server: &mut Client,
) -> Result<(), String> {
    let marker = agent.paths.data().join(MARKER);
    let link = link.filter(|link| !link.standby_of.is_empty());
    if link.is_some() && !marker.exists() {
        files::write(&marker, "")?;
    }
    if !marker.exists() {
        return Ok(());
    }
    let report = Report::parse(&call(server, &["STANDBY", "STATE"])?).map_err(|e| e.to_string())?;
    if link.is_none() && !report.state.is_passive {
        return fs::remove_file(&marker)
            .map_err(|error| format!("cannot remove {}: {error}", marker.display()));
    }
    match (next(link, &report), link) {
        (Step::Demote, Some(link)) => {
            let request = ["STANDBY", "OF", &link.standby_of, "DISCARD"];
            call(server, &request[..3 + usize::from(link.discards)]).map(drop)
        }
        (Step::Promote, _) => {
            super::log("replicaOf has been removed; promoting this shard");
            call(server, &["STANDBY", "PROMOTE"]).map(drop)
        }
        (Step::AwaitSource, _) => {
            Err("the promotion waits until the source is passive or unreachable".to_owned())
        }
        (Step::AwaitData, _) => Err(
            "cannot promote this shard: it has no keys and has not synced. Recover its source, or run \
             redoubt region promote --force to promote it empty"
                .to_owned(),
        ),
        _ => Ok(()),
    }
}

fn next(link: Option<&CrossRegionLink>, report: &Report) -> Step {
    let state = &report.state;
    let LinkReport { is_drained, lag, error, .. } = &report.link;
    // A passive source is reachable, so this shard can still get what it is missing.
    let has_failed =
        error.as_ref().is_some_and(|error| !error.ends_with(&Refusal::Passive.to_string()));
    let is_lost = has_failed && lag.is_none_or(|lag| lag >= LOST_AFTER);
    match link {
        _ if !report.is_primary => Step::Nothing,
        Some(link) => {
            let is_applied =
                parse_addresses(&link.standby_of).is_ok_and(|peers| peers == state.peers);
            let needs_consent = link.discards && !state.may_discard && error.is_some();
            if state.is_passive && is_applied && !needs_consent {
                Step::Nothing
            } else {
                Step::Demote
            }
        }
        None if !state.is_passive || state.is_fenced() => Step::Nothing,
        None if *is_drained => Step::Promote,
        None if is_lost && report.is_unsynced_and_empty() => Step::AwaitData,
        None if is_lost => Step::Promote,
        None => Step::AwaitSource,
    }
}

fn call(server: &mut Client, arguments: &[&str]) -> Result<String, String> {
    let failed = |cause| format!("{} {} failed: {cause}", arguments[0], arguments[1]);
    let reply = server.call(arguments).map_err(|error| failed(error.to_string()))?;
    refusal(&reply).map_err(failed)?;
    Ok(reply.as_text().unwrap_or_default().into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_is_promoted_only_if_no_write_can_follow() {
        let id = "1".repeat(40);
        let defaults = format!(
            "generation:1\nhighest_generation:1\npassive:1\ndiscard:0\npeers:a:1\nnode:{id}\ngroup:{id}\n\
             epoch:0\nprimary:1\nreplid:{id}\nreplid2:{id}\nreloaded:0\noffset:0\nhas_keys:0\nslots:\n\
             link_up:1\ndrained:0\nlag_bytes:0"
        );
        let link =
            |discards| Some(CrossRegionLink { standby_of: "a:1".into(), discards, password: None });
        let passive = format!("error:{}", Refusal::Passive).replace(' ', "~");
        for (link, fields, expected) in [
            (link(false), "", Step::Nothing),
            (link(false), "passive:0", Step::Demote),
            (link(false), "passive:0 primary:0", Step::Nothing),
            (link(false), "peers:", Step::Demote),
            (link(false), "error:x", Step::Nothing),
            (link(true), "", Step::Nothing),
            (link(true), "error:x", Step::Demote),
            (None, "lag_ms:100", Step::AwaitSource),
            (None, "lag_ms:100 error:x", Step::AwaitSource),
            (None, "lag_ms:60000", Step::AwaitSource),
            (None, "lag_ms:60000 error:x", Step::Promote),
            (None, "has_keys:1 error:x", Step::Promote),
            (None, "error:x", Step::AwaitData),
            (None, &passive, Step::AwaitSource),
            (None, "drained:1", Step::Promote),
            (None, "peers: error:x", Step::Nothing),
        ] {
            let report = Report::parse(&format!(
                "{}\n{defaults}",
                fields.replace(' ', "\n").replace('~', " ")
            ))
            .unwrap();
            assert_eq!(next(link.as_ref(), &report), expected, "{link:?} {fields}");
        }
    }
}
