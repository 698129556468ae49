//! Advances a client: delivers its pipelined replies, and runs the rounds of its job.

use super::client::{Attempts, Client, ClientState, Job, Phase, Watch};
use super::forwarder::Forwarder;
use super::link::Expected;
use super::window::{RETAINED_BYTES_MAX, retry_delay};
use base::Millis;
use engine::Node;
use engine::budget::Uncounted;
use engine::connections::pollers::RENEWAL_INTERVAL;
use engine::forwarding::{Destination, Forward, LinkKind, Part, Step};
use keyspace::Slot;
use std::cell::OnceCell;

/// Replies of more bytes than this are combined on another thread.
const INLINE_BYTES_MAX: usize = 256 << 10;
/// The estimated memory for each byte of a reply that is combined: a copy, and its decoded form.
const MEMORY_PER_BYTE: usize = 8;
/// The interval at which a job that polls checks whether its user may still wait.
const POLL_INTERVAL: Millis = Millis(1_000);
/// The interval at which a delayed disconnect is checked.
const CLOSING_INTERVAL: Millis = Millis(10);

/// The state of a client after [`Forwarder::advance`].
pub(crate) enum Progress {
    /// Calls or a job are in progress.
    Waiting,
    /// The client can run any request.
    Idle,
    /// The connection is closed after its output.
    Close,
    /// The job has ended with [`Step::Done`], [`Step::RunLocally`], [`Step::Restart`] or [`Step::Disconnect`].
    Finished(Box<Forward>, Step),
}

/// The result of one phase of a job.
enum Turn {
    Next(Phase),
    Wait(Phase),
    End(Progress),
}

impl Forwarder {
    /// Gives a client a job, which starts when its pipelined calls have a reply.
    pub(crate) fn start_job(
        &mut self,
        node: &Node,
        slot: usize,
        state: &mut ClientState,
        forward: Box<Forward>,
    ) {
        let is_blocking = !node.table().is_executing(&forward.waiting);
        state.job = Some(Job {
            is_blocking,
            phase: Phase::Due(forward, self.now),
            attempts: Attempts::default(),
        });
        self.touch(slot, state);
    }

    /// Does everything for `client` that is possible now, and appends the pipelined replies that are due to `out`.
    pub(crate) fn advance(
        &mut self,
        node: &Node,
        client: &mut Client<'_>,
        out: &mut Vec<u8>,
    ) -> Progress {
        client.state.is_touched = false;
        self.retry(node, client);
        if client.state.window.awaits_replication(node, self.now) {
            self.touch_at(client, self.now + Millis(1));
            return Progress::Waiting;
        }
        if client.state.is_pipelining() {
            let window = &mut client.state.window;
            if window.has_undelivered() && window.deliver(out) {
                client.state.job = None;
                return Progress::Close;
            }
            if !window.is_settled() {
                return Progress::Waiting;
            }
            window.reset();
        }
        let Some(mut job) = client.state.job.take() else {
            self.pass_turns(client.state);
            self.rest(node, client);
            return Progress::Idle;
        };
        loop {
            job.phase = match self.advance_job(node, client, &mut job.attempts, job.phase) {
                Turn::Next(phase) => phase,
                Turn::Wait(phase) => {
                    client.state.job = Some(Job { phase, ..job });
                    if !client.state.is_polling() {
                        self.pass_turns(client.state);
                    }
                    return Progress::Waiting;
                }
                Turn::End(progress) => return progress,
            };
        }
    }

    fn advance_job(
        &mut self,
        node: &Node,
        client: &mut Client<'_>,
        attempts: &mut Attempts,
        phase: Phase,
    ) -> Turn {
        match phase {
            // A poll ends at its deadline, if a change may have been missed, or if a node has reported one.
            Phase::Polling(mut forward, at)
                if self.now >= at || attempts.has_gap || !client.state.turns.is_empty() =>
            {
                self.end_poll(client.state, attempts, &mut forward);
                Turn::Next(Phase::Due(forward, self.now))
            }
            Phase::Polling(_, at) | Phase::Due(_, at) if self.now < at => {
                self.touch_at(client, at);
                Turn::Wait(phase)
            }
            // The client has disconnected.
            Phase::Polling(forward, _) | Phase::Due(forward, _)
                if !forward.waiting.is_waiting() =>
            {
                Turn::End(Progress::Close)
            }
            Phase::Polling(mut forward, _) | Phase::Due(mut forward, _) => {
                if let Some(error) = forward.revocation(node) {
                    return Turn::End(Progress::Finished(forward, Step::Done(error)));
                }
                client.state.profile(node, client.session, self.epoch);
                client.state.window.is_for_job = true;
                let parts = forward.parts(node);
                self.use_turns(client.state, attempts, &parts);
                for part in parts {
                    self.add_part(node, client, part);
                }
                Turn::Next(Phase::Running(forward))
            }
            Phase::Running(forward) if client.state.window.is_settled() => {
                self.end_round(node, client, attempts, forward)
            }
            Phase::Running(forward) => match forward.revocation(node) {
                Some(error) => {
                    // An abandoned BLPOP must not consume an element after its client has the error.
                    for at in client.state.own_links.clone() {
                        if self.link(at).is_some_and(|link| !link.is_idle()) {
                            self.close_own(node, client, at);
                        }
                    }
                    client.state.window.reset();
                    Turn::End(Progress::Finished(forward, Step::Done(error)))
                }
                None => Turn::Wait(Phase::Running(forward)),
            },
            Phase::Merging(result) => match result.try_recv() {
                Ok((forward, step)) => self.follow_step(node, attempts, forward, step),
                Err(_) => Turn::Wait(Phase::Merging(result)),
            },
            Phase::Closing(forward) if forward.delays_disconnect(node) => {
                self.touch_at(client, self.now + CLOSING_INTERVAL);
                Turn::Wait(Phase::Closing(forward))
            }
            Phase::Closing(forward) => Turn::End(Progress::Finished(forward, Step::Disconnect)),
        }
    }

