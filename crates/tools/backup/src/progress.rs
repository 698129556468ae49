//! Shows the progress of a snapshot transfer on a terminal.

use base::{Millis, clock};
use client::bytes;

/// The minimum interval between two updates.
const PERIOD: Millis = Millis(200);

/// The progress line of one snapshot.
pub(crate) struct Progress {
    line: client::Progress,
    /// The size of the snapshot in bytes, if the server has reported it.
    total: Option<u64>,
    /// The monotonic time of the last update.
    last_update: Millis,
}

impl Progress {
    /// Creates the line. That of a shard is not shown, because the terminal shows the number of complete shards.
    pub(crate) fn new(total: Option<u64>, is_shard: bool) -> Progress {
        let line = if is_shard { client::Progress::default() } else { client::Progress::line() };
        Progress { line, total, last_update: Millis(0) }
    }

    /// Reports that `stored` bytes are in the store.
    pub(crate) fn report(&mut self, stored: u64) {
        let now = clock::monotonic();
        if now.since(self.last_update) >= PERIOD {
            self.last_update = now;
            self.line.show(&text(stored, self.total));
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
