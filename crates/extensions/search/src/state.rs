//! The state of search in a node: the catalog, and the indexes that implement it.

use crate::arguments::Bytes;
use crate::catalog::{Catalog, Definitions, IndexName};
use crate::clock::Thread;
use crate::cluster::Coordinator;
use crate::cursors::Cursors;
use crate::index::router::Router;
use crate::index::{Backfill, Index, maintenance};
use crate::workers::Workers;
use crate::{indexer, snapshot};
use ahash::AHashMap;
use base::lock::{Mutex, Rank};
use engine::definitions::source::DefinitionSource;
use engine::{CommandError, Context, ExtensionAux, ExtensionState, Node};
use keyspace::{DbId, KeyObserver, Keyspace};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Once, OnceLock, Weak};

/// The indexes of a node. A change of the catalog replaces this value.
#[derive(Default)]
pub(crate) struct Indexes {
    pub(crate) all: BTreeMap<IndexName, Arc<Index>>,
    /// The indexes of all databases with each name or alias.
    by_name: AHashMap<Bytes, Vec<Arc<Index>>>,
    router: Option<Arc<dyn KeyObserver>>,
}

pub(crate) struct State {
    /// It changes only under exclusive access to the keyspace.
    pub(crate) catalog: Mutex<Catalog>,
    /// The number of changes of the catalog.
    pub(crate) revision: AtomicU64,
    indexes: Mutex<Arc<Indexes>>,
    pub(crate) cursors: Arc<Cursors>,
    pub(crate) workers: Workers,
    pub(crate) coordinator: Coordinator,
    pub(crate) timeouts: AtomicUsize,
    pub(crate) incomplete_results: AtomicUsize,
    /// The node, once it serves clients. Only then does it have background threads.
    server: OnceLock<Weak<Node>>,
    indexer: Once,
}

impl Default for State {
    fn default() -> State {
        State {
            catalog: Mutex::new(Rank::Leaf, Catalog::default()),
            revision: AtomicU64::new(0),
            indexes: Mutex::new(Rank::Leaf, Arc::default()),
            cursors: Arc::default(),
            workers: Workers::default(),
            coordinator: Coordinator::default(),
            timeouts: AtomicUsize::new(0),
            incomplete_results: AtomicUsize::new(0),
            server: OnceLock::new(),
            indexer: Once::new(),
        }
    }
}

/// Builds the loaded indexes, so that the first query is complete, and enables the background threads.
pub(crate) fn serve(node: &Arc<Node>) {
    let Ok(state) = State::of(node) else { return };
    maintenance::build(node, &state.indexes().all.values().collect::<Vec<_>>());
    state.server.get_or_init(|| Arc::downgrade(node));
    state.start_threads();
}

impl State {
    pub(crate) fn of(node: &Node) -> Result<&State, CommandError> {
        node.data().extensions().state().ok_or(CommandError::Internal)
    }

    /// Returns the node, once it serves clients.
    pub(crate) fn server(&self) -> Option<Arc<Node>> {
        self.server.get().and_then(Weak::upgrade)
    }

    pub(crate) fn indexes(&self) -> Arc<Indexes> {
        Arc::clone(&self.indexes.lock())
    }

    /// Looks up an index by its name or by an alias.
    pub(crate) fn index(&self, db: DbId, name: &[u8]) -> Option<Arc<Index>> {
        self.indexes.lock().by_name.get(name)?.iter().find(|index| index.db == db).cloned()
    }

    pub(crate) fn dictionary(&self, name: &[u8]) -> Option<Arc<BTreeSet<Bytes>>> {
        self.catalog.lock().dictionaries.get(name).cloned()
    }

    pub(crate) fn thread_of(&self, cx: &Context<'_>) -> Thread {
        match self.server.get() {
            _ if cx.session.executing || cx.exclusive.is_some() => Thread::Transaction,
            Some(_) if cx.may_block() => Thread::EventLoop,
            _ => Thread::Batch,
        }
    }

    /// Makes the indexes match the catalog. The caller has exclusive access and holds no shard lock.
    pub(crate) fn install(&self, keyspace: &Keyspace, backfill: Backfill) {
        self.revision.fetch_add(1, Ordering::Release);
        let definitions = Arc::clone(&self.catalog.lock().definitions);
        let old = self.indexes();
        let is_current = |(one, other): ((&IndexName, &Arc<Index>), (&IndexName, &Arc<_>))| {
            one.0 == other.0 && Arc::ptr_eq(&one.1.definition(), other.1)
        };
        if old.all.len() != definitions.len() || !old.all.iter().zip(&*definitions).all(is_current)
        {
            self.replace_indexes(keyspace, &definitions, &old.all, backfill);
            self.free_later(old);
        }
        self.start_threads();
    }

