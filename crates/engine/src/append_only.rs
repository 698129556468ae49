//! What the node knows of its append-only file: how far the log is in it, and whether it takes more. Crate
//! `persist` writes the file, and sets this.

use crate::barrier::{Barrier, Watermark};
use crate::error::CommandError;
use crate::nudge::Nudge;
use base::lock::{Mutex, MutexGuard, Rank};
use base::{Millis, Offset};
use std::any::Any;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

/// What is known of the file.
#[allow(clippy::struct_excessive_bools, reason = "independent facts, each named")]
#[derive(Debug)]
pub struct Facts {
    /// A thread writes it.
    pub is_open: bool,
    /// It has its base, so that a start would load it.
    pub is_listed: bool,
    /// What a start would load is not what was promised: the file has begun anew, or is about to, and
    /// nothing more is promised until it has its base.
    pub is_lost: bool,
    /// A rewrite is to begin as soon as it can, and not before this monotonic time.
    pub scheduled: Option<Millis>,
    /// No rewrite begins by itself before this monotonic time, since several have failed.
    pub not_before: Option<Millis>,
    /// Monotonic time at which the rewrite under way began; `None` if none is.
    pub rewrite_began: Option<Millis>,
    /// Rewrites that were begun: the number of the last, which is the one under way if one is.
    pub rewrites_begun: u64,
    /// Seconds the last rewrite took, -1 before the first.
    pub last_rewrite_s: i64,
    /// Whether the last rewrite succeeded.
    pub last_rewrite_ok: bool,
    /// Rewrites since the start.
    pub rewrites: u64,
    /// Rewrites that failed since the last that did not.
    pub failures: u64,
    /// Bytes of all files.
    pub size: u64,
    /// What `size` was after the last rewrite, or at the start.
    pub base_size: u64,
    /// How often replies had to wait for a sync that took too long.
    pub delayed_syncs: u64,
    /// The log up to here is in the file.
    pub written: Offset,
    /// The log up to here is durable.
    pub synced: Offset,
    /// The same where a start would load the file, and of the history that the log has now.
    pub durable: Option<Offset>,
    /// Why writes are refused, if they are.
    pub error: Option<String>,
}

impl Facts {
    /// Whether a rewrite is under way.
    pub fn is_rewriting(&self) -> bool {
        self.rewrite_began.is_some()
    }

    /// Whether the rewrite of `number` is under way, or none that was begun later.
    pub fn is_rewrite(&self, number: u64) -> bool {
        self.rewrites_begun == number && self.is_rewriting()
    }

    /// The rewrite of `number` has ended; one that was begun since then goes on. True if there is none.
    pub fn end_rewrite(&mut self, number: u64) -> bool {
        if self.rewrites_begun == number {
            self.rewrite_began = None;
        }
        !self.is_rewriting()
    }
}

impl Default for Facts {
    fn default() -> Facts {
        Facts {
            is_open: false,
            is_listed: false,
            is_lost: false,
            scheduled: None,
            not_before: None,
            rewrite_began: None,
            rewrites_begun: 0,
            last_rewrite_s: -1,
            last_rewrite_ok: true,
            rewrites: 0,
            failures: 0,
            size: 0,
            base_size: 0,
            delayed_syncs: 0,
            written: Offset(0),
            synced: Offset(0),
            durable: None,
            error: None,
        }
    }
}

/// Who writes the file, in a type that only the crate knows to which it belongs.
pub type FileWriter = Arc<dyn Any + Send + Sync>;

/// No offset.
const NOWHERE: u64 = u64::MAX;

/// The append-only file, as the node sees it.
#[derive(Debug)]
pub struct AppendOnly {
    facts: Mutex<Facts>,
    writer: OnceLock<FileWriter>,
    /// The offset of which somebody wants to know when it is durable, [`NOWHERE`] if none.
    tell_at: AtomicU64,
    nudge: Nudge,
    /// DEBUG AOF-FLUSH-SLEEP: microseconds that each sync takes longer.
    pub flush_sleep_us: AtomicU64,
}

impl Default for AppendOnly {
    fn default() -> AppendOnly {
        AppendOnly {
            facts: Mutex::new(Rank::Leaf, Facts::default()),
            writer: OnceLock::new(),
            tell_at: AtomicU64::new(NOWHERE),
            nudge: Nudge::default(),
            flush_sleep_us: AtomicU64::new(0),
        }
    }
}

impl AppendOnly {
    /// What is known.
    pub fn facts(&self) -> MutexGuard<'_, Facts> {
        self.facts.lock()
    }

    /// Who writes the file, or would; `None` before the node has its data.
    pub fn writer(&self) -> Option<&FileWriter> {
        self.writer.get()
    }

    /// Says who writes the file. Once, at start.
    pub fn set_writer(&self, writer: FileWriter) {
        let _first_wins = self.writer.set(writer);
    }

    /// Whether writes are refused because the file cannot be written.
    pub fn refuses(&self) -> bool {
        self.facts.lock().error.is_some()
    }

    /// What they are answered.
    pub(crate) fn refusal(&self) -> CommandError {
        let error = self.facts.lock().error.clone().unwrap_or_default();
        CommandError::Text(format!("MISCONF Errors writing to the AOF file: {error}"))
    }

    /// How far the log is durable in the file, if there is one that a start would load.
    pub fn durable(&self) -> Option<Offset> {
        self.facts.lock().durable
    }

    /// Whether the log is durable up to `offset`.
    pub fn is_durable(&self, offset: Offset) -> bool {
        self.durable().is_some_and(|durable| durable >= offset)
    }

    /// The log has been given another history: nothing of it is in the file, and nothing of it is promised at
    /// `barrier` until it is. The caller has the whole keyspace alone.
    pub fn history_replaced(&self, barrier: &Barrier) {
        barrier.start_generation();
        let mut facts = self.facts.lock();
        facts.durable = None;
        facts.is_lost |= facts.is_listed;
        let is_lost = facts.is_lost;
        drop(facts);
        if is_lost {
            barrier.publish(Watermark::Appended, Some(Offset(0)));
        }
    }

    /// Asks for a rewrite as soon as one can begin after the monotonic time `at`.
    pub fn schedule(&self, at: Millis) {
        self.facts.lock().scheduled = Some(at);
    }

    /// Says whom to wake when what is asked for with [`AppendOnly::tell_when_durable`] has come. Once, at
    /// start; `nudge` must be quick and take no lock.
    pub fn set_nudge(&self, nudge: Box<dyn Fn() + Send + Sync>) {
        self.nudge.set(nudge);
    }

    /// Asks to be woken once when the log is durable up to `offset`. Look again behind it.
    pub fn tell_when_durable(&self, offset: Offset) {
        self.tell_at.store(offset.0, Ordering::SeqCst);
    }

    /// Wakes whoever has asked for it, the log being durable up to `offset`.
    pub fn tell_durable(&self, offset: Offset) {
        let asked = self.tell_at.load(Ordering::SeqCst);
        if asked <= offset.0 && self.tell_at.swap(NOWHERE, Ordering::SeqCst) != NOWHERE {
            self.nudge.call();
        }
    }
}
