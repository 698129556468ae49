//! Slots that are migrating or importing key by key.
//!
//! While a slot moves between cluster nodes, the slot admission check ([`crate::data::slots`]) admits commands on its keys,
//! because their presence can only be determined under their locks. The command then either runs or is redirected.

use super::call::Call;
use crate::args::Request;
use crate::command::CommandEntry;
use crate::data::slots::{all_named, crosses_databases};
use crate::error::CommandError;
use crate::gates::Admission;
use crate::keys::KeyLocation;
use cluster::{KeyPresence, Redirect, Route};

impl Call<'_, '_> {
    /// Checks that the keys of a command or transaction are present on this node as required.
    ///
    /// # Errors
    /// Returns the redirection or error for the client.
    pub(super) fn check_key_presence(
        &mut self,
        command: &CommandEntry,
        request: Request<'_>,
    ) -> Result<(), CommandError> {
        let node = self.worker.node;
        let case = Admission { node, session: self.session, command, request };
        if node.data().slots().is_served_locally(&case) {
            return Ok(());
        }
        let Route::Depends(opening) = node.data().slots().route(&case)? else { return Ok(()) };
        if crosses_databases(&case) {
            // Each database of the slot migrates separately.
            return Err(CommandError::Redirect(Redirect::TryAgain));
        }
        let db = self.session.db;
        let names: Vec<Box<[u8]>> = all_named(&case).map(|(name, _)| name.into()).collect();
        // The script thread holds no locks yet. A key that is being migrated may be deleted at any time, so it waits
        // for that.
        if self.program.is_some() {
            let shards = names.iter().map(|name| KeyLocation::of(name).shard()).collect();
            self.take(shards, || {
                node.data().reservations().holds_any_key(names.iter().map(|name| &**name))
            });
        }
        let mut found = KeyPresence::default();
        let now = base::clock::unix();
        for name in &names {
            let location = KeyLocation::of(name);
            let entry = self
                .locks
                .shard(location.shard())
                .and_then(|shard| shard.find(db, location.hash, name));
            if entry.is_some_and(|entry| entry.is_live(now)) {
                found.present += 1;
            } else {
                found.missing += 1;
            }
            found.are_several |= names.first() != Some(name);
        }
        if self.program.is_some() {
            self.unlock_shards();
        }
        opening.resolve(found).map_err(CommandError::Redirect)
    }
}
