//! The Lua debugger: pauses a script before a line and runs the commands of the debugging client.
//!
//! Lua calls [`Debugger::on_hook`] before each line. While the script is paused, output lines are collected and sent as
//! one reply, and the client's next command is received, both through the host. The commands are implemented in
//! `debugger/steps.rs`.
//!
//! A Lua state without a debugger uses a different hook and has no overhead.
//!
//! Source: Redis documentation, "Redis Lua debugger"; behavior observed with Redis 7.0.15.

mod display;
mod steps;

use crate::error_text::without_end;
use crate::host::{CommandArgs, DebuggerInput, Host};
use crate::request::Request;
use crate::watchdog::{SourceLocation, Watchdog, described};
use base::clock::monotonic_us;
use mlua::{Function, Lua, Value};
use resp::{Protocol, Writer};
use std::cell::RefCell;
use std::rc::Rc;

/// The chunk name of scripts.
pub const SCRIPT: &str = "@user_script";
/// The maximum number of arguments shown for a command.
const ARGUMENTS_MAX: usize = 10;
/// The default number of bytes shown for a value (`maxlen`).
const SHOWN_BYTES: usize = 256;

/// The parts of the Lua state that the debugger uses.
#[derive(Debug)]
pub struct Tools {
    /// Returns the names and values of the local variables of an active function.
    pub locals: Function,
    /// Like `xpcall`, with a memory limit.
    pub limited: Function,
    /// The error handler, which records where an error is raised.
    pub handler: Function,
    /// The memory limit of scripts, in bytes.
    pub memory_bytes: usize,
    pub watch: Watchdog,
}

/// Debugs the scripts of one Lua state.
#[derive(Debug)]
pub struct Debugger {
    tools: Tools,
    /// The lines of the script.
    source: Vec<Vec<u8>>,
    /// A script that runs for this many microseconds without a stop is paused.
    timeout_us: u64,
    state: RefCell<State>,
}

/// The mutable state. It is never borrowed while Lua runs, because Lua may call back into the debugger.
#[derive(Debug)]
struct State {
    /// The output lines of the next reply.
    output: Vec<Vec<u8>>,
    /// The last input from the client.
    input: Option<DebuggerInput>,
    /// Whether the script is being stepped: it pauses before the next line, and its commands are shown until then.
    steps: bool,
    /// Whether the script has called `redis.breakpoint`.
    is_break_requested: bool,
    breakpoints: Vec<usize>,
    /// The next line to run.
    line: usize,
    /// The number of bytes shown for a value; 0 for no limit.
    shown_bytes: usize,
    /// Whether the client has seen the hint about `maxlen`, or has used the command.
    knows_limit: bool,
    /// The monotonic time, in microseconds, at which the script last started or resumed.
    started_us: u64,
}

impl Debugger {
    /// Creates a debugger for the script `text`, which pauses before its first line.
    pub fn new(tools: Tools, text: &[u8], timeout_us: u64) -> Debugger {
        let end = text.iter().rposition(|byte| !matches!(byte, b'\r' | b'\n'));
        let text = text.get(..end.map_or(0, |end| end + 1)).unwrap_or_default();
        let state = State {
            output: Vec::new(),
            input: None,
            steps: true,
            is_break_requested: false,
            breakpoints: Vec::new(),
            line: 0,
            shown_bytes: SHOWN_BYTES,
            knows_limit: false,
            started_us: monotonic_us(),
        };
        Debugger {
            tools,
            source: text.split(|&byte| byte == b'\n').map(<[u8]>::to_vec).collect(),
            timeout_us,
            state: RefCell::new(state),
        }
    }

    /// Returns the debugger that is attached to `lua`, if any.
    pub fn of(lua: &Lua) -> Option<Rc<Debugger>> {
        lua.app_data_ref::<Rc<Debugger>>().map(|debugger| Rc::clone(&debugger))
    }

    /// Pauses the script before its next line. Implements `redis.breakpoint`.
    pub fn stop_soon(&self) {
        self.state.borrow_mut().is_break_requested = true;
    }

    /// Shows values to the client. Implements `redis.debug`.
    pub fn emit_values(&self, lua: &Lua, values: &[Value]) -> mlua::Result<()> {
        let mut line = format!("<debug> line {}: ", self.state.borrow().line).into_bytes();
        for (at, value) in values.iter().enumerate() {
            line.extend_from_slice(if at == 0 { b"" } else { b", " });
            display::value(lua, value, &mut line)?;
        }
        self.emit(line);
        Ok(())
    }

    /// Shows a command that is about to run, if the script is being stepped.
    pub fn emit_command(&self, arguments: CommandArgs<'_>) {
        if !self.state.borrow().steps {
            return;
        }
        let mut line = b"<redis>".to_vec();
        for argument in arguments.iter().take(ARGUMENTS_MAX) {
            line.push(b' ');
            line.extend_from_slice(argument);
        }
        if let Some(more) = arguments.ranges.len().checked_sub(ARGUMENTS_MAX + 1) {
            line.extend_from_slice(format!(" ... ({more} more)").as_bytes());
        }
        self.emit(line);
    }

