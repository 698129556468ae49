//! The `io_uring` driver: one multishot receive per connection, and one system call for all sends of an iteration.
//!
//! Receives use the shared [`Buffers`]. The event loop copies the received bytes and returns the buffer to the kernel.
//! A connection's output buffer is moved into the driver, which owns it until the send completes. Each connection has
//! at most one send in flight. To avoid copies, a connection that receives large arguments is polled and read directly,
//! and queued chunks are first written directly.
//!
//! An iteration makes one system call, which submits its sends and waits for one more completion than there are sends.
//! If a send does not complete immediately, that count is too high, so the kernel is allowed to return with fewer
//! completions after [`SEND_WAIT_US`]. This requires Linux 6.12. On older kernels, and with few sends, an iteration makes
//! two calls, one to submit and one to wait.
//!
//! TLS connections are read and written through their sockets and watched with epoll, and the ring polls the epoll
//! descriptor. Listeners also use epoll, because a descriptor that the ring waits on stays open for a few milliseconds
//! after the process is killed, and an immediate restart would find the port in use.
//!
//! Invariants: a request refers to a descriptor only until it is submitted, and descriptors are closed only after that;
//! the memory of a request is not freed before its completion; completions from an older generation are ignored.
//!
//! Requires Linux 6.1 (deferred task work). A container may forbid `io_uring`.

mod buffers;
mod idle;
mod slot_state;

use super::epoll::EpollDriver;
use super::{Driver, Event, SendCompletion};
use crate::connection::Connection;
use crate::output_queue::Chunk;
use base::clock;
use buffers::Buffers;
use idle::{Activity, BUSY_WAIT_MS, POLLED_MAX};
use io_uring::types::{Fd, SubmitArgs, Timespec};
use io_uring::{EnterFlags, IoUring, cqueue, opcode, squeue};
use rustix::event::{PollFd, PollFlags, poll};
use slot_state::{CANCEL, LINKS, POLL, RECEIVE, SEND, SlotState, WAKE, decode_tag, encode_tag};
use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::time::Duration;

/// The sizes of the submission and completion queues per receive buffer. With all buffers, they take 350 KB in the kernel.
const SUBMISSIONS_PER_BUFFER: u32 = 4;
const COMPLETIONS_PER_BUFFER: u32 = 32;
/// The queues are sized for at least this many buffers.
const QUEUE_BUFFERS_MIN: u32 = 32;
/// The maximum number of attempts to add a request to the submission queue.
const PUSHES_MAX: usize = 1000;
/// The maximum number of waits for a connection's pending requests during `release`, before their bytes are abandoned.
const RELEASE_TRIES_MAX: usize = 1000;

/// How long `wait` waits for sends to complete, in microseconds.
const SEND_WAIT_US: u32 = 100;
/// Up to this many sends are submitted before the wait. Under such a light load, the next request rarely arrives within
/// [`SEND_WAIT_US`], and their completions would wake the thread a second time.
const EARLY_SENDS_MAX: usize = 4;

/// Kernel error numbers and flags used by this driver.
const ENOBUFS: i32 = 105;
const ECANCELED: i32 = 125;
const POLLIN: u32 = 1;
const NOSIGNAL: i32 = 0x4000;
const WAITALL: i32 = 0x100;

#[derive(Debug)]
struct PendingSend {
    slot: usize,
    generation: u32,
    bytes: Chunk,
    done: usize,
}

/// An `io_uring` instance and its pending operations.
pub(crate) struct Ring {
    io: IoUring,
    buffers: Buffers,
    slots: Vec<SlotState>,
    /// The epoll instance that watches listeners and TLS connections.
    epoll: EpollDriver,
    /// Whether a poll of the epoll descriptor must be queued before the next wait.
    is_to_be_polled: bool,
    /// Whether all connections are polled, regardless of what they want.
    polls_all: bool,
    /// The connections whose receive has ended because no buffer was free. They are armed again before the next wait.
    starved: Vec<usize>,
    wake: RawFd,
    /// The descriptor of the links, and whether a poll of it must be queued before the next wait.
    links: (RawFd, bool),
    /// The number of sends queued since the last submission, or `None` if the kernel does not support a minimum wait
    /// time.
    queued_sends: Option<usize>,
    /// Keeps the wait for clients from counting as I/O wait of the host, which requires Linux 6.15.
    wait_flags: EnterFlags,
    /// Present on older kernels, where an idle event loop waits outside the ring instead.
    activity: Option<Activity>,
    sends: Vec<Option<PendingSend>>,
    free_sends: Vec<usize>,
    /// Events not yet returned to the event loop, each with the generation of its connection.
    events: VecDeque<(Event, u32)>,
    sent: VecDeque<SendCompletion>,
    ended: Vec<cqueue::Entry>,
}

