//! A progress line on standard error, which is shown only on a terminal and erased at the end.
//!
//! The cursor stays at the start of the line, so that other output replaces the line instead of continuing it.

use std::io::{self, IsTerminal, Write};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Fewer steps than this are not counted on the terminal.
const STEPS_MIN: usize = 10;

/// A line that is updated in place. Threads can share it.
#[derive(Debug, Default)]
pub struct Progress {
    label: &'static str,
    total: usize,
    done: AtomicUsize,
    is_shown: bool,
}

impl Progress {
    /// Creates an empty line for [`Progress::show`]. The default value shows nothing.
    pub fn line() -> Progress {
        Progress { label: "", total: 0, done: 0.into(), is_shown: io::stderr().is_terminal() }
    }

    /// Shows `LABEL: 0 of TOTAL`.
    pub fn counter(label: &'static str, total: usize) -> Progress {
        let is_shown = total >= STEPS_MIN && io::stderr().is_terminal();
        let progress = Progress { label, total, done: 0.into(), is_shown };
        progress.show_count(0);
        progress
    }

    /// Counts a finished step, and returns its `result`.
    pub fn count<T>(&self, result: T) -> T {
        // The lock makes the displayed numbers ascend.
        let _stderr = self.is_shown.then(|| io::stderr().lock());
        self.show_count(self.done.fetch_add(1, Ordering::Relaxed) + 1);
        result
    }

    /// Shows that `done` steps of a counter have finished.
    pub fn show_count(&self, done: usize) {
        self.show(&format!("{}: {done} of {}", self.label, self.total));
    }

    /// Replaces the line with `text`.
    pub fn show(&self, text: &str) {
        if self.is_shown {
            // A closed terminal must not stop the tool.
            let _ = io::stderr().write_all(format!("\r{text}\x1b[K\r").as_bytes());
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.show("");
    }
}
