//! The conditions of `WAIT` and `WAITAOF`: copies of a connection's writes on replicas or on disk.
//!
//! A replication client that cannot be promoted does not protect a write from a failover. It therefore counts only once all
//! promotable replicas, and at least one, have the write.

use crate::persistence::append_only::AppendOnly;
use crate::role::Role;
use crate::role::replication::{ReplicaRow, Replication};
use base::Offset;
use psync::failover::is_promotable;
use resp::reply::Writer;

/// The error that `WAITAOF` returns if there is no local append-only file to wait for.
pub const NO_FILE: &str =
    "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";

/// The required copies of the replication log up to an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Copies {
    /// This many replicas have acknowledged the offset (`WAIT`).
    Held(usize),
    /// The offset is durable on this node, if `local` is set, and on `replicas` replicas (`WAITAOF`).
    Durable {
        /// A local copy is required.
        local: bool,
        /// The number of replicas required.
        replicas: usize,
    },
}

impl Copies {
    /// Returns whether enough copies have reached `offset`.
    pub fn are_there(self, role: &Role, file: &AppendOnly, offset: Offset) -> bool {
        match self {
            Copies::Held(count) => self.count(role, offset) >= count,
            Copies::Durable { local, replicas } => {
                (!local || file.is_durable(offset)) && self.count(role, offset) >= replicas
            }
        }
    }

    /// Returns the number of replicas that count for `offset`.
    fn count(self, role: &Role, offset: Offset) -> usize {
        let count = self.count_acks(role.replication(), offset);
        // A replica of a replaced primary will discard the write. This is checked last, because the process can pause at any time.
        if role.may_be_replaced() { 0 } else { count }
    }

    fn count_acks(self, replication: &Replication, offset: Offset) -> usize {
        let has_write = |row: &&ReplicaRow| match self {
            Copies::Held(_) => row.is_online() && row.offset >= offset,
            Copies::Durable { .. } => row.is_online() && row.durable >= Some(offset),
        };
        let state = replication.state();
        let promotable = || state.replicas.iter().filter(|row| is_promotable(&row.host, row.port));
        let confirmed = promotable().filter(has_write).count();
        // A failover may promote any promotable replica, so other copies count only once all of those have the write.
        if confirmed == 0 || confirmed < promotable().count() {
            return confirmed;
        }
        let copies = state.replicas.iter().filter(has_write).count();
        // Applications add backups and migrations to their count only to be sure of the replicas. A backup acknowledges
        // late and a migration never, so WAIT does not wait for them.
        let tools = state.replicas.iter().filter(|row| row.port == 0 && !has_write(row)).count();
        match self {
            Copies::Held(required) if required <= copies + tools => copies.max(required),
            _ => copies,
        }
    }

    /// Returns whether a copy in this node's append-only file is required.
    pub fn need_file(self) -> bool {
        matches!(self, Copies::Durable { local: true, .. })
    }

    /// Records that a session starts or stops waiting for these copies.
    pub fn note_waiting(self, replication: &Replication, begins: bool) {
        if matches!(self, Copies::Durable { replicas: 1.., .. }) {
            replication.note_waiting_for_sync(begins);
        }
        replication.note_waiting(begins);
    }

    /// Replies with the current number of copies.
    pub fn reply(self, role: &Role, file: &AppendOnly, offset: Offset, reply: &mut Writer<'_>) {
        let integer = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        match self {
            Copies::Held(_) => reply.integer(integer(self.count(role, offset))),
            Copies::Durable { .. } => {
                reply.array(2);
                reply.integer(i64::from(file.is_durable(offset)));
                reply.integer(integer(self.count(role, offset)));
            }
        }
    }
}
