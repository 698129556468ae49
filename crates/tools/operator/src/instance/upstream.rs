//! Replication from an upstream group, for example at another site. All servers replicate from it, none accepts writes,
//! and their sentinels monitor no primary.
//!
//! When the manifest no longer specifies an upstream, the pod that the operator has designated acquires the lease and
//! becomes the primary with the data that it has. The other servers replicate from it, and the group then operates
//! normally.
//!
//! The upstream group must not learn the addresses of these servers, or its sentinels would count them as its own
//! replicas. They therefore announce a name that cannot be resolved ([`alias`]).

use super::Agent;
use super::boot;
use super::config_file::StartupRole;
use super::connector::{Connector, refusal};
use super::files::MountedFiles;
use super::passwords::Credentials;
use super::previous_run::PreviousRun;
use super::sentinels::Sentinels;
use super::{lease::Kubernetes, peers};
use crate::facts::{Facts, Role, Upstream};
use base::{HostPort, Millis};
use client::{Client, Group, Login};
use std::fs;
use std::thread;
use std::time::Duration;

/// The polling interval.
const PERIOD: Duration = Duration::from_millis(500);
/// How long a replica that is not in sync yet may continue before the upstream primary is looked up again.
const RECHECK_AFTER: Millis = Millis(5_000);
/// The error that a sentinel returns for an unknown group.
const NO_GROUP: &str = "No such master";
/// The timeout for a server's reply.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The upstream primary and its password.
struct Target {
    primary: HostPort,
    password: String,
}

/// Returns the name that a pod announces to the upstream group. Its top-level domain is reserved (RFC 2606).
pub(super) fn alias(pod: &str) -> String {
    format!("{pod}.replica.invalid")
}

/// Determines the startup role of a server that replicates from an upstream group. If that group is unreachable, the
/// server resumes with its previous primary.
///
/// # Errors
/// Returns an error if the upstream group is unreachable and the server has never replicated from it.
pub(super) fn startup_role(
    agent: &Agent,
    mounted: &MountedFiles,
    upstream: &Upstream,
    left: Option<PreviousRun>,
) -> Result<StartupRole, String> {
    let startup_role = |follows, password| StartupRole {
        follows: Some(follows),
        password: Some(password),
        ..StartupRole::default()
    };
    let left = left.filter(PreviousRun::has_upstream);
    // The volume may come from an earlier group with this name, whose sentinel state is stale. The file may not exist.
    let _ = fs::remove_file(agent.paths.sentinel_state());
    match (target(agent, mounted, upstream), left) {
        (Ok(Target { primary, password }), _) => Ok(startup_role(primary, password)),
        (Err(_), Some(PreviousRun { follows: Some(follows), presented, .. })) => {
            Ok(startup_role(follows, presented))
        }
        (Err(why), _) => Err(why),
    }
}

/// Keeps the server's replication source up to date for the life of the process.
pub(super) fn run(agent: &Agent) {
    let mut followed = None;
    let mut last_error = String::new();
    loop {
        thread::sleep(PERIOD);
        let Some(started) = agent.shared.running().filter(|started| !started.is_witness) else {
            continue;
        };
        let observed = agent.shared.observed();
        let Ok(mounted) = MountedFiles::read(&agent.paths) else { continue };
        if !observed.responds || mounted.facts.is_sharded {
            continue;
        }
        let result = match &mounted.facts.follows {
            Some(upstream) => follow(agent, &mounted, upstream, &mut followed),
            // The sentinel may just not have been polled yet; `join` checks that.
            None if observed.named.is_none() => join(agent, &mounted, &started.host),
            None => Ok(()),
        };
        let text = result.err().unwrap_or_default();
        if text != last_error && !text.is_empty() {
            super::log(&format!("cannot configure replication: {text}"));
        }
        last_error = text;
    }
}

/// Queries the upstream group for its primary.
fn target(agent: &Agent, mounted: &MountedFiles, upstream: &Upstream) -> Result<Target, String> {
    let password = match &upstream.password {
        Some((secret, key)) => {
            let kubernetes =
                agent.kubernetes.as_ref().ok_or("no Kubernetes API server is configured")?;
            kubernetes.secret(secret, key)?
        }
        None => String::new(),
    };
    if let Some(address) = upstream.addresses.first().filter(|_| upstream.is_direct) {
        return Ok(Target { primary: Login::default().take_address(address)?, password });
    }
    let connector =
        Connector::new(mounted, &agent.shared.passwords(), &agent.paths).connector(&password)?;
    let mut why = String::new();
    for address in &upstream.addresses {
        let found = Login::default().take_address(address);
        match found
            .map_err(String::from)
            .and_then(|at| Ok(Group::find(&connector, &at, upstream.name.as_deref())?))
        {
            Ok(group) => return Ok(Target { primary: group.primary, password }),
            Err(error) => why = error,
        }
    }
    Err(why)
}

