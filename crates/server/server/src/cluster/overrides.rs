//! Fetches the [overrides](engine::overrides) of other nodes when their heartbeats announce another digest.

use super::shared::Shared;
use base::thread::{self, OnPanic};
use base::{HostPort, Millis};
use engine::overrides::{self, Item, Override};
use engine::pipeline::InternalClient;
use keyspace::DbId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::JoinHandle;

/// The interval at which the digests are compared. A restarted primary serves no keys for its first 2 s.
const INTERVAL: Millis = Millis(200);
/// The interval after a failure.
const RETRY_INTERVAL: Millis = Millis(5_000);

/// The bus thread's part. A short-lived thread does the work.
#[derive(Default)]
pub(super) struct OverrideFetcher {
    /// The digest that each node had when its overrides were last fetched.
    fetched: BTreeMap<HostPort, u64>,
    /// The time at which each node that has failed is queried again.
    retry_at: BTreeMap<HostPort, Millis>,
    /// The node that is being queried, its digest, and the thread, which returns whether it has succeeded.
    running: Option<(HostPort, u64, JoinHandle<bool>)>,
    next_check: Millis,
    client: Arc<InternalClient>,
}

impl OverrideFetcher {
    pub(super) fn poll(&mut self, shared: &Arc<Shared>, now: Millis) {
        if let Some((address, digest, thread)) = self.running.take_if(|(.., one)| one.is_finished())
        {
            if thread.join().unwrap_or(false) {
                self.fetched.insert(address, digest);
            } else {
                self.retry_at.insert(address, now + RETRY_INTERVAL);
            }
        }
        if self.running.is_some() || now < self.next_check {
            return;
        }
        self.next_check = now + INTERVAL;
        let others: BTreeMap<HostPort, u64> =
            shared.machine.lock().other_overrides().into_iter().collect();
        self.fetched.retain(|address, digest| others.get(address) == Some(digest));
        self.retry_at.retain(|_, at| now < *at);
        let is_due = |address: &HostPort| {
            !self.fetched.contains_key(address) && !self.retry_at.contains_key(address)
        };
        let Some((address, digest)) = others.into_iter().find(|(address, _)| is_due(address))
        else {
            return;
        };
        let shared = Arc::clone(shared);
        let client = Arc::clone(&self.client);
        let from = address.clone();
        let body = move || {
            let result = shared.fetch_overrides(&client, &from);
            if let Err(cause) = &result {
                tracing::warn!(
                    "Cannot take the settings and users that were changed through the endpoint from node {from}: {cause}"
                );
            }
            result.is_ok()
        };
        // After a failure, the next check tries again.
        let thread = thread::spawn("overrides", OnPanic::ExitProcess, body).ok();
        self.running = thread.map(|thread| (address, digest, thread));
    }
}

impl Shared {
    /// Records a change that a client of the endpoint has made on this node.
    pub(super) fn record_override(&self, item: Item, before: Option<Vec<u8>>) {
        let after = item.value(&self.node);
        self.change_overrides(|overrides| overrides.record(item, before, after));
    }

    fn change_overrides(&self, change: impl FnOnce(&mut overrides::Overrides)) {
        // This lock keeps the announced digests in the order of the changes.
        let mut machine = self.machine.lock();
        let mut overrides = self.overrides.lock();
        change(&mut overrides);
        let digest = overrides.digest();
        drop(overrides);
        machine.announce_overrides(digest);
    }

    /// Returns the reply to CLUSTER OVERRIDES.
    pub(super) fn show_overrides(&self) -> resp::Value {
        let all = self.overrides.lock().to_vec();
        overrides::encode(&self.node, all)
    }

    /// Takes the overrides of the node at `address`. Returns the first failure, after it has tried all.
    fn fetch_overrides(&self, client: &InternalClient, address: &HostPort) -> Result<(), String> {
        let reply = self
            .call_node(address, &["CLUSTER", "OVERRIDES"])
            .map_err(|error| error.to_string())?;
        if let Some(error) = reply.as_error() {
            return Err(format!(
                "{error}. Check masterauth, and grant +cluster|overrides to masteruser"
            ));
        }
        let all = overrides::decode(&reply).ok_or("the reply is malformed")?;
        let results =
            all.into_iter().map(|(item, change)| self.take_override(client, item, change));
        results.fold(Ok(()), Result::and)
    }

    fn take_override(
        &self,
        client: &InternalClient,
        item: Item,
        change: Override,
    ) -> Result<(), String> {
        if !self.overrides.lock().is_newer(&item, &change) {
            return Ok(());
        }
        let value = item.value(&self.node);
        if change.replaces(&value) && !change.is_in_effect(&value) {
            let reply = client.call(&self.node, DbId::ZERO, &item.command(&change));
            let reply = reply.ok_or_else(|| format!("{item} cannot be changed now"))?;
            if let Some(error) = reply.as_error() {
                return Err(format!("{item}: {error}"));
            }
            tracing::info!(
                "Changed {item}, as a client of the endpoint has done on the other nodes"
            );
        } else if !change.is_in_effect(&value) {
            tracing::warn!(
                "This node retains its own value of {item}, which was changed through the endpoint on the others"
            );
        }
        self.change_overrides(|overrides| overrides.insert(item, change));
        Ok(())
    }
}
