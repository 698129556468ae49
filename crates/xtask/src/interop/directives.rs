//! Every directive that a peer reports, and every value of its enumerations, is accepted or refused with a reason.

use super::Stage;
use crate::failure::{Outcome, ensure};
use crate::node::Node;
use crate::program::Kind;
use crate::wire::Reading;
use std::fmt::Write;
use std::fs;

/// The part of an error of CONFIG SET that precedes the values of an enumeration.
const CHOICES: &str = "must be one of the following: ";

/// Compares Redoubt's settings with `CONFIG GET *` of the peer.
pub fn all_known(stage: &Stage) -> Outcome {
    if stage.ours.kind != Kind::Redoubt {
        return Ok(());
    }
    let peer = Node::server(&stage.stock, &stage.folder.join("peer"), ports::free(1)?, &[])?;
    let redoubt = Node::server(&stage.ours, &stage.folder.join("redoubt"), ports::free(1)?, &[])?;
    let (mut to_peer, mut to_redoubt) = (peer.wire()?, redoubt.wire()?);
    let (mut file, mut enumerations) = (String::new(), 0);
    for pair in to_peer.ok(&["CONFIG", "GET", "*"])?.items().chunks_exact(2) {
        let (name, value) = (pair[0].text(), pair[1].text());
        // Writing to a string cannot fail.
        let _ = writeln!(file, "{name} {value:?}");
        // An invalid second pair makes sure that no setting changes.
        let reply = to_peer.call(&["CONFIG", "SET", &name, "?", "hz", "?"])?;
        let error = reply.as_error().unwrap_or_default();
        let Some((_, choices)) = error.split_once(CHOICES) else { continue };
        enumerations += 1;
        for choice in choices.split(", ") {
            let reply = to_redoubt.call(&["CONFIG", "SET", &name, choice])?;
            let error = reply.as_error().unwrap_or_default();
            let is_unknown = error.contains(CHOICES) || error.contains("'yes' or 'no'");
            ensure(!is_unknown, || format!("{name} {choice}: {error}"))?;
        }
    }
    ensure(enumerations >= 10, || format!("only {enumerations} enumerations were found"))?;
    let path = stage.folder.join("defaults.conf");
    fs::write(&path, file)?;
    let output = stage.ours.command().args(["server", "--check-config"]).arg(&path).output()?;
    let text = [output.stdout, output.stderr].concat();
    ensure(output.status.success(), || String::from_utf8_lossy(&text).into_owned())
}
