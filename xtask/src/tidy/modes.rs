//! Keeps the lower modules of the engine independent of the modes, which attach through interfaces.

use super::File;

const ENGINE: &str = "crates/server/engine/src/";
const LOWER_MODULES: [&str; 5] = ["changes", "data", "effects", "gates", "keys"];
/// The modules, crates, accessors and services of active-active replication and tiered storage.
const MODE_NAMES: [&str; 7] = [
    "activeactive",
    "active_active",
    "peering",
    "PeeringService",
    "is_active_active",
    "tiering",
    "Tier",
];
/// The one import that is allowed: the operations of a command enter the journal together with its effects.
const ALLOWED_IMPORT: &str = "use activeactive::journal::Transaction;";

/// Reports each line of a lower module whose code names a mode.
pub fn check(files: &[File]) -> Vec<String> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| is_lower_module(&file.name)) {
        for (line, number) in file.masked.as_deref().unwrap_or_default().lines().zip(1..) {
            let mut names = line.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
            if let Some(name) = names.find(|name| MODE_NAMES.contains(name))
                && line != ALLOWED_IMPORT
            {
                findings.push(format!(
                    "{}:{number}: uses `{name}`; attach the mode through an interface",
                    file.name
                ));
            }
        }
    }
    findings
}

fn is_lower_module(path: &str) -> bool {
    let module = path.strip_prefix(ENGINE).and_then(|rest| rest.split(['/', '.']).next());
    module.is_some_and(|module| LOWER_MODULES.contains(&module))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_code_in_lower_modules_is_reported() {
        for (path, text, count) in [
            ("keys.rs", "use crate::{node, tiering};", 1),
            ("data/expiry.rs", "node.services().peering();", 1),
            ("effects.rs", "use activeactive::journal::Transaction;", 0),
            ("effects.rs", "use activeactive::Journal;", 1),
            ("effects.rs", "// another region", 0),
            ("key_use.rs", "use crate::active_active::StoredKey;", 0),
        ] {
            let masked = Some(crate::source::mask(text));
            let file = File { name: format!("{ENGINE}{path}"), text: text.into(), masked };
            assert_eq!(check(&[file]).len(), count, "{path}: {text}");
        }
    }
}
