//! Connections to the servers of one side, for everything but keys.

use crate::connection::{Connection, text};
use crate::deployment::{Deployment, Layout, Side};
use crate::effect;
use crate::error::{Error, Result};
use crate::event::Method;
use base::HostPort;
use client::{ConnectionConfig, info, member, replication};
use std::collections::{BTreeMap, BTreeSet};

/// The number of write commands that each primary has run, by its run ID.
pub(crate) type Writes = BTreeMap<String, u64>;

pub(crate) struct Servers {
    pub(crate) side: Side,
    pub(crate) layout: Layout,
    pub(crate) config: ConnectionConfig,
    /// One connection for each shard of `layout`.
    pub(crate) primaries: Vec<Connection>,
    /// The nodes that belong or have belonged to the deployment.
    pub(crate) known: BTreeSet<HostPort>,
}

/// The replicas of a deployment at one moment.
#[derive(Default)]
pub(crate) struct Replicas {
    pub(crate) reachable: Vec<Connection>,
    pub(crate) unreachable: Vec<HostPort>,
}

/// The properties of the primaries that must stay the same for a copy to be complete, by description.
#[derive(Debug, Default)]
pub(crate) struct Fingerprint(BTreeMap<String, String>);

impl Fingerprint {
    /// Fails with a gap if `current` differs.
    pub(crate) fn confirm(&self, current: &Fingerprint) -> Result<()> {
        let mut properties = self.0.keys().chain(current.0.keys());
        let changed = properties.find(|what| self.0.get(*what) != current.0.get(*what));
        changed.map_or(Ok(()), |what| Err(Error::Gap(what.clone())))
    }
}

impl Servers {
    /// Discovers `deployment`, using the nodes in `known` if its seeds have failed, and connects to its primaries.
    pub(crate) fn connect(
        deployment: &Deployment,
        mut known: BTreeSet<HostPort>,
    ) -> Result<Servers> {
        let layout = deployment.discover(&known)?;
        let config = deployment.config.clone();
        let primaries =
            layout.shards.iter().map(|shard| Connection::open(&config, &shard.group.primary));
        let primaries = primaries.collect::<Result<_>>()?;
        known.extend(layout.nodes().chain(deployment.seeds.iter().cloned()));
        Ok(Servers { side: deployment.side, layout, config, primaries, known })
    }

    /// Returns the primary of the first shard. Every layout has one.
    pub(crate) fn first(&mut self) -> &mut Connection {
        &mut self.primaries[0]
    }

    pub(crate) fn keys(&mut self) -> Result<u64> {
        let keys = |primary: &mut Connection| Ok(primary.databases()?.values().sum::<u64>());
        self.primaries.iter_mut().map(keys).sum()
    }

    /// Returns the value of an INFO field on each primary.
    pub(crate) fn field(&mut self, section: &str, name: &str) -> Result<Vec<String>> {
        let field = |primary: &mut Connection| {
            Ok(info::field(&primary.info(section)?, name).unwrap_or_default().to_owned())
        };
        self.primaries.iter_mut().map(field).collect()
    }

    /// Returns the sum of a numeric INFO field over the primaries.
    pub(crate) fn total(&mut self, section: &str, name: &str) -> Result<u64> {
        Ok(self.field(section, name)?.iter().filter_map(|value| value.parse::<u64>().ok()).sum())
    }

    /// Returns the number of calls of each command on the primaries.
    pub(crate) fn calls(&mut self) -> Result<BTreeMap<String, u64>> {
        let mut total = BTreeMap::new();
        for primary in &mut self.primaries {
            for (name, calls) in primary.calls()? {
                *total.entry(name).or_default() += calls;
            }
        }
        Ok(total)
    }

    /// Returns the writes of the primaries that have `INFO commandstats`.
    pub(crate) fn writes(&mut self) -> Result<Writes> {
        let mut writes = Writes::new();
        for (id, primary) in self.field("server", "run_id")?.into_iter().zip(&mut self.primaries) {
            let calls = primary.calls()?;
            let counts = calls.iter().filter(|(name, _)| effect::is_write(name));
            if !calls.is_empty() {
                *writes.entry(id).or_default() += counts.map(|(_, calls)| calls).sum::<u64>();
            }
        }
        Ok(writes)
    }

