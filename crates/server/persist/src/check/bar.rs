//! A terminal progress bar that shows how much of a file has been read and the estimated time remaining.
//!
//! ```text
//! dump.rdb [################................]  50 %  ETA 0:12
//! ```
//!
//! The bar is written to standard error, and only if that is a terminal, so it does not affect the output that scripts
//! read. It appears after 1 s, so short checks show none, and it is cleared before any other line is printed.

use base::Millis;
use std::cell::RefCell;
use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::rc::Rc;

/// The delay before the bar is first shown.
const SHOW_DELAY: Millis = Millis(1000);
/// The interval between redraws.
const PERIOD: Millis = Millis(200);
/// The width of the bar in characters.
const WIDTH: u64 = 32;
/// The number of trailing characters that are shown of a long path.
const NAME_CHARS_MAX: usize = 30;

/// A progress bar, which may be disabled. Clones share the same bar.
#[derive(Clone, Default)]
pub struct Bar(Option<Rc<RefCell<State>>>);

struct State {
    terminal: Box<dyn Write>,
    name: String,
    total: u64,
    done: u64,
    began: Millis,
    /// The time of the last redraw.
    last_redraw: Millis,
    is_shown: bool,
}

impl Bar {
    /// Creates a bar on standard error, which is disabled unless that is a terminal.
    pub fn on_terminal() -> Bar {
        if io::stderr().is_terminal() { Bar::on(Box::new(io::stderr())) } else { Bar(None) }
    }

    fn on(terminal: Box<dyn Write>) -> Bar {
        Bar(Some(Rc::new(RefCell::new(State {
            terminal,
            name: String::new(),
            total: 0,
            done: 0,
            began: Millis(0),
            last_redraw: Millis(0),
            is_shown: false,
        }))))
    }

    /// Wraps `file` so that reading it advances the bar, which is labeled `name`.
    pub(super) fn watch(&self, name: &str, file: File) -> ProgressReader {
        let total = file.metadata().map_or(0, |metadata| metadata.len());
        self.begin(name, total, base::clock::monotonic());
        ProgressReader { file, bar: self.clone() }
    }

    fn begin(&self, name: &str, total: u64, now: Millis) {
        let Some(state) = &self.0 else { return };
        let mut state = state.borrow_mut();
        let skipped = name.chars().count().saturating_sub(NAME_CHARS_MAX);
        state.name = name.chars().skip(skipped).collect();
        (state.total, state.done) = (total, 0);
        (state.began, state.last_redraw) = (now, now);
    }

    fn advance(&self, bytes: u64, now: Millis) {
        let Some(state) = &self.0 else { return };
        let mut state = state.borrow_mut();
        state.done += bytes;
        if now.since(state.began) >= SHOW_DELAY && now.since(state.last_redraw) >= PERIOD {
            state.last_redraw = now;
            state.draw(now);
        }
    }

    /// Clears the bar so that other output can be written.
    fn clear(&self) {
        let Some(state) = &self.0 else { return };
        let mut state = state.borrow_mut();
        if std::mem::take(&mut state.is_shown) {
            state.print("\r\x1b[K");
        }
    }
}

impl State {
    fn draw(&mut self, now: Millis) {
        let done = self.done.min(self.total);
        let total = self.total.max(1);
        let part =
            |scale: u64| u64::try_from(u128::from(scale) * u128::from(done) / u128::from(total));
        let marks = part(WIDTH).unwrap_or(0);
        let percent = part(100).unwrap_or(0);
        let took_ms = u128::from(now.since(self.began).0);
        let left_s = took_ms * u128::from(total - done) / u128::from(done.max(1)) / 1000;
        let bar: String = (0..WIDTH).map(|at| if at < marks { '#' } else { '.' }).collect();
        let minutes = left_s / 60;
        let seconds = left_s % 60;
        let line =
            format!("\r{} [{bar}] {percent:3} %  ETA {minutes}:{seconds:02}\x1b[K", self.name);
        self.print(&line);
        self.is_shown = true;
    }

    fn print(&mut self, text: &str) {
        // A closed terminal does not need a progress bar.
        let _ = self.terminal.write_all(text.as_bytes()).and_then(|()| self.terminal.flush());
    }
}

/// A file that advances the bar as it is read.
pub(super) struct ProgressReader {
    file: File,
    bar: Bar,
}

impl Read for ProgressReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read(buffer)?;
        self.bar.advance(read as u64, base::clock::monotonic());
        Ok(read)
    }
}

impl Drop for ProgressReader {
    fn drop(&mut self) {
        self.bar.clear();
    }
}

/// A writer that clears the bar before each write.
pub(super) struct ClearingWriter<'a> {
    pub(super) out: &'a mut dyn Write,
    pub(super) bar: Bar,
}

impl Write for ClearingWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bar.clear();
        self.out.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Default)]
    struct Screen(Rc<RefCell<Vec<u8>>>);

    impl Write for Screen {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.borrow_mut().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_long_check_shows_a_bar_that_is_cleared_before_output() {
        let screen = Screen::default();
        let shown = || String::from_utf8(std::mem::take(&mut *screen.0.borrow_mut())).unwrap();
        let bar = Bar::on(Box::new(screen.clone()));
        bar.begin("a.rdb", 1000, Millis(50));
        bar.advance(100, Millis(1049));
        assert_eq!(shown(), "");
        bar.advance(150, Millis(1050));
        let quarter = format!("{}{}", "#".repeat(8), ".".repeat(24));
        assert_eq!(shown(), format!("\ra.rdb [{quarter}]  25 %  ETA 0:03\x1b[K"));
        bar.advance(1, Millis(1249));
        assert_eq!(shown(), "");
        let mut out = Vec::new();
        let mut lines = ClearingWriter { out: &mut out, bar: bar.clone() };
        lines.write_all(b"line\n").unwrap();
        lines.write_all(b"line\n").unwrap();
        assert_eq!(out, b"line\nline\n");
        assert_eq!(shown(), "\r\x1b[K");
        // The file has grown beyond its initial size.
        bar.advance(5000, Millis(61_050));
        assert_eq!(shown(), format!("\ra.rdb [{}] 100 %  ETA 0:00\x1b[K", "#".repeat(32)));
        bar.begin("b", 0, Millis(70_000));
        bar.advance(0, Millis(80_000));
        assert_eq!(shown(), format!("\rb [{}]   0 %  ETA 0:10\x1b[K", ".".repeat(32)));
    }

    #[test]
    fn a_disabled_bar_does_nothing() {
        let bar = Bar::default();
        bar.begin("a", 1, Millis(0));
        bar.advance(1, Millis(5000));
        bar.clear();
    }
}
