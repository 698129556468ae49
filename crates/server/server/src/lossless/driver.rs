//! The `quorum` thread: passes requests, messages and timeouts to the state machine, and publishes its status.

use super::error::{RequestError, StartError};
use super::host::{Reply, ServerHost};
use super::links::{Event, Links};
use super::{Message, StartupState};
use ::sentinel::Election;
use base::{HostPort, Millis, RunId, clock};
use engine::Node;
use engine::connections::blocking::Waiter;
use engine::services::LosslessRequest;
use net::wake::Wake;
use quorum::{Change, ChangeError, LogSettings, Membership, Quorum, Settings, SwitchoverError};
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::mpsc::Receiver;

/// The maximum sleep time.
const SLEEP_MAX: Millis = Millis(1_000);

pub(super) struct Driver {
    machine: Quorum,
    host: ServerHost,
    cluster_id: Option<RunId>,
    /// The renamed write commands, which cannot change.
    renames: String,
}

fn settings(node: &Node, cluster_id: Option<RunId>, renames: &str) -> Settings {
    // A cluster node takes the databases of the cluster that it joins.
    let databases = if cluster_id.is_some() {
        &node.settings().cluster_databases
    } else {
        &node.settings().databases
    };
    Settings {
        log: LogSettings::new(databases.count(), renames),
        lease: Millis(node.settings().lossless_lease.count()),
        election_timeout: Millis(node.settings().lossless_election_timeout.count()),
        node: cluster_id.unwrap_or(RunId::zero()),
    }
}

impl Driver {
    pub(super) fn start(
        node: &Arc<Node>,
        state: StartupState,
        cluster_id: Option<RunId>,
        wake: &Arc<Wake>,
    ) -> Result<Driver, StartError> {
        let mut host = ServerHost::new(
            node,
            Links::new(node, wake),
            state.path,
            state.file.clone(),
            state.watermark,
        );
        let renames = node.table().renamed_writes();
        let is_required = node.settings().lossless.get();
        let machine = Quorum::start(
            &mut host,
            settings(node, cluster_id, &renames),
            &state.file,
            is_required,
        )?;
        let mut driver = Driver { machine, host, cluster_id, renames };
        driver.publish();
        Ok(driver)
    }

    pub(super) fn node(&self) -> &Arc<Node> {
        &self.host.node
    }

    pub(super) fn run(mut self, messages: &Receiver<Message>) {
        loop {
            // CLUSTER RESET gives a node that is not a member a new ID.
            self.cluster_id =
                self.node().services().cluster().map(engine::services::ClusterService::node_id);
            self.machine.set_settings(
                clock::monotonic(),
                settings(self.node(), self.cluster_id, &self.renames),
            );
            for message in messages.try_iter() {
                match message {
                    Message::Request(request, waiter) => self.handle_request(request, waiter),
                    Message::Voter(socket, unread) => self.host.links.adopt(socket, unread),
                }
            }
            self.machine.request_confirmation(self.node().role().lossless().wanted_lease());
            let now = clock::monotonic();
            if self.machine.poll_timeout().is_some_and(|at| at <= now) {
                self.machine.handle_timeout(&mut self.host);
            }
            self.host.restore_vote_file(now);
            if self.host.disconnect_at.take_if(|at| *at <= now).is_some() {
                self.host.disconnect_clients();
            }
            self.publish();
            let due = self.machine.poll_timeout().into_iter().chain(self.host.disconnect_at).min();
            let sleep = due.map_or(SLEEP_MAX, |at| at.since(clock::monotonic()).min(SLEEP_MAX));
            for event in self.host.links.wait(sleep) {
                self.handle_event(event);
            }
        }
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Request(link, request) => {
                let response = self.machine.handle_request(&mut self.host, &request);
                self.host.links.respond(link, &response);
            }
            Event::Response(from, response) => {
                self.machine.handle_response(&mut self.host, &from, &response);
            }
            Event::Unreachable(address, reason) => {
                self.machine.handle_unreachable(&self.host, &address, &reason);
            }
            Event::Disconnected(voter) => self.machine.handle_disconnected(&mut self.host, voter),
        }
    }

    /// Passes the status to the node and its sentinel, and then replies to the clients whose requests have finished.
    fn publish(&mut self) {
        let status = self.machine.status(&self.host);
        let node = &self.host.node;
        let primary = status.primary.clone().map(|primary| (primary, status.term));
        let election = Election { server: Some(node.process().run_id()), primary };
        node.role()
            .fence()
            .report_election(Some(election).filter(|_| status.membership != Membership::Off));
        node.publish_quorum(status);
        for (waiter, reply) in std::mem::take(&mut self.host.replies) {
            self.host.reply(waiter, reply);
        }
    }

    fn handle_request(&mut self, request: LosslessRequest, waiter: Option<Arc<Waiter>>) {
        let machine = &mut self.machine;
        let host = &mut self.host;
        let switched = |result: Result<(), SwitchoverError>| {
            result.map(|()| None).map_err(RequestError::Switchover)
        };
        let reply: Reply = match request {
            LosslessRequest::Bootstrap(_) if has_only_redis_sentinels(&host.node) => {
                Err(RequestError::RedisSentinels)
            }
            LosslessRequest::Bootstrap(others) => {
                let change = bootstrap(&host.node, others);
                return self.begin_change(change, waiter, "create the lossless group");
            }
            LosslessRequest::Add(address) => {
                return self.begin_change(Change::Add(address), waiter, "add the voter");
            }
            LosslessRequest::Remove(id) => {
                return self.begin_change(Change::Remove(id), waiter, "remove the voter");
            }
            LosslessRequest::Disable | LosslessRequest::Reset if host.node.is_non_voter() => {
                Err(RequestError::NonVoter)
            }
            LosslessRequest::Disable => {
                return self.begin_change(Change::Disable, waiter, "disable lossless mode");
            }
            LosslessRequest::Recover { is_forced } => match recover(machine, host, is_forced) {
                Ok(report) if is_forced => Ok(Some(report)),
                Ok(report) => Err(RequestError::NotForced { report }),
                Err(error) => Err(RequestError::of("recover from this server", error)),
            },
            LosslessRequest::Reset => machine
                .abandon_group(host)
                .map(|()| None)
                .map_err(|error| RequestError::of("reset this server", error)),
            LosslessRequest::Relocate(voters) => machine
                .relocate(host, &voters)
                .map(|()| None)
                .map_err(|error| RequestError::of("relocate the voters", error)),
            LosslessRequest::Switchover { target, timeout } => {
                switched(machine.begin_switchover(host, target.as_ref(), timeout))
            }
            LosslessRequest::AbortSwitchover => switched(machine.abort_switchover(host)),
            LosslessRequest::TakeOver => switched(machine.request_switchover(host)),
        };
        self.host.replies.push((waiter, reply));
    }

    fn begin_change(
        &mut self,
        change: Change,
        waiter: Option<Arc<Waiter>>,
        operation: &'static str,
    ) {
        if self.host.change.is_some() {
            return self
                .host
                .replies
                .push((waiter, Err(RequestError::of(operation, ChangeError::Busy))));
        }
        self.host.change = Some((waiter, operation));
        if let Err(error) = self.machine.begin_change(&mut self.host, change) {
            quorum::Host::finish_change(&mut self.host, Err(error));
        }
    }
}

