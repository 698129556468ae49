//! Running servers as the target of a restore: the primary of a group, or the primaries of a cluster with any number of
//! shards. Replicas receive the data through replication.
//!
//! Keys are written with ordinary commands, so clients see them as they arrive and the servers may run Redis. After a
//! failure, the keys written so far remain and are overwritten by the next attempt. The commands carry [`marks`].

mod dry_run;
mod flush;
mod indexes;

pub(crate) use dry_run::DryRun;

use crate::key_filter::KeyFilter;
use crate::maps::RestorePart;
use crate::scratch::{Key, ScratchServer};
use crate::{marks, output};
use base::thread::{map, try_map};
use base::{HostPort, Millis, clock};
use client::rules::{self, NodeRules};
use client::slots::has_moved;
use client::{
    Client, ClientError, ConnectionConfig, Group, PARALLEL_MAX, QueryError, info, member,
};
use keyspace::{SLOT_COUNT, Slot};
use placement::Rules;
use resp::Value;
use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

/// How long a server may take to reply.
const REPLY_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a slot migration may take.
const MOVE_MS_MAX: u64 = 60_000;
/// The interval between two retries during a slot migration.
const POLL_PERIOD: Duration = Duration::from_millis(200);

/// The RDB type of a module's value.
const MODULE_TYPE: u8 = 7;
/// The time to live of a probe's key, in case this process does not get to delete it.
const PROBE_TTL_MS: &[u8] = b"10000";

/// The primaries of a group or cluster.
pub(crate) struct Servers {
    connector: ConnectionConfig,
    from: HostPort,
    primaries: Vec<Primary>,
    /// For each slot, the index of its owner in `primaries`. Empty outside a cluster.
    owners: Vec<usize>,
    /// The placement rules of the cluster.
    rules: Rules,
    /// The address of the node, if `from` is that of its endpoint.
    endpoint_node: Option<HostPort>,
    db: u32,
    /// The keys to restore.
    pub(crate) filter: KeyFilter,
    /// The search definitions that have been sent. Every shard of a cluster has a copy of them.
    sent_definitions: BTreeSet<indexes::Definition>,
    /// The function libraries that were last sent. The shards of a cluster usually have the same.
    sent_functions: Option<Vec<u8>>,
}

struct Primary {
    address: HostPort,
    client: Client,
}

impl Primary {
    /// Runs a command, and fails if the server replies with an error.
    fn call(&mut self, arguments: &[&[u8]]) -> Result<Value, String> {
        let reply = self.client.call(arguments).map_err(|error| self.lost(&error))?;
        reply.as_error().map_or(Ok(()), |text| Err(self.refused(arguments[0], &text)))?;
        Ok(reply)
    }

    fn execute(&mut self, arguments: &[&[u8]]) -> Result<(), String> {
        self.call(arguments).map(drop)
    }

    fn lost(&self, error: &ClientError) -> String {
        format!("{}: {error}", self.address)
    }

    fn refused_key(&self, key: &[u8], text: &str) -> String {
        format!("{} rejects the value of the key \"{}\": {text}", self.address, key.escape_ascii())
    }

    fn refused(&self, what: &[u8], text: &str) -> String {
        format!("{} rejected {}: {text}", self.address, what.to_ascii_uppercase().escape_ascii())
    }
}

impl Servers {
    /// Connects to the primaries of the group or cluster that `from` belongs to. `from` may be a sentinel.
    ///
    /// # Errors
    /// Returns an error if a server is unreachable or a slot has no owner.
    pub(crate) fn find(connector: ConnectionConfig, from: HostPort) -> Result<Servers, String> {
        let mut endpoint_node = None;
        let (addresses, owners) = match connector.query(&from, &["CLUSTER", "NODES"]) {
            Ok(nodes) => slot_owners(&nodes.as_text().unwrap_or_default(), &from)?,
            // The server is not a cluster node, or it is a sentinel.
            Err(_) => match Group::find(&connector, &from, None) {
                // An endpoint forwards each key to its shard.
                Err(QueryError::Endpoint(_, node)) => {
                    endpoint_node = Some(node);
                    (vec![from.clone()], Vec::new())
                }
                group => (vec![group?.primary], Vec::new()),
            },
        };
        let connect = |address: HostPort| {
            let client = connector.connect(&address, REPLY_TIMEOUT);
            let client = client.map_err(|error| format!("{address}: {error}"))?;
            Ok(Primary { address, client })
        };
        let primaries = try_map::<_, _, String>("restore", PARALLEL_MAX, addresses, connect)?;
        // With the wrong rules, the servers would redirect the keys, so a user without INFO loses none.
        let section = connector.query(&from, &["INFO", "cluster"]).unwrap_or(Value::Null);
        let rules = NodeRules::parse(&section.as_text().unwrap_or_default())?.current;
        let filter = KeyFilter::default();
        let sent_definitions = BTreeSet::new();
        Ok(Servers {
            connector,
            from,
            primaries,
            owners,
            rules,
            endpoint_node,
            db: 0,
            filter,
            sent_definitions,
            sent_functions: None,
        })
    }

