//! A group that follows another one, such as that of another site. All its servers do; none takes writes, and their sentinels
//! watch nobody.
//!
//! Once the manifest does not want that any more, the pod that the operator has named takes the lease and leads with the data
//! that it has. The others follow it, and from then on it is a group like any other.
//!
//! The other group is not to know where these servers are: its sentinels would count them among its own. So they call
//! themselves by a name that nobody can look up ([`alias`]).

use super::Agent;
use super::boot;
use super::files::Mounted;
use super::left::Left;
use super::passwords::Credentials;
use super::reach::{Reach, refusal};
use super::sentinels::Sentinels;
use super::written::Stand;
use super::{lease::Kubernetes, others};
use crate::facts::{Facts, Role, Upstream};
use base::{HostPort, Millis};
use std::fs;
use std::thread;
use std::time::Duration;
use wireclient::{Client, Group, Login};

/// Between two looks.
const PERIOD: Duration = Duration::from_millis(500);
/// How long one who follows the right primary, and does not have everything yet, is left alone.
const PATIENCE: Millis = Millis(5_000);
/// What a sentinel answers that does not know a group.
const NO_GROUP: &str = "No such master";
/// How long a server may take to answer.
const ANSWER: Duration = Duration::from_secs(1);

/// Whom a server follows there, and by which password.
struct Target {
    primary: HostPort,
    password: String,
}

/// The name under which the other group knows a pod. No name ends like this (RFC 2606).
pub(super) fn alias(pod: &str) -> String {
    format!("{pod}.replica.invalid")
}

/// What a server starts as that follows another group. If that does not answer, it goes on as it has ended.
///
/// # Errors
/// It has not followed that group yet, which does not answer.
pub(super) fn stand(
    agent: &Agent,
    mounted: &Mounted,
    upstream: &Upstream,
    left: Option<Left>,
) -> Result<Stand, String> {
    let stand = |follows, password| Stand {
        follows: Some(follows),
        password: Some(password),
        ..Stand::default()
    };
    let left = left.filter(Left::is_of_another);
    // An earlier group of that name, whose volume this is, may have had others; there may be no such file as well.
    let _ = fs::remove_file(agent.paths.sentinel_state());
    match (target(agent, mounted, upstream), left) {
        (Ok(Target { primary, password }), _) => Ok(stand(primary, password)),
        (Err(_), Some(Left { follows: Some(follows), shown, .. })) => Ok(stand(follows, shown)),
        (Err(why), _) => Err(why),
    }
}

/// Minds whom the server follows for as long as the process lives.
pub(super) fn run(agent: &Agent) {
    let (mut followed, mut complaint) = (None, String::new());
    loop {
        thread::sleep(PERIOD);
        let Some(started) = agent.board.running().filter(|started| !started.is_witness) else {
            continue;
        };
        let seen = agent.board.seen();
        let Ok(mounted) = Mounted::read(&agent.paths) else { continue };
        if !seen.answers || mounted.facts.is_sharded {
            continue;
        }
        let result = match &mounted.facts.follows {
            Some(upstream) => follow(agent, &mounted, upstream, &mut followed),
            // Its sentinel may only not have been asked yet.
            None if seen.named.is_none() => join(agent, &mounted, &started.host),
            None => Ok(()),
        };
        let text = result.err().unwrap_or_default();
        if text != complaint && !text.is_empty() {
            super::tell(&format!("cannot follow: {text}"));
        }
        complaint = text;
    }
}

/// The primary of the other group, as that says.
fn target(agent: &Agent, mounted: &Mounted, upstream: &Upstream) -> Result<Target, String> {
    let password = match &upstream.password {
        Some((secret, key)) => {
            let kubernetes = agent.kubernetes.as_ref().ok_or("there is no API server")?;
            kubernetes.secret(secret, key)?
        }
        None => String::new(),
    };
    if let Some(address) = upstream.addresses.first().filter(|_| upstream.is_direct) {
        return Ok(Target { primary: Login::default().take_address(address)?, password });
    }
    let way = Reach::new(mounted, &agent.board.passwords(), &agent.paths).way(&password)?;
    let mut why = String::new();
    for address in &upstream.addresses {
        let found = Login::default().take_address(address);
        match found.and_then(|at| Group::find(&way, &at, upstream.name.as_deref())) {
            Ok(group) => return Ok(Target { primary: group.primary, password }),
            Err(error) => why = error,
        }
    }
    Err(why)
}

