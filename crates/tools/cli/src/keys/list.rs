//! `--scan`: lists key names, one per line.

use super::{Scan, quoted};
use crate::console::Console;
use crate::format::Output;
use crate::session::{CliError, Session};
use std::thread::sleep;

/// Prints the names of all keys that match the options.
pub(crate) fn run(session: &mut Session, console: &mut Console) -> Result<(), CliError> {
    session.connect(console)?;
    let mut scan = Scan::new(session.options.keys.clone());
    let is_quoted = session.options.output == Output::Standard;
    while let Some(names) = scan.next(session, console)? {
        let mut lines = Vec::new();
        for name in names {
            if is_quoted {
                lines.extend_from_slice(quoted(&name).as_bytes());
            } else {
                lines.extend_from_slice(&name);
            }
            lines.push(b'\n');
        }
        console.print(lines)?;
        sleep(session.options.interval);
    }
    if session.options.follows_redirects && is_cluster_node(session) {
        console.print_error(
            "Note: --scan lists the keys of one shard, even with -c. To list all keys, connect to the cluster's \
             endpoint (endpoint-port).",
        );
    }
    Ok(())
}

/// Returns whether the server reports cluster mode, which it does not on the endpoint.
fn is_cluster_node(session: &mut Session) -> bool {
    let Some(reply) = session.query_silently(&["INFO", "cluster"]) else { return false };
    reply.as_text().is_some_and(|text| client::info::field(&text, "cluster_enabled") == Some("1"))
}