    /// Shows the reply of a command or, unless it `has_run`, the reason why it was rejected.
    pub fn emit_reply(&self, reply: &[u8], has_run: bool) {
        if reply.starts_with(b"-") {
            // The `ERR` code of a rejection is omitted.
            let text = reply.strip_prefix(b"-ERR ").filter(|_| !has_run);
            self.emit_error(without_end(text.unwrap_or(reply)));
        }
        if has_run && self.state.borrow().steps {
            let mut line = b"<reply> ".to_vec();
            display::reply(reply, &mut line);
            self.emit_truncated(line);
        }
    }

    /// Shows an error that the script receives, if the script is being stepped.
    pub fn emit_error(&self, text: &[u8]) {
        if self.state.borrow().steps {
            self.emit([b"<error> ", text].concat());
        }
    }

    /// Returns the last reply: the pending output, followed by the end-of-session marker.
    pub fn final_debugger_reply(&self) -> Vec<u8> {
        self.emit("<endsession>");
        self.take_output()
    }

    /// Sends the pending output to the client and stores its next input.
    pub fn converse(&self, host: &mut dyn Host) {
        let input = host.converse(&self.take_output());
        self.state.borrow_mut().input = Some(input);
    }

    fn emit(&self, line: impl Into<Vec<u8>>) {
        self.state.borrow_mut().output.push(line.into());
    }

    /// Shows a value, truncated to the client's `maxlen`.
    fn emit_truncated(&self, mut line: Vec<u8>) {
        let mut state = self.state.borrow_mut();
        let is_long = state.shown_bytes > 0 && line.len() > state.shown_bytes;
        if is_long {
            line.truncate(state.shown_bytes);
            line.extend_from_slice(b" ...");
        }
        state.output.push(line);
        if is_long && !std::mem::replace(&mut state.knows_limit, true) {
            let hint = "<hint> The above reply was trimmed. Use 'maxlen 0' to disable trimming.";
            state.output.push(hint.into());
        }
    }

    fn take_output(&self) -> Vec<u8> {
        let output = std::mem::take(&mut self.state.borrow_mut().output);
        let mut reply = Vec::new();
        let mut writer = Writer::new(&mut reply, Protocol::Resp2);
        writer.array(output.len());
        for line in &output {
            writer.simple(line);
        }
        reply
    }

    /// The hook: Lua is about to run a line or, unless `is_line`, has run a batch of instructions.
    pub fn on_hook(&self, lua: &Lua, is_line: bool) -> mlua::Result<()> {
        // Level 0 is the hook function itself.
        let Some(location) = lua.inspect_stack(1, described) else { return Ok(()) };
        if !is_line {
            self.tools.watch.check_stop(|| Some(location.clone()))?;
        }
        if location.source != SCRIPT {
            return Ok(());
        }
        let reason = {
            let mut state = self.state.borrow_mut();
            state.line = usize::try_from(location.line).unwrap_or(0);
            let is_break_requested = std::mem::take(&mut state.is_break_requested);
            let is_late = monotonic_us().saturating_sub(state.started_us) > self.timeout_us;
            let reason =
                match (is_break_requested, state.breakpoints.contains(&state.line), is_line) {
                    (true, ..) => "redis.breakpoint() called",
                    (false, true, _) => "break point",
                    (false, false, true) if state.steps => "step over",
                    (false, false, false) if !state.steps && is_late => {
                        "timeout reached, infinite loop?"
                    }
                    _ => return Ok(()),
                };
            state.steps = false;
            reason
        };
        self.stop(lua, &location, reason)
    }

    /// Runs the client's commands until one resumes or aborts the script.
    fn stop(&self, lua: &Lua, location: &SourceLocation, reason: &str) -> mlua::Result<()> {
        let line = self.state.borrow().line;
        self.emit(format!("* Stopped at {line}, stop reason = {reason}"));
        self.emit_line(line);
        loop {
            self.tools.watch.pass(Request::Converse)?;
            let input = self.state.borrow_mut().input.take();
            let text = match input {
                Some(DebuggerInput::CommandArgs(arguments)) => {
                    match self.take_step(lua, &arguments)? {
                        steps::Next::Stay => continue,
                        steps::Next::Go => break,
                        steps::Next::Abort => "script aborted for user request".to_owned(),
                    }
                }
                Some(DebuggerInput::Malformed(text)) => text,
                // The client has disconnected, so the script runs to completion unless it has timed out.
                Some(DebuggerInput::End) | None => {
                    self.tools.watch.check_stop(|| Some(location.clone()))?;
                    self.state.borrow_mut().breakpoints.clear();
                    if reason.starts_with("timeout") {
                        "timeout during Lua debugging with client closing connection".to_owned()
                    } else {
                        break;
                    }
                }
            };
            *self.tools.watch.location.borrow_mut() = Some(location.clone());
            return Err(mlua::Error::runtime(text));
        }
        self.state.borrow_mut().started_us = monotonic_us();
        Ok(())
    }

    /// Shows a source line, with markers for the current line and for a breakpoint.
    fn emit_line(&self, line: usize) {
        let text = line.checked_sub(1).and_then(|at| self.source.get(at));
        let text = text.map_or(&b"<out of range source code line>"[..], Vec::as_slice);
        let state = self.state.borrow();
        let next = if state.line == line { "->" } else { "  " };
        let stops = if state.breakpoints.contains(&line) { '#' } else { ' ' };
        drop(state);
        self.emit([format!("{next}{stops}{line:<3} ").as_bytes(), text].concat());
    }
}