impl fmt::Debug for Ring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ring").field("slots", &self.slots.len()).finish_non_exhaustive()
    }
}

impl Ring {
    /// Creates a ring for the calling thread, whose receive buffers take about `buffer_bytes_max` at most.
    pub(crate) fn open(buffer_bytes_max: u64) -> io::Result<Ring> {
        let count = buffers::count_within(buffer_bytes_max);
        let scale = u32::from(count).next_power_of_two().max(QUEUE_BUFFERS_MIN);
        let io = IoUring::builder()
            .setup_single_issuer()
            .setup_coop_taskrun()
            .setup_defer_taskrun()
            .setup_cqsize(scale * COMPLETIONS_PER_BUFFER)
            .build(scale * SUBMISSIONS_PER_BUFFER)?;
        // A seccomp filter may allow the creation of a ring, but not its use.
        io.submit()?;
        let buffers = Buffers::register(&io, count)?;
        let mut wait_flags = EnterFlags::empty();
        wait_flags.set(EnterFlags::NO_IOWAIT, io.params().is_feature_no_iowait());
        let queued_sends = io.params().is_feature_min_timeout().then_some(0);
        Ok(Ring {
            io,
            buffers,
            slots: Vec::new(),
            epoll: EpollDriver::open()?,
            is_to_be_polled: true,
            polls_all: false,
            starved: Vec::new(),
            wake: -1,
            links: (-1, false),
            queued_sends,
            wait_flags,
            activity: wait_flags.is_empty().then(Activity::default),
            sends: Vec::new(),
            free_sends: Vec::new(),
            events: VecDeque::new(),
            sent: VecDeque::new(),
            ended: Vec::new(),
        })
    }

    /// Queues a request. All memory that it points to must live until its completion.
    fn push(&mut self, entry: &squeue::Entry) {
        for _ in 0..PUSHES_MAX {
            // SAFETY: (1) descriptors of requests stay open until they are submitted, because `forget` and `release`
            // submit before the caller may close one; (2) a request points only to the memory of a `PendingSend`, which
            // stays in `sends` until its completion and is leaked if the ring is dropped; receive buffers belong to
            // `Buffers`, which is never unmapped.
            #[allow(unsafe_code, reason = "passes raw pointers to the kernel")]
            let pushed = unsafe { self.io.submission().push(entry) };
            if pushed.is_ok() {
                return;
            }
            // If this fails, the next wait also fails and stops the event loop.
            let _ = self.submit();
        }
        tracing::error!("Cannot queue an io_uring request: the submission queue is full");
    }

