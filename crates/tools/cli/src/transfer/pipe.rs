//! `--pipe` sends raw requests from standard input and counts the replies.
//!
//! Source: Redis documentation, "Bulk loading"; behavior observed with redis-cli 7.0.15.

use super::Failure;
use crate::console::Console;
use crate::session::{CliError, Session};
use client::{Client, ClientError};
use std::time::Duration;

/// The number of bytes sent between two checks for replies.
const SENT_AT_ONCE: usize = 256 * 1024;
/// The shortest read timeout, used to read only the replies that have already arrived.
const POLL_TIMEOUT: Duration = Duration::from_micros(1);

/// Sends standard input to the server and prints a summary.
pub(crate) fn run(session: &mut Session, console: &mut Console) -> Result<(), CliError> {
    session.connect(console)?;
    let timeout = session.options.pipe_timeout;
    let mut tally = Tally::default();
    let sent = send(session.client()?, console, timeout, &mut tally);
    if session.options.follows_redirects && tally.has_redirects {
        console.print_error(
            "Note: --pipe does not follow redirects, even with -c. To write to all shards, connect to the cluster's \
             endpoint (endpoint-port).",
        );
    }
    sent.map_err(|failure| failure.report(console))
}

fn send(
    client: &mut Client,
    console: &mut Console,
    timeout: Option<Duration>,
    tally: &mut Tally,
) -> Result<(), Failure> {
    let mark = format!("{:020}", base::random::system_u64());
    let mut chunk = vec![0; SENT_AT_ONCE];
    client.set_read_timeout(Some(POLL_TIMEOUT))?;
    loop {
        let read = console.input.read(&mut chunk)?;
        if read == 0 {
            break;
        }
        client.send_raw(chunk.get(..read).unwrap_or_default())?;
        tally.count(client, console, &mark)?;
    }
    console.print("All data transferred. Waiting for the last reply...\n")?;
    // The input may not end with a newline.
    client.send_raw(format!("\r\n*2\r\n$4\r\nECHO\r\n$20\r\n{mark}\r\n").as_bytes())?;
    client.set_read_timeout(timeout)?;
    if tally.count(client, console, &mark)? {
        console.print("Last reply received from server.\n")?;
    } else {
        let seconds = timeout.unwrap_or_default().as_secs();
        console.print_error(format!("No replies for {seconds} seconds: exiting."));
        tally.errors += 1;
    }
    let Tally { errors, replies, .. } = *tally;
    console.print(format!("errors: {errors}, replies: {replies}\n"))?;
    if errors > 0 { Err(Failure::Reported) } else { Ok(()) }
}

/// The counts of replies and errors.
#[derive(Default)]
struct Tally {
    errors: u64,
    replies: u64,
    /// Whether a reply has redirected its request to another node.
    has_redirects: bool,
}

impl Tally {
    /// Counts replies until `mark` is echoed (true) or a read times out (false).
    fn count(
        &mut self,
        client: &mut Client,
        console: &mut Console,
        mark: &str,
    ) -> Result<bool, ClientError> {
        loop {
            let reply = match client.receive() {
                Err(ClientError::TimedOut) => return Ok(false),
                reply => reply?,
            };
            if reply.as_bytes() == Some(mark.as_bytes()) {
                return Ok(true);
            }
            self.replies += 1;
            if let Some(text) = reply.as_error() {
                self.errors += 1;
                let error = resp::unwrap_redirection(&text);
                self.has_redirects |= error.starts_with("MOVED ") || error.starts_with("ASK ");
                console.print_error(text.as_bytes());
            }
        }
    }
}
