//! Ctrl-C handling at a terminal: the signal interrupts a waiting command instead of terminating the client.
//!
//! While a command waits, the signal only sets a flag. At all other times it terminates the process as usual.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The interval at which a waiting command checks for the signal.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(50);
const SIGINT: i32 = signal_hook::consts::SIGINT;

/// The SIGINT state of a session.
#[derive(Debug)]
pub(crate) struct Interrupt {
    received: Arc<AtomicBool>,
    terminates: Arc<AtomicBool>,
}

impl Interrupt {
    /// Installs the signal handlers.
    ///
    /// # Errors
    /// Returns the OS error if registration fails. Ctrl-C then terminates the client.
    pub(crate) fn watch() -> io::Result<Interrupt> {
        let interrupt = Interrupt { received: Arc::default(), terminates: Arc::new(true.into()) };
        let terminates = Arc::clone(&interrupt.terminates);
        signal_hook::flag::register_conditional_default(SIGINT, terminates)?;
        signal_hook::flag::register(SIGINT, Arc::clone(&interrupt.received))?;
        Ok(interrupt)
    }

    /// Creates a state in which setting `received` stands for the signal, which would reach every test of the process.
    #[cfg(test)]
    pub(crate) fn of_flag(received: Arc<AtomicBool>) -> Interrupt {
        Interrupt { received, terminates: Arc::default() }
    }

    /// Sets whether the signal is caught (`true`) or terminates the process. Clears any pending signal.
    pub(crate) fn hold(&self, holds: bool) {
        self.terminates.store(!holds, Ordering::Release);
        self.received.store(false, Ordering::Release);
    }

    /// Returns whether the signal is currently caught.
    pub(crate) fn is_held(&self) -> bool {
        !self.terminates.load(Ordering::Acquire)
    }

    /// Returns whether the signal was received since the last call to `hold`.
    pub(crate) fn received(&self) -> bool {
        self.received.load(Ordering::Acquire)
    }
}