    /// Returns the addresses of the primaries, separated by commas.
    pub(crate) fn names(&self) -> String {
        let names = self.primaries.iter().map(|primary| primary.address.to_string());
        names.collect::<Vec<_>>().join(", ")
    }

    fn execute(&mut self, arguments: &[&[u8]]) -> Result<(), String> {
        self.each(|primary| primary.execute(arguments)).map(drop)
    }

    /// Runs `task` on all primaries in parallel, and returns the results or the first error.
    fn each<T: Send>(
        &mut self,
        task: impl Fn(&mut Primary) -> Result<T, String> + Sync,
    ) -> Result<Vec<T>, String> {
        try_map("restore", PARALLEL_MAX, &mut self.primaries, task)
    }

    /// The total number of keys that the primaries have evicted. A user without INFO sees none.
    pub(crate) fn evicted_keys(&mut self) -> Result<u64, String> {
        let evicted = |primary: &mut Primary| {
            let reply =
                primary.client.call(&["INFO", "stats"]).map_err(|error| primary.lost(&error))?;
            Ok(info::number(&reply.as_text().unwrap_or_default(), "evicted_keys")
                .unwrap_or(0)
                .unsigned_abs())
        };
        Ok(self.each(evicted)?.into_iter().sum())
    }

    /// Checks that the servers accept every database and every kind of value in `scratch`, by restoring one value of each
    /// kind under a temporary name.
    pub(crate) fn probe(
        &mut self,
        scratch: &mut ScratchServer,
        part: Option<&RestorePart>,
    ) -> Result<(), String> {
        let mut probed = BTreeSet::new();
        self.scan(scratch, part, |servers, scratch, keys| {
            scratch.dump(keys, |key, payload, _| {
                // The first byte is the type. For a module's type, the 9 bytes after it identify the module.
                let kind = payload
                    .get(..if payload.first() == Some(&MODULE_TYPE) { 10 } else { 1 })
                    .unwrap_or_default();
                if !probed.insert(kind.to_vec()) {
                    return Ok(());
                }
                let name = [&key[..], marks::PROBE_SUFFIX].concat();
                let owner = servers.owner(&name);
                let primary = &mut servers.primaries[owner];
                // An interrupted restore may have left its probe.
                let request = [&b"RESTORE"[..], &name, PROBE_TTL_MS, payload, b"REPLACE"];
                let reply = primary.client.call(&request);
                match reply.map_err(|error| primary.lost(&error))?.as_error() {
                    None => primary.execute(&[b"DEL", &name]),
                    // The flush will free memory.
                    Some(text) if text.starts_with("OOM") || has_moved(text.as_bytes()) => Ok(()),
                    Some(text) => Err(primary.refused_key(&key, &text)),
                }
            })
        })
    }

    /// Fails if the servers would have to adopt `rules`, but are reached through an endpoint, which cannot change them.
    pub(crate) fn check_rules(&self, rules: &Rules) -> Result<(), String> {
        match &self.endpoint_node {
            Some(node)
                if !rules.is_empty() && *rules != self.rules && !self.filter.is_selective() =>
            {
                Err(format!(
                    "cannot restore the placement rules of the backup through the endpoint {}; use the port of a node, such as {node}",
                    self.from
                ))
            }
            _ => Ok(()),
        }
    }

