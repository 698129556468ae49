//! Modes that monitor a server or the local host: `--stat`, `--latency` and its variants, `--intrinsic-latency` and
//! `--lru-test`.
//!
//! Each line is flushed immediately, even to a pipe.
//!
//! Source: behavior observed with redis-cli 7.0.15.

pub(crate) mod intrinsic;
pub(crate) mod latency;
pub(crate) mod lru;
pub(crate) mod spectrum;
pub(crate) mod stat;

use crate::console::Console;
use crate::session::{CliError, Session};
use resp::Value;
use std::io;
use std::thread::sleep;
use std::time::Duration;

/// The interval between latency samples.
const SAMPLE_EVERY: Duration = Duration::from_millis(10);
/// The interval between reconnection attempts.
const RECONNECT_EVERY: Duration = Duration::from_secs(1);
/// Moves the cursor to the start of the line and erases the line.
const EMPTY_LINE: &str = "\r\x1b[0K";

/// Sends a command and returns its reply, reconnecting for as long as the server is unreachable.
fn query(session: &mut Session, console: &mut Console, word: &str) -> Result<Value, CliError> {
    let request = [word.as_bytes().to_vec()];
    let mut tries = 0;
    loop {
        // Suppress the error of each attempt; one status line reports the outage.
        let errors = std::mem::replace(&mut console.errors, Box::new(io::sink()));
        let is_connected = tries == 0 || session.connect(console).is_ok();
        let reply = if is_connected {
            session.request(console, &request)
        } else {
            Err(CliError::Connection)
        };
        console.errors = errors;
        match reply {
            Err(CliError::Connection) => {
                tries += 1;
                console.print(format!("{EMPTY_LINE}Reconnecting... {tries}\r"))?;
                sleep(RECONNECT_EVERY);
            }
            reply => {
                if tries > 0 {
                    console.print(EMPTY_LINE)?;
                }
                return reply;
            }
        }
    }
}
