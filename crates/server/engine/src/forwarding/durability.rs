//! WAIT and WAITAOF for a connection whose writes are on other nodes.
//!
//! Each primary that has a write of the connection waits for that position, and the smallest counts are returned. A primary
//! that has replaced another one first checks that it has the write.

use super::join;
use super::operation::{Operation, Round, Step};
use super::part::{Destination, LinkKind, Part, Reply, Route, Shape, take_error};
use crate::budget::reply_later;
use crate::connections::session::Session;
use crate::connections::write_marks::{LOST_WRITE, WriteMark, WritePosition};
use crate::error::CommandError;
use crate::node::Node;
use base::Offset;
use spec::ReplyJoin;

pub(crate) struct RemoteWait;

impl Node {
    /// Returns the position of `offset` in this node's current history.
    pub fn write_position(&self, offset: Offset) -> WritePosition {
        WritePosition { history: self.role().replication().state().history().replid, offset }
    }

    /// Returns whether this node's log contains everything up to `position`.
    pub fn has_position(&self, position: WritePosition) -> bool {
        let history = self.role().replication().state().history();
        if position.history == history.replid {
            return position.offset <= self.role().log().end();
        }
        position.history == history.replid2 && Some(position.offset) <= history.second_offset
    }

    /// Adds the session's writes on this node to its marks, and moves the marks that this primary has to the session.
    /// Returns whether any other node must wait.
    ///
    /// # Errors
    /// Returns an error if the position of a write is unknown or has been lost. That is reported once.
    pub(crate) fn settle_write_marks(&self, session: &mut Session) -> Result<bool, CommandError> {
        let is_primary = !self.role().is_replica();
        let is_cluster = self.data().slots().is_on();
        let generation = self.role().barrier().generation();
        // A full sync has replaced the log since the session's last local write, so its offset means nothing now.
        let is_replaced = session.last_write > Offset(0) && session.write_generation != generation;
        let mut marks = session.info.write_marks.take();
        let mut is_lost = is_replaced;
        if is_replaced {
            session.last_write = Offset(0);
        }
        session.write_generation = generation;
        // A write that this primary has counts as a local one. Any other is left to the node that may have it. Outside
        // a cluster, a primary is the only such node, so a write that it does not have is lost.
        marks.retain(|mark| match mark.position {
            Some(position) if is_primary && self.has_position(position) => {
                session.last_write = session.last_write.max(position.offset);
                false
            }
            Some(_) if is_cluster || !is_primary => true,
            _ => {
                is_lost = true;
                false
            }
        });
        let is_remote = !marks.is_empty() || !is_primary;
        for mark in marks {
            session.info.write_marks.add(mark);
        }
        if is_remote && session.last_write > Offset(0) {
            session.info.write_marks.add(WriteMark {
                node: None,
                slot: self.data().slots().routes().own_shard_slot().unwrap_or(0),
                position: Some(self.write_position(session.last_write)),
            });
        }
        if is_lost { Err(CommandError::text(LOST_WRITE)) } else { Ok(is_remote) }
    }
}

impl Operation for RemoteWait {
    fn parts(&mut self, round: &Round<'_>) -> Vec<Part> {
        let node = round.node;
        let members = round.node.cluster_members();
        let request = resp::command(&round.waiting.request.request().arguments());
        let destination = |address: Option<&base::HostPort>, slot: u16| {
            let member = members.iter().find(|member| Some(&member.address) == address);
            match member.filter(|member| member.is_primary && !member.is_failing) {
                _ if !node.data().slots().is_on() => Destination::Primary,
                // The slot may have migrated, and another one may still be there.
                Some(member) => Destination::Node(Box::new(member.address.clone())),
                None => Destination::Shard(slot),
            }
        };
        let part = |mark: &WriteMark| {
            let WritePosition { history, offset } = mark.position?;
            let route = destination(mark.node.as_ref(), mark.slot);
            let offset = offset.to_string();
            let prefix = resp::command(&["CLIENT", "WRITEPOSITION", history.as_str(), &offset]);
            let route = Route::new(route, LinkKind::Private).needing_forwarder();
            let route = Route { shape: Shape::Prefixed, ..route };
            Some(Part { route, request: [&prefix[..], &request].concat() })
        };
        let mut parts: Vec<Part> =
            round.waiting.client.write_marks.all().iter().filter_map(part).collect();
        if parts.is_empty() {
            let slot = node.data().slots().routes().own_shard_slot().unwrap_or(0);
            parts.push(Part {
                route: Route::new(destination(None, slot), LinkKind::Private),
                request,
            });
        }
        parts
    }

    fn combine(&mut self, round: &Round<'_>, mut replies: Vec<Reply>) -> Step {
        let marks = &round.waiting.client.write_marks;
        let is_lost = |reply: &Reply| reply.error_text() == Some(LOST_WRITE.as_bytes());
        if replies.iter().any(is_lost) {
            let retained =
                marks.take().into_iter().zip(&replies).filter(|(_, reply)| !is_lost(reply));
            retained.for_each(|(mark, _)| marks.add(mark));
            return Step::Done(Reply::error(LOST_WRITE));
        }
        match take_error(&mut replies) {
            Some(error) if error.is_transient() => Step::Retry(error),
            Some(error) => Step::Done(error),
            None => Step::Done(Reply(reply_later(round.node, round.waiting, |_, out| {
                out.value(&join::join(ReplyJoin::Min, replies));
                Ok(())
            }))),
        }
    }
}
