//! The read-eval-print loop. Each line from the terminal or pipe is a server command or a client command.
//!
//! The client commands are `exit`, `quit`, `clear`, `connect HOST PORT`, `help` and `:set hints|nohints`. A number
//! before a command is a repeat count.
//!
//! Source: behavior observed with redis-cli 7.0.15.

use crate::console::Console;
use crate::docs;
use crate::eval;
use crate::format::Output;
use crate::help;
use crate::history;
use crate::interrupt::Interrupt;
use crate::lines::Lines;
use crate::preferences;
use crate::session::{CliError, Session};
use std::io;

/// The duration, in milliseconds, from which a command's elapsed time is printed.
const SLOW_MS: u64 = 500;

/// Runs commands until the input ends.
pub(crate) fn run(session: &mut Session, console: &mut Console) -> Result<(), CliError> {
    let mut lines = Lines::new(console);
    if lines.is_interactive() {
        // If the handler cannot be installed, Ctrl-C terminates the client.
        session.interrupt = Interrupt::watch().ok();
        preferences::load(console, &mut lines)?;
    }
    if session.debugging.is_none() {
        // Any error has been printed; the first command reconnects.
        let _ = session.connect(console);
    }
    let mut needs_docs = true;
    loop {
        if std::mem::take(&mut needs_docs) && lines.is_interactive() {
            lines.set_commands(docs::query(session, None).unwrap_or_default());
        }
        let Some(line) = lines.next(console, &session.prompt())? else { return Ok(()) };
        let is_debugging = session.debugging.is_some();
        if is_debugging && eval::code(&line).is_some() {
            lines.add_history(&line);
            debug_step(session, console, &line)?;
            continue;
        }
        let Ok(arguments) = resp::inline::split(&line) else {
            console.print("Invalid argument(s)\n")?;
            continue;
        };
        if arguments.is_empty() {
            continue;
        }
        if !history::is_secret(&arguments) {
            lines.add_history(&line);
        }
        match local_command(session, console, &mut lines, &arguments)? {
            LocalOutcome::Exit => return Ok(()),
            LocalOutcome::Done => {}
            LocalOutcome::NotLocal if is_debugging => debug_step(session, console, &line)?,
            LocalOutcome::NotLocal => send(session, console, &arguments)?,
        }
        // Reload the documentation after a change of server, after authentication and after a debugging session.
        needs_docs = (is_debugging && session.debugging.is_none())
            || ["AUTH", "HELLO", "CONNECT"]
                .iter()
                .any(|name| arguments[0].eq_ignore_ascii_case(name.as_bytes()));
    }
}

/// Sends a line to the Lua debugger.
fn debug_step(session: &mut Session, console: &mut Console, line: &[u8]) -> Result<(), CliError> {
    session.catch_interrupt(true);
    let ended = eval::step(session, console, line);
    session.catch_interrupt(false);
    match ended {
        Err(CliError::Output(error)) => Err(CliError::Output(error)),
        Ok(()) => Ok(()),
        Err(_) => {
            // The error has already been printed.
            session.debugging = None;
            Ok(())
        }
    }
}

/// The result of trying a line as a client command.
enum LocalOutcome {
    NotLocal,
    Done,
    Exit,
}

fn local_command(
    session: &mut Session,
    console: &mut Console,
    lines: &mut Lines,
    arguments: &[Vec<u8>],
) -> io::Result<LocalOutcome> {
    let args: Vec<String> =
        arguments.iter().map(|word| String::from_utf8_lossy(word).to_ascii_lowercase()).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    match args.as_slice() {
        ["exit" | "quit", ..] => return Ok(LocalOutcome::Exit),
        ["restart", ..] => restart(session, console)?,
        // The debugger has its own help.
        _ if session.debugging.is_some() => return Ok(LocalOutcome::NotLocal),
        ["clear"] => console.print("\x1b[H\x1b[2J")?,
        ["connect", host, port] => match port.parse() {
            Ok(port) => session.move_to(console, host, port),
            Err(_) => console.print_error("Invalid server port."),
        },
        [first, ..] if first.starts_with(':') => {
            if let Err(unknown) = preferences::set(lines, &args) {
                console.print(format!("{unknown}\n"))?;
            }
        }
        ["help" | "?", topic @ ..] => help::show(session, console, topic)?,
        _ => return Ok(LocalOutcome::NotLocal),
    }
    Ok(LocalOutcome::Done)
}

/// Restarts debugging of the script specified on the command line.
fn restart(session: &mut Session, console: &mut Console) -> io::Result<()> {
    match session.options.eval.clone().filter(|eval| eval.debug_mode.is_some()) {
        None => console.print("Use 'restart' only in Lua debugging mode.\n"),
        Some(eval) => {
            console.print("\n")?;
            match eval::begin(session, console, &eval) {
                Err(CliError::Output(error)) => Err(error),
                // Any error has already been printed.
                _ => Ok(()),
            }
        }
    }
}

/// Sends a command, repeating it if it is preceded by a count.
fn send(
    session: &mut Session,
    console: &mut Console,
    arguments: &[Vec<u8>],
) -> Result<(), CliError> {
    let (repeat, command) = match arguments {
        [first, command @ ..] if !command.is_empty() && is_number(first) => {
            let count = std::str::from_utf8(first).ok().and_then(|count| count.parse().ok());
            (count.unwrap_or(0), command)
        }
        _ => (1, arguments),
    };
    if repeat <= 0 {
        console.print("Invalid redis-cli repeat command option value.\n")?;
        return Ok(());
    }
    let began = base::clock::monotonic();
    session.catch_interrupt(true);
    let ended = session.run(console, command, repeat);
    session.catch_interrupt(false);
    let took_ms = base::clock::monotonic().0.saturating_sub(began.0);
    if took_ms >= SLOW_MS && session.options.output == Output::Standard {
        let seconds = std::time::Duration::from_millis(took_ms).as_secs_f64();
        console.print(format!("({seconds:.2}s)\n"))?;
    }
    match ended {
        Err(CliError::Output(error)) => Err(CliError::Output(error)),
        Err(CliError::Interrupted) => {
            // End the line on which the terminal echoed ^C.
            console.print("\n")?;
            // Any error has been printed; the next command reconnects.
            let _ = session.connect(console);
            Ok(())
        }
        Ok(()) | Err(CliError::Connection | CliError::Failed) => Ok(()),
    }
}

/// Returns whether an argument is an integer of any magnitude.
fn is_number(word: &[u8]) -> bool {
    let digits = word.strip_prefix(b"-").or(word.strip_prefix(b"+")).unwrap_or(word);
    !digits.is_empty() && digits.iter().all(u8::is_ascii_digit)
}
