//! Delivers mailbox messages, which any thread can send to the connections of this event loop.

use super::LoopState;
use crate::output_queue::Chunk;
use engine::budget::Uncounted;
use engine::connections::client::ClientFlag;
use engine::connections::mailbox::{Mailbox, Message, Push, Via};
use engine::connections::pubsub::{Kind, confirm};
use resp::reply::{Protocol, Writer};

impl LoopState<'_> {
    pub(super) fn mailbox(&self) -> &Mailbox {
        &self.home.mailbox
    }

    /// Delivers all pending mailbox messages.
    pub(super) fn take_mail(&mut self) {
        let (first, messages) = self.home.mailbox.take_numbered();
        // A connection that moves here is passed on before its first message is sent. Taking the arrivals after the
        // messages therefore finds every recipient; in the other order, such a message would be dropped.
        self.take_arrivals();
        for (number, message) in (first..).zip(messages) {
            let Some(message) = self.defer_message(message) else { continue };
            match message {
                Message::Push(push) => {
                    if let Some(push) = self.hold_push(push) {
                        self.deliver(&push, number);
                    }
                }
                Message::Close(id, true) if self.hold_close(id) => {}
                Message::Close(id, after_replies) => {
                    if let Some(slot) = self.slot_of(id) {
                        self.close_on_demand(slot, after_replies);
                    }
                }
                Message::Answer(waiting, answer, tag) => {
                    if let Some(slot) = self.slot_of(waiting.client.id) {
                        self.end_wait(slot, &waiting, answer, tag);
                    }
                }
                Message::Loaded(id) => {
                    if let Some(slot) = self.slot_of(id) {
                        self.resume_if_parked(slot);
                    }
                }
                Message::Merged(id) => {
                    if let Some(slot) = self.slot_of(id) {
                        self.touch_forwarding(slot);
                    }
                }
                Message::Timed(id) => {
                    if let Some(slot) = self.slot_of(id) {
                        self.schedule_recheck(slot);
                    }
                }
                Message::EndShardChannel(id, name) => {
                    if let Some(slot) = self.slot_of(id) {
                        self.end_shard_channel(slot, &name);
                    }
                }
                Message::Unblock(id, with_error) => {
                    if let Some(slot) = self.slot_of(id) {
                        self.unblock(slot, with_error);
                    }
                }
                Message::ShutdownFailed(id) => {
                    if let Some(slot) = self.slot_of(id) {
                        self.shutdown_failed(slot);
                    }
                }
                Message::Recheck | Message::Reconfigure => {
                    self.waits.retry_now(self.now);
                    self.recheck_blocked();
                }
            }
        }
    }

    /// Adds a push, which is mailbox message `number`, to the output of its clients.
    pub(super) fn deliver(&mut self, push: &Push, number: u64) {
        for id in &push.clients {
            if let Some(slot) = self.slot_of(*id) {
                self.push_to(slot, push, number);
            }
        }
    }

    /// Ends a subscription to a shard channel that has moved to another node.
    fn end_shard_channel(&mut self, slot: usize, name: &[u8]) {
        let Some(connection) = self.slots[slot].as_mut() else { return };
        if connection.closing || connection.dead {
            return;
        }
        let session = &mut connection.session;
        if self.node.connections().pubsub().unsubscribe(session, Kind::Shard, name) {
            let mut push = Vec::new();
            confirm(
                session,
                Kind::Shard,
                "sunsubscribe",
                Some(name),
                &mut Writer::new(&mut push, session.protocol),
            );
            connection.next_output().append(&mut push);
            self.mark_dirty(slot);
        }
    }

    /// Adds a push, which is mailbox message `number`, to a connection's output. The push follows the last reply,
    /// unless it was sent before that reply was produced.
    fn push_to(&mut self, slot: usize, push: &Push, number: u64) {
        let Some(connection) = self.slots[slot].as_mut() else {
            return self.defer_push(slot, push);
        };
        let session = &connection.session;
        // The link of another node separates pushes from replies in both protocols.
        let is_resp3 =
            session.protocol == Protocol::Resp3 || session.info.has(ClientFlag::Forwarder);
        // The client may have unsubscribed since the push was sent. In RESP2, only a subscribed connection that is the
        // target of REDIRECT can distinguish an invalidation from a reply.
        let wanted = match &push.via {
            Via::Subscription(kind, name) => session.subscriptions.holds(*kind, name),
            Via::Monitor => session.monitors,
            Via::Tracking(redirected, _) => {
                is_resp3 || (*redirected && !session.subscriptions.is_empty())
            }
            Via::Maintenance => is_resp3,
        };
        if connection.closing || connection.dead || !wanted {
            return;
        }
        let bytes = if is_resp3 { &push.resp3 } else { &push.resp2 };
        // The reply to a forwarded read may be older than an invalidation.
        if let Some(state) = connection.forwarding.as_mut().filter(|state| state.holds_output()) {
            if state.count_held_push(bytes.len()) {
                return self.close_for_output(slot);
            }
            return state.held_output().extend_from_slice(bytes);
        }
        match &mut self.reply_at {
            // The invalidation was sent before the client's last command held its locks, so that reply is newer. After
            // the reply, it would make the client discard a current value.
            Some((of, at))
                if *of == slot
                    && number < connection.session.mail_mark
                    && matches!(push.via, Via::Tracking(..)) =>
            {
                connection.output.splice(*at..*at, bytes.iter().copied());
                *at += bytes.len();
            }
            // An offset into the output buffer must stay valid.
            reply_at if push.is_shared() && reply_at.is_none_or(|(of, _)| of != slot) => {
                let frame = bytes.share(|size| Uncounted::new(self.node, size));
                connection.append_chunk(Chunk::Message(frame, 0));
            }
            _ => {
                self.pool.lend_spare(&mut connection.output);
                connection.output.extend_from_slice(bytes);
            }
        }
        if connection.exceeds_output_limit(self.node.settings(), self.now) {
            self.close_for_output(slot);
        } else {
            self.mark_dirty(slot);
            self.account_unread(slot);
        }
    }
}