    fn submit(&mut self) -> io::Result<()> {
        self.queued_sends = self.queued_sends.map(|_| 0);
        match self.io.submit() {
            Ok(_) => Ok(()),
            Err(error) if is_transient(&error) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Submits the queued requests, and waits for completions for at most `timeout_ms`.
    fn enter(&mut self, timeout_ms: u64) -> io::Result<()> {
        let nanoseconds = u32::try_from(timeout_ms % 1000 * 1_000_000).unwrap_or(0);
        let timeout = Timespec::new().sec(timeout_ms / 1000).nsec(nanoseconds);
        let mut arguments = SubmitArgs::new().timespec(&timeout);
        let queued_sends = self.queued_sends.as_mut().map_or(0, std::mem::take);
        if queued_sends > 0 && timeout_ms > 0 {
            arguments = arguments.min_wait_usec(SEND_WAIT_US);
        }
        // Each queued send has a completion of its own, which must not end the wait for input.
        let wanted = if self.has_unreported() { 1 } else { 1 + queued_sends };
        match self.io.submitter().submit_with_args_and_flags(wanted, &arguments, self.wait_flags) {
            Err(error) if !is_transient(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns whether the event loop has yet to take an event or a completed send.
    fn has_unreported(&self) -> bool {
        !self.events.is_empty() || !self.sent.is_empty()
    }

    /// Like [`Ring::enter`], but outside the ring if the event loop is idle.
    fn enter_or_poll(&mut self, activity: &mut Activity, timeout_ms: u64) -> io::Result<()> {
        if activity.is_idle() {
            let began_us = clock::monotonic_us();
            self.poll_descriptors(timeout_ms)?;
            activity.record_wait(clock::monotonic_us().saturating_sub(began_us));
        } else {
            self.enter(timeout_ms.min(BUSY_WAIT_MS))?;
            if self.io.completion().is_empty() {
                activity.record_timeout();
            }
        }
        Ok(())
    }

    /// Waits in `poll` for the descriptors that the ring waits for. They stay readable until the next call to the ring, because
    /// the kernel defers all work to that call.
    ///
    /// Deferred work does not wake a poll of the ring's own descriptor, and a registered eventfd can be signaled 20 ms late.
    fn poll_descriptors(&mut self, timeout_ms: u64) -> io::Result<()> {
        let armed = self.slots.iter().filter(|state| state.is_armed).map(|state| state.fd);
        let own = [self.wake, self.links.0, self.epoll.as_raw_fd()];
        let numbers = armed.chain(own).filter(|number| *number >= 0);
        let numbers: Vec<RawFd> = numbers.take(POLLED_MAX + 1).collect();
        if numbers.len() > POLLED_MAX || self.has_sends() {
            return self.enter(timeout_ms);
        }
        self.enter(0)?;
        if !self.io.completion().is_empty() {
            return Ok(());
        }
        // SAFETY: (1) the descriptor of an armed connection is open, because `forget` or `release` precedes its closing;
        // (2) the event loop closes its own descriptors only when it no longer waits.
        #[allow(unsafe_code, reason = "the ring stores only the numbers of the descriptors")]
        let borrow = |number| unsafe { BorrowedFd::borrow_raw(number) };
        let watch = |number| PollFd::from_borrowed_fd(borrow(number), PollFlags::IN);
        let mut watches: Vec<_> = numbers.into_iter().map(watch).collect();
        let timeout = Duration::from_millis(timeout_ms).try_into().ok();
        // If the poll fails, the ring must wait, or the event loop would spin.
        let has_waited = poll(&mut watches, timeout.as_ref()).is_ok();
        self.enter(if has_waited { 0 } else { timeout_ms })
    }

    fn arm(&mut self, slot: usize) {
        let Some(state) = self.slots.get_mut(slot).filter(|state| !state.is_armed) else { return };
        (state.is_armed, state.is_polled) = (true, state.wants_poll || self.polls_all);
        let fd = Fd(state.fd);
        let tag = encode_tag(RECEIVE, state.generation, slot);
        let request = if state.is_polled {
            opcode::PollAdd::new(fd, POLLIN).build()
        } else {
            opcode::RecvMulti::new(fd, buffers::GROUP).build()
        };
        self.push(&request.user_data(tag));
    }

    /// Arms the starved connections, unless they have been closed or throttled since.
    #[inline(never)]
    fn arm_starved(&mut self) {
        let mut starved = std::mem::take(&mut self.starved);
        for slot in starved.drain(..) {
            if self.slots.get(slot).is_some_and(|state| state.reads && !state.is_encrypted) {
                self.arm(slot);
            }
        }
        self.starved = starved;
    }

    fn arm_wake(&mut self) {
        self.push(
            &opcode::PollAdd::new(Fd(self.wake), POLLIN).build().user_data(encode_tag(WAKE, 0, 0)),
        );
    }

    /// Returns the state of the connection in `slot` if it uses TLS.
    fn tls_slot(&mut self, slot: usize) -> Option<&mut SlotState> {
        self.slots.get_mut(slot).filter(|state| state.is_encrypted)
    }

    /// Collects the pending epoll events. The descriptor is polled again after the event loop has handled them.
    fn take_epoll(&mut self) {
        self.is_to_be_polled = true;
        // Any events missed now are reported by the next poll.
        let _ = self.epoll.wait(0);
        while let Some(event) = self.epoll.next_event() {
            let state = event.slot().and_then(|slot| self.slots.get(slot));
            self.events.push_back((event, state.map_or(0, |state| state.generation)));
        }
    }

    fn cancel(&mut self, tag: u64) {
        self.push(&opcode::AsyncCancel::new(tag).build().user_data(encode_tag(CANCEL, 0, 0)));
    }

    /// Queues the unsent remainder of a send.
    fn push_send(&mut self, at: usize) {
        let Some(Some(sending)) = self.sends.get(at) else { return };
        let Some(fd) = self.slots.get(sending.slot).map(|state| state.fd) else { return };
        let left = sending.bytes.get(sending.done..).unwrap_or_default();
        let len = u32::try_from(left.len()).unwrap_or(u32::MAX);
        let entry = opcode::Send::new(Fd(fd), left.as_ptr(), len).flags(NOSIGNAL | WAITALL);
        self.push(&entry.build().user_data(encode_tag(SEND, 0, at)));
    }

    /// Processes all available completions.
    fn reap(&mut self) {
        let mut ended = std::mem::take(&mut self.ended);
        ended.extend(self.io.completion());
        for entry in ended.drain(..) {
            self.take(&entry);
        }
        self.ended = ended;
    }

    fn take(&mut self, entry: &cqueue::Entry) {
        let (kind, generation, index) = decode_tag(entry.user_data());
        match kind {
            WAKE => {
                self.events.push_back((Event::Wake, 0));
                self.arm_wake();
            }
            RECEIVE => self.take_received(entry, generation, index),
            SEND => self.take_sent(entry.result(), index),
            POLL => self.take_epoll(),
            LINKS => {
                self.events.push_back((Event::Links, 0));
                self.links.1 = true;
            }
            _ => {}
        }
    }

    fn take_received(&mut self, entry: &cqueue::Entry, generation: u32, slot: usize) {
        let buffer = cqueue::buffer_select(entry.flags());
        let has_more = cqueue::more(entry.flags());
        let state = self.slots.get_mut(slot).filter(|state| state.generation == generation);
        // The completion belongs to an earlier connection in this slot, but its buffer must still return to the kernel.
        let Some(state) = state else {
            return self.recycle_buffer(buffer);
        };
        state.is_armed &= has_more;
        let reads = state.reads;
        match (usize::try_from(entry.result()), buffer) {
            (Ok(_), None) if state.is_polled => {
                let event = Event::Ready { slot, readable: true, writable: false, gone: false };
                self.events.push_back((event, generation));
            }
            (Ok(len), Some(buffer)) if len > 0 => {
                state.unreported += 1;
                self.events.push_back((Event::Received { slot, buffer, len }, generation));
            }
            (result, buffer) => {
                self.recycle_buffer(buffer);
                // A result of 0 is the end of input. A receive that found no buffer or was canceled leaves the
                // connection intact, and is queued again below if the event loop still reads.
                let is_transient = [-ENOBUFS, -ECANCELED].contains(&entry.result());
                if result.is_ok() || !is_transient {
                    self.events.push_back((Event::End { slot }, generation));
                    return;
                }
            }
        }
        if entry.result() == -ENOBUFS {
            // More input has arrived than the buffers hold. The event loop must see it first, and may force direct reads: a
            // receive that was queued now would fill all buffers again before it could be canceled.
            self.starved.push(slot);
        } else if reads && !has_more {
            self.arm(slot);
        }
    }

    fn recycle_buffer(&mut self, buffer: Option<u16>) {
        if let Some(buffer) = buffer {
            self.buffers.recycle(buffer);
        }
    }

    fn take_sent(&mut self, result: i32, at: usize) {
        let Some(Some(sending)) = self.sends.get_mut(at) else { return };
        let state = self.slots.get_mut(sending.slot);
        let state = state.filter(|state| state.generation == sending.generation);
        if let Ok(count) = usize::try_from(result) {
            sending.done += count;
            let is_short = count > 0 && sending.done < sending.bytes.len();
            if is_short && state.as_ref().is_some_and(|state| !state.is_leaving) {
                return self.push_send(at);
            }
        }
        if let Some(state) = state
            && let Some(Some(sending)) = self.sends.get_mut(at).map(Option::take)
        {
            state.send = None;
            let is_complete = sending.done == sending.bytes.len();
            let error = || io::Error::from_raw_os_error(-result.min(-1));
            let result = if is_complete { Ok(()) } else { Err(error()) };
            let PendingSend { slot, bytes, done, .. } = sending;
            self.sent.push_back(SendCompletion { slot, bytes, done, result });
        } else if let Some(sending) = self.sends.get_mut(at) {
            // The connection has been closed. Its buffer was retained only because the kernel could still read it.
            *sending = None;
        }
        self.free_sends.push(at);
    }

    /// Cancels a connection's pending requests. The cancellations are submitted after all earlier requests for its
    /// descriptor.
    fn end_requests(&mut self, slot: usize) {
        let Some(&state) = self.slots.get(slot) else { return };
        if state.is_armed {
            self.cancel(encode_tag(RECEIVE, state.generation, slot));
        }
        if let Some(at) = state.send {
            self.cancel(encode_tag(SEND, 0, at));
        }
    }
}

/// Returns whether the error is transient, so that the call can be retried.
fn is_transient(error: &io::Error) -> bool {
    use io::ErrorKind::{Interrupted, ResourceBusy, TimedOut};
    // `ETIME` has no `ErrorKind`.
    const ETIME: i32 = 62;
    matches!(error.kind(), Interrupted | ResourceBusy | TimedOut)
        || error.raw_os_error() == Some(ETIME)
}

impl Driver for Ring {
    fn name(&self) -> &'static str {
        "io_uring"
    }

    fn wait(&mut self, timeout_ms: u64) -> io::Result<()> {
        if !self.starved.is_empty() {
            self.arm_starved();
        }
        if std::mem::take(&mut self.is_to_be_polled) {
            let epoll = Fd(self.epoll.as_raw_fd());
            self.push(
                &opcode::PollAdd::new(epoll, POLLIN).build().user_data(encode_tag(POLL, 0, 0)),
            );
        }
        if std::mem::take(&mut self.links.1) {
            self.push(
                &opcode::PollAdd::new(Fd(self.links.0), POLLIN)
                    .build()
                    .user_data(encode_tag(LINKS, 0, 0)),
            );
        }
        let timeout_ms = if self.has_unreported() { 0 } else { timeout_ms };
        if let Some(mut activity) = self.activity.take_if(|_| timeout_ms > 0) {
            self.enter_or_poll(&mut activity, timeout_ms)?;
            self.activity = Some(activity);
        } else {
            self.enter(timeout_ms)?;
        }
        self.reap();
        Ok(())
    }

    fn next_event(&mut self) -> Option<Event> {
        loop {
            let (event, generation) = self.events.pop_front()?;
            let Some(slot) = event.slot() else { return Some(event) };
            // The connection may have been closed in the meantime. A direct read must not overtake a receive.
            if let Some(state) = self.slots.get_mut(slot).filter(|one| one.generation == generation)
            {
                let is_readable = state.is_polled && state.unreported == 0 || state.is_encrypted;
                state.unreported -= usize::from(matches!(event, Event::Received { .. }));
                if is_readable || !matches!(event, Event::Ready { .. }) {
                    return Some(event);
                }
            }
            if let Event::Received { buffer, .. } = event {
                self.buffers.recycle(buffer);
            }
        }
    }

    fn watch_wake(&mut self, fd: BorrowedFd<'_>) -> io::Result<()> {
        self.wake = fd.as_raw_fd();
        self.arm_wake();
        Ok(())
    }

    fn watch_links(&mut self, fd: BorrowedFd<'_>) -> io::Result<()> {
        self.links = (fd.as_raw_fd(), true);
        Ok(())
    }

    fn listen(&mut self, at: usize, fd: BorrowedFd<'_>) -> io::Result<()> {
        self.epoll.listen(at, fd)
    }

    fn stop_listening(&mut self, at: usize, fd: BorrowedFd<'_>) -> bool {
        self.epoll.stop_listening(at, fd)
    }

    fn add(&mut self, slot: usize, fd: BorrowedFd<'_>, is_encrypted: bool) -> io::Result<()> {
        if self.slots.len() <= slot {
            self.slots.resize_with(slot + 1, SlotState::default);
        }
        self.slots[slot].renew(fd.as_raw_fd(), !is_encrypted);
        if is_encrypted {
            self.slots[slot].is_encrypted = true;
            return self.epoll.add(slot, fd, true);
        }
        self.arm(slot);
        Ok(())
    }

    fn watch(
        &mut self,
        slot: usize,
        fd: BorrowedFd<'_>,
        reads: bool,
        wants_write: bool,
    ) -> io::Result<()> {
        if self.tls_slot(slot).is_some() {
            return self.epoll.watch(slot, fd, reads, wants_write);
        }
        let Some(state) = self.slots.get_mut(slot) else { return Ok(()) };
        let before = state.reads;
        let generation = state.generation;
        state.reads = reads;
        match (before, reads) {
            (false, true) => self.arm(slot),
            (true, false) if self.slots[slot].is_armed => {
                self.cancel(encode_tag(RECEIVE, generation, slot));
            }
            _ => {}
        }
        Ok(())
    }

    fn choose_reads(&mut self, slot: usize, connection: &mut Connection) {
        let Some(state) = self.slots.get_mut(slot).filter(|state| !state.is_encrypted) else {
            return;
        };
        connection.reads_directly = connection.has_large_input();
        if std::mem::replace(&mut state.wants_poll, connection.reads_directly) != state.wants_poll
            && state.is_armed
        {
            // The completion of the canceled request queues the other kind.
            let tag = encode_tag(RECEIVE, state.generation, slot);
            self.cancel(tag);
        }
    }

    fn force_direct_reads(&mut self, is_forced: bool) {
        // Only the change to forced polling has to cancel requests. After the opposite change, each poll is replaced by
        // a receive when it completes.
        if std::mem::replace(&mut self.polls_all, is_forced) || !is_forced {
            return;
        }
        for slot in 0..self.slots.len() {
            let state = self.slots[slot];
            if state.is_armed && !state.is_polled {
                self.cancel(encode_tag(RECEIVE, state.generation, slot));
            }
        }
    }

    fn ignore(&mut self, slot: usize, fd: BorrowedFd<'_>) {
        if self.tls_slot(slot).is_some() {
            return self.epoll.ignore(slot, fd);
        }
        // Failure to cancel the receive is no reason to keep the connection.
        let _ = self.watch(slot, fd, false, false);
    }

    fn forget(&mut self, slot: usize, fd: BorrowedFd<'_>) {
        if let Some(state) = self.tls_slot(slot) {
            state.renew(-1, false);
            return self.epoll.forget(slot, fd);
        }
        self.end_requests(slot);
        // The descriptor is closed next; a request that could not be submitted fails with an error.
        let _ = self.submit();
        if let Some(state) = self.slots.get_mut(slot) {
            state.renew(-1, false);
        }
    }

    fn release(&mut self, slot: usize, connection: &mut Connection) {
        if let Some(state) = self.tls_slot(slot) {
            state.renew(-1, false);
            return self.epoll.release(slot, connection);
        }
        let fd = connection.socket.as_fd();
        self.ignore(slot, fd);
        if let Some(state) = self.slots.get_mut(slot) {
            state.is_leaving = true;
        }
        self.end_requests(slot);
        // A receive that is still pending could take input from the new owner, and a send could interleave with its
        // output.
        let is_over = |state: &SlotState| !state.is_armed && state.send.is_none();
        for _ in 0..RELEASE_TRIES_MAX {
            if self.slots.get(slot).is_none_or(is_over) || self.io.submit_and_wait(1).is_err() {
                break;
            }
            self.reap();
        }
        let is_own =
            |event: &Event| matches!(event, Event::Received { slot: of, .. } if *of == slot);
        let (own, others) =
            std::mem::take(&mut self.events).into_iter().partition(|e| is_own(&e.0));
        self.events = others;
        let own: VecDeque<(Event, u32)> = own;
        for (event, _) in own {
            if let Event::Received { buffer, len, .. } = event {
                connection.input.extend_from_slice(self.buffers.bytes(buffer, len));
                self.buffers.recycle(buffer);
            }
        }
        if let Some(at) = self.sent.iter().position(|sent| sent.slot == slot)
            && let Some(sent) = self.sent.remove(at)
        {
            // The rest of the canceled send precedes all output that was added since.
            let mut unsent = sent.bytes.get(sent.done..).unwrap_or_default().to_vec();
            while connection.unsent() > connection.in_flight {
                unsent.extend_from_slice(&connection.take_output());
            }
            connection.output = unsent;
        }
        connection.in_flight = 0;
        if let Some(state) = self.slots.get_mut(slot) {
            state.renew(-1, false);
        }
    }

    fn bytes(&self, buffer: u16, len: usize) -> &[u8] {
        self.buffers.bytes(buffer, len)
    }

    fn recycle(&mut self, buffer: u16) {
        self.buffers.recycle(buffer);
    }

    fn send(&mut self, slot: usize, connection: &mut Connection) -> io::Result<usize> {
        let Some(state) = self.slots.get_mut(slot) else { return Ok(0) };
        if state.is_encrypted {
            return connection.write();
        }
        // Two sends in flight could be reordered. The completion of this one schedules the remaining output.
        if state.send.is_some() {
            return Ok(0);
        }
        let written = if connection.queue.len() > 0 { connection.write()? } else { 0 };
        if connection.unsent() == 0 {
            return Ok(written);
        }
        let bytes = connection.take_output();
        let len = bytes.len();
        let generation = state.generation;
        connection.in_flight = len;
        connection.is_in_flight_shared = !matches!(bytes, Chunk::Owned(_));
        let at = self.free_sends.pop().unwrap_or_else(|| {
            self.sends.push(None);
            self.sends.len() - 1
        });
        state.send = Some(at);
        self.sends[at] = Some(PendingSend { slot, generation, bytes, done: 0 });
        self.push_send(at);
        self.queued_sends = self.queued_sends.map(|queued_sends| queued_sends + 1);
        Ok(written + len)
    }

    fn flush(&mut self) -> io::Result<()> {
        // `wait` submits the queue in the same system call, unless the kernel has no minimum wait time or there are
        // only a few sends (see `EARLY_SENDS_MAX`).
        let is_left_to_wait =
            self.queued_sends.is_some_and(|count| !(1..=EARLY_SENDS_MAX).contains(&count));
        if is_left_to_wait || self.io.submission().is_empty() {
            return Ok(());
        }
        self.submit()?;
        self.reap();
        Ok(())
    }

    fn is_replaceable(&mut self) -> bool {
        // A queued send refers to a descriptor, which the next driver's thread may close and reuse.
        if self.has_sends() && !self.io.submission().is_empty() && self.submit().is_err() {
            return false;
        }
        // With deferred task work, the kernel continues a request only during this thread's calls to the ring.
        self.sent.is_empty()
            && self.events.is_empty()
            && self.io.completion().is_empty()
            && !self.io.submission().cq_overflow()
    }

    fn has_sends(&self) -> bool {
        self.free_sends.len() < self.sends.len()
    }

    fn cancel_sends(&mut self) {
        // Without buffers, the pending receives cannot consume input that now belongs to another driver.
        if !self.has_sends() || !self.buffers.unregister(&self.io) {
            return;
        }
        for slot in 0..self.slots.len() {
            let state = &mut self.slots[slot];
            state.reads = false;
            state.is_leaving = true;
            if let Some(at) = state.send {
                self.cancel(encode_tag(SEND, 0, at));
            }
        }
        for _ in 0..RELEASE_TRIES_MAX {
            if !self.has_sends() || self.io.submit_and_wait(1).is_err() {
                break;
            }
            self.reap();
        }
    }

    fn next_sent(&mut self) -> Option<SendCompletion> {
        self.sent.pop_front()
    }
}

impl Drop for Ring {
    fn drop(&mut self) {
        // Without buffers, the pending receives cannot consume input that now belongs to another driver.
        self.buffers.unregister(&self.io);
        // The kernel may still use the send buffers after the ring is closed, so leak them.
        std::mem::take(&mut self.sends).into_iter().flatten().for_each(std::mem::forget);
    }
}

#[cfg(test)]
mod tests;
