//! The context shared by all subcommands: options, console and connection setup.
//!
//! Output is colored only on a terminal whose `TERM` is an xterm. redis-cli also colors piped output, which breaks
//! scripts that search for `[OK]`.

use super::dialer::Dialer;
use super::node::{Failure, Node, NodeError};
use crate::console::Console;
use crate::options::{ClusterOptions, Options};
use crate::session::CliError;
use resp::Value;
use std::io::{self, BufRead};
use std::sync::Arc;

/// The kind of a message, which determines its color.
#[derive(Clone, Copy, Debug)]
pub(super) enum LogLevel {
    Step,
    Good,
    Warning,
    Bad,
}

pub(super) struct Manager<'a> {
    pub(super) console: &'a mut Console,
    pub(super) options: &'a Options,
    pub(super) flags: &'a ClusterOptions,
    pub(super) dialer: Arc<Dialer>,
    is_coloured: bool,
}

impl<'a> Manager<'a> {
    pub(super) fn new(
        console: &'a mut Console,
        options: &'a Options,
    ) -> Result<Manager<'a>, CliError> {
        let connector = options.secure.connector().map_err(|error| {
            console.print_error(error.to_string());
            CliError::Failed
        })?;
        let is_xterm = console.environment.get("TERM").is_some_and(|term| term.contains("xterm"));
        let is_coloured = is_xterm && console.output_is_terminal;
        let dialer = Arc::new(Dialer::new(options, connector));
        Ok(Manager { console, options, flags: &options.cluster, dialer, is_coloured })
    }

    /// Prints text verbatim.
    pub(super) fn print(&mut self, text: impl AsRef<[u8]>) -> io::Result<()> {
        self.console.print(text)
    }

    /// Prints a line.
    pub(super) fn log(&mut self, tone: LogLevel, line: impl AsRef<str>) -> io::Result<()> {
        let line = line.as_ref();
        if !self.is_coloured {
            return self.print(format!("{line}\n"));
        }
        let colour = match tone {
            LogLevel::Step => "29;1",
            LogLevel::Good => "32;1",
            LogLevel::Warning => "33;1",
            LogLevel::Bad => "31;1",
        };
        self.print(format!("\x1b[{colour}m{line}\n\x1b[0m"))
    }

    /// Prints an error message and returns the error that aborts the subcommand.
    pub(super) fn fail(&mut self, line: impl AsRef<str>) -> CliError {
        match self.log(LogLevel::Bad, line) {
            Ok(()) => CliError::Failed,
            Err(error) => CliError::Output(error),
        }
    }

    /// Prints a node's error and returns the error that aborts the subcommand.
    pub(super) fn node_failed(&mut self, node: &Node, node_error: &NodeError) -> CliError {
        self.report(node.failure(node_error))
    }

    /// Prints a failure and returns the error that aborts the subcommand.
    pub(super) fn report(&mut self, failure: Failure) -> CliError {
        match failure {
            Failure::Stdout(line) => self.fail(line),
            Failure::Stderr(line) => {
                self.console.print_error(line);
                CliError::Failed
            }
        }
    }

    /// Sends a request to a node and returns the reply. Prints any error.
    pub(super) fn query<A: AsRef<[u8]>>(
        &mut self,
        node: &mut Node,
        request: &[A],
    ) -> Result<Value, CliError> {
        node.query(request).map_err(|node_error| self.node_failed(node, &node_error))
    }

    /// Connects to a node and authenticates with the credentials from the options.
    pub(super) fn connect(&mut self, host: &str, port: u16) -> Result<Node, CliError> {
        Node::connect(&self.dialer, host, port).map_err(|failure| self.report(failure))
    }

    /// Prompts the user for a line. End of input aborts the subcommand.
    pub(super) fn read(&mut self, question: &str) -> Result<String, CliError> {
        self.print(question)?;
        let mut line = String::new();
        if self.console.input.read_line(&mut line)? == 0 {
            self.print("\n")?;
            return Err(self.fail("*** No answer, operation aborted."));
        }
        Ok(line.trim().to_owned())
    }

    /// Prompts the user and returns whether the response is `yes`. End of input counts as no.
    pub(super) fn confirm(&mut self, question: &str) -> Result<bool, CliError> {
        self.print(question)?;
        let mut line = String::new();
        self.console.input.read_line(&mut line)?;
        Ok(line.trim() == "yes")
    }
}
