//! The operations of a primary on its shared definitions, which also reach its replicas and its append-only file.

use super::records::{DefinitionState, Records};
use super::source::{DefinitionSource, Step};
use crate::node::Node;
use activeactive::codec::Codec;
use oplog::{Batch, Framing};
use std::sync::Arc;

impl Node {
    /// Returns the sources of definitions, each with its name.
    pub fn definition_sources(
        &self,
    ) -> impl Iterator<Item = (&'static str, &dyn DefinitionSource)> {
        let functions: &dyn DefinitionSource = self.scripts().functions();
        let extensions = self.data().extensions().iter();
        let extensions =
            extensions.filter_map(|(one, state)| Some((one.name, state.definitions()?)));
        [(crate::scripts::shared_libraries::SOURCE, functions)].into_iter().chain(extensions)
    }

    /// Stores the new `state` of this primary, and logs it with the `steps` that have installed it. Returns the records that
    /// have changed. Requires that no command can run.
    pub fn commit_definitions(&self, state: DefinitionState, steps: &[Step]) -> Arc<Records> {
        let old = self.definitions().state();
        let mut batch = Batch::new();
        for (db, arguments) in steps {
            batch.command(db.number(), &arguments.iter().map(Vec::as_slice).collect::<Vec<_>>());
        }
        let records = Arc::new(state.records.newer_than(&old.records));
        let update = DefinitionState { records, baselines: state.baselines.clone() };
        if !update.records.is_empty() || update.baselines != old.baselines {
            batch.keyless(&[b"REGION", b"DEFINE", &update.encode()]);
        }
        self.definitions().replace(state);
        if !batch.is_empty() {
            batch.finish(Framing::Transaction);
            self.role().log().append(&batch);
        }
        update.records
    }

    /// Deletes the records of this primary and of its replicas, but no definition. Requires that no command can run.
    pub fn clear_definition_records(&self) {
        if !self.definitions().state().is_empty() {
            self.definitions().replace(DefinitionState::default());
            let mut batch = Batch::new();
            batch.keyless(&[b"REGION", b"DEFINE", b""]);
            batch.finish(Framing::Plain);
            self.role().log().append(&batch);
        }
    }
}
