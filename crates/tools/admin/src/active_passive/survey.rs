//! Discovers the servers of a region, and sends them STANDBY commands in parallel.

use base::{HostPort, NodeId, thread};
use client::{Client, ConnectionConfig, Group, PARALLEL_MAX, discovery};
use standby::{PEERS_MAX, Report};
use std::time::Duration;

/// The timeout of a connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of a reply. A change waits for the disk and for running scripts.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// The addresses of a region that the user has given, and how to connect to them.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(crate) addresses: Vec<HostPort>,
    pub(crate) config: ConnectionConfig,
}

/// A server that has replied.
pub(crate) struct Server {
    pub(crate) address: HostPort,
    /// The server's latest report.
    pub(crate) report: Report,
    client: Client,
}

/// The servers of a region, starting with those that the user has given.
pub(crate) struct ActivePassiveRegion {
    pub(crate) name: HostPort,
    pub(crate) servers: Vec<Server>,
    /// The servers that have not replied, each with the cause.
    pub(super) unreachable: Vec<(HostPort, String)>,
}

impl Server {
    fn open(config: &ConnectionConfig, address: &HostPort) -> Result<Server, String> {
        let mut client = config.connect(address, CONNECT_TIMEOUT).map_err(|e| e.to_string())?;
        client.set_timeout(Some(REPLY_TIMEOUT)).map_err(|error| error.to_string())?;
        let report = call(&mut client, &["STATE"])?;
        Ok(Server { address: address.clone(), report, client })
    }

    /// Returns the ID of the server's shard, or `None` outside a cluster.
    pub(super) fn shard(&self) -> Option<NodeId> {
        self.report.shards.iter().find(|shard| shard.is_own).map(|shard| shard.id)
    }
}

fn call(client: &mut Client, arguments: &[&str]) -> Result<Report, String> {
    let reply = client.call(&[&["STANDBY"], arguments].concat()).map_err(|e| e.to_string())?;
    match reply.as_error() {
        Some(text) if text.starts_with("ERR unknown command") => {
            Err("it is not a Redoubt server that supports regions".to_owned())
        }
        Some(text) if text.ends_with("with active-active replication") => {
            Err("it is an active-active region; see REGION STATUS".to_owned())
        }
        // Redoubt 0.4 does not have this option.
        Some(text) if text == "ERR syntax error" && arguments.ends_with(&["IFACTIVE"]) => {
            call(client, &arguments[..arguments.len() - 1])
        }
        Some(text) => Err(text.into_owned()),
        None => Report::parse(&reply.as_text().unwrap_or_default()).map_err(|e| e.to_string()),
    }
}

impl ActivePassiveRegion {
    /// Connects to all servers of the region.
    ///
    /// # Errors
    /// Returns an error if none replies.
    pub(crate) fn survey(endpoint: &Endpoint) -> Result<ActivePassiveRegion, String> {
        let name = endpoint.addresses.first().ok_or("the region has no address")?.clone();
        let mut region = ActivePassiveRegion { name, servers: Vec::new(), unreachable: Vec::new() };
        discovery::search(&endpoint.addresses, |addresses, _| region.visit(endpoint, addresses));
        region.drop_removed_nodes();
        match region.unreachable.first().filter(|_| region.servers.is_empty()) {
            Some((address, cause)) => Err(format!("cannot query {address}: {cause}")),
            None => Ok(region),
        }
    }

    /// Adds the servers at `addresses`, and returns the addresses that they list.
    fn visit(&mut self, endpoint: &Endpoint, addresses: &[HostPort]) -> Vec<HostPort> {
        let opened = thread::map("survey", PARALLEL_MAX, addresses, |address| {
            Server::open(&endpoint.config, address)
        });
        let mut listed = Vec::new();
        for (address, server) in addresses.iter().zip(opened) {
            match server {
                Ok(server) => {
                    listed.extend(server.report.members().cloned());
                    let node = server.report.identity.node;
                    if self.servers.iter().all(|one| one.report.identity.node != node) {
                        self.servers.push(server);
                    }
                }
                Err(cause) => match sentinel_primary(endpoint, address, &cause) {
                    Some(primary) => listed.push(primary),
                    None => self.unreachable.push((address.clone(), cause)),
                },
            }
        }
        listed
    }

    /// Drops nodes that have left the cluster. The other region may still store their addresses.
    fn drop_removed_nodes(&mut self) {
        let Some(member) = self.servers.iter().find(|server| server.report.knows_slots()) else {
            return;
        };
        let shards: Vec<NodeId> = member.report.shards.iter().map(|shard| shard.id).collect();
        self.servers.retain(|server| server.shard().is_some_and(|id| shards.contains(&id)));
    }

