//! The supervisor's output: timestamped log lines and, on a terminal, a live table below them.

use std::io::{self, IsTerminal, Write};

/// The width of a terminal that does not report one.
const COLUMNS_DEFAULT: usize = 80;

/// Standard output.
#[derive(Debug)]
pub(super) struct Screen {
    is_live: bool,
    /// The table that is currently displayed.
    displayed: Vec<String>,
}

impl Default for Screen {
    fn default() -> Screen {
        Screen { is_live: io::stdout().is_terminal(), displayed: Vec::new() }
    }
}

impl Screen {
    /// Returns whether the output is a terminal, which shows the live table.
    pub(super) fn is_live(&self) -> bool {
        self.is_live
    }

    /// Returns the width at which to wrap commands; unlimited if the output is not a terminal.
    pub(super) fn wrap_columns(&self) -> usize {
        if self.is_live { columns() } else { usize::MAX }
    }

    /// Prints `lines` with the current time.
    pub(super) fn log(&mut self, lines: &[String]) {
        // A log file may be read on another day, so it includes the date.
        let form = if self.is_live { "%H:%M:%S%.3f" } else { "%Y-%m-%d %H:%M:%S%.3f" };
        let time = chrono::Local::now().format(form).to_string();
        let lines: Vec<String> = lines.iter().map(|line| format!("{time} {line}")).collect();
        self.print_lines(&lines);
    }

    /// Prints `lines` without a timestamp.
    pub(super) fn print_lines(&mut self, lines: &[String]) {
        if !lines.is_empty() {
            let erase = self.erase();
            print(&format!("{erase}{}\n", lines.join("\n")));
        }
    }

    /// Replaces the displayed table. Rows are truncated, because a wrapped row could not be erased.
    pub(super) fn draw(&mut self, rows: &[String]) {
        if self.displayed != rows {
            let erase = self.erase();
            let columns = columns();
            let truncated: Vec<String> =
                rows.iter().map(|row| row.chars().take(columns).collect()).collect();
            print(&format!("{erase}{}\n", truncated.join("\n")));
            self.displayed = rows.to_vec();
        }
    }

    /// Returns the escape sequence that erases the table.
    fn erase(&mut self) -> String {
        let lines = std::mem::take(&mut self.displayed).len();
        if lines == 0 { String::new() } else { format!("\x1b[{lines}A\x1b[J") }
    }
}

/// Returns the width of the terminal.
pub(super) fn columns() -> usize {
    let size = rustix::termios::tcgetwinsize(io::stdout()).ok();
    size.map(|size| usize::from(size.ws_col))
        .filter(|&columns| columns > 0)
        .unwrap_or(COLUMNS_DEFAULT)
}

fn print(text: &str) {
    let mut out = io::stdout();
    // There is nowhere to report that standard output is closed.
    let _ = out.write_all(text.as_bytes());
    let _ = out.flush();
}
