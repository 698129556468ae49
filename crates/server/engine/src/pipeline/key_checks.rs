//! The checks between locking a command's keys and running it. Every execution path of a client's command uses them.
//!
//! | Check, in this order | Single, transaction | Handoff | Speculative call | Script thread | Waiter |
//! |---|---|---|---|---|---|
//! | The slot is not changing owner | At admission | At admission | Yes | Waits instead | Yes |
//! | No key is reserved | Yes | With open slots | Yes | Waits instead | Yes |
//! | The keys of an open slot are on this node | Yes | Yes | Yes | Yes | When the routes change |
//! | The values are in memory | Yes | Yes | Reads small ones | Waits for room | Reads them |
//! | Linked keys are locked | Yes | Later | There are none | Waits instead | Yes |
//!
//! Without reservations, open slots and cold values, a single command pays one load and one flag test.

use super::call::Call;
use crate::args::Request;
use crate::command::{CommandEntry, Scope};
use crate::context::Outcome;
use crate::data::links::LinkError;
use crate::data::reservations::ReservedBy;
use crate::error::CommandError;
use crate::keys::KeyLocation;
use keyspace::LockSet;
use spec::Flag;

/// The way in which a command is about to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ExecutionPath {
    /// One request on an event loop, which may be a script.
    Single,
    /// `EXEC` on an event loop. The checks cover all queued commands.
    Transaction {
        /// Whether a queued command has [`Flag::FollowsLinks`].
        follows_links: bool,
    },
    /// A script or transaction that an event loop passes to the script thread. It has no locks yet.
    Handoff,
    /// A command of a script that may still be rolled back.
    SpeculativeCall,
    /// A request or a script's command on the script thread, which waits for each shard and reserves it.
    ScriptThread,
    /// The request of a blocked client, under the locks of the command that has made its key ready.
    Waiter,
}

/// The reason why a command cannot run now.
#[derive(Debug)]
pub(super) enum Obstacle {
    /// Another thread holds a shard, or a value is being loaded. A retry will soon succeed.
    Pending,
    /// A key is reserved, or its slot is changing owner.
    Reserved(ReservedBy),
    /// The command accesses keys that it does not name, which the undo log does not cover.
    Linked,
    /// The cold values of a transaction do not fit into memory together.
    Oversized,
    /// A key is on another node, or its value cannot be read.
    Refused(CommandError),
}