    /// Returns the primaries, in the order of their slots.
    pub(crate) fn primaries(&self) -> Vec<&Server> {
        let mut primaries: Vec<_> = self.servers.iter().filter(|s| s.report.is_primary).collect();
        primaries.sort_by_key(|server| server.report.slots.iter().next().unwrap_or(u16::MAX));
        primaries
    }

    /// Returns the primary that has the group ID of `report`.
    pub(crate) fn counterpart(&self, report: &Report) -> Option<&Server> {
        self.primaries().into_iter().find(|one| one.report.identity.group == report.identity.group)
    }

    /// Checks that each shard has exactly one primary.
    pub(super) fn check_primaries(&self) -> Result<(), String> {
        let shards = self.servers.first().map_or(&[][..], |server| &server.report.shards);
        let ids =
            shards.iter().map(|shard| Some(shard.id)).chain(shards.is_empty().then_some(None));
        for id in ids {
            let count = self.primaries().iter().filter(|server| server.shard() == id).count();
            if count != 1 {
                let shard = id.map_or_else(String::new, |id| format!(" in shard {id}"));
                let failure = self.unreachable.first();
                let failure = failure.map(|(address, cause)| format!(" ({address}: {cause})"));
                return Err(format!(
                    "the region of {} has {count} reachable primaries{shard}{}; wait for its \
                     failover, or run redoubt doctor",
                    self.name,
                    failure.unwrap_or_default()
                ));
            }
        }
        Ok(())
    }

    /// Returns the addresses that the other region stores, as an argument of `STANDBY OF`.
    pub(super) fn peers(&self) -> String {
        let addresses = self.servers.iter().map(|server| server.address.to_string());
        addresses.take(PEERS_MAX).collect::<Vec<_>>().join(",")
    }

    /// Returns whether `addresses`, which another region stores, lead to this region.
    pub(super) fn is_at(&self, addresses: &[HostPort], config: &ConnectionConfig) -> bool {
        let is_alias = |address: &HostPort| {
            let node = Server::open(config, address).map(|server| server.report.identity.node);
            self.servers.iter().any(|server| node == Ok(server.report.identity.node))
        };
        self.servers.iter().any(|server| addresses.contains(&server.address))
            || addresses.iter().any(is_alias)
    }

    /// Returns the generation of a promotion: that of an earlier, incomplete one, or else a new one.
    pub(super) fn next_generation(&self) -> u64 {
        let next = self.servers.iter().map(|server| server.report.state.promoted(0).generation);
        next.max().unwrap_or(0)
    }

    /// Sends `STANDBY` with `arguments` to the primaries, and updates their reports.
    ///
    /// # Errors
    /// Returns the first failure. The other servers have run the command.
    pub(super) fn send_to_primaries(&mut self, arguments: &[&str]) -> Result<(), String> {
        self.send(true, arguments).into_iter().collect()
    }

    /// Like [`ActivePassiveRegion::send_to_primaries`], for the replicas. Prints failures, because primaries pass their state on.
    pub(super) fn send_to_replicas(&mut self, arguments: &[&str], print: &mut dyn FnMut(String)) {
        let failures = self.send(false, arguments).into_iter().filter_map(Result::err);
        failures.for_each(|failure| print(format!("warning: {failure}")));
    }

    fn send(&mut self, to_primaries: bool, arguments: &[&str]) -> Vec<Result<(), String>> {
        let servers = self.servers.iter_mut().filter(|one| one.report.is_primary == to_primaries);
        thread::map("survey", PARALLEL_MAX, servers, |server| {
            let verb = arguments.first().copied().unwrap_or_default();
            server.report = call(&mut server.client, arguments)
                .map_err(|cause| format!("STANDBY {verb} failed on {}: {cause}", server.address))?;
            Ok(())
        })
    }

    /// Prints the servers that have not replied.
    pub(super) fn warn(&self, print: &mut dyn FnMut(String)) {
        for (address, cause) in &self.unreachable {
            print(format!("warning: cannot query {address}: {cause}"));
        }
    }
}

/// Returns the primary that `address` reports, if the user has given that address and it is a sentinel.
fn sentinel_primary(endpoint: &Endpoint, address: &HostPort, cause: &str) -> Option<HostPort> {
    let has_replied = ["not a Redoubt", "NOAUTH", "WRONGPASS"].iter().any(|it| cause.contains(it));
    let may_be_sentinel = endpoint.addresses.contains(address) && has_replied;
    let group = may_be_sentinel.then(|| Group::find(&endpoint.config, address, None))?.ok()?;
    Some(group.primary).filter(|primary| primary != address)
}
