//! Records the local changes of definitions, and installs the records that have won.

use base::clock;
use engine::Node;
use engine::definitions::records::{DefinitionState, Records, differences};
use engine::definitions::source::{DefinitionSource, Step};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The result of the last installation in a source.
#[derive(Default)]
struct Progress {
    revision: u64,
    failures: BTreeMap<Vec<u8>, String>,
}

/// The progress of each source that this primary compares with the records.
#[derive(Default)]
pub(super) struct Installer {
    sources: BTreeMap<&'static str, Progress>,
    has_run: bool,
}

/// Returns the revision of `source`, or `None` if another shard is responsible for it.
fn revision(source: &dyn DefinitionSource, is_first_shard: bool) -> Option<u64> {
    (is_first_shard || !source.spans_cluster()).then(|| source.revision())
}

impl Installer {
    /// Returns whether a source, or the responsibility for it, has changed since the last run.
    pub(super) fn is_due(&self, node: &Node, is_first_shard: bool) -> bool {
        node.definition_sources().any(|(name, source)| {
            self.sources.get(name).map(|last| last.revision) != revision(source, is_first_shard)
        })
    }

    /// Joins the local changes and `received` with the records, and installs the result. Returns the records that have
    /// changed. Requires that no command can run.
    pub(super) fn run(
        &mut self,
        node: &Node,
        received: &Records,
        is_first_shard: bool,
    ) -> Arc<Records> {
        let mut state = node.definitions().state();
        let mut steps = Vec::new();
        // A change from before this term may be of any age, so it only wins over the record that it replaces.
        let time_us = if std::mem::replace(&mut self.has_run, true) { clock::unix_us() } else { 0 };
        let mut due = Vec::new();
        for (name, source) in node.definition_sources() {
            let last = self.sources.get(name);
            let revision = revision(source, is_first_shard);
            if revision.is_none() {
                self.sources.remove(name);
                state.baselines.remove(name);
            } else if last.map(|last| last.revision) != revision || received.has_source(name) {
                state.record_changes(name, &source.contents(), time_us);
                due.push((name, source));
            }
        }
        Arc::make_mut(&mut state.records).join(received);
        for (name, source) in due {
            steps.extend(self.install(node, &mut state, name, source));
        }
        let failures = self.sources.values().map(|progress| progress.failures.len()).sum();
        node.definitions().failures.store(failures, Ordering::Relaxed);
        node.commit_definitions(state, &steps)
    }

    fn install(
        &mut self,
        node: &Node,
        state: &mut DefinitionState,
        name: &'static str,
        source: &dyn DefinitionSource,
    ) -> Vec<Step> {
        let before = source.contents();
        let installation = source.install(node.data().keyspace(), &state.records.contents(name));
        for obsolete in &installation.obsolete {
            Arc::make_mut(&mut state.records).change(name, obsolete, None, 0);
        }
        let after = source.contents();
        state.set_baseline(name, &after);
        for definition in differences(&before, &after) {
            let verb = match (before.contains_key(definition), after.contains_key(definition)) {
                (false, _) => "Created",
                (true, true) => "Replaced",
                (true, false) => "Deleted",
            };
            tracing::info!("{verb} the replicated definition '{}'", definition.escape_ascii());
        }
        let progress = self.sources.entry(name).or_default();
        for (definition, cause) in &installation.failures {
            if progress.failures.get(definition) != Some(cause) {
                tracing::warn!(
                    "Cannot install the replicated definition '{}': {cause}. Replace or delete it in the region that \
                     created it, and run the same version in all regions",
                    definition.escape_ascii()
                );
            }
        }
        *progress = Progress { revision: source.revision(), failures: installation.failures };
        installation.steps
    }
}
