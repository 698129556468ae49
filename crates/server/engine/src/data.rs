//! The dataset of a node: its keys, the data other than keys, and the state of loading and failure.

pub mod access;
pub(crate) mod aux_data;
pub mod expiry;
pub(crate) mod fail;
pub mod failure;
pub mod image;
pub mod key_location;
pub mod links;
pub mod loading;
pub mod migration;
pub(crate) mod own_keys;
pub mod recovery;
pub mod reservations;
pub mod slots;
pub mod survey;

use crate::extension_state::{Extensions, Modules};
use base::lock::{Mutex, Rank};
use failure::Failure;
use keyspace::{DbKind, Keyspace};
use loading::Loading;
use own_keys::OwnKeys;
use rdb::ModuleData;
use reservations::Reservations;
use slots::Slots;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The dataset.
#[derive(Debug)]
pub struct Data {
    keyspace: Keyspace,
    slots: Slots,
    extensions: Extensions,
    reservations: Reservations,
    loading: Loading,
    failure: Failure,
    own_keys: OwnKeys,
    /// Auxiliary data of unavailable modules, as loaded with the dataset.
    unknown_modules: Mutex<Arc<Vec<ModuleData>>>,
    /// Writers add to it inside their request batches, so the exclusive keyspace lock orders the `Relaxed` accesses.
    changes: AtomicU64,
    survey: survey::Survey,
}

impl Data {
    /// Creates an empty dataset that `threads` threads can access, and starts the extensions.
    pub(crate) fn new(threads: usize, modules: Modules) -> Data {
        let keyspace = Keyspace::new(threads);
        Data {
            extensions: Extensions::start(modules, &keyspace),
            keyspace,
            slots: Slots::default(),
            reservations: Reservations::default(),
            loading: Loading::default(),
            failure: Failure::none(),
            own_keys: OwnKeys::default(),
            unknown_modules: Mutex::new(Rank::Leaf, Arc::default()),
            changes: AtomicU64::new(0),
            survey: survey::Survey::default(),
        }
    }

    /// Returns the number of changes since startup. It is exact under the exclusive keyspace lock.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Relaxed)
    }

    /// Counts changes towards the save rules.
    #[inline]
    pub fn add_changes(&self, count: u64) {
        self.changes.fetch_add(count, Ordering::Relaxed);
    }

    /// Returns the number of keys in all but the internal databases. The caller must not hold a shard lock.
    pub fn key_count(&self) -> usize {
        let census = self.keyspace.census();
        let dbs =
            census.all_dbs().filter(|(db, _)| matches!(db.kind(), DbKind::Client | DbKind::Staged));
        dbs.map(|(_, counts)| counts.keys).sum()
    }

    /// Returns the keys.
    #[inline]
    pub fn keyspace(&self) -> &Keyspace {
        &self.keyspace
    }

    /// Returns the slots that this node serves, in cluster mode.
    #[inline]
    pub fn slots(&self) -> &Slots {
        &self.slots
    }

    /// Returns the extensions and their states.
    #[inline]
    pub fn extensions(&self) -> &Extensions {
        &self.extensions
    }

    /// Returns the shards and keys that are temporarily reserved.
    #[inline]
    pub fn reservations(&self) -> &Reservations {
        &self.reservations
    }

    /// Returns the state of the load at startup.
    #[inline]
    pub fn loading(&self) -> &Loading {
        &self.loading
    }

    /// Returns whether and why the dataset may be inconsistent.
    #[inline]
    pub fn failure(&self) -> &Failure {
        &self.failure
    }

    #[inline]
    pub(crate) fn own_keys(&self) -> &OwnKeys {
        &self.own_keys
    }

    /// Returns whether the dataset is being loaded from disk.
    #[inline]
    pub fn is_loading(&self) -> bool {
        self.loading.is_active()
    }
}
