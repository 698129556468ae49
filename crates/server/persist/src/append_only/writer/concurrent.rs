//! Runs the slow file operations of a rewrite on another thread, while the writer continues to write and sync the log.

use super::Writer;
use base::thread::OnPanic;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

impl Writer {
    /// Runs `action`, and returns its result. Requests wait until then, so the manifest has no other writer. The AOF may be
    /// abandoned in the meantime.
    pub(super) fn write_during<T: Send>(
        mut self: Box<Self>,
        mut action: impl FnMut() -> T + Send,
    ) -> (Box<Self>, T) {
        let handle = Arc::clone(&self.handle);
        let has_ended = AtomicBool::new(false);
        let body = || {
            let result = catch_unwind(AssertUnwindSafe(&mut action));
            // The flag precedes the wake-up. Otherwise the writer could wake, find it unset, and sleep again.
            has_ended.store(true, Ordering::SeqCst);
            handle.wake();
            result
        };
        let (writer, result) = thread::scope(|scope| {
            let started = base::thread::spawn_scoped(scope, "aof-files", OnPanic::ExitThread, body);
            let Ok(thread) = started else { return (self, None) };
            while !has_ended.load(Ordering::SeqCst) {
                self.take_awaited();
                let now = self.begin_step();
                self.write(now);
                self = self.sync_if_due(base::clock::monotonic());
                // The sync may have consumed the wake-up.
                if !has_ended.load(Ordering::SeqCst) {
                    self = self.sleep(base::clock::monotonic());
                }
            }
            (self, Some(thread.join().and_then(|result| result)))
        });
        match result {
            Some(Ok(result)) => (writer, result),
            Some(Err(panic)) => resume_unwind(panic),
            // No thread can be started, so replies have to wait.
            None => (writer, action()),
        }
    }
}
