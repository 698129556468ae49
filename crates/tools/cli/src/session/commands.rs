//! Runs the user's commands: sends them, follows cluster redirects and prints the replies.

use super::{CliError, Session, Source};
use crate::command::Command;
use crate::console::Console;
use crate::eval;
use crate::format::{self, Output};
use crate::interrupt::{self, Interrupt};
use crate::options::{DebugMode, Options};
use client::{Address, Client};
use resp::Value;
use std::thread::sleep;

/// The maximum number of redirects per command, after which the error is printed.
const REDIRECTS_MAX: u32 = 16;

/// The target of a MOVED or ASK redirect.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Redirect {
    slot: u16,
    host: String,
    port: u16,
    is_ask: bool,
}

/// The outcome of one request.
enum Outcome {
    Replied,
    Redirected(Redirect),
}

impl Session {
    /// Sends a command `repeat` times (indefinitely if negative) and prints every reply.
    pub(crate) fn run(
        &mut self,
        console: &mut Console,
        arguments: &[Vec<u8>],
        repeat: i64,
    ) -> Result<(), CliError> {
        let mut left = repeat;
        while left != 0 {
            left = if left < 0 { left } else { left - 1 };
            self.run_once(console, arguments)?;
            self.pause()?;
        }
        Ok(())
    }

    /// Waits between two runs of a command.
    fn pause(&mut self) -> Result<(), CliError> {
        let mut left = self.options.interval;
        while !left.is_zero() {
            let step =
                if self.interrupt.is_some() { left.min(interrupt::POLL_INTERVAL) } else { left };
            sleep(step);
            left -= step;
            if self.interrupt.as_ref().is_some_and(Interrupt::received) {
                return Err(CliError::Interrupted);
            }
        }
        Ok(())
    }

    fn run_once(&mut self, console: &mut Console, arguments: &[Vec<u8>]) -> Result<(), CliError> {
        if self.client.is_none() {
            self.connect(console)?;
        }
        for redirects in 0..=REDIRECTS_MAX {
            let may_follow = self.options.follows_redirects && redirects < REDIRECTS_MAX;
            let Outcome::Redirected(to) = self.exchange(console, arguments, may_follow)? else {
                break;
            };
            if self.source == Source::Lines {
                let Redirect { slot, host, port, .. } = &to;
                console
                    .print(format!("-> Redirected to slot [{slot}] located at {host}:{port}\n"))?;
            }
            self.address = Address::tcp(to.host, to.port);
            self.connect(console)?;
            if to.is_ask {
                self.query(console, &["ASKING"])?;
            }
        }
        Ok(())
    }

    /// Sends a command and prints its reply.
    fn exchange(
        &mut self,
        console: &mut Console,
        arguments: &[Vec<u8>],
        may_follow: bool,
    ) -> Result<Outcome, CliError> {
        let client = self.client.as_mut().ok_or(CliError::Connection)?;
        if let Err(error) = client.send(arguments) {
            return Err(self.disconnect(console, &error));
        }
        let command = Command::new(arguments);
        self.expects_end = command.is("SHUTDOWN");
        if command.is("SUBSCRIBE") || command.is("PSUBSCRIBE") || command.is("SSUBSCRIBE") {
            return self.listen(console).map(|()| Outcome::Replied);
        }
        loop {
            let reply = match self.receive(console) {
                Err(CliError::Connection) if self.expects_end => return Ok(Outcome::Replied),
                reply => reply?,
            };
            if may_follow && let Some(redirect) = self.redirect(&reply) {
                return Ok(Outcome::Redirected(redirect));
            }
            if command.is("EVAL") && !reply.is_error() && self.debugs_next.is_some() {
                self.debugging = self.debugs_next.take();
                return eval::show_step(self, console, &reply).map(|()| Outcome::Replied);
            }
            self.show(console, &reply, command.is_verbatim())?;
            if reply.is_error() || !command.is("MONITOR") {
                self.track_state(console, &command, &reply)?;
                return Ok(Outcome::Replied);
            }
        }
    }

