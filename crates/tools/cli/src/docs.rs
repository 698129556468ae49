//! Fetches command documentation from the server (COMMAND DOCS) for `help`, hints and completion.

use crate::session::Session;
use crate::syntax;
use resp::Value;

/// The documentation of one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// The name in uppercase, with a space before a subcommand: `CONFIG GET`.
    pub(crate) name: String,
    pub(crate) summary: String,
    pub(crate) since: String,
    pub(crate) group: String,
    /// The argument syntax: `key value [NX|XX]`.
    pub(crate) syntax: String,
}

/// Fetches the documentation of the command `name`, or of all commands, including subcommands and sorted by name.
/// Returns `None` if the server does not provide it.
pub(crate) fn query(session: &mut Session, name: Option<&str>) -> Option<Vec<Entry>> {
    let mut request = vec!["COMMAND", "DOCS"];
    request.extend(name);
    let reply = session.query_silently(&request)?;
    let mut entries = Vec::new();
    collect(&reply, &mut entries);
    entries.sort_by(|left, right| left.name.cmp(&right.name));
    Some(entries)
}

/// Reads the pairs of name and documentation.
fn collect(docs: &Value, entries: &mut Vec<Entry>) {
    for (name, about) in docs.as_pairs().unwrap_or_default() {
        let field = |wanted: &str| {
            let pairs = about.as_pairs().unwrap_or_default();
            pairs.into_iter().find(|(key, _)| key.as_bytes() == Some(wanted.as_bytes()))
        };
        let text =
            |wanted: &str| field(wanted).and_then(|(_, value)| Some(value.as_text()?.into_owned()));
        entries.push(Entry {
            name: name.as_text().unwrap_or_default().replace('|', " ").to_ascii_uppercase(),
            summary: text("summary").unwrap_or_default(),
            since: text("since").unwrap_or_default(),
            group: text("group").unwrap_or_default(),
            syntax: field("arguments").map(|(_, list)| syntax::of(list)).unwrap_or_default(),
        });
        if let Some((_, subcommands)) = field("subcommands") {
            collect(subcommands, entries);
        }
    }
}
