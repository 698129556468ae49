//! The client registry behind `CLIENT LIST`, `CLIENT KILL` and `maxmemory-clients`.

use super::totals::ClientTotals;
use super::{Class, ClientFlag, ClientInfo, Origin};
use crate::telemetry::counter::Counter;
use base::lock::{Mutex, Rank};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// All connections.
#[derive(Debug)]
pub struct Clients {
    by_id: Mutex<BTreeMap<u64, Arc<ClientInfo>>>,
    next_id: AtomicU64,
    count: AtomicUsize,
    totals: Arc<ClientTotals>,
    /// Total memory usage of all connections, in bytes.
    memory: AtomicUsize,
    /// Total connections accepted.
    pub accepted: Counter,
    /// Connections rejected because of `maxclients`.
    pub rejected: Counter,
    /// Connections evicted because total client memory exceeded its limit.
    pub evicted: Counter,
}

impl Default for Clients {
    fn default() -> Clients {
        Clients {
            by_id: Mutex::new(Rank::Clients, BTreeMap::new()),
            next_id: AtomicU64::new(1),
            count: AtomicUsize::new(0),
            totals: Arc::default(),
            memory: AtomicUsize::new(0),
            accepted: Counter::default(),
            rejected: Counter::default(),
            evicted: Counter::default(),
        }
    }
}

impl Clients {
    /// Registers a connection. It must authenticate unless it is the link to the primary.
    pub fn add(&self, origin: Origin) -> Arc<ClientInfo> {
        let id = origin.id_offset + self.next_id.fetch_add(1, Ordering::Relaxed);
        let info = Arc::new(ClientInfo::new(id, origin, Arc::clone(&self.totals)));
        info.update_totals();
        self.by_id.lock().insert(info.id, Arc::clone(&info));
        self.count.fetch_add(1, Ordering::Relaxed);
        self.accepted.add(u64::from(!info.primary));
        info
    }

    /// Updates the memory usage of a connection.
    pub fn set_memory(&self, client: &ClientInfo, bytes: usize) {
        // An evicted client still reports until its event loop closes it, and others must not be evicted for that memory.
        let bytes = if client.is_closing() { 0 } else { bytes };
        let before = client.memory.swap(bytes, Ordering::Relaxed);
        if before != bytes {
            self.memory.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
        }
    }

    /// Returns the total memory usage of all connections, in bytes.
    pub fn memory(&self) -> usize {
        self.memory.load(Ordering::Relaxed)
    }

    /// Evicts connections, largest first, until the rest use at most `limit` bytes. Their event loops must close them.
    /// Replication links are exempt. So are the `CLIENT NO-EVICT` connections, while they use at most `exempt_limit` bytes together.
    pub fn evict(&self, limit: usize, exempt_limit: usize) -> Vec<Arc<ClientInfo>> {
        // Only one thread may evict at a time; otherwise each would evict the full amount.
        let mut by_id = self.by_id.lock();
        let mut all: Vec<Arc<ClientInfo>> = by_id.values().cloned().collect();
        all.retain(|client| {
            !client.is_closing() && matches!(client.class(), Class::Normal | Class::PubSub)
        });
        let exempt = all.iter().filter(|client| client.has(ClientFlag::NoEvict));
        if exempt.map(|client| client.memory.load(Ordering::Relaxed)).sum::<usize>() <= exempt_limit
        {
            all.retain(|client| !client.has(ClientFlag::NoEvict));
        }
        all.sort_by_key(|client| std::cmp::Reverse(client.memory.load(Ordering::Relaxed)));
        let mut evicted = Vec::new();
        for client in all {
            if self.memory() <= limit {
                break;
            }
            // First, so that the later reports of its event loop count as 0.
            client.mark_closing();
            self.set_memory(&client, 0);
            by_id.remove(&client.id);
            client.leave_totals();
            self.count.fetch_sub(1, Ordering::Relaxed);
            self.evicted.add(1);
            evicted.push(client);
        }
        evicted
    }

    /// Unregisters a connection that its event loop is about to close, which hides it from other clients.
    pub fn unregister(&self, client: &ClientInfo) {
        client.mark_closing();
        self.set_memory(client, 0);
        self.remove(client.id);
    }

    /// Removes a connection from the registry.
    pub fn remove(&self, id: u64) {
        if let Some(client) = self.by_id.lock().remove(&id) {
            client.leave_totals();
            self.count.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Returns the connection with the given ID.
    pub fn get(&self, id: u64) -> Option<Arc<ClientInfo>> {
        self.by_id.lock().get(&id).cloned()
    }

    /// Returns all connections, sorted by ID.
    pub fn all(&self) -> Vec<Arc<ClientInfo>> {
        self.by_id.lock().values().cloned().collect()
    }

    /// Returns the totals over all connections.
    pub fn totals(&self) -> &ClientTotals {
        &self.totals
    }

    /// Returns the number of connections.
    pub fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    pub(crate) fn reset_stats(&self) {
        [&self.accepted, &self.rejected, &self.evicted].into_iter().for_each(Counter::reset);
    }
}
