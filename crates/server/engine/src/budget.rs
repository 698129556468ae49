//! The budget of one command for memory and work. Without it, a request of a few bytes could exhaust either.
//!
//! The engine creates a budget for every command, and the reply writer consults it whenever the buffer grows, so every
//! reply is limited. A handler whose cost can exceed the size of its request and its values also calls
//! [`Budget::spend`], [`Budget::reserve`] or [`Budget::check`] in its loops, before it changes anything.
//!
//! Memory is measured instead of declared: it is what the thread has allocated and not freed since the budget was first
//! used. A command that never uses its budget reads no counter.
//!
//! Invariants:
//! - Once a budget is exceeded, it stays exceeded, and the client receives no part of the reply.
//! - The memory that a budget has measured does not count toward eviction while the command runs.
//! - A replayed command is not limited, because a replica must apply what its primary has accepted.

mod limits;
pub(crate) mod uncounted;

use crate::command::CommandEntry;
use crate::connections::blocking::Waiter;
use crate::connections::session::{ReplyMode, Session};
use crate::error::{CommandError, CommandResult};
use crate::memory::usage::{balance, growth_bytes, purge, used_memory};
use crate::node::Node;
pub use limits::{Exceeded, REPLY_BYTES};
use resp::reply::{Limit, Writer};
use spec::Flag;
use std::cell::{Cell, OnceCell, RefCell};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
pub use uncounted::Uncounted;

/// The memory that a command may use regardless of any limit.
const UNCHECKED_BYTES_MAX: usize = 1 << 20;
/// The size up to which a reply buffer grows without a measurement.
const UNMEASURED_BYTES_MAX: usize = 64 << 10;
/// The size of a reply relative to the stored form of its data, which is highest for small integers.
const REPLY_BYTES_PER_BYTE: usize = 8;
/// The size from which an outgrown reply buffer is returned to the operating system at once.
const PURGED_BYTES_MIN: usize = 64 << 20;
/// By how much the reply writer typically overestimates the size of an element.
const ELEMENT_SLACK_BYTES: usize = 24;
/// The steps between two checks.
const STEPS_PER_CHECK: usize = 4_096;

/// The memory and work that one command may use. It belongs to the thread that runs the command.
pub struct Budget<'a> {
    node: &'a Node,
    /// The command, or `None` if it has no limits.
    command: Option<&'static CommandEntry>,
    /// Whether the reply is subject to the output buffer limit of normal clients.
    has_output_limit: bool,
    meter: OnceCell<Meter>,
}

/// What a command has used.
#[derive(Debug, Default)]
struct Meter {
    /// The thread's allocation balance at which the command has no intermediate results.
    baseline: Cell<i64>,
    /// The length of the output when it first grew, and the bytes that have been written since.
    reply_start: OnceCell<usize>,
    reply_bytes: Cell<usize>,
    /// The size of the reply buffer, if the command has enlarged it.
    buffer_bytes: Cell<usize>,
    /// The total and the largest size of the values that the command reads.
    input_bytes: Cell<usize>,
    input_bytes_max: Cell<usize>,
    /// The size of the values that the command creates, and the part that has not been compared with the free memory.
    value_bytes: Cell<usize>,
    unchecked_value_bytes: Cell<usize>,
    /// The memory that the process was last found to have room for.
    confirmed_bytes: Cell<usize>,
    /// The reservations for intermediate results, and for the spare capacity of the reply buffer.
    reservation: RefCell<Option<Uncounted>>,
    buffer_reservation: RefCell<Option<Uncounted>>,
    /// See [`Budget::needed_bytes`].
    needed_bytes: Cell<usize>,
    /// The memory of the process without this command. It is read on demand.
    other_bytes: OnceCell<usize>,
    steps: Cell<usize>,
    checked_steps: Cell<usize>,
    uncounted: OnceCell<Uncounted>,
    exceeded: OnceCell<Exceeded>,
}