    /// Returns whether [`Servers::writes`] covers all primaries.
    pub(crate) fn counts_writes(&mut self) -> Result<bool> {
        let calls: Vec<_> =
            self.primaries.iter_mut().map(Connection::calls).collect::<Result<_>>()?;
        Ok(calls.iter().all(|calls| !calls.is_empty()))
    }

    /// Returns the fingerprint. `method` is that of the copy if this is its origin.
    pub(crate) fn fingerprint(&mut self, method: Option<Method>) -> Result<Fingerprint> {
        let mut fingerprint = Fingerprint::default();
        for (primary, shard) in self.primaries.iter_mut().zip(&self.layout.shards) {
            let address = primary.address.clone();
            let mut note =
                |what: &str, value| fingerprint.0.insert(format!("{address} {what}"), value);
            let info = text(&primary.call(&["INFO"])?);
            let field = |name| info::field(&info, name).unwrap_or_default().to_owned();
            if !["master", ""].contains(&info::standard_role(&field("role"))) {
                return Err(Error::Gap(format!("{address} is no longer a primary")));
            }
            note("has a new replication ID", field("master_replid"));
            for (name, calls) in primary.calls()? {
                if effect::is_unreported(&name, method) {
                    note(
                        &format!("has run {name}, which does not report its keys"),
                        calls.to_string(),
                    );
                }
            }
            if self.layout.is_cluster {
                let members = member::read(&text(&primary.call(&["CLUSTER", "NODES"])?));
                let own = members.into_iter().flatten().find(member::Member::is_myself);
                let own = own.filter(|own| own.slots == shard.slots);
                let own = own.filter(|own| own.migrating.is_empty() && own.importing.is_empty());
                let own = own.ok_or_else(|| Error::Gap(format!("{address} is resharding")))?;
                note("has a new configuration epoch", own.epoch.to_string());
                if field("cluster_placement_rules") != self.layout.rules.as_str() {
                    return Err(Error::Gap(format!("{address} has changed its placement rules")));
                }
            }
        }
        Ok(fingerprint)
    }

    /// Connects to the replicas.
    ///
    /// # Errors
    /// Returns a gap if a predecessor or successor of a primary accepts writes too, as during a Sentinel failover.
    pub(crate) fn replicas(&mut self) -> Result<Replicas> {
        let mut histories = Vec::new();
        let mut previous = Vec::new();
        let mut listed: BTreeSet<HostPort> = self.layout.nodes().collect();
        for primary in &mut self.primaries {
            let text = primary.info("replication")?;
            histories.extend(info::field(&text, "master_replid").map(str::to_owned));
            previous.extend(info::field(&text, "master_replid2").map(str::to_owned));
            listed.extend(replication::replicas(&text).map(|row| row.address));
        }
        self.known.extend(listed.iter().cloned());
        let mut replicas = Replicas::default();
        let is_primary = |address| self.primaries.iter().any(|primary| primary.address == address);
        for address in self.known.iter().filter(|&address| !is_primary(address.clone())) {
            let reached = Connection::probe(&self.config, address);
            let Ok((text, connection)) = reached else {
                replicas.unreachable.extend(listed.get(address).cloned());
                continue;
            };
            let is_among =
                |ids: &[String], name| ids.iter().any(|id| info::field(&text, name) == Some(id));
            match info::field(&text, "role") {
                Some("master")
                    if is_among(&histories, "master_replid2")
                        || is_among(&previous, "master_replid") =>
                {
                    return Err(second_primary(address));
                }
                Some("slave")
                    if is_among(&histories, "master_replid") || listed.contains(address) =>
                {
                    replicas.reachable.push(connection);
                }
                _ => {}
            }
        }
        Ok(replicas)
    }

    /// Iterates over the primaries and `replicas`.
    pub(crate) fn nodes<'a>(
        &'a mut self,
        replicas: &'a mut Replicas,
    ) -> impl Iterator<Item = &'a mut Connection> {
        self.primaries.iter_mut().chain(&mut replicas.reachable)
    }
}

impl Replicas {
    /// Fails with a gap if one has been promoted.
    pub(crate) fn confirm_roles(&mut self) -> Result<()> {
        for replica in &mut self.reachable {
            if info::field(&replica.info("replication")?, "role") != Some("slave") {
                return Err(second_primary(&replica.address));
            }
        }
        Ok(())
    }
}

fn second_primary(address: &HostPort) -> Error {
    Error::Gap(format!(
        "{address} is a second primary; wait until the failover is complete, or stop the one that is outdated"
    ))
}
