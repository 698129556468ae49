//! The part of a configuration that is fixed for the pods of a revision.
//!
//! It consists of everything that a server reads only at startup or that depends on the pod's template. Its hash is
//! in the name of the config map, so changing it creates another config map and another template. The other part, which is
//! the membership and the settings that `CONFIG SET` applies, is the same in the config maps of all revisions.

use super::super::digest;
use crate::facts::{Facts, MEMORY_LIMIT_COMMENT};
use conf::{Mutability, table};

/// The content of a config map.
#[derive(Clone, Debug)]
pub(super) struct Configuration {
    pub facts: Facts,
    pub settings: String,
}

impl Configuration {
    /// Returns the hash of the fixed part.
    pub(super) fn hash(&self) -> String {
        let Facts { is_sharded, port, tls, has_bridge, acl_file, .. } = &self.facts;
        let lines: Vec<&str> = self.settings.lines().filter(|line| is_fixed(line)).collect();
        digest(&serde_json::json!([is_sharded, port, tls, has_bridge, acl_file, lines]).to_string())
    }

    /// Returns this configuration with the live part of `current`.
    pub(super) fn updated(&self, current: &Configuration) -> Configuration {
        let Facts { is_sharded, port, tls, has_bridge, acl_file, .. } = self.facts.clone();
        let has_other_tls = tls != current.facts.tls || has_bridge != current.facts.has_bridge;
        let has_other_memory = self.memory_lines().ne(current.memory_lines());
        // These settings were chosen for the template.
        let is_retained = |line: &&str| {
            is_fixed(line)
                || has_other_memory && name(line) == "maxmemory"
                || has_other_tls && name(line).starts_with("tls-")
        };
        let live = current.settings.lines().filter(|line| !is_retained(line));
        let lines = live.chain(self.settings.lines().filter(is_retained));
        Configuration {
            facts: Facts { is_sharded, port, tls, has_bridge, acl_file, ..current.facts.clone() },
            settings: lines.flat_map(|line| [line, "\n"]).collect(),
        }
    }

    fn memory_lines(&self) -> impl Iterator<Item = &str> {
        let lines = self.settings.lines();
        lines.filter(|line| {
            line.starts_with(MEMORY_LIMIT_COMMENT) || name(line) == "storage-provider"
        })
    }
}

fn name(line: &str) -> String {
    line.split_whitespace().next().unwrap_or_default().to_ascii_lowercase()
}

fn is_fixed(line: &str) -> bool {
    let name = name(line);
    let row = table::row(name.as_bytes())
        .or_else(|| bundle::registry().settings().iter().find(|row| row.name == name));
    // A file may exist only in the pods of one template.
    let is_path = name.starts_with("tls-") && (name.ends_with("-file") || name.ends_with("-dir"));
    line.starts_with(MEMORY_LIMIT_COMMENT)
        || is_path
        // The template names that port.
        || ["endpoint-port", "endpoint-tls-port"].contains(&name.as_str())
        || ["rename-command", "loadmodule"].contains(&name.as_str())
        || row.is_some_and(|row| row.mutability == Mutability::Immutable)
}