    fn replace_indexes(
        &self,
        keyspace: &Keyspace,
        definitions: &Definitions,
        reusable: &BTreeMap<IndexName, Arc<Index>>,
        backfill: Backfill,
    ) {
        let mut new = Indexes::default();
        for (name, definition) in definitions {
            let index = match reusable.get(name).map(|index| (index, index.definition())) {
                Some((index, old)) if Arc::ptr_eq(&old, definition) => Arc::clone(index),
                Some((index, old)) if definition.extends(&old) => {
                    index.redefine(definition, backfill);
                    Arc::clone(index)
                }
                _ => Arc::new(Index::new(keyspace, name.0, Arc::clone(definition), backfill)),
            };
            // A name takes precedence over an alias.
            new.by_name.entry(name.1.clone()).or_default().insert(0, Arc::clone(&index));
            definition.aliases.iter().for_each(|alias| {
                new.by_name.entry(alias.clone()).or_default().push(Arc::clone(&index));
            });
            new.all.insert(name.clone(), index);
        }
        self.indexes().router.iter().for_each(|router| keyspace.remove_observer(router));
        new.router = Router::attach(keyspace, new.all.values());
        let _old = std::mem::replace(&mut *self.indexes.lock(), Arc::new(new));
    }

    /// Drops indexes on a worker thread, because freeing a large one takes long.
    fn free_later(&self, indexes: Arc<Indexes>) {
        let is_large = indexes.all.values().any(|index| index.statistics().bytes > 1 << 20);
        if let Some(node) = self.server().filter(|_| is_large) {
            self.workers.submit(&node, move || drop(indexes));
        }
    }

    fn start_threads(&self) {
        let Some(node) = self.server() else { return };
        if !self.indexes().all.is_empty() {
            self.indexer.call_once(|| indexer::start(&node));
        }
        if node.data().slots().is_on() && !self.catalog.lock().is_blank() {
            self.coordinator.start(&node);
        }
    }
}

impl ExtensionState for State {
    fn info(&self, field: &mut dyn FnMut(&str, &dyn Display)) {
        let indexes = self.indexes();
        let sum =
            |of: fn(&Index) -> usize| indexes.all.values().map(|index| of(index)).sum::<usize>();
        field("number_of_indexes", &indexes.all.len());
        field(
            "number_of_active_indexes_indexing",
            &sum(|index| index.scan_progress().is_some().into()),
        );
        field("total_num_docs_in_indexes", &sum(|index| index.statistics().documents));
        field("used_memory_indexes", &sum(|index| index.statistics().bytes));
        field("backlog_bytes", &sum(Index::backlog_bytes));
        field("unlinked_vectors", &sum(|index| index.statistics().unlinked_vectors));
        field("errors_indexing_failures", &sum(|index| index.statistics().failures));
        field("total_queries_processed", &sum(|index| index.uses.load(Ordering::Relaxed)));
        field("total_query_timeouts", &self.timeouts.load(Ordering::Relaxed));
        field("total_incomplete_results", &self.incomplete_results.load(Ordering::Relaxed));
        field("global_total_user", &self.cursors.count(None));
    }

    fn aux_data(&self) -> ExtensionAux {
        let catalog = self.catalog.lock().clone();
        snapshot::save(catalog, &self.indexes())
    }

    fn set_aux_data(&self, keyspace: &Keyspace, data: &ExtensionAux) {
        let (catalog, mut graphs) = snapshot::load(data);
        let old = self.indexes();
        self.replace_indexes(keyspace, &catalog.definitions, &BTreeMap::new(), Backfill::Required);
        *self.catalog.lock() = catalog;
        self.revision.fetch_add(1, Ordering::Release);
        self.indexes().all.iter().for_each(|(name, index)| {
            index.set_saved_graphs(graphs.remove(name).unwrap_or_default());
        });
        self.free_later(old);
        self.start_threads();
    }

    fn definitions(&self) -> Option<&dyn DefinitionSource> {
        Some(self)
    }

    fn flushed(&self, keyspace: &Keyspace, db: Option<DbId>) -> bool {
        let has_changed = self.catalog.lock().flush(db);
        if has_changed {
            self.coordinator.note_flush();
            self.install(keyspace, Backfill::Required);
        }
        has_changed
    }
}
