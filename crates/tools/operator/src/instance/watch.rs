//! Polls the pod's server and sentinel every 100 ms.

use super::Agent;
use super::connector::{Connector, call};
use super::observation::Observation;
use super::shared::ServerStart;
use admin::doctor::Obstacles;
use base::{HostPort, Millis};
use client::{Client, info};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

/// The polling interval. It is short so that labels follow a promotion promptly.
const PERIOD: Duration = Duration::from_millis(100);
/// The interval of the checks of `doctor`.
const CHECK_PERIOD: Millis = Millis(1_000);
/// The timeout for a reply.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The connections and the latest observation.
#[derive(Debug, Default)]
struct Watch {
    server: Option<Client>,
    sentinel: Option<Client>,
    observed: Observation,
    /// The server has been a voter. Elections do not update `replicaof` in its file, which applies again once the group
    /// has left lossless mode.
    has_outdated_role: bool,
    /// The monotonic time of the last check.
    checked_at: Millis,
    /// The sequence number of the server start that they belong to.
    number: u64,
}

/// Polls for the life of the process.
pub(super) fn run(agent: &Agent) {
    let mut watch = Watch::default();
    loop {
        match agent.shared.running() {
            Some(started) => {
                watch.poll(agent, &started);
                agent.shared.see(watch.observed.clone());
                watch.check(agent, &started);
            }
            None => watch = Watch::default(),
        }
        thread::sleep(PERIOD);
    }
}

impl Watch {
    fn poll(&mut self, agent: &Agent, started: &Arc<ServerStart>) {
        if self.number != started.number {
            *self = Watch { number: started.number, ..Watch::default() };
        }
        let host = agent.options.server_host();
        let connector =
            || Connector::new(&started.mounted, &agent.shared.passwords(), &agent.paths);
        if self.server.is_none() && !started.is_witness {
            self.server = connector().server(&host, TIMEOUT);
        }
        if self.sentinel.is_none() && !started.mounted.facts.is_sharded {
            self.sentinel = connector().sentinel(&host, TIMEOUT);
        }
        if started.is_witness {
            self.observed.responds = self.sentinel.is_some();
        } else {
            self.poll_server(&started.host);
        }
        let name = &started.mounted.facts.name;
        let address = call(&mut self.sentinel, &["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name]);
        let row = call(&mut self.sentinel, &["SENTINEL", "MASTER", name]);
        if let (Some(address), Some(row)) = (address, row) {
            self.observed.read_group(&row, &address);
            super::voters::forget_removed(&mut self.sentinel, &agent.shared.facts(), &row);
        }
        if let Some(status) = self.observed.voter() {
            self.observed.epoch = status.term;
        }
        if started.is_witness
            && let Some(named) = &self.observed.named
        {
            self.observed.primary.clone_from(&named.host);
        }
    }

    /// Updates the obstacles, if that is due.
    fn check(&mut self, agent: &Agent, started: &ServerStart) {
        let now = base::clock::monotonic();
        if now.since(self.checked_at) < CHECK_PERIOD {
            return;
        }
        self.checked_at = now;
        let at = HostPort::new(agent.options.pod.as_str(), started.mounted.facts.port);
        if let Ok(obstacles) = Obstacles::find(&at, self.server.as_mut(), self.sentinel.as_mut()) {
            self.observed.obstacles = obstacles;
        } else {
            (self.server, self.sentinel) = (None, None);
        }
    }

    fn poll_server(&mut self, host: &str) {
        if self.observed.version.is_empty()
            && let Some(reply) = call(&mut self.server, &["INFO", "server"])
            && let Some(text) = reply.as_text()
        {
            let version = info::field(&text, "redoubt_version").unwrap_or_default();
            version.clone_into(&mut self.observed.version);
        }
        self.observed.requested_at = base::clock::unix();
        let reply =
            call(&mut self.server, &["INFO", "replication", "persistence", "lossless", "region"]);
        self.observed.responds = reply.is_some();
        let text = reply.as_ref().and_then(resp::Value::as_text).unwrap_or_default();
        // Without a reply, the role is unknown.
        self.observed.read_info(&text, host);
        if self.observed.voter().is_some() {
            self.has_outdated_role = true;
        } else if self.has_outdated_role && info::field(&text, "lossless_enabled") == Some("0") {
            self.has_outdated_role =
                call(&mut self.server, &["CONFIG", "REWRITE"]).is_none_or(|reply| reply.is_error());
        }
    }
}
