//! INFO threads: a line for each event loop.

use super::context::InfoContext;
use std::fmt::Write;

pub(super) fn lines(info: &InfoContext<'_>, text: &mut String) {
    let mut clients = vec![0_usize; info.node.connections().loops().mailboxes().len()];
    for client in info.all_clients() {
        if let Some(count) = clients.get_mut(client.loop_index()) {
            *count += 1;
        }
    }
    let stats = info.node.telemetry().stats();
    for (index, clients) in clients.into_iter().enumerate() {
        let reads = stats.sum_of_loop(index, |one| &one.reads);
        let writes = stats.sum_of_loop(index, |one| &one.writes);
        // Writing to a string cannot fail.
        let _ =
            write!(text, "io_thread_{index}:clients={clients},reads={reads},writes={writes}\r\n");
    }
}