/// Makes the server replicate from the current primary of the upstream group.
fn follow(
    agent: &Agent,
    mounted: &MountedFiles,
    upstream: &Upstream,
    followed: &mut Option<(Upstream, Millis)>,
) -> Result<(), String> {
    let observed = agent.shared.observed();
    let now = base::clock::monotonic();
    let known = followed.as_ref().filter(|(known, _)| known == upstream);
    if known.is_some_and(|(_, since)| observed.is_in_sync || now.since(*since) < RECHECK_AFTER)
        && observed.role == Role::Replica
    {
        return Ok(());
    }
    let Target { primary, password } = target(agent, mounted, upstream)?;
    let mut server = own_server(agent, mounted)?;
    let alias = alias(&agent.options.pod);
    send_command(
        &mut server,
        &["CONFIG", "SET", "masterauth", &password, "replica-announce-ip", &alias],
    )?;
    send_command(&mut server, &["REPLICAOF", &primary.host, &primary.port.to_string()])?;
    // Persist the change for the next restart.
    send_command(&mut server, &["CONFIG", "REWRITE"])?;
    *followed = Some((upstream.clone(), now));
    Ok(())
}

/// Joins this server to its own group after replication from an upstream has ended. Until then, its sentinel monitors
/// no primary.
fn join(agent: &Agent, mounted: &MountedFiles, host: &str) -> Result<(), String> {
    let facts = &mounted.facts;
    let pod = agent.options.pod.as_str();
    let mut sentinel = own_sentinel(agent, mounted)?;
    let watched = send_command(&mut sentinel, &["SENTINEL", "MASTER", &facts.name]);
    if !watched.is_err_and(|why| why.contains(NO_GROUP)) {
        return Ok(());
    }
    let connector = Connector::new(mounted, &agent.shared.passwords(), &agent.paths);
    let address = connector.server_at(host);
    let members = facts.servers.iter().chain(&facts.witnesses).filter(|peer| peer.name != pod);
    let replies = peers::query(members, &facts.name, &connector);
    let primary = if let Some(primary) = boot::named(&replies) {
        primary.clone()
    } else {
        take_lead(
            agent.kubernetes.as_ref().ok_or("no Kubernetes API server is configured")?,
            facts,
            pod,
        )?;
        address.clone()
    };
    let mut server = own_server(agent, mounted)?;
    let Credentials { user, password } = agent.shared.passwords().peer_login(facts);
    send_command(&mut server, &["CONFIG", "SET", "masteruser", user, "masterauth", &password])?;
    send_command(&mut server, &["CONFIG", "SET", "replica-announce-ip", host])?;
    let port = primary.port.to_string();
    if primary == address {
        super::log("replication from the upstream group has ended; becoming the primary");
        // The upstream group may be lossless. If this fails and was necessary, the promotion reports that.
        let _ = send_command(&mut server, &["LOSSLESS", "DETACH"]);
        send_command(&mut server, &["REPLICAOF", "NO", "ONE"])?;
    } else {
        super::log(&format!(
            "replication from the upstream group has ended; replicating from {primary}"
        ));
        send_command(&mut server, &["REPLICAOF", &primary.host, &port])?;
    }
    send_command(&mut server, &["CONFIG", "REWRITE"])?;
    // Do this last, because it marks the transition as complete.
    let quorum = facts.quorum.max(1).to_string();
    send_command(
        &mut sentinel,
        &["SENTINEL", "MONITOR", &facts.name, &primary.host, &port, &quorum],
    )?;
    if !password.is_empty() {
        send_command(
            &mut sentinel,
            &["SENTINEL", "SET", &facts.name, "auth-user", user, "auth-pass", &password],
        )?;
    }
    for (name, value) in Sentinels::read(facts).settings {
        let mut args = vec!["SENTINEL", "SET", &facts.name, &name];
        args.extend(value.split_whitespace());
        send_command(&mut sentinel, &args)?;
    }
    Ok(())
}

/// Acquires the lease, which ensures that no other pod becomes the primary.
fn take_lead(kubernetes: &Kubernetes, facts: &Facts, pod: &str) -> Result<(), String> {
    let held = kubernetes.lease(facts)?;
    if held.holder == pod {
        return Ok(());
    }
    let is_meant = held.holder.is_empty() && facts.first_primary.as_deref() == Some(pod);
    if !is_meant {
        return Err("no other pod reports a primary".to_owned());
    }
    let given = kubernetes.give(&held, facts, pod, 0)?;
    given.map(drop).ok_or_else(|| "another pod acquired the lease first".to_owned())
}

fn own_server(agent: &Agent, mounted: &MountedFiles) -> Result<Client, String> {
    let connector = Connector::new(mounted, &agent.shared.passwords(), &agent.paths);
    let server = connector.server(&agent.options.server_host(), TIMEOUT);
    server.ok_or_else(|| "the server does not respond".to_owned())
}

fn own_sentinel(agent: &Agent, mounted: &MountedFiles) -> Result<Client, String> {
    let connector = Connector::new(mounted, &agent.shared.passwords(), &agent.paths);
    let sentinel = connector.sentinel(&agent.options.server_host(), TIMEOUT);
    sentinel.ok_or_else(|| "the sentinel does not respond".to_owned())
}

fn send_command(client: &mut Client, args: &[&str]) -> Result<(), String> {
    refusal(&client.call(args).map_err(|error| error.to_string())?)
}
