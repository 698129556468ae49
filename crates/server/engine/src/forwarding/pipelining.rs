//! Decides which requests may start while earlier forwarded requests of their connection have no reply.
//!
//! Only commands with keys in one slot are pipelined. All requests for a slot take the same path while the routing table is
//! unchanged, so they run in their order. Any other command waits for all earlier replies. So does a push after a write to
//! another slot, because the client that it wakes expects to see that write.

use super::encoding;
use super::part::{Destination, Route};
use crate::args::{OwnedRequest, Request};
use crate::command::CommandEntry;
use crate::connections::client::ClientFlag;
use crate::connections::session::{ReplyMode, Session};
use crate::connections::tracking;
use crate::gates::{self, Admission};
use crate::node::Node;
use cluster::{Owner, Routes};
use keyspace::Slot;
use spec::Flag;

/// How a request continues a pipeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pipelining {
    /// It runs on this node now.
    Local,
    /// It is sent now.
    Remote(Route),
    /// It takes the normal path, once all earlier requests have a reply.
    Later,
}

/// The slots that the pipelined requests in progress may change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WrittenSlots {
    /// No request writes.
    #[default]
    None,
    /// Only this slot.
    One(u16),
    /// More than one slot.
    Several,
}

impl WrittenSlots {
    /// Returns these slots together with `slot`.
    #[inline]
    #[must_use]
    pub fn with(self, slot: u16) -> WrittenSlots {
        match self {
            WrittenSlots::None => WrittenSlots::One(slot),
            WrittenSlots::One(only) if only == slot => self,
            _ => WrittenSlots::Several,
        }
    }
}

/// The state of a client's pipeline.
#[derive(Clone, Copy, Debug)]
pub struct Pipeline {
    /// The slots that the requests in progress may change.
    pub written: WrittenSlots,
    /// The request is sent on a link even if this node owns its slot.
    pub avoids_event_loop: bool,
}

impl Node {
    /// Decides about a request of a client that has forwarded before. `first` is the slot of its first key.
    #[inline]
    pub fn pipelining(
        &self,
        session: &Session,
        command: &CommandEntry,
        request: Request<'_>,
        first: Slot,
        routes: &Routes,
        pipeline: Pipeline,
    ) -> Pipelining {
        let is_in_default_state = session.queue.is_none()
            && session.reply_mode == ReplyMode::On
            && !(session.monitors || session.is_subscriber_only() || session.is_asking());
        // A replica sends everything on one link, which also orders its messages.
        let is_pipelined = command.is_pipelined
            || command.flags.has(Flag::PubSub)
                && command.flags.has(Flag::MayReplicate)
                && !self.data().slots().is_on();
        if !(is_pipelined && is_in_default_state && command.fits(request.len())) {
            return Pipelining::Later;
        }
        let case = Admission { node: self, session, command, request };
        let destination = if self.data().slots().is_on() {
            let slot = if command.is_one_key { Some(first) } else { only_slot(command, request) };
            let Some(Slot(slot)) = slot else { return Pipelining::Later };
            if command.is_push && pipeline.written.with(slot) == WrittenSlots::Several {
                return Pipelining::Later;
            }
            match routes.owner(slot) {
                Owner::Me if !pipeline.avoids_event_loop => return Pipelining::Local,
                Owner::Me | Owner::Other(_)
                    if !routes.is_down
                        && !session.info.has(ClientFlag::ReadsReplicas)
                        && self.forwards_in_cluster(&session.info) =>
                {
                    Destination::Slot(slot)
                }
                Owner::Me | Owner::Other(_) | Owner::Unassigned => return Pipelining::Later,
            }
        } else if self.is_for_primary(&case)
            && self.can_forward_to_primary(session, command)
            && !self.is_switching_over(&session.info)
            && !session.info.tracks(tracking::flag::ON)
        {
            Destination::Primary
        } else {
            return Pipelining::Later;
        };
        if !is_permitted(&case) {
            return Pipelining::Later;
        }
        Pipelining::Remote(encoding::route(&case, destination))
    }

    /// Appends a request for which [`Node::pipelining`] has returned a route to `out`.
    #[inline]
    pub fn encode_pipelined(
        &self,
        session: &Session,
        command: &CommandEntry,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) {
        session.info.set_last_command(command.index);
        if session.info.tracks(tracking::flag::CACHING) {
            session.info.remove_tracking(tracking::flag::CACHING);
        }
        let case = Admission { node: self, session, command, request };
        encoding::encode(&case, command, request, out);
    }

    /// Returns whether the order of two encoded requests matters: they share a key, and one of them may write.
    pub fn do_requests_conflict(&self, one: &[u8], other: &[u8]) -> bool {
        let access = |bytes: &[u8]| {
            let (value, _) = resp::decode(bytes).ok()??;
            let arguments = value.as_array()?.iter().filter_map(resp::Value::as_bytes);
            let owned = OwnedRequest::from_arguments(arguments);
            let command = self.table().resolve(owned.request())?;
            let keys: Vec<Vec<u8>> =
                command.keys(owned.request()).map(|(_, key)| key.to_vec()).collect();
            Some((keys, command.flags.has(Flag::ReadOnly)))
        };
        let (Some(one), Some(other)) = (access(one), access(other)) else { return true };
        !(one.1 && other.1) && one.0.iter().any(|key| other.0.contains(key))
    }
}

/// Returns the slot of all keys of a request, if there is one.
fn only_slot(command: &CommandEntry, request: Request<'_>) -> Option<Slot> {
    let mut slots = command.keys(request).map(|(_, key)| Slot::of(key));
    slots.next().filter(|first| slots.all(|slot| slot == *first))
}

/// Returns whether the request passes the admission checks that precede those of its slot. A denial is reported on the
/// normal path.
#[inline]
fn is_permitted(case: &Admission<'_>) -> bool {
    let Admission { node, session, command, request } = *case;
    let login = &session.info.login;
    let acl_request = || command.acl_request(request, node, session.db);
    node.active_gates() & gates::USERS == 0
        && (login.is_free()
            || login.is_authenticated()
                && session.ask_user(|user| user.check(acl_request())).is_ok())
}