impl<'a> Budget<'a> {
    /// Creates the budget of `command` for `session`.
    #[inline]
    pub(crate) fn new(
        node: &'a Node,
        session: &Session,
        command: &'static CommandEntry,
    ) -> Budget<'a> {
        Budget {
            node,
            command: (!session.is_replaying).then_some(command),
            has_output_limit: session.script_us.is_none()
                && session.reply_mode == ReplyMode::On
                && session.subscriptions.is_empty(),
            meter: OnceCell::new(),
        }
    }

    /// Creates the budget for the return value of a script. The event loop applies the output buffer limit to it.
    pub(crate) fn for_script(node: &'a Node, command: &'static CommandEntry) -> Budget<'a> {
        Budget { command: Some(command), ..Budget::unlimited(node) }
    }

    /// Creates a budget for work that must not fail.
    pub fn unlimited(node: &'a Node) -> Budget<'a> {
        Budget { node, command: None, has_output_limit: false, meter: OnceCell::new() }
    }

    /// Returns the node.
    pub fn node(&self) -> &'a Node {
        self.node
    }

    /// Returns the size of the command's intermediate results.
    pub fn used_bytes(&self) -> usize {
        self.meter().working_bytes()
    }

    /// Runs `work` that the command does for the node, such as updating an index. What it allocates or frees is not the
    /// command's memory. It must not use the budget.
    pub fn unmetered<T>(&self, work: impl FnOnce() -> T) -> T {
        let meter = self.meter();
        let before = balance();
        let result = work();
        meter.baseline.update(|baseline| baseline + (balance() - before));
        result
    }

    /// Extends the budget for a value of `bytes` that the command reads, so that a value of any size can be read.
    #[inline]
    pub fn allow_input(&self, bytes: usize) {
        let meter = self.meter();
        meter.input_bytes.update(|total| total.saturating_add(bytes));
        meter.input_bytes_max.update(|largest| largest.max(bytes));
    }

    /// Accounts for work that is about to be done, in steps of about 10 ns, and occasionally checks the memory.
    ///
    /// # Errors
    /// Returns the limit that the command has exceeded.
    #[inline]
    pub fn spend(&self, steps: usize) -> Result<(), Exceeded> {
        let meter = self.meter();
        meter.steps.update(|total| total.saturating_add(steps));
        if meter.steps.get() - meter.checked_steps.get() < STEPS_PER_CHECK {
            return self.status();
        }
        meter.checked_steps.set(meter.steps.get());
        if self.can_spend(0) { self.check() } else { Err(self.exceed(Exceeded::Work)) }
    }

    /// Returns whether `steps` more steps are within the budget.
    pub fn can_spend(&self, steps: usize) -> bool {
        let meter = self.meter();
        let steps = meter.steps.get().saturating_add(steps);
        // Naming a key many times does not extend the budget beyond the size of the dataset.
        let input_bytes = || meter.input_bytes.get().min(meter.other_bytes());
        self.command
            .is_none_or(|command| limits::allows_work(self.node, command, steps, input_bytes))
    }

    /// Checks the memory that the command holds.
    ///
    /// # Errors
    /// Returns the limit that the command has exceeded.
    pub fn check(&self) -> Result<(), Exceeded> {
        self.reserve(0)
    }

    /// Checks that the command may allocate `bytes` more for intermediate results.
    ///
    /// # Errors
    /// Returns the limit that the command would exceed.
    pub fn reserve(&self, bytes: usize) -> Result<(), Exceeded> {
        let meter = self.meter();
        let working_bytes = meter.working_bytes().saturating_add(bytes);
        self.admit(working_bytes.saturating_add(meter.reply_bytes.get()))?;
        // A vector that grows is copied, so there must be room for as much again.
        self.confirm_room(working_bytes)?;
        self.exempt(working_bytes);
        Ok(())
    }

    /// Like [`Budget::reserve`], for an estimate that is usually small and then costs one comparison.
    ///
    /// # Errors
    /// Returns the limit that the command would exceed.
    #[inline]
    pub fn reserve_if_large(&self, bytes: usize) -> Result<(), Exceeded> {
        if bytes <= UNCHECKED_BYTES_MAX { Ok(()) } else { self.reserve(bytes) }
    }

    /// Checks that a command whose additions cannot be evicted leaves a cache room for keys. The caller holds no shard lock.
    ///
    /// # Errors
    /// Returns [`Exceeded::ProcessMemory`] if it may not.
    pub fn leave_room_for_keys(&self) -> Result<(), Exceeded> {
        if self.command.is_some_and(CommandEntry::may_allocate) {
            self.confirm_room(self.node.key_reserve_bytes())?;
        }
        Ok(())
    }

    /// Checks that a reply of `bytes` is allowed, for a command that can compute the size in advance.
    ///
    /// # Errors
    /// Returns the limit that the reply would exceed.
    #[inline]
    pub fn check_reply(&self, bytes: usize) -> Result<(), Exceeded> {
        if bytes <= UNCHECKED_BYTES_MAX {
            self.status()
        } else {
            self.admit_reply(bytes, 0)?;
            self.confirm_room(bytes)
        }
    }

    /// Checks the replies of a transaction, which begin at `start`. Leaves room for a short reply or an error after them.
    #[inline]
    pub(crate) fn check_replies(&self, buffer: &mut Vec<u8>, start: usize) -> Result<(), Exceeded> {
        if buffer.len() - start > UNCHECKED_BYTES_MAX {
            self.admit_reply(buffer.len() - start, 0)?;
            if buffer.capacity() - buffer.len() < UNMEASURED_BYTES_MAX {
                let len = buffer.len() + UNMEASURED_BYTES_MAX;
                self.enlarge(buffer, len, len + len / 2)?;
            }
        }
        self.status()
    }

    /// After [`Exceeded::ProcessMemory`], estimates the free memory with which the command would have succeeded.
    pub fn needed_bytes(&self) -> usize {
        let bytes = self.meter().needed_bytes.get();
        bytes.saturating_add(bytes / 16)
    }

    /// Returns `bytes` as a length if the command may allocate that much for a value that it stores. The admission check
    /// only tests whether memory is already full, and a failed allocation aborts the process. A refusal leaves the
    /// budget intact, because each data type has its own reply for it.
    pub fn approve_value(&self, bytes: u64) -> Option<usize> {
        let meter = self.meter();
        let bytes = usize::try_from(bytes).ok()?;
        let total = meter.value_bytes.get().checked_add(bytes)?;
        let is_replayed = self.command.is_none();
        if total > limits::VALUE_BYTES_MAX && !is_replayed {
            return None;
        }
        meter.unchecked_value_bytes.set(match meter.unchecked_value_bytes.get() + bytes {
            unchecked if unchecked <= UNCHECKED_BYTES_MAX => unchecked,
            _ if bytes <= limits::free_value_bytes(self.node, is_replayed) => 0,
            _ => return None,
        });
        meter.value_bytes.set(total);
        Some(bytes)
    }

    /// Returns the result of the checks so far, including those of the reply writer. It measures nothing.
    ///
    /// # Errors
    /// Returns the limit that the command has exceeded.
    #[inline]
    pub fn status(&self) -> Result<(), Exceeded> {
        self.meter.get().and_then(|meter| meter.exceeded.get()).map_or(Ok(()), |&limit| Err(limit))
    }

    #[inline]
    fn meter(&self) -> &Meter {
        self.meter.get_or_init(|| Meter { baseline: balance().into(), ..Meter::default() })
    }

    #[cold]
    fn exceed(&self, limit: Exceeded) -> Exceeded {
        *self.meter().exceeded.get_or_init(|| limit)
    }

    /// Checks that the command may hold `bytes` in total, and returns how many more it may take without another check.
    fn admit(&self, bytes: usize) -> Result<usize, Exceeded> {
        self.status()?;
        let Some(command) = self.command else { return Ok(usize::MAX) };
        if bytes <= UNCHECKED_BYTES_MAX {
            return Ok(UNCHECKED_BYTES_MAX);
        }
        let meter = self.meter();
        let limit = limits::memory_bytes(
            self.node,
            command,
            meter.other_bytes(),
            meter.input_bytes_max.get(),
        );
        // A write that is replying may have removed the data that it returns, so refusing the reply would lose that data.
        let is_replying = command.flags.has(Flag::Write) && meter.reply_start.get().is_some();
        let removable_bytes =
            if is_replying { REPLY_BYTES_PER_BYTE * meter.other_bytes() } else { 0 };
        let limit = limit.saturating_add(removable_bytes);
        limit.checked_sub(bytes).ok_or_else(|| self.exceed(Exceeded::memory(limit)))
    }

    /// Returns the level of the process up to which the command gets `bytes`, or `None` if they need no reservation.
    fn level_for(&self, bytes: usize) -> Option<u64> {
        let command = self.command.filter(|_| bytes > UNCHECKED_BYTES_MAX)?;
        let levels = self.node.levels();
        let is_replying = self.meter().reply_start.get().is_some();
        // A write that is replying has already changed data, and one that only deletes frees memory.
        let has_priority =
            command.flags.has(Flag::Write) && (is_replying || !command.may_allocate());
        let level = if has_priority { levels.last_resort() } else { levels.grantable() };
        self.node.needs_reservation(bytes).then_some(level)
    }

    /// Checks that the process has room for `bytes` more.
    fn confirm_room(&self, bytes: usize) -> Result<(), Exceeded> {
        let meter = self.meter();
        if bytes > meter.confirmed_bytes.get()
            && let Some(level) = self.level_for(bytes)
        {
            // Released first, or the command's own earlier reservation would count against the new one.
            meter.reservation.take();
            let reservation = self
                .node
                .reserve_below(level, bytes)
                .ok_or_else(|| self.run_out(bytes.saturating_add(meter.reply_bytes.get())))?;
            meter.reservation.replace(Some(reservation));
            meter.confirmed_bytes.set(bytes + bytes / 8);
        }
        Ok(())
    }

    /// Records that the process has no room for `bytes` in addition to the intermediate results.
    #[cold]
    fn run_out(&self, bytes: usize) -> Exceeded {
        let meter = self.meter();
        meter.needed_bytes.set(bytes.saturating_add(meter.working_bytes()));
        self.exceed(Exceeded::ProcessMemory)
    }

    /// Enlarges the reply buffer to hold `len` bytes, and about `capacity` if the process has room.
    fn enlarge(&self, buffer: &mut Vec<u8>, len: usize, capacity: usize) -> Result<(), Exceeded> {
        let meter = self.meter();
        let reads = self.command.is_some_and(|command| command.flags.has(Flag::ReadOnly));
        if reads && self.node.is_exhausted() {
            // Even replies that need no reservation add up.
            self.node
                .reserve_below(self.node.levels().emergency(), 0)
                .ok_or_else(|| self.run_out(len))?;
        }
        // The earlier replies of a pipeline must not make a short one fail.
        let is_short =
            meter.reply_bytes.get() <= UNCHECKED_BYTES_MAX && len <= 2 * UNCHECKED_BYTES_MAX;
        let mut is_ample = true;
        let mut capacity = capacity;
        // Only so many event loops make short replies add up faster than they are measured.
        let is_crowded = reads && self.node.is_crowded(meter.reply_bytes.get());
        let level = if is_short { None } else { self.level_for(len) };
        if let Some(level) = level.or_else(|| is_crowded.then(|| self.node.levels().last_resort()))
        {
            meter.reservation.take();
            meter.buffer_reservation.take();
            let least_bytes = growth_bytes(buffer.len(), len);
            let reservation =
                self.node.reserve_below(level, least_bytes).ok_or_else(|| self.run_out(len))?;
            is_ample = self.node.has_ample_room(capacity);
            let most = (buffer.len() + least_bytes).saturating_add(self.node.free_bytes());
            // A buffer that could not move again takes all that is left.
            if capacity + growth_bytes(capacity, 0) > most {
                capacity = most;
            }
            reservation.raise(capacity - buffer.len());
            meter.buffer_reservation.replace(Some(reservation));
        }
        meter.buffer_bytes.set(capacity);
        self.exempt(self.reply_input_bytes());
        self.unmetered(|| {
            if is_ample {
                return buffer.try_reserve_exact(capacity - buffer.len());
            }
            self.node.enlarge_buffer(buffer, capacity);
            Ok(())
        })
        .map_err(|_| self.run_out(len))
    }

    /// Returns the size of the intermediate results that the reply is written from. What a write has allocated by then is data.
    fn reply_input_bytes(&self) -> usize {
        let writes = self.command.is_some_and(|command| command.flags.has(Flag::Write));
        if writes { 0 } else { self.meter().working_bytes() }
    }

    /// Like [`Budget::admit`], for a reply and the intermediate results that it is written from.
    fn admit_reply(&self, reply_bytes: usize, working_bytes: usize) -> Result<usize, Exceeded> {
        let is_limited = self.has_output_limit && self.command.is_some();
        if is_limited && reply_bytes > limits::output_bytes(self.node) {
            return Err(self.exceed(Exceeded::OutputBuffer));
        }
        self.admit(reply_bytes.saturating_add(working_bytes))
    }

    /// Exempts the command's memory from eviction. Before the next check, a buffer can be copied into one of twice the
    /// size, so the exemption covers both.
    fn exempt(&self, working_bytes: usize) {
        let meter = self.meter();
        let bytes = working_bytes.saturating_add(meter.buffer_bytes.get()).saturating_mul(3);
        if bytes > UNMEASURED_BYTES_MAX && self.command.is_some() {
            meter.uncounted.get_or_init(|| Uncounted::new(self.node, 0)).raise(bytes);
        }
    }
}

