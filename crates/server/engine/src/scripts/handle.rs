//! A common handle for scripts and functions, and the options of the Lua states that run them.

use scripting::{Level, Options, Sha};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

/// The memory limit of a Lua state while a script runs, in bytes.
const BYTES_MAX: usize = 512 << 20;

/// Returns the options for a new Lua state.
pub(crate) fn options() -> Options {
    Options {
        memory_bytes: BYTES_MAX,
        seed: base::random::system_u64(),
        version: spec::REDIS_VERSION,
    }
}

/// Writes a line of `redis.log`.
pub(crate) fn log(level: Level, text: &[u8]) {
    let text = String::from_utf8_lossy(text);
    match level {
        Level::Debug | Level::Verbose => tracing::debug!("{text}"),
        Level::Notice => tracing::info!("{text}"),
        Level::Warning => tracing::warn!("{text}"),
    }
}

/// A script or function. Each thread has its own copy, to avoid contention on a shared reference count.
#[derive(Clone, Debug)]
pub(crate) struct ScriptHandle {
    pub(crate) name: Name,
    /// Where execution starts: on an event loop (0) or the script thread ([`SCRIPT_THREAD_NEXT`], [`SCRIPT_THREAD_ALWAYS`]). Shared by all
    /// threads.
    ///
    /// It is only a hint, because a run on the wrong thread restarts or merely waits, so `Relaxed` suffices.
    start_mode: Arc<AtomicU8>,
    /// Set once a function has changed the variables of its library, and shared by all its functions. From then on, only the
    /// script thread's copy of the variables is valid.
    has_state: Arc<AtomicBool>,
}

/// The last speculative run was too slow or met contention.
const SCRIPT_THREAD_NEXT: u8 = 1;
/// The script does something that cannot be rolled back.
const SCRIPT_THREAD_ALWAYS: u8 = 2;

/// The identifier of a script or function.
#[derive(Clone, Debug)]
pub(crate) enum Name {
    Script(Sha),
    Function(Box<[u8]>),
}

impl ScriptHandle {
    pub(crate) fn script(sha: Sha) -> ScriptHandle {
        ScriptHandle {
            name: Name::Script(sha),
            start_mode: Arc::default(),
            has_state: Arc::default(),
        }
    }

    pub(crate) fn function(name: &[u8], has_state: Arc<AtomicBool>) -> ScriptHandle {
        ScriptHandle { name: Name::Function(name.into()), start_mode: Arc::default(), has_state }
    }

    /// Returns the SHA-1 of a script, or the name of a function.
    pub(crate) fn name(&self) -> String {
        match &self.name {
            Name::Script(sha) => sha.to_string(),
            Name::Function(name) => String::from_utf8_lossy(name).into_owned(),
        }
    }

    pub(crate) fn is_function(&self) -> bool {
        matches!(self.name, Name::Function(_))
    }

    /// Returns whether execution should start on the script thread.
    pub(crate) fn starts_on_script_thread(&self) -> bool {
        self.start_mode.load(Ordering::Relaxed) > 0 || self.has_state()
    }

    /// Returns whether a function of the same library has changed its variables.
    pub(crate) fn has_state(&self) -> bool {
        self.has_state.load(Ordering::Acquire)
    }

    /// Records that the function has changed the variables of its library.
    pub(crate) fn record_state(&self) {
        self.has_state.store(true, Ordering::Release);
    }

    /// Records a restart on the script thread, so that the next run starts there, or every run if `always` is set.
    pub(crate) fn send_to_script_thread(&self, always: bool) {
        self.start_mode.fetch_max(
            if always { SCRIPT_THREAD_ALWAYS } else { SCRIPT_THREAD_NEXT },
            Ordering::Relaxed,
        );
    }

    /// Records that a run on the script thread was short enough for an event loop.
    pub(crate) fn record_fast_run(&self) {
        let _unless_always = self.start_mode.compare_exchange(
            SCRIPT_THREAD_NEXT,
            0,
            Ordering::Relaxed,
            Ordering::Relaxed,
        );
    }
}