    /// Gives `rules`, those of the backup, to a cluster that has none. Otherwise it warns if they differ, because the keys of an
    /// application may then be in several slots.
    pub(crate) fn adopt_rules(&mut self, rules: &Rules) {
        if self.owners.is_empty() || rules.is_empty() || *rules == self.rules {
            return;
        }
        let primaries: Vec<_> = self.primaries.iter().map(|one| one.address.clone()).collect();
        let query = |node: &HostPort, request: &[&str]| {
            let client = self.connector.connect(node, REPLY_TIMEOUT);
            let client = client.map_err(|error| format!("{node}: {error}"))?;
            let request: Vec<&[u8]> = request.iter().map(|word| word.as_bytes()).collect();
            let reply = Primary { address: node.clone(), client }.call(&request)?;
            Ok(reply.as_text().unwrap_or_default().into_owned())
        };
        let result = if self.rules.is_empty() && !self.filter.is_selective() {
            rules::change(&primaries, rules, query)
        } else {
            Err(format!("it has {}", self.rules.quoted()))
        };
        match result {
            Ok(()) => {
                output::print(&format!("Restored the placement rules: {rules}\n"));
                self.rules = rules.clone();
            }
            Err(cause) => output::warn(&format!(
                "The cluster does not get the placement rules of the backup, {}: {cause}. All keys are restored, but commands \
                 with several keys may fail with CROSSSLOT",
                rules.quoted()
            )),
        }
    }

    /// Marks the end of the restore in the replication stream. `scratch` is the last source.
    pub(crate) fn finish(&mut self, scratch: ScratchServer) {
        // A selective restore does not complete an interrupted one.
        if self.filter.is_selective() {
            return;
        }
        // The data is complete even if a full server rejects the mark. A later restore then requires `--to`.
        let Ok(payload) = scratch.into_empty_functions() else { return };
        let request = [marks::FUNCTION, b"RESTORE", &payload, marks::END_POLICY];
        map("restore", PARALLEL_MAX, &mut self.primaries, |primary| primary.execute(&request));
    }

    /// Writes the keys and libraries of `scratch`, replacing those of the same names, creates its search indexes, and returns
    /// the number of keys. Of a cluster's shard it writes only `part`, and with a selective filter only the selected keys.
    pub(crate) fn fill(
        &mut self,
        scratch: &mut ScratchServer,
        part: Option<&RestorePart>,
    ) -> Result<usize, String> {
        let only_absent = part.is_some_and(|part| part.only_absent);
        if !only_absent && !self.filter.is_selective() {
            let functions = scratch.functions()?;
            if self.sent_functions.as_ref() != Some(&functions) {
                self.execute(&[marks::FUNCTION, b"RESTORE", &functions, b"REPLACE"])?;
                self.sent_functions = Some(functions);
            }
            // An index with SKIPINITIALSCAN covers only the keys that are written after it.
            self.create_indexes(scratch)?;
        }
        let mut count = 0;
        self.scan(scratch, part, |servers, scratch, keys| {
            servers.retry_moved(keys, |servers, keys| {
                let (written, moving) = servers.write(scratch, keys, only_absent)?;
                count += written;
                Ok(moving)
            })
        })?;
        Ok(count)
    }

    /// Visits the selected keys of `part` in batches, with their database selected on the servers.
    fn scan(
        &mut self,
        scratch: &mut ScratchServer,
        part: Option<&RestorePart>,
        mut visit: impl FnMut(&mut Servers, &mut ScratchServer, Vec<Key>) -> Result<(), String>,
    ) -> Result<(), String> {
        scratch.scan(|scratch, db, mut keys| {
            // A shard stages the keys of slots that it is importing in databases of their own.
            let db = db.checked_sub(scratch.first_stage).filter(|_| part.is_some()).unwrap_or(db);
            keys.retain(|key| {
                part.is_none_or(|part| part.rules.slot_among(&part.slots, key).is_some())
            });
            if let Some(transit) = part.and_then(|part| part.transit.as_ref()) {
                keys.retain(|key| !transit.is_deleted(db, key));
            }
            self.filter.apply(db, &mut keys);
            if keys.is_empty() {
                return Ok(());
            }
            if db != self.db {
                self.select(db)?;
            }
            visit(self, scratch, keys)
        })
    }

    /// The index of the primary that serves `key`.
    fn owner(&self, key: &[u8]) -> usize {
        self.owners.get(usize::from(Slot::under(&self.rules, key).0)).copied().unwrap_or(0)
    }

    fn select(&mut self, db: u32) -> Result<(), String> {
        self.db = db;
        let selected = self.execute(&[b"SELECT", db.to_string().as_bytes()]);
        selected.map_err(|error| format!("cannot restore database {db}: {error}"))
    }