impl Limit for Budget<'_> {
    fn is_exceeded(&self) -> bool {
        self.status().is_err()
    }

    fn grow(&self, buffer: &mut Vec<u8>, bytes: usize) -> bool {
        let len = buffer.len().saturating_add(bytes);
        if len <= UNMEASURED_BYTES_MAX {
            buffer.reserve(bytes);
            return true;
        }
        let meter = self.meter();
        let reply_bytes = len.saturating_sub(*meter.reply_start.get_or_init(|| buffer.len()));
        let Ok(left) = self.admit_reply(reply_bytes, self.reply_input_bytes()) else {
            // The dropped elements show how much another attempt needs.
            let dropped_bytes = bytes.saturating_sub(ELEMENT_SLACK_BYTES);
            meter.needed_bytes.update(|total| total.saturating_add(dropped_bytes));
            return false;
        };
        // The earlier replies of a transaction count too, so that its buffer grows geometrically.
        let spare_bytes = left.max((len - reply_bytes) / 2);
        let old = buffer.capacity();
        let most = len.saturating_add(spare_bytes);
        // A buffer near the limit would be copied again, which takes twice the limit.
        let capacity = if 3 * old > most { most } else { len.max(2 * old) };
        meter.reply_bytes.set(reply_bytes);
        if self.enlarge(buffer, len, capacity).is_err() {
            return false;
        }
        if old >= PURGED_BYTES_MIN {
            purge();
        }
        true
    }
}