/// Has the server follow the other group, wherever its primary is by now.
fn follow(
    agent: &Agent,
    mounted: &Mounted,
    upstream: &Upstream,
    followed: &mut Option<(Upstream, Millis)>,
) -> Result<(), String> {
    let (seen, now) = (agent.board.seen(), base::clock::monotonic());
    let known = followed.as_ref().filter(|(known, _)| known == upstream);
    if known.is_some_and(|(_, since)| seen.is_in_sync || now.since(*since) < PATIENCE)
        && seen.role == Role::Replica
    {
        return Ok(());
    }
    let Target { primary, password } = target(agent, mounted, upstream)?;
    let mut server = own_server(agent, mounted)?;
    let alias = alias(&agent.options.pod);
    say(&mut server, &["CONFIG", "SET", "masterauth", &password, "replica-announce-ip", &alias])?;
    say(&mut server, &["REPLICAOF", &primary.host, &primary.port.to_string()])?;
    // A restart goes on there.
    say(&mut server, &["CONFIG", "REWRITE"])?;
    *followed = Some((upstream.clone(), now));
    Ok(())
}

/// Makes this server one of a group of its own, after it has followed another: then its sentinel watches nobody.
fn join(agent: &Agent, mounted: &Mounted, host: &str) -> Result<(), String> {
    let (facts, pod) = (&mounted.facts, agent.options.pod.as_str());
    let mut sentinel = own_sentinel(agent, mounted)?;
    let watched = say(&mut sentinel, &["SENTINEL", "MASTER", &facts.name]);
    if !watched.is_err_and(|why| why.contains(NO_GROUP)) {
        return Ok(());
    }
    let reach = Reach::new(mounted, &agent.board.passwords(), &agent.paths);
    let address = reach.server_at(host);
    let members = facts.servers.iter().chain(&facts.witnesses).filter(|peer| peer.name != pod);
    let said = others::ask(members, &facts.name, &reach);
    let primary = if let Some(primary) = boot::named(&said) {
        primary.clone()
    } else {
        take_lead(agent.kubernetes.as_ref().ok_or("there is no API server")?, facts, pod)?;
        address.clone()
    };
    let mut server = own_server(agent, mounted)?;
    let Credentials { user, password } = agent.board.passwords().peer_login(facts);
    say(&mut server, &["CONFIG", "SET", "masteruser", user, "masterauth", &password])?;
    say(&mut server, &["CONFIG", "SET", "replica-announce-ip", host])?;
    let port = primary.port.to_string();
    if primary == address {
        super::tell("this group follows no other any more: leading it");
        say(&mut server, &["REPLICAOF", "NO", "ONE"])?;
    } else {
        super::tell(&format!("this group follows no other any more: following {primary}"));
        say(&mut server, &["REPLICAOF", &primary.host, &port])?;
    }
    say(&mut server, &["CONFIG", "REWRITE"])?;
    // This last: by it one sees that it is done.
    let quorum = facts.quorum.max(1).to_string();
    say(&mut sentinel, &["SENTINEL", "MONITOR", &facts.name, &primary.host, &port, &quorum])?;
    if !password.is_empty() {
        say(
            &mut sentinel,
            &["SENTINEL", "SET", &facts.name, "auth-user", user, "auth-pass", &password],
        )?;
    }
    for (name, value) in Sentinels::read(facts).settings {
        let mut words = vec!["SENTINEL", "SET", &facts.name, &name];
        words.extend(value.split_whitespace());
        say(&mut sentinel, &words)?;
    }
    Ok(())
}

/// Makes sure that nobody else leads.
fn take_lead(kubernetes: &Kubernetes, facts: &Facts, pod: &str) -> Result<(), String> {
    let held = kubernetes.lease(facts)?;
    if held.holder == pod {
        return Ok(());
    }
    let is_meant = held.holder.is_empty() && facts.first_primary.as_deref() == Some(pod);
    if !is_meant {
        return Err("no other pod says who the primary is".to_owned());
    }
    let given = kubernetes.give(&held, facts, pod, 0)?;
    given.map(drop).ok_or_else(|| "another pod was quicker".to_owned())
}

fn own_server(agent: &Agent, mounted: &Mounted) -> Result<Client, String> {
    let reach = Reach::new(mounted, &agent.board.passwords(), &agent.paths);
    let server = reach.server(&agent.options.server_host(), ANSWER);
    server.ok_or_else(|| "the server does not answer".to_owned())
}

fn own_sentinel(agent: &Agent, mounted: &Mounted) -> Result<Client, String> {
    let reach = Reach::new(mounted, &agent.board.passwords(), &agent.paths);
    let sentinel = reach.sentinel(&agent.options.server_host(), ANSWER);
    sentinel.ok_or_else(|| "the sentinel does not answer".to_owned())
}

fn say(client: &mut Client, words: &[&str]) -> Result<(), String> {
    refusal(&client.call(words).map_err(|error| error.to_string())?)
}
