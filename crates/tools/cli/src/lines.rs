//! The input of an interactive session: a terminal with line editing and history, or a pipe.

use crate::console::Console;
use crate::docs::Entry;
use crate::hints::Hints;
use crate::history;
use rustyline::error::ReadlineError;
use rustyline::history::MemHistory;
use rustyline::{Config, Editor};
use std::io::{self, BufRead, Read};
use std::path::PathBuf;

/// The maximum length of a line read from a pipe, in bytes.
const LINE_BYTES_MAX: u64 = 512 * 1024 * 1024;

pub(crate) enum Lines {
    Terminal(Box<Terminal>),
    Piped { has_begun: bool },
}

pub(crate) struct Terminal {
    editor: Editor<Hints, MemHistory>,
    /// The history, oldest line first.
    entries: Vec<String>,
    path: Option<PathBuf>,
}

impl Lines {
    /// Selects the input source for `console`.
    pub(crate) fn new(console: &Console) -> Lines {
        if !console.input_is_terminal {
            return Lines::Piped { has_begun: false };
        }
        let config = Config::builder()
            // Run pasted lines one by one, as if they were typed.
            .bracketed_paste(false)
            .max_history_size(history::LINES_MAX)
            .and_then(|config| config.history_ignore_dups(true))
            .map(rustyline::config::Builder::build)
            .unwrap_or_default();
        match Editor::with_history(config.clone(), MemHistory::with_config(&config)) {
            Ok(mut editor) => {
                editor.set_helper(Some(Hints { commands: Vec::new(), are_shown: true }));
                let path = history::path(&console.environment);
                let entries = path.as_ref().map(history::load).unwrap_or_default();
                for line in &entries {
                    let _ = editor.add_history_entry(line);
                }
                Lines::Terminal(Box::new(Terminal { editor, entries, path }))
            }
            // Treat a terminal that does not support line editing as a pipe.
            Err(_) => Lines::Piped { has_begun: false },
        }
    }

    /// Returns whether the input is a terminal.
    pub(crate) fn is_interactive(&self) -> bool {
        matches!(self, Lines::Terminal(_))
    }

    /// Sets the command documentation used for hints and completion.
    pub(crate) fn set_commands(&mut self, commands: Vec<Entry>) {
        if let Some(hints) = self.hints() {
            hints.commands = commands;
        }
    }

    /// Enables or disables argument hints.
    pub(crate) fn show_hints(&mut self, are_shown: bool) {
        if let Some(hints) = self.hints() {
            hints.are_shown = are_shown;
        }
    }

    fn hints(&mut self) -> Option<&mut Hints> {
        match self {
            Lines::Terminal(terminal) => terminal.editor.helper_mut(),
            Lines::Piped { .. } => None,
        }
    }

    /// Returns the next line without its newline, or `None` at end of input or on Ctrl-C.
    pub(crate) fn next(
        &mut self,
        console: &mut Console,
        prompt: &str,
    ) -> io::Result<Option<Vec<u8>>> {
        match self {
            Lines::Terminal(terminal) => match terminal.editor.readline(prompt) {
                Ok(line) => Ok(Some(line.into_bytes())),
                Err(ReadlineError::Eof | ReadlineError::Interrupted) => Ok(None),
                Err(ReadlineError::Io(error)) => Err(error),
                Err(error) => Err(io::Error::other(error)),
            },
            Lines::Piped { has_begun } => {
                if !std::mem::replace(has_begun, true) {
                    make_plain(console)?;
                }
                piped_line(console)
            }
        }
    }

    /// Adds a line to the history and saves it, ignoring write errors.
    pub(crate) fn add_history(&mut self, line: &[u8]) {
        let Lines::Terminal(terminal) = self else {
            return;
        };
        let line = String::from_utf8_lossy(line).into_owned();
        if terminal.entries.last() == Some(&line) {
            return;
        }
        let _ = terminal.editor.add_history_entry(&line);
        terminal.entries.push(line);
        let surplus = terminal.entries.len().saturating_sub(history::LINES_MAX);
        terminal.entries.drain(..surplus);
        if let Some(path) = &terminal.path {
            let _ = history::save(path, terminal.entries.iter());
        }
    }
}

/// Reads all input and converts it to plain text if its first bytes indicate an editor-specific encoding.
fn make_plain(console: &mut Console) -> io::Result<()> {
    if base::text::needs_normalization(console.input.fill_buf()?) {
        let mut bytes = Vec::new();
        (&mut console.input).take(LINE_BYTES_MAX).read_to_end(&mut bytes)?;
        let text = base::text::plain(&bytes).map_err(io::Error::other)?;
        console.input = Box::new(io::Cursor::new(text));
    }
    Ok(())
}

fn piped_line(console: &mut Console) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    let read = (&mut console.input).take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
    if line.last() == Some(&b'\n') {
        line.pop();
    }
    Ok((read > 0).then_some(line))
}
