//! Lets the client of a replica read the writes that the replica has forwarded for it.
//!
//! Until the last of them is replicated, reads run on the primary too. A read that cannot be forwarded waits.

use crate::command::CommandEntry;
use crate::connections::session::Session;
use crate::connections::write_marks::WritePosition;
use crate::gates::{Admission, accesses_keys, runs_any};
use crate::node::Node;
use base::{Offset, RunId};

impl Node {
    /// Records a write that the primary has run for `session`. Redis reports no history, and may hide the offset too.
    pub fn note_forwarded_write(
        &self,
        session: &Session,
        offset: Option<Offset>,
        history: Option<RunId>,
    ) {
        let is_comparable = offset.is_some() && self.role().replication().is_link_up();
        let own_history = || is_comparable.then(|| self.write_position(Offset(0)).history);
        // No log has this history, so the reads stay on the primary until a write has a known position.
        let history = history.or_else(own_history).unwrap_or_else(RunId::zero);
        // A command that has changed nothing reports an older offset of its link.
        let earlier = session.forwarded_write.get().filter(|write| write.history == history);
        let offset = offset.max(earlier.map(|write| write.offset)).unwrap_or_default();
        session.forwarded_write.set(Some(WritePosition { history, offset }));
    }

    /// Returns whether the request must be forwarded to see a write of its connection.
    pub(super) fn reads_own_write_remotely(&self, case: &Admission<'_>) -> bool {
        let Admission { session, command, request, .. } = *case;
        // A cursor is valid only on the node that has returned it.
        let takes_cursor = |command: &CommandEntry| {
            command.command.spec.args.iter().any(|arg| arg.name == "cursor")
        };
        let opens_cursor = || {
            (2..request.len()).any(|at| request.argument(at).eq_ignore_ascii_case(b"withcursor"))
        };
        self.missing_write(session, command).is_some()
            && self.can_forward_to_primary(session, command)
            && !runs_any(self, session, command, takes_cursor)
            && !opens_cursor()
    }

    /// Returns whether a command that runs on this node must wait for a write of its connection. It does not wait for
    /// one of another history, which a failover may have lost.
    pub(crate) fn awaits_own_write(&self, session: &Session, command: &CommandEntry) -> bool {
        self.missing_write(session, command)
            .is_some_and(|write| write == self.write_position(write.offset))
    }

    /// Returns the forwarded write that `command` could miss on this node.
    fn missing_write(&self, session: &Session, command: &CommandEntry) -> Option<WritePosition> {
        let write = session.forwarded_write.get()?;
        if !self.role().is_replica() || self.has_position(write) {
            session.forwarded_write.set(None);
            return None;
        }
        runs_any(self, session, command, accesses_keys).then_some(write)
    }
}
