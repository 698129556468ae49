//! Handles SIGTERM and SIGINT according to `shutdown-on-sigterm` and `shutdown-on-sigint`.
//!
//! A second SIGINT during a shutdown exits immediately. So does either signal, or SHUTDOWN, while data is loaded at
//! startup, because nothing can be lost then.

use super::error::StartError;
use super::services::ControlMessage;
use super::shutdown::ShutdownRequests;
use base::thread::{self, OnPanic};
use conf::ShutdownOn;
use engine::Node;
use engine::services::ShutdownRequest;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM, SIGXFSZ};
use std::io;
use std::path::Path;
use std::process;
use std::sync::Arc;
use std::sync::mpsc::Sender;

/// Ignores SIGHUP, which closing terminals and log rotation tools send, as Redis does. Also ignores SIGXFSZ, so that a
/// write beyond the limit on the file size fails as on a full disk.
///
/// # Errors
/// Returns an error if the handler cannot be installed.
pub(super) fn ignore_signals() -> io::Result<()> {
    // The flag is never read.
    [SIGHUP, SIGXFSZ]
        .into_iter()
        .try_for_each(|signal| signal_hook::flag::register(signal, Arc::default()).map(drop))
}

/// Starts the thread that waits for signals.
///
/// # Errors
/// Returns an error if the handlers or the thread cannot be set up.
pub(super) fn watch(
    node: &Arc<Node>,
    stops: &Arc<ShutdownRequests>,
    orders: Sender<ControlMessage>,
) -> Result<(), StartError> {
    let cannot = StartError::cannot("install signal handlers");
    let mut signals = signal_hook::iterator::Signals::new([SIGTERM, SIGINT]).map_err(cannot)?;
    let node = Arc::clone(node);
    let stops = Arc::clone(stops);
    let body = move || {
        for signal in signals.forever() {
            if signal == SIGINT && stops.are_pending() {
                tracing::warn!("You insist... exiting now.");
                leave(&node, 1);
            }
            if node.data().is_loading() {
                tracing::warn!("Aborting the load and exiting because of a shutdown signal");
                leave(&node, 0);
            }
            let settings = node.settings();
            let (name, on) = if signal == SIGINT {
                ("SIGINT", settings.shutdown_on_sigint.get())
            } else {
                ("SIGTERM", settings.shutdown_on_sigterm.get())
            };
            tracing::warn!("Received {name} scheduling shutdown...");
            let request = request_of(on);
            if orders.send(ControlMessage::Stop(stops.ask(request.force), request)).is_err() {
                return;
            }
        }
    };
    thread::spawn("signals", OnPanic::ExitProcess, body).map(drop).map_err(cannot)
}

/// Exits without saving. Removes the PID file, the Unix socket and any partly written snapshot.
pub(super) fn leave(node: &Node, code: i32) -> ! {
    for path in [super::pid_path(node.settings()), Some(node.settings().unixsocket.string())] {
        // The files may not exist.
        let _ = path.filter(|path| !path.is_empty()).map(std::fs::remove_file);
    }
    let dir = node.settings().dir.string();
    let name = node.settings().dbfilename.string();
    // This file exists only during a save.
    let _ = node
        .persistence()
        .disk()
        .remove(&Path::new(&dir).join(rdb::temporary_name(process::id(), &name)));
    process::exit(code)
}

fn request_of(on: ShutdownOn) -> ShutdownRequest {
    let save = if on.save {
        Some(true)
    } else if on.nosave {
        Some(false)
    } else {
        None
    };
    let ShutdownOn { now, force, safe, failover, .. } = on;
    ShutdownRequest { save, now, force, safe, failover, requested_by: None }
}