    /// Prints Pub/Sub messages until the connection closes or the user interrupts.
    fn listen(&mut self, console: &mut Console) -> Result<(), CliError> {
        if self.options.output != Output::Raw {
            console.print("Reading messages... (press Ctrl-C to quit)\n")?;
        }
        loop {
            let message = self.wait(console, Client::receive_next)?;
            self.show(console, &message, false)?;
            if message.is_error() {
                return Ok(());
            }
        }
    }

    /// Returns the next reply. Push messages before it are printed or discarded.
    pub(crate) fn receive(&mut self, console: &mut Console) -> Result<Value, CliError> {
        loop {
            let value = self.wait(console, Client::receive_any)?;
            if !matches!(value.plain(), Value::Push(_)) {
                return Ok(value);
            }
            if self.options.shows_pushes {
                let Options { output, delimiters, .. } = &self.options;
                console.print(format::push(value.plain(), *output, delimiters))?;
            }
        }
    }

    fn show(&self, console: &mut Console, reply: &Value, verbatim: bool) -> Result<(), CliError> {
        let ends = self.options.exits_on_error && self.source == Source::Arguments;
        if ends && let Some(text) = reply.as_error() {
            console.print_error(text.as_bytes());
            return Err(CliError::Failed);
        }
        let Options { output, delimiters, .. } = &self.options;
        console.print(format::reply(reply, *output, verbatim, delimiters))?;
        Ok(())
    }

    /// Updates the tracked connection state after a command.
    fn track_state(
        &mut self,
        console: &mut Console,
        command: &Command<'_>,
        reply: &Value,
    ) -> Result<(), CliError> {
        let is_error = reply.is_error();
        if command.is("SELECT") && !is_error {
            if let Some(db) = command.argument(1).and_then(|text| text.parse().ok()) {
                (self.db, self.db_requested) = (db, db);
            }
        } else if command.is("AUTH") && !is_error {
            self.select(console)?;
        } else if command.is("SCRIPT") && command.argument_is(1, "DEBUG") && !is_error {
            self.debugs_next = match command.argument(2) {
                Some(mode) if mode.eq_ignore_ascii_case("yes") => Some(DebugMode::Forked),
                Some(mode) if mode.eq_ignore_ascii_case("sync") => Some(DebugMode::Sync),
                _ => None,
            };
        } else if command.is("MULTI") && !is_error {
            self.is_in_multi = true;
            self.db_before_multi = self.db;
        } else if command.is("EXEC") && self.is_in_multi {
            self.is_in_multi = false;
            if is_error || reply.is_null() {
                (self.db, self.db_requested) = (self.db_before_multi, self.db_before_multi);
            }
        } else if command.is("DISCARD") && !is_error {
            self.is_in_multi = false;
            (self.db, self.db_requested) = (self.db_before_multi, self.db_before_multi);
        } else if command.is("RESET") && !is_error {
            self.is_in_multi = false;
            (self.db, self.db_requested) = (0, 0);
        }
        Ok(())
    }

    /// Parses a MOVED or ASK error. An empty host means the current host.
    fn redirect(&self, reply: &Value) -> Option<Redirect> {
        let text = reply.as_error()?;
        let mut words = resp::unwrap_redirection(&text).split(' ');
        let is_ask = match words.next()? {
            "MOVED" => false,
            "ASK" => true,
            _ => return None,
        };
        let slot = words.next()?.parse().ok()?;
        let (host, port) = words.next()?.rsplit_once(':')?;
        let here = match &self.address {
            Address::Tcp(at) => at.host.as_str(),
            Address::Unix(_) => self.options.host.as_str(),
        };
        let host = if host.is_empty() { here } else { host }.to_owned();
        Some(Redirect { slot, host, port: port.parse().ok()?, is_ask })
    }
}
