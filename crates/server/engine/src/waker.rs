//! Wakes a server thread that waits for an engine event.

use std::fmt;
use std::sync::OnceLock;

/// A wake-up callback that is set once, at startup. Until then, waking does nothing.
#[derive(Default)]
pub(crate) struct Waker(OnceLock<Box<dyn Fn() + Send + Sync>>);

impl Waker {
    /// Sets the callback, which runs on the thread that calls `wake` and must be fast.
    pub(crate) fn set(&self, waker: Box<dyn Fn() + Send + Sync>) {
        let _first_wins = self.0.set(waker);
    }

    pub(crate) fn wake(&self) {
        if let Some(waker) = self.0.get() {
            waker();
        }
    }
}

impl fmt::Debug for Waker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Waker").finish_non_exhaustive()
    }
}