    /// Tells a polling job which slots to try: those with a turn, or all of them if it may have missed a change.
    fn end_poll(&self, state: &ClientState, attempts: &mut Attempts, forward: &mut Forward) {
        let is_due = attempts.renewed_at.is_none_or(|at| self.now.since(at) >= RENEWAL_INTERVAL);
        if std::mem::take(&mut attempts.has_gap) || is_due {
            attempts.renewed_at = Some(self.now);
            forward.resume(None);
        } else {
            let slots: Vec<u16> = state.turns.iter().map(|(_, key)| Slot::of(key).0).collect();
            forward.resume(Some(&slots));
        }
    }

    /// Forgets the turns that `parts` are about to use. A round without parts shows that the job needs none of them.
    fn use_turns(&mut self, state: &mut ClientState, attempts: &mut Attempts, parts: &[Part]) {
        for route in
            parts.iter().map(|part| &part.route).filter(|route| route.link == LinkKind::Poll)
        {
            attempts.renewed_at.get_or_insert(self.now);
            state.turns.retain(|(_, key)| route.destination != Destination::Slot(Slot::of(key).0));
        }
        if parts.is_empty() {
            self.pass_turns(state);
        }
    }

    /// Lets the nodes wake other [pollers](engine::connections::pollers) for the keys that the client will not try.
    fn pass_turns(&mut self, state: &mut ClientState) {
        for (at, key) in std::mem::take(&mut state.turns) {
            if let Some(link) = self.links[at].as_deref_mut() {
                resp::command_into(link.stream.output(), &[&b"CLIENT"[..], b"WAKE", &key]);
                link.expected.push_back(Expected::Ignored);
                self.mark_dirty(at);
            }
        }
    }

    fn end_round(
        &mut self,
        node: &Node,
        client: &mut Client<'_>,
        attempts: &mut Attempts,
        mut forward: Box<Forward>,
    ) -> Turn {
        let bytes = client.state.window.reply_bytes();
        if bytes > RETAINED_BYTES_MAX {
            attempts
                .uncounted
                .get_or_insert_with(|| Uncounted::new(node, 0))
                .raise(MEMORY_PER_BYTE * bytes);
        }
        let replies = client.state.window.take_replies();
        if bytes > INLINE_BYTES_MAX || forward.needs_staging_node() {
            return Turn::Wait(Phase::Merging(self.merges.combine(node, forward, replies)));
        }
        let step = forward.combine(node, &OnceCell::new(), replies);
        self.follow_step(node, attempts, forward, step)
    }

    fn follow_step(
        &self,
        node: &Node,
        attempts: &mut Attempts,
        forward: Box<Forward>,
        step: Step,
    ) -> Turn {
        let failing_since = attempts.failing_since.take().unwrap_or(self.now);
        Turn::Next(match step {
            Step::Again => Phase::Due(forward, self.now),
            Step::Retry(error)
                if self.now.since(failing_since) >= node.retry_timeout(&forward.waiting.client) =>
            {
                return Turn::End(Progress::Finished(forward, Step::Done(error)));
            }
            Step::Retry(_) => {
                attempts.failing_since = Some(failing_since);
                Phase::Due(forward, self.now + retry_delay(self.now.since(failing_since)))
            }
            Step::Poll(deadline) => {
                let latest = self.now + POLL_INTERVAL;
                Phase::Polling(forward, deadline.map_or(latest, |at| at.min(latest)))
            }
            Step::Disconnect => Phase::Closing(forward),
            Step::Done(_) | Step::RunLocally | Step::Restart => {
                return Turn::End(Progress::Finished(forward, step));
            }
        })
    }

    /// Releases the links that an idle client no longer needs.
    #[inline]
    pub(crate) fn rest(&mut self, node: &Node, client: &mut Client<'_>) {
        let has_state = !client.state.own_links.is_empty() || client.state.watch != Watch::None;
        // The session of a blocked client may be on another thread.
        if has_state && client.session.blocked.is_none() && client.state.window.is_idle() {
            self.release_unused(node, client);
        }
    }
}
