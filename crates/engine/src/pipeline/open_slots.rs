//! Slots that come and go, key by key.
//!
//! While a slot is on its way from one node of a cluster to another, the gate for slots ([`crate::slots`]) lets a command
//! pass that names keys of it, since only under their locks it can be seen which of them are here. Then it runs, or its
//! client is sent after them.

use super::call::Call;
use super::worker::Worker;
use crate::args::Request;
use crate::command::Registered;
use crate::context::Outcome;
use crate::error::CommandError;
use crate::gates::Case;
use crate::keys::Place;
use crate::session::Session;
use crate::slots::{all_named, crosses_databases};
use cluster::{Keys, Redirect, Route};
use keyspace::LockSet;

impl Call<'_, '_> {
    /// Whether the keys that a command names, or all of a transaction, are here as far as they have to be. One load
    /// while no slot is open.
    ///
    /// # Errors
    /// What the client is told instead.
    #[inline]
    pub(super) fn meet_open_slots(
        &mut self,
        command: &Registered,
        request: Request<'_>,
    ) -> Result<(), CommandError> {
        if self.worker.node.taken.has_open_slots() && !self.session.follows {
            self.look_for_keys(command, request)?;
        }
        Ok(())
    }

    #[cold]
    fn look_for_keys(
        &mut self,
        command: &Registered,
        request: Request<'_>,
    ) -> Result<(), CommandError> {
        let node = self.worker.node;
        let case = Case { node, session: self.session, command, request };
        if node.slots.is_plainly_here(&case) {
            return Ok(());
        }
        let Route::Depends(opening) = node.slots.route(&case)? else { return Ok(()) };
        if crosses_databases(&case) {
            // Each database of the slot is on its way by itself.
            return Err(CommandError::Redirect(Redirect::TryAgain));
        }
        let db = self.session.db;
        let names: Vec<Box<[u8]>> = all_named(&case).map(|(name, _)| name.into()).collect();
        if self.program.is_some() {
            let shards = names.iter().map(|name| Place::of(name).shard()).collect();
            self.take(shards, || node.taken.moves_any(names.iter().map(|name| &**name)));
        }
        let (mut found, now) = (Keys::default(), base::clock::unix());
        for name in &names {
            let place = Place::of(name);
            let entry =
                self.locks.shard(place.shard()).and_then(|shard| shard.find(db, place.hash, name));
            if entry.is_some_and(|entry| entry.expire_at().is_none_or(|at| at > now)) {
                found.present += 1;
            } else {
                found.missing += 1;
            }
            found.are_several |= names.first() != Some(name);
        }
        if self.program.is_some() {
            self.let_go();
        }
        opening.settle(found).map_err(CommandError::Redirect)
    }
}

impl<'n> Worker<'n> {
    /// What becomes of a command that does not run although it has its locks: something that it names is taken, or has
    /// gone to another node of the cluster.
    #[cold]
    pub(super) fn look_closer(
        &mut self,
        session: &mut Session,
        command: &'static Registered,
        request: Request<'_>,
        locks: &mut LockSet<'n>,
        out: &mut Vec<u8>,
    ) -> Option<Outcome> {
        if let Some(taker) = self.taker(command, request) {
            return Some(self.hold_back(taker, session, command, out));
        }
        let met = self.call(session, locks, None, out).meet_open_slots(command, request);
        let error = met.err()?;
        let passed = self.forward_in_cluster(session, command, request, &error, out);
        Some(passed.unwrap_or_else(|| self.refuse(session, Some(command), &error, out)))
    }
}
