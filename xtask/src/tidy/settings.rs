//! Checks that a setting that no code reads is documented as such. `docs/reference/settings.md` is generated from these entries.

use super::File;
use std::collections::BTreeSet;

/// The directory of the settings table.
const TABLE: &str = "crates/foundation/conf/src/table/";
/// The markers by which an entry declares that it is not read.
const EXCUSES: [&str; 3] = ["has no effect", ".not_built(", ".refused("];

/// Reports settings that appear to work but are never read.
pub fn check(files: &[File]) -> Vec<String> {
    let is_shipped = |file: &&File| {
        let name = &file.name;
        let is_tooling = ["xtask/", "crates/testing/"].iter().any(|top| name.starts_with(top));
        !name.starts_with(TABLE) && !is_tooling && !name.contains("/tests")
    };
    let code = files.iter().filter(is_shipped).filter_map(|file| file.masked.as_deref());
    let read: BTreeSet<&str> = code.flat_map(|code| code.split('.').skip(1)).map(word).collect();
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| file.name.starts_with(TABLE)) {
        for field in unexcused(&file.text).filter(|field| !read.contains(field)) {
            findings.push(format!(
                "{}: {field} is never read, but is not marked \"has no effect\"",
                file.name
            ));
        }
    }
    findings
}

/// Returns the identifier at the start of `text`.
fn word(text: &str) -> &str {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next().unwrap_or_default()
}

/// Returns the fields of the entries that are not marked as having no effect.
fn unexcused(table: &str) -> impl Iterator<Item = &str> {
    let entries = table.split(";\n").filter(|entry| entry.contains("Row::"));
    let claims = entries.filter(|entry| !EXCUSES.iter().any(|excuse| entry.contains(excuse)));
    claims.filter_map(|entry| {
        let lines = entry.lines().map(str::trim_start);
        let mut fields = lines.filter_map(|line| Some((word(line), line.split_once(": ")?.0)));
        fields.find(|(name, before)| name == before).map(|(name, _)| name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unread_and_unmarked_settings_are_reported() {
        let table = "/// Read.\nport: Number = Row::number(1);\n\
                     /// Accepted for compatibility; has no effect.\nuse_fork: Flag = Row::flag(2);\n\
                     /// Later.\nmptcp: Flag =\n    Row::flag(3).not_built(Part::Sockets);\n\
                     /// Appears to work.\nhz: Number =\n    Row::number(4);\n";
        let file = |name: &str, text: &str| File {
            name: name.to_owned(),
            text: text.to_owned(),
            masked: Some(text.to_owned()),
        };
        let files = [
            file("crates/foundation/conf/src/table/all.rs", table),
            file("crates/server/net/src/listener.rs", "settings.port.get(); let hz = 1;"),
            file("crates/foundation/conf/tests/load.rs", "settings.hz.get()"),
        ];
        let expected = "crates/foundation/conf/src/table/all.rs: hz is never read, but is not marked \"has no effect\"";
        assert_eq!(check(&files), [expected]);
    }
}
