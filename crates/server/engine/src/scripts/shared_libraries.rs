//! Function libraries as [definitions that regions share](crate::definitions).
//!
//! A library of another region is stored even if it cannot run, like one from the replication stream. If two libraries
//! register the same function, the first by name runs, as after a restart.

use super::functions::Functions;
use crate::args::OwnedRequest;
use crate::definitions::records::differences;
use crate::definitions::source::{Contents, DefinitionSource, Installation};
use keyspace::{DbId, Keyspace};
use std::collections::BTreeSet;

/// The name of the source.
pub const SOURCE: &str = "functions";
const PREFIX: &[u8] = b"library ";

/// Returns the name of the definition of `library`.
pub fn definition_name(library: &[u8]) -> Vec<u8> {
    [PREFIX, library].concat()
}

/// Runs `FUNCTION` with `arguments` as a replica would, for the definition `name`.
fn run(functions: &Functions, name: &[u8], arguments: &[&[u8]], installation: &mut Installation) {
    let command = [&[&b"FUNCTION"[..]], arguments].concat();
    match functions.apply(OwnedRequest::from_arguments(command.iter().copied()).request()) {
        Ok(()) => {
            installation.steps.push((DbId::ZERO, command.into_iter().map(Vec::from).collect()));
        }
        Err(error) => drop(installation.failures.insert(name.to_vec(), error.to_string())),
    }
}

/// Returns the definitions that are stored but cannot run.
fn unusable(functions: &Functions) -> Vec<Vec<u8>> {
    let stored = functions.libraries();
    let usable = functions.descriptions();
    let usable: BTreeSet<&[u8]> = usable.iter().map(|library| &library.name[..]).collect();
    stored
        .iter()
        .map(|(name, _)| name)
        .filter(|name| !usable.contains(name))
        .map(definition_name)
        .collect()
}

impl DefinitionSource for Functions {
    fn revision(&self) -> u64 {
        self.changes()
    }

    fn contents(&self) -> Contents {
        self.libraries().iter().map(|(name, code)| (definition_name(name), code.to_vec())).collect()
    }

    fn install(&self, _keyspace: &Keyspace, contents: &Contents) -> Installation {
        let old = self.contents();
        let mut installation = Installation::default();
        let (loaded, deleted): (Vec<_>, Vec<_>) =
            differences(&old, contents).partition(|name| contents.contains_key(*name));
        for name in deleted {
            let library = name.strip_prefix(PREFIX).unwrap_or(name);
            run(self, name, &[b"DELETE", library], &mut installation);
        }
        for (name, code) in loaded.into_iter().filter_map(|name| contents.get_key_value(name)) {
            if scripting::library_name(code).is_ok_and(|own| definition_name(&own) == *name) {
                run(self, name, &[b"LOAD", b"REPLACE", code], &mut installation);
            } else {
                installation.failures.insert(name.clone(), "its code has another name".into());
            }
        }
        // Which library runs must not depend on the order in which they have arrived.
        if let Some(name) = unusable(self).first() {
            let dump = rdb::payload::dump_libraries(self.libraries().codes());
            run(self, name, &[b"RESTORE", &dump, b"FLUSH"], &mut installation);
        }
        let cause = "it fails to load, or another library has one of its functions (see the preceding warning)";
        installation.failures.extend(unusable(self).into_iter().map(|name| (name, cause.into())));
        installation
    }
}
