//! Where the supervisor writes: lines with their times, and on a terminal a table below them.

use std::io::{self, IsTerminal, Write};

/// The width of a terminal that does not report one.
const COLUMNS_DEFAULT: usize = 80;

/// Standard output.
#[derive(Debug)]
pub(super) struct Screen {
    is_live: bool,
    /// The table that stands there.
    drawn: Vec<String>,
}

impl Default for Screen {
    fn default() -> Screen {
        Screen { is_live: io::stdout().is_terminal(), drawn: Vec::new() }
    }
}

impl Screen {
    /// Whether somebody looks on, and wants to see a table.
    pub(super) fn is_live(&self) -> bool {
        self.is_live
    }

    /// The width at which to wrap commands; unlimited if the output is not a terminal.
    pub(super) fn wrap_columns(&self) -> usize {
        if self.is_live { columns() } else { usize::MAX }
    }

    /// Writes what has happened just now.
    pub(super) fn tell(&mut self, lines: &[String]) {
        // A log is read on other days as well.
        let form = if self.is_live { "%H:%M:%S%.3f" } else { "%Y-%m-%d %H:%M:%S%.3f" };
        let time = chrono::Local::now().format(form).to_string();
        let lines: Vec<String> = lines.iter().map(|line| format!("{time} {line}")).collect();
        self.tell_block(&lines);
    }

    /// Writes lines as they are.
    pub(super) fn tell_block(&mut self, lines: &[String]) {
        if !lines.is_empty() {
            let erase = self.erase();
            print(&format!("{erase}{}\n", lines.join("\n")));
        }
    }

    /// Draws the table over the one before. Rows are truncated, because a wrapped row could not be erased.
    pub(super) fn draw(&mut self, rows: &[String]) {
        if self.drawn != rows {
            let erase = self.erase();
            let columns = columns();
            let cut: Vec<String> =
                rows.iter().map(|row| row.chars().take(columns).collect()).collect();
            print(&format!("{erase}{}\n", cut.join("\n")));
            self.drawn = rows.to_vec();
        }
    }

    /// What takes the table away.
    fn erase(&mut self) -> String {
        let lines = std::mem::take(&mut self.drawn).len();
        if lines == 0 { String::new() } else { format!("\x1b[{lines}A\x1b[J") }
    }
}

/// The width of the terminal.
pub(super) fn columns() -> usize {
    let size = rustix::termios::tcgetwinsize(io::stdout()).ok();
    size.map(|size| usize::from(size.ws_col))
        .filter(|&columns| columns > 0)
        .unwrap_or(COLUMNS_DEFAULT)
}

fn print(text: &str) {
    let mut out = io::stdout();
    // Nobody can be told that standard output is closed.
    let _ = out.write_all(text.as_bytes());
    let _ = out.flush();
}