impl Call<'_, '_> {
    /// Makes the keys of `request` ready for its command, and adds the shards of linked keys to the locks.
    ///
    /// # Errors
    /// Returns the first obstacle. The dataset is unchanged.
    #[inline]
    pub(super) fn prepare_keys(
        &mut self,
        path: ExecutionPath,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> Result<(), Obstacle> {
        let data = self.worker.node.data();
        // The other paths have just passed the admission check for paused slots, or wait for the slot themselves.
        if matches!(path, ExecutionPath::SpeculativeCall | ExecutionPath::Waiter)
            && data.slots().hold_any(command.keys(request).map(|(_, key)| key))
        {
            return Err(Obstacle::Reserved(ReservedBy::Move));
        }
        if data.reservations().need_check() {
            self.check_named_keys(path, command, request)?;
        }
        if command.flags.has(Flag::FollowsLinks)
            || matches!(path, ExecutionPath::Transaction { follows_links: true })
        {
            self.lock_linked_keys(path, command, request)?;
        }
        Ok(())
    }

    /// Parks, forwards or rejects a client's request. Unlocks its shards first, because rejecting `EXEC` locks those of
    /// the watched keys.
    #[cold]
    pub(super) fn handle_obstacle(
        &mut self,
        obstacle: Obstacle,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> Outcome {
        self.unlock_shards();
        let Call { worker, session, reply, program, .. } = self;
        match obstacle {
            Obstacle::Pending | Obstacle::Linked => Outcome::Parked,
            Obstacle::Oversized => worker.send_to_script_thread(session, command, request, reply),
            Obstacle::Reserved(holder) => {
                worker.hold_back(holder, session, command, request, reply)
            }
            // Only an event loop can forward a request.
            Obstacle::Refused(error) if program.is_some() => {
                worker.refuse_on_script_thread(session, command, &error, reply)
            }
            Obstacle::Refused(error) => worker
                .forward_in_cluster(session, command, request, &error, reply)
                .unwrap_or_else(|| worker.refuse(session, Some(command), &error, reply)),
        }
    }

    #[cold]
    fn check_named_keys(
        &mut self,
        path: ExecutionPath,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> Result<(), Obstacle> {
        let data = self.worker.node.data();
        let has_open_slots = data.reservations().has_open_slots() && !self.session.is_replaying;
        let (checks_reservations, checks_presence, preloads) = match path {
            ExecutionPath::Single
            | ExecutionPath::Transaction { .. }
            | ExecutionPath::SpeculativeCall => (true, has_open_slots, true),
            // The presence of a reserved key is not final.
            ExecutionPath::Handoff => (has_open_slots, has_open_slots, true),
            ExecutionPath::ScriptThread => (false, has_open_slots, false),
            ExecutionPath::Waiter => (true, false, false),
        };
        let commands = || self.worker.node.commands_of(self.session, command, request);
        if path == ExecutionPath::Handoff {
            if !has_open_slots && !data.reservations().has_cold_values() {
                return Ok(());
            }
            let keys = commands().flat_map(|(command, request)| command.keys(request));
            let mut shards = keys.map(|(_, key)| KeyLocation::of(key).shard()).collect();
            *self.locks = LockSet::keys(data.keyspace(), &mut shards).ok_or(Obstacle::Pending)?;
        }
        if checks_reservations
            && data.reservations().any()
            && let Some(holder) =
                commands().find_map(|(command, request)| self.reservation_holder(command, request))
        {
            return Err(Obstacle::Reserved(holder));
        }
        if checks_presence {
            self.check_key_presence(command, request).map_err(Obstacle::Refused)?;
        }
        if preloads {
            self.request_values(path, command, request)?;
        }
        // A command with exclusive access locks shards itself.
        self.locks.release();
        Ok(())
    }

    /// Returns the holder of a reservation on a key that `request` names, or on any key that it may change.
    fn reservation_holder(
        &self,
        command: &CommandEntry,
        request: Request<'_>,
    ) -> Option<ReservedBy> {
        let reservations = self.worker.node.data().reservations();
        let keys = || command.keys(request).map(|(_, key)| key);
        let is_held = || keys().any(|key| reservations.holds(KeyLocation::of(key).shard()));
        // WATCH only registers the key, so it may proceed.
        if !self.worker.holds_reservations
            && !command.flags.has(Flag::AllowBusy)
            && reservations.holds_back(is_held)
        {
            return Some(ReservedBy::Script);
        }
        // A command such as FLUSHALL names no keys, but would change those that are being migrated or read.
        let changes_all = command.flags.has(Flag::Write) && command.scope_of(request) == Scope::All;
        let is_reserved =
            || changes_all && reservations.any_keys() || reservations.holds_any_key(keys());
        reservations.holds_back(is_reserved).then_some(ReservedBy::Move)
    }

    #[inline(never)]
    fn lock_linked_keys(
        &mut self,
        path: ExecutionPath,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> Result<(), Obstacle> {
        let node = self.worker.node;
        let db = Some(self.session.db);
        let locked = match path {
            _ if self.locks.is_all() => Ok(()),
            ExecutionPath::Handoff | ExecutionPath::ScriptThread => Ok(()),
            ExecutionPath::SpeculativeCall => {
                let linked = node.linked_shards(self.locks, db, command, request);
                return if linked.is_empty() { Ok(()) } else { Err(Obstacle::Linked) };
            }
            ExecutionPath::Single | ExecutionPath::Waiter => {
                node.lock_links(self.locks, db, [(command, request)])
            }
            ExecutionPath::Transaction { .. } => {
                node.lock_links(self.locks, None, node.queued_commands(self.session, command))
            }
        };
        locked.map_err(|error| match error {
            LinkError::Contended => Obstacle::Pending,
            LinkError::Reserved => Obstacle::Reserved(ReservedBy::Script),
        })
    }
}
