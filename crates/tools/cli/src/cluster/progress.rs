//! Shows migration progress: a progress bar on a terminal, and redis-cli's output in a pipe, where scripts parse it.

use super::manager::Manager;
use base::{Millis, clock};
use std::io;

/// The width of the progress bar, in characters.
const BAR_LEN: usize = 40;
/// The minimum interval between redraws, in milliseconds.
const SHOWN_EVERY_MS: u64 = 100;

#[derive(Clone, Copy, Debug)]
pub(super) enum Progress {
    /// A line for each slot with a dot for each key.
    Lines,
    /// A `#` for each slot.
    Marks,
    Bar(Bar),
}

/// A progress bar for several slots.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bar {
    slots: usize,
    slots_done: usize,
    keys: usize,
    shown_at: Option<Millis>,
}

impl Progress {
    /// Returns a progress bar for `slots` slots, or `otherwise` in a pipe or with `--verbose`.
    pub(super) fn bar_or(manager: &Manager, slots: usize, otherwise: Progress) -> Progress {
        if manager.console.output_is_terminal && !manager.options.is_verbose {
            Progress::Bar(Bar { slots, slots_done: 0, keys: 0, shown_at: None })
        } else {
            otherwise
        }
    }

    /// Reports the start of a slot migration. `about` describes the slot, source and target.
    pub(super) fn begin(&self, manager: &mut Manager, about: &str) -> io::Result<()> {
        match self {
            Progress::Lines => manager.print(format!("Moving {about}: ")),
            Progress::Marks | Progress::Bar(_) => Ok(()),
        }
    }

    /// Reports that `count` keys were moved.
    pub(super) fn add_keys(&mut self, manager: &mut Manager, count: usize) -> io::Result<()> {
        match self {
            Progress::Lines => manager.print(".".repeat(count)),
            Progress::Marks => Ok(()),
            Progress::Bar(bar) => {
                bar.keys += count;
                bar.show(manager)
            }
        }
    }

    /// Reports that a slot has been migrated.
    pub(super) fn end_slot(&mut self, manager: &mut Manager) -> io::Result<()> {
        match self {
            Progress::Lines => manager.print("\n"),
            Progress::Marks => manager.print("#"),
            Progress::Bar(bar) => {
                bar.slots_done += 1;
                bar.show(manager)
            }
        }
    }

    /// Ends the output after the migration completed or failed.
    pub(super) fn end(&self, manager: &mut Manager) -> io::Result<()> {
        match self {
            Progress::Lines => Ok(()),
            Progress::Marks | Progress::Bar(_) => manager.print("\n"),
        }
    }
}

impl Bar {
    fn show(&mut self, manager: &mut Manager) -> io::Result<()> {
        let now = clock::monotonic();
        let is_recent = |at: Millis| now.since(at).0 < SHOWN_EVERY_MS;
        if self.slots_done < self.slots && self.shown_at.is_some_and(is_recent) {
            return Ok(());
        }
        self.shown_at = Some(now);
        manager.print(format!("\r\x1b[K{}", self.text()))
    }

    fn text(&self) -> String {
        let Bar { slots, slots_done, keys, .. } = self;
        let full = slots_done * BAR_LEN / (*slots).max(1);
        let rest = ".".repeat(BAR_LEN - full.min(BAR_LEN));
        let full = "#".repeat(full);
        format!("[{full}{rest}] {slots_done} of {slots} slots, {keys} keys")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_fills() {
        for (slots_done, marks) in [(0, 0), (1, 10), (3, 30), (4, 40)] {
            let text = Bar { slots: 4, slots_done, keys: 7, shown_at: None }.text();
            assert_eq!(text.matches('#').count(), marks);
            assert_eq!(text.find(']'), Some(BAR_LEN + 1));
            assert!(text.ends_with(&format!("] {slots_done} of 4 slots, 7 keys")));
        }
    }
}
