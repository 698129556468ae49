//! `--eval FILE key... , argument...` runs a script, and `--ldb` runs it in the Lua debugger. EVAL after SCRIPT DEBUG
//! at the prompt also starts the debugger.
//!
//! During a debugging session, every input line is sent to the server's debugger, which replies with lines of text. The
//! last of these is followed by the script's result, and then the server closes the connection.
//!
//! Source: Redis documentation, "Redis Lua debugger"; behavior observed with redis-cli 7.0.15.

use crate::console::Console;
use crate::format::{self, Output};
use crate::options::{DebugMode, Eval};
use crate::session::{CliError, Session};
use resp::Value;
use std::fs;

/// The line that marks the end of a debugging session.
const END: &[u8] = b"<endsession>";

impl Eval {
    /// Builds the EVAL command. A comma in `args` separates the keys from the other arguments.
    fn command(&self, console: &mut Console, args: &[Vec<u8>]) -> Result<Vec<Vec<u8>>, CliError> {
        let script = fs::read(&self.file).map_err(|error| {
            let file = self.file.display();
            let reason = base::reason(&error);
            console.print_error(format!("Can't open file '{file}': {reason}"));
            CliError::Connection
        })?;
        let comma = args.iter().position(|word| word == b",");
        let keys = comma.unwrap_or(args.len());
        let mut command = vec![b"EVAL".to_vec(), script, keys.to_string().into_bytes()];
        command.extend(
            args.iter()
                .enumerate()
                .filter(|&(at, _)| Some(at) != comma)
                .map(|(_, word)| word.clone()),
        );
        Ok(command)
    }
}

/// Runs the script specified on the command line.
pub(crate) fn run(
    session: &mut Session,
    console: &mut Console,
    eval: &Eval,
) -> Result<(), CliError> {
    let repeat = session.options.repeat;
    let command = eval.command(console, &session.options.command.clone())?;
    session.run(console, &command, repeat)
}

/// Starts debugging the script specified on the command line. Returns false, after printing the cause, if it cannot
/// run.
pub(crate) fn begin(
    session: &mut Session,
    console: &mut Console,
    eval: &Eval,
) -> Result<bool, CliError> {
    console.print(
        "Lua debugging session started. Commands:\n\
         quit    -- Exit the debugger.\n\
         restart -- Debug the script again from the start.\n\
         help    -- List all debugger commands.\n\n",
    )?;
    let command = eval.command(console, &session.options.command.clone())?;
    session.connect(console)?;
    let mode: &[u8] = if eval.debug_mode == Some(DebugMode::Sync) { b"sync" } else { b"yes" };
    session.request(console, &[b"SCRIPT".to_vec(), b"DEBUG".to_vec(), mode.to_vec()])?;
    session.debugging = eval.debug_mode;
    let reply = session.request(console, &command)?;
    show(console, &reply)?;
    if !has_ended(&reply) {
        return Ok(true);
    }
    console.print("Eval debugging session can't start:\n")?;
    show_result(session, console)?;
    Ok(false)
}

/// Returns the Lua code of an `eval` debugger command, which must not be split or unquoted.
pub(crate) fn code(line: &[u8]) -> Option<&[u8]> {
    line.strip_prefix(b"eval ").or_else(|| line.strip_prefix(b"e "))
}

/// Sends a debugger command and prints its output.
pub(crate) fn step(
    session: &mut Session,
    console: &mut Console,
    line: &[u8],
) -> Result<(), CliError> {
    let args = match code(line) {
        Some(code) => vec![b"eval".to_vec(), code.to_vec()],
        None => resp::inline::split(line).unwrap_or_default(),
    };
    let reply = session.request(console, &args)?;
    show_step(session, console, &reply)
}

/// Prints the debugger's output and, if the session has ended, the script's result.
pub(crate) fn show_step(
    session: &mut Session,
    console: &mut Console,
    reply: &Value,
) -> Result<(), CliError> {
    show(console, reply)?;
    if !has_ended(reply) {
        return Ok(());
    }
    let debug_mode = session.debugging;
    show_result(session, console)?;
    let rolled_back =
        if debug_mode == Some(DebugMode::Sync) { "" } else { " -- dataset changes rolled back" };
    console.print(format!("\n(Lua debugging session ended{rolled_back})\n\n"))?;
    // The server has closed the connection.
    session.connect(console)
}

fn show_result(session: &mut Session, console: &mut Console) -> Result<(), CliError> {
    session.debugging = None;
    session.options.output = Output::Standard;
    let result = session.receive(console)?;
    let delimiters = &session.options.delimiters;
    console.print(format::reply(&result, Output::Standard, false, delimiters))?;
    Ok(())
}

fn has_ended(reply: &Value) -> bool {
    let lines = reply.as_array().unwrap_or_default();
    lines.iter().any(|line| line.as_bytes().is_some_and(|line| line.starts_with(END)))
}

/// Prints the debugger's lines, in color if the terminal supports it.
fn show(console: &mut Console, reply: &Value) -> Result<(), CliError> {
    let has_colours = console.environment.get("TERM").is_some_and(|term| term.contains("xterm"));
    let mut text = Vec::new();
    let one = std::slice::from_ref(reply);
    for line in reply.as_array().unwrap_or(one) {
        let line = match line {
            Value::Error(line) => line,
            line => line.as_bytes().unwrap_or_default(),
        };
        if line.starts_with(END) {
            text.push(b'\n');
            continue;
        }
        if has_colours {
            let (is_bold, colour) = colour(line);
            text.extend_from_slice(format!("\x1b[{};{colour};49m", u8::from(is_bold)).as_bytes());
            text.extend_from_slice(line);
            text.extend_from_slice(b"\x1b[0m\n");
        } else {
            text.extend_from_slice(line);
            text.push(b'\n');
        }
    }
    Ok(console.print(text)?)
}

/// Returns whether a line is bold, and its ANSI color code.
fn colour(line: &[u8]) -> (bool, u8) {
    const KINDS: [(&[u8], (bool, u8)); 7] = [
        (b"<debug>", (true, 37)),
        (b"<redis>", (false, 32)),
        (b"<reply>", (false, 36)),
        (b"<error>", (false, 31)),
        (b"<hint>", (true, 37)),
        (b"<value>", (false, 35)),
        (b"<retval>", (false, 35)),
    ];
    match line {
        [_, b'>', _, b'0'..=b'9', _, ..] => (false, 33),
        [_, _, b'#', b'0'..=b'9', _, ..] => (true, 37),
        _ => {
            let kind = KINDS.iter().find(|(mark, _)| line.starts_with(mark));
            kind.map_or((false, 37), |(_, colour)| *colour)
        }
    }
}