    /// Calls `send` with `keys`, and again with the keys in migrating slots that it returns, until the migration ends.
    fn retry_moved(
        &mut self,
        keys: Vec<Key>,
        mut send: impl FnMut(&mut Servers, Vec<Key>) -> Result<Vec<Key>, String>,
    ) -> Result<(), String> {
        let started = clock::monotonic();
        let mut left = send(self, keys)?;
        while !left.is_empty() {
            if clock::monotonic().since(started) > Millis(MOVE_MS_MAX) {
                return Err("Timed out waiting for slot migrations to finish".to_owned());
            }
            thread::sleep(POLL_PERIOD);
            // The old connections are closed first, so that each primary needs one descriptor.
            self.primaries.clear();
            self.sent_functions = None;
            Servers { primaries: self.primaries, owners: self.owners, rules: self.rules, .. } =
                Servers::find(self.connector.clone(), self.from.clone())?;
            self.select(self.db)?;
            left = send(self, left)?;
        }
        Ok(())
    }

    /// Writes `keys`. Returns the number of keys written, and the keys whose slot is migrating.
    fn write(
        &mut self,
        scratch: &mut ScratchServer,
        keys: Vec<Key>,
        only_absent: bool,
    ) -> Result<(usize, Vec<Key>), String> {
        let mut sent = vec![Vec::new(); self.primaries.len()];
        scratch.dump(keys, |key, payload, until| {
            let owner = self.owner(&key);
            let primary = &mut self.primaries[owner];
            let until = until.to_string();
            let arguments: [&[u8]; 6] =
                [marks::RESTORE, &key, until.as_bytes(), payload, b"ABSTTL", b"REPLACE"];
            let arguments = arguments.get(..if only_absent { 5 } else { 6 }).unwrap_or_default();
            primary.client.send(arguments).map_err(|error| primary.lost(&error))?;
            sent[owner].push(key);
            Ok(())
        })?;
        for primary in &mut self.primaries {
            primary.client.flush().map_err(|error| primary.lost(&error))?;
        }
        let mut count = 0;
        let mut moving = Vec::new();
        for (primary, keys) in self.primaries.iter_mut().zip(sent) {
            for key in keys {
                let reply = primary.client.receive().map_err(|error| primary.lost(&error))?;
                match reply.as_error() {
                    None => count += 1,
                    Some(text) if only_absent && text.starts_with("BUSYKEY") => {}
                    Some(text) if has_moved(text.as_bytes()) => {
                        moving.push(key);
                    }
                    Some(text) => return Err(primary.refused_key(&key, &text)),
                }
            }
        }
        Ok((count, moving))
    }
}

/// Parses the CLUSTER NODES reply of `from`. Returns the primaries with slots, and the index of each slot's owner among
/// them.
fn slot_owners(nodes: &str, from: &HostPort) -> Result<(Vec<HostPort>, Vec<usize>), String> {
    let members = member::read(nodes)
        .ok_or_else(|| format!("{from} sent an invalid reply to CLUSTER NODES"))?;
    let mut addresses = Vec::new();
    let mut owners = vec![None; usize::from(SLOT_COUNT)];
    for member in members.iter().filter(|member| !member.slots.is_empty()) {
        for slot in member.slots.iter() {
            if let Some(owner) = owners.get_mut(usize::from(slot)) {
                *owner = Some(addresses.len());
            }
        }
        // A node that has not met another node does not report its own address.
        let host = if member.host.is_empty() { &from.host } else { &member.host };
        addresses.push(HostPort::new(host.as_str(), member.port));
    }
    match owners.iter().position(Option::is_none) {
        Some(slot) => Err(format!("no node in the cluster serves slot {slot}")),
        None => Ok((addresses, owners.into_iter().flatten().collect())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_slot_of_a_cluster_has_its_primary() {
        let line =
            |at: &str, slots| format!("{} {at} master - 0 0 1 connected {slots}\n", "a".repeat(40));
        let complete =
            line(":7@8", "0-5000 5002-16383") + &line("b:9@10", "5001") + &line("c:1@2", "");
        let from = HostPort::new("::1", 7);
        let (addresses, owners) = slot_owners(&complete, &from).unwrap();
        assert_eq!(addresses, [HostPort::new("::1", 7), HostPort::new("b", 9)]);
        assert_eq!((owners.len(), owners[5000], owners[5001]), (16384, 0, 1));
        let error = slot_owners(&line("a:7@8", "0-5000 5002-16383"), &from).unwrap_err();
        assert!(error.ends_with("slot 5001"), "{error}");
    }
}
