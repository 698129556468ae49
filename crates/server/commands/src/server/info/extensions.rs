//! The list of extensions in the Modules section, and their own sections.

use super::context::InfoContext;
use engine::Node;
use std::fmt::Write;

/// Writes one line per extension, with the attributes that Redis reports for a module.
pub(super) fn list(info: &InfoContext<'_>, text: &mut String) {
    for (extension, _) in info.node.data().extensions().iter() {
        let name = extension.name;
        let version = extension.version;
        // Writing to a string cannot fail.
        let _ = write!(
            text,
            "module:name={name},ver={version},api=1,filters=0,usedby=[],using=[],\
             options=[handle-io-errors]\r\n"
        );
    }
}

/// Appends the sections that the arguments `requested` select: by name, or with `modules` or `everything`.
pub(super) fn sections(node: &Node, requested: &[&[u8]], text: &mut String) {
    let is_requested =
        |name: &str| requested.iter().any(|one| one.eq_ignore_ascii_case(name.as_bytes()));
    for (extension, state) in node.data().extensions().iter() {
        let name = extension.name;
        if ![name, "modules", "everything"].into_iter().any(is_requested) {
            continue;
        }
        let mut fields = String::new();
        state.info(&mut |field, value| {
            let _ = write!(fields, "{name}_{field}:{value}\r\n");
        });
        if !fields.is_empty() {
            let separator = if text.is_empty() { "" } else { "\r\n" };
            let _ = write!(text, "{separator}# {name}\r\n{fields}");
        }
    }
}
