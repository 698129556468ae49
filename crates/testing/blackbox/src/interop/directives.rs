//! Checks that every directive of a peer, and every value of its enumerations, is accepted or rejected with a reason.

use super::CaseContext;
use harness::failure::{Outcome, ensure};
use harness::node::Node;
use harness::program::Kind;
use harness::wire::ValueExt;
use std::fmt::Write;
use std::fs;

/// The part of an error of CONFIG SET that precedes the values of an enumeration.
const CHOICES: &str = "must be one of the following: ";

/// Compares Redoubt's settings with `CONFIG GET *` of the peer.
pub fn all_known(context: &CaseContext) -> Outcome {
    if context.redoubt.kind != Kind::Redoubt {
        return Ok(());
    }
    let peer = Node::server(&context.redis, &context.directory.join("peer"), ports::free(1)?, &[])?;
    let redoubt =
        Node::server(&context.redoubt, &context.directory.join("redoubt"), ports::free(1)?, &[])?;
    let mut to_peer = peer.wire()?;
    let mut to_redoubt = redoubt.wire()?;
    let mut file = String::new();
    let mut enumerations = 0;
    for pair in to_peer.ok(&["CONFIG", "GET", "*"])?.items().chunks_exact(2) {
        let name = pair[0].text();
        let value = pair[1].text();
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
    let path = context.directory.join("defaults.conf");
    fs::write(&path, file)?;
    let output =
        context.redoubt.command().args(["server", "--check-config"]).arg(&path).output()?;
    let text = [output.stdout, output.stderr].concat();
    ensure(output.status.success(), || String::from_utf8_lossy(&text).into_owned())
}
