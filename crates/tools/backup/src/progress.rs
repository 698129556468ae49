//! Shows the progress of a snapshot transfer on a terminal.

use base::{Millis, clock};
use client::bytes;
use std::io::{self, IsTerminal, Write};

/// The minimum interval between two updates.
const PERIOD: Millis = Millis(200);

/// A progress line that is updated in place. It is not shown if standard error is not a terminal.
pub(crate) struct Progress {
    /// The size of the snapshot in bytes, if the server has reported it.
    total: Option<u64>,
    /// The time of the last update; `None` without a terminal.
    last_update: Option<Millis>,
}

impl Progress {
    pub(crate) fn new(total: Option<u64>) -> Progress {
        Progress { total, last_update: io::stderr().is_terminal().then_some(Millis(0)) }
    }

    /// Reports that `stored` bytes are in the store.
    pub(crate) fn report(&mut self, stored: u64) {
        let now = clock::monotonic();
        let Some(_) = self.last_update.filter(|last_update| now.since(*last_update) >= PERIOD)
        else {
            return;
        };
        self.last_update = Some(now);
        write(&format!("\r{}\x1b[K", text(stored, self.total)));
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.last_update.is_some_and(|last_update| last_update > Millis(0)) {
            write("\r\x1b[K");
        }
    }
}

fn text(stored: u64, total: Option<u64>) -> String {
    match total.filter(|total| *total > 0) {
        Some(total) => {
            let percent = u128::from(stored) * 100 / u128::from(total);
            format!("snapshot: {} of {}, {percent} %", bytes(stored), bytes(total))
        }
        None => format!("snapshot: {}", bytes(stored)),
    }
}

fn write(text: &str) {
    // A closed terminal must not stop the backup.
    let _ = io::stderr().write_all(text.as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentage_is_shown_if_the_length_is_known() {
        assert_eq!(text(1 << 20, None), "snapshot: 1 MB");
        assert_eq!(text(1 << 20, Some(0)), "snapshot: 1 MB");
        assert_eq!(text(1 << 20, Some(4 << 20)), "snapshot: 1 MB of 4 MB, 25 %");
    }
}
