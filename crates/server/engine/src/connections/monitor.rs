//! `MONITOR`: streams every executed command to the monitoring connections.
//!
//! Each line is formatted once, under the command's locks, and sent to the mailbox of every event loop that has a
//! monitor. Monitors have the normal output buffer limits. Without monitors, the cost is one load per command.

use crate::args::{OwnedRequest, Request};
use crate::connections::client::ClientFlag;
use crate::connections::frame::Frame;
use crate::connections::loops::Loops;
use crate::connections::mailbox::{Message, Push, Via};
use crate::connections::session::Session;
use base::lock::{Mutex, Rank};
use resp::inline::quote;
use spec::{CommandSpec, Flag};
use std::fmt::Write;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The monitoring connections.
#[derive(Debug)]
pub struct Monitors {
    /// The length of `clients`. It only decides whether to take that lock, so `Relaxed` suffices.
    count: AtomicUsize,
    clients: Mutex<Vec<(u64, usize)>>,
}

impl Default for Monitors {
    fn default() -> Monitors {
        Monitors { count: AtomicUsize::new(0), clients: Mutex::new(Rank::PubSub, Vec::new()) }
    }
}

impl Monitors {
    /// Returns whether there are any monitors. Costs one relaxed load.
    #[inline]
    pub fn any(&self) -> bool {
        self.count.load(Ordering::Relaxed) > 0
    }

    /// Makes the session a monitor.
    pub fn add(&self, session: &mut Session) {
        if session.monitors {
            return;
        }
        session.monitors = true;
        session.info.set(ClientFlag::Monitor, true);
        let mut clients = self.clients.lock();
        clients.push((session.info.id, session.info.loop_index()));
        self.count.store(clients.len(), Ordering::Relaxed);
    }

    /// Stops monitoring for the session.
    pub fn remove(&self, session: &mut Session) {
        if !session.monitors {
            return;
        }
        session.monitors = false;
        session.info.set(ClientFlag::Monitor, false);
        let mut clients = self.clients.lock();
        clients.retain(|&(id, _)| id != session.info.id);
        self.count.store(clients.len(), Ordering::Relaxed);
    }

    /// Sends `line` to all monitors.
    pub(crate) fn send(&self, loops: &Loops, line: &Frame) {
        let clients = self.clients.lock();
        for (index, mailbox) in loops.mailboxes().iter().enumerate() {
            let here = clients.iter().filter(|(_, home)| *home == index);
            let ids: Vec<u64> = here.map(|(id, _)| *id).collect();
            if !ids.is_empty() {
                let resp2 = line.clone();
                let resp3 = line.clone();
                let push = Push { clients: ids, via: Via::Monitor, resp2, resp3 };
                mailbox.send(Message::Push(push));
            }
        }
    }
}

/// Returns the line for `request` with passwords redacted, unless the command is hidden from monitors.
pub(crate) fn line_of(
    session: &Session,
    command: &CommandSpec,
    request: Request<'_>,
) -> Option<Frame> {
    let flags = command.flag_set();
    let is_shown = !flags.has(Flag::SkipMonitor) || flags.has(Flag::RunsScript);
    if flags.has(Flag::Admin) || !is_shown {
        return None;
    }
    let hidden = crate::telemetry::commandlog::redacted(command.secrets, request);
    Some(line(session, hidden.as_ref().map_or(request, OwnedRequest::request)).into())
}

/// Formats `+seconds.micros [db address] "argument" ...`.
fn line(session: &Session, request: Request<'_>) -> Vec<u8> {
    let now = base::clock::unix_us();
    let mut head = String::new();
    let address = &session.info.address;
    // Writing to a string cannot fail.
    let _ = write!(head, "+{}.{:06} [{} ", now / 1_000_000, now % 1_000_000, session.db);
    if session.script_us.is_some() {
        head.push_str("lua");
    } else if session.info.unix_socket {
        let _ = write!(head, "unix:{}", address.strip_suffix(":0").unwrap_or(address));
    } else {
        head.push_str(address);
    }
    let mut line = head.into_bytes();
    line.push(b']');
    for word in request.arguments() {
        line.push(b' ');
        quote(&mut line, word);
    }
    line.extend_from_slice(b"\r\n");
    line
}
