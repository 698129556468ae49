//! A setting that no code reads says so: docs/settings.md is made of what its entry says.

use super::File;
use std::collections::BTreeSet;

/// Where the entries are.
const TABLE: &str = "crates/conf/src/table/";
/// By which an entry says that it is not read.
const EXCUSES: [&str; 3] = ["changes nothing", ".not_built(", ".refused("];

/// The settings that seem to work, and are read by nobody.
pub fn check(files: &[File]) -> Vec<String> {
    let is_shipped = |file: &&File| {
        let name = &file.name;
        !name.starts_with(TABLE) && !name.starts_with("crates/xtask/") && !name.contains("/tests")
    };
    let code = files.iter().filter(is_shipped).filter_map(|file| file.masked.as_deref());
    let read: BTreeSet<&str> = code.flat_map(|code| code.split('.').skip(1)).map(word).collect();
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| file.name.starts_with(TABLE)) {
        for field in unexcused(&file.text).filter(|field| !read.contains(field)) {
            findings.push(format!("{}: nobody reads {field}, and it does not say so", file.name));
        }
    }
    findings
}

/// The name with which `text` begins.
fn word(text: &str) -> &str {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next().unwrap_or_default()
}

/// The fields of the entries that do not say that they are without effect.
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
    fn only_what_is_neither_read_nor_excused_is_found() {
        let table = "/// Read.\nport: Number = Row::number(1);\n\
                     /// Nothing forks, so that this changes nothing.\nuse_fork: Flag = Row::flag(2);\n\
                     /// Later.\nmptcp: Flag =\n    Row::flag(3).not_built(Part::Sockets);\n\
                     /// Look: it seems to work.\nhz: Number =\n    Row::number(4);\n";
        let file = |name: &str, text: &str| File {
            name: name.to_owned(),
            text: text.to_owned(),
            masked: Some(text.to_owned()),
        };
        let files = [
            file("crates/conf/src/table/all.rs", table),
            file("crates/net/src/listener.rs", "settings.port.get(); let hz = 1;"),
            file("crates/conf/tests/load.rs", "settings.hz.get()"),
        ];
        let expected = "crates/conf/src/table/all.rs: nobody reads hz, and it does not say so";
        assert_eq!(check(&files), [expected]);
    }
}
