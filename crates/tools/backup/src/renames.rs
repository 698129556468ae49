//! The commands that `rename-command` has renamed on the servers of a backup.
//!
//! Servers replicate such a command under its new name, and the log stores the stream unchanged. The object `commands` of a
//! backup has the original names, in the syntax of the configuration file:
//!
//! ```text
//! rename-command FLUSHDB flushdb_7f3a
//! ```

mod resolver;

pub(crate) use resolver::Resolver;

use crate::output::render;
use crate::store::Store;
use std::collections::BTreeMap;
use std::io;

const COMMANDS: &str = crate::naming::COMMANDS;
const DIRECTIVE: &[u8] = b"rename-command";

/// The original names of commands in uppercase, by their new names in lowercase.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Renames(BTreeMap<Vec<u8>, Vec<u8>>);

impl Renames {
    /// Reads the renames of the backup whose directory is `store`. Those from the command line take precedence.
    pub(crate) fn load(store: &Store) -> io::Result<Renames> {
        let mut renames = store.parse(COMMANDS, Renames::parse)?.unwrap_or_default();
        renames.0.extend(store.renames().0.clone());
        Ok(renames)
    }

    /// Adds these renames to those of the backup whose directory is `store`.
    pub(crate) fn save(&self, store: &Store) -> io::Result<()> {
        if self.is_empty() {
            return Ok(());
        }
        let mut all = Renames::load(store)?;
        all.0.extend(self.0.clone());
        store.put(COMMANDS, all.directives().map(|line| line + "\n").collect::<String>().as_bytes())
    }

    fn parse(text: &str) -> Option<Renames> {
        let mut renames = Renames::default();
        for line in text.lines() {
            match &resp::inline::split(line.as_bytes()).ok()?[..] {
                [directive, original, new] if directive == DIRECTIVE => renames.add(original, new),
                _ => return None,
            }
        }
        Some(renames)
    }

    /// Adds a rename. An empty new name disables a command, which therefore does not occur in the log.
    pub(crate) fn add(&mut self, original: &[u8], new: &[u8]) {
        if !new.is_empty() && !new.eq_ignore_ascii_case(original) {
            self.0.insert(new.to_ascii_lowercase(), original.to_ascii_uppercase());
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the lines of a configuration file with these renames.
    pub(crate) fn directives(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(new, original)| {
            render(&[DIRECTIVE.to_vec(), original.clone(), new.clone()], usize::MAX)
        })
    }

    /// Returns `command` with its original name, if it is renamed.
    pub(crate) fn undo(&self, command: &[Vec<u8>]) -> Option<Vec<Vec<u8>>> {
        let (name, arguments) = command.split_first()?;
        let (_, original) = self.0.iter().find(|(new, _)| new.eq_ignore_ascii_case(name))?;
        Some([std::slice::from_ref(original), arguments].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::Memory;

    #[test]
    fn saved_renames_accumulate_and_may_contain_any_byte() {
        let (_, store) = Memory::store();
        let pairs: [(&[u8], &[u8]); 2] = [(b"FLUSHDB", b"Clear"), (b"DEL", b"a \"b'\n\xff")];
        for (original, new) in pairs {
            let mut renames = Renames::default();
            renames.add(original, new);
            renames.save(&store).unwrap();
        }
        let renames = Renames::load(&store).unwrap();
        for (original, new) in pairs {
            assert_eq!(renames.undo(&[new.to_ascii_uppercase()]).unwrap(), [original]);
            assert_eq!(renames.undo(&[original.to_vec()]), None);
        }
    }
}