/// Runs `LOSSLESS RECOVER`. A shard gives up the slots whose migration this server has missed.
fn recover(
    machine: &mut Quorum,
    host: &mut ServerHost,
    is_forced: bool,
) -> Result<String, ChangeError> {
    let shard = host.node.services().cluster().zip(host.node.role().lossless().ledger());
    let Some((cluster, ledger)) = shard else { return machine.recover(host, is_forced) };
    let unsettled = ChangeError::Unsettled("this server is still querying the other shards");
    let migrated = cluster.migrated_slots(&ledger).ok_or(unsettled)?;
    host.migrated_slots = Some(migrated.clone());
    let report = machine.recover(host, is_forced);
    host.migrated_slots = None;
    if migrated.is_empty() {
        return report;
    }
    Ok(format!(
        "{}. The slots {migrated} have moved to other shards, and a recovery deletes their outdated keys here",
        report?
    ))
}

/// Returns whether sentinels monitor the node, but none that would find an elected primary and notify the others.
fn has_only_redis_sentinels(node: &Node) -> bool {
    let clients = node.connections().clients().all();
    let mut sentinels = clients
        .iter()
        .map(|client| client.names())
        .filter(|names| names.name.starts_with(b"sentinel-"))
        .peekable();
    node.settings().sentinel_port.get() == 0
        && sentinels.peek().is_some()
        && sentinels.all(|names| names.library != ::sentinel::LIBRARY_NAME.as_bytes())
}

/// Returns the change that creates a group with `others`, or with the node's replicas if that is empty.
fn bootstrap(node: &Node, mut others: Vec<HostPort>) -> Change {
    if others.is_empty() {
        let state = node.role().replication().state();
        let replicas =
            state.replicas.iter().filter(|row| psync::failover::is_promotable(&row.host, row.port));
        others = replicas.map(|row| HostPort::new(row.host.clone(), row.port)).collect();
        others.sort();
        others.dedup();
    }
    let announced = replication::settings::of_replica(node);
    let host = announced.announce_ip.or_else(|| source_address(node, others.first()?));
    let own =
        HostPort::new(host.unwrap_or_else(|| "127.0.0.1".to_owned()), announced.listening_port);
    Change::Bootstrap { own, others }
}

/// Returns the local IP address of a connection to `to`. Connecting a UDP socket selects it without sending anything.
fn source_address(node: &Node, to: &HostPort) -> Option<String> {
    let to: SocketAddr = transport::resolve(&to.host, to.port).ok()?.next()?;
    let sources = net::sources(&node.settings().bind_source_addr.string());
    if let Some(source) = sources.iter().find(|source| source.is_ipv4() == to.is_ipv4()) {
        return Some(source.to_string());
    }
    let socket = UdpSocket::bind(if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
    socket.connect(to).ok()?;
    Some(socket.local_addr().ok()?.ip().to_string())
}
