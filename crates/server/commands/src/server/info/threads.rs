//! INFO threads: a line for each event loop.

use super::context::InfoContext;
use std::fmt::Write;
use std::sync::atomic::Ordering;

pub(super) fn lines(info: &InfoContext<'_>, text: &mut String) {
    let stats = info.node.telemetry().stats();
    for (index, mailbox) in info.node.connections().loops().mailboxes().iter().enumerate() {
        let clients = mailbox.connections.load(Ordering::Relaxed);
        let reads = stats.sum_of_loop(index, |one| &one.reads);
        let writes = stats.sum_of_loop(index, |one| &one.writes);
        // Writing to a string cannot fail.
        let _ =
            write!(text, "io_thread_{index}:clients={clients},reads={reads},writes={writes}\r\n");
    }
}
