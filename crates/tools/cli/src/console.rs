//! The client's standard streams, their terminal status and the environment, held in one value so that tests can
//! replace them.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, BufRead, BufReader, IsTerminal, Write};

/// The streams and the environment of a run.
pub struct Console {
    /// Standard input.
    pub input: Box<dyn BufRead>,
    /// Whether standard input is a terminal.
    pub input_is_terminal: bool,
    /// Standard output.
    pub output: Box<dyn Write>,
    /// Whether standard output is a terminal.
    pub output_is_terminal: bool,
    /// Standard error.
    pub errors: Box<dyn Write>,
    /// The environment variables that are valid UTF-8.
    pub environment: BTreeMap<String, String>,
}

impl fmt::Debug for Console {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Console")
            .field("input_is_terminal", &self.input_is_terminal)
            .field("output_is_terminal", &self.output_is_terminal)
            .finish_non_exhaustive()
    }
}

impl Console {
    /// Returns the console of the current process.
    pub fn of_process() -> Console {
        let environment = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .collect();
        Console {
            input: Box::new(BufReader::new(io::stdin())),
            input_is_terminal: io::stdin().is_terminal(),
            output: Box::new(io::stdout()),
            // As in redis-cli, FAKETTY lets tests request terminal output.
            output_is_terminal: io::stdout().is_terminal() || std::env::var_os("FAKETTY").is_some(),
            errors: Box::new(io::stderr()),
            environment,
        }
    }

    /// Writes to standard output and flushes it.
    pub(crate) fn print(&mut self, bytes: impl AsRef<[u8]>) -> io::Result<()> {
        self.output.write_all(bytes.as_ref())?;
        self.output.flush()
    }

    /// Writes a line to standard error, ignoring write errors.
    pub(crate) fn print_error(&mut self, line: impl AsRef<[u8]>) {
        let _ = self.output.flush();
        let _ = self.errors.write_all(line.as_ref());
        let _ = self.errors.write_all(b"\n");
    }
}