impl fmt::Debug for Budget<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Budget").field("meter", &self.meter).finish_non_exhaustive()
    }
}

impl Uncounted {
    /// Exempts `bytes`.
    pub fn new(node: &Node, bytes: usize) -> Uncounted {
        Uncounted::add_to(std::sync::Arc::clone(&node.memory().usage().request_bytes), bytes)
    }
}

impl Meter {
    /// Returns the size of the intermediate results.
    fn working_bytes(&self) -> usize {
        let allocated = usize::try_from(balance() - self.baseline.get()).unwrap_or(0);
        allocated.saturating_sub(self.value_bytes.get())
    }

    fn other_bytes(&self) -> usize {
        let read = || limits::length(used_memory()).saturating_sub(self.working_bytes());
        *self.other_bytes.get_or_init(read)
    }
}

/// Returns the reply that `write` produces for a waiting client, on any thread. As in a handler, the command has a budget,
/// and a panic fails only this command.
pub fn reply_later(
    node: &Node,
    waiter: &Waiter,
    write: impl FnOnce(&Budget<'_>, &mut Writer<'_>) -> CommandResult,
) -> Vec<u8> {
    let command = Some(node.table().at(waiter.command));
    let budget = Budget { command, has_output_limit: true, ..Budget::unlimited(node) };
    let mut reply = Vec::new();
    let attempt = || write(&budget, &mut Writer::limited(&mut reply, waiter.protocol, &budget));
    let result = catch_unwind(AssertUnwindSafe(attempt)).unwrap_or(Err(CommandError::Internal));
    match budget.status().map_err(CommandError::from).and(result) {
        Ok(()) => {
            if reply.len() > UNMEASURED_BYTES_MAX {
                // The event loop copies the reply, and the allocator rounds both sizes up.
                waiter.uncounted.get_or_init(|| Uncounted::new(node, 3 * reply.capacity()));
            }
            reply
        }
        Err(error) => error.reply(),
    }
}
