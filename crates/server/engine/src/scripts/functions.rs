//! Function libraries. They are part of the dataset and are stored as source code, which each thread compiles on first
//! use.
//!
//! Libraries come from clients, snapshots, full syncs, the append-only file or the replication stream. They are written
//! to every snapshot, full sync and AOF base. A library that arrives with a dataset is stored even if it cannot run on
//! this node; only its first line, which names the library, is parsed.
//!
//! Source: Redis documentation, "Redis functions"; behavior observed with Redis 7.0.15.

use crate::args::Request;
use crate::error::CommandError;
pub use crate::scripts::catalog::Description;
use crate::scripts::catalog::{Catalog, LoadingHost, describe};
use crate::scripts::handle::{self, ScriptHandle};
use ahash::AHashMap;
use base::lock::{Mutex, Rank};
use rdb::payload;
use scripting::{Flags, LibraryError};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// An error that prevents a change to the libraries.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// A library was rejected.
    #[error(transparent)]
    Library(#[from] LibraryError),
    /// No library has the given name.
    #[error("Library not found")]
    Unknown,
    /// The payload of `FUNCTION RESTORE` is invalid.
    #[error(transparent)]
    Payload(#[from] payload::RestoreError),
    /// The arguments do not describe a change to the libraries.
    #[error("invalid FUNCTION subcommand or arguments")]
    Syntax,
}

/// Libraries by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Libraries(BTreeMap<Vec<u8>, Arc<[u8]>>);

impl Libraries {
    /// Adds the library in `code`. Takes O(length of its first line + log(libraries)).
    ///
    /// # Errors
    /// Returns [`LibraryError`] if the library has no name, or if the name exists and `replace` is false.
    pub fn add(&mut self, code: Vec<u8>, replace: bool) -> Result<(), LibraryError> {
        let name = scripting::library_name(&code)?;
        if !replace && self.0.contains_key(&name) {
            return Err(LibraryError::Taken(String::from_utf8_lossy(&name).into_owned()));
        }
        self.0.insert(name, code.into());
        Ok(())
    }

    /// Returns the source code of each library, sorted by name.
    pub fn codes(&self) -> impl Iterator<Item = &[u8]> {
        self.0.values().map(|code| &**code)
    }

    /// Returns the name and the source code of each library, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.0.iter().map(|(name, code)| (&name[..], &**code))
    }

    /// Returns whether one of the libraries has exactly the source `code`.
    pub fn contains_code(&self, code: &[u8]) -> bool {
        scripting::library_name(code)
            .is_ok_and(|name| self.0.get(&name).is_some_and(|own| **own == *code))
    }

    /// Returns whether the library `name` exists.
    pub fn contains(&self, name: &[u8]) -> bool {
        self.0.contains_key(name)
    }

    /// Returns the name of a library in `added` that exists and that `policy` does not allow to be replaced.
    fn conflict(&self, added: &Libraries, policy: Policy) -> Option<String> {
        let name =
            added.0.keys().find(|name| policy == Policy::Append && self.0.contains_key(*name));
        name.map(|name| String::from_utf8_lossy(name).into_owned())
    }

    /// Returns the number of libraries.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether there are no libraries.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The libraries of a node. Changes require the exclusive keyspace lock, so they are never concurrent.
#[derive(Debug)]
pub struct Functions {
    state: Mutex<State>,
    /// The number of changes that have removed or replaced a library. Additions leave compiled libraries valid.
    removals: AtomicU64,
    /// The number of all changes.
    changes: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    libraries: Arc<Libraries>,
    catalog: Catalog,
}

impl Default for Functions {
    fn default() -> Functions {
        Functions {
            state: Mutex::new(Rank::Leaf, State::default()),
            removals: AtomicU64::new(0),
            changes: AtomicU64::new(0),
        }
    }
}

/// What happens to the existing libraries when others are added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// They are retained, and a library with the same name is an error.
    Append,
    /// Those with the same names are replaced.
    Replace,
    /// All of them are deleted.
    Flush,
}

impl From<LibraryError> for CommandError {
    fn from(error: LibraryError) -> CommandError {
        CommandError::Text(format!("ERR {error}"))
    }
}

impl From<ChangeError> for CommandError {
    fn from(error: ChangeError) -> CommandError {
        CommandError::Text(format!("ERR {error}"))
    }
}

impl Functions {
    /// Returns the current libraries.
    pub fn libraries(&self) -> Arc<Libraries> {
        Arc::clone(&self.state.lock().libraries)
    }

    /// Returns the libraries that can run on this node, sorted by name.
    pub fn descriptions(&self) -> Vec<Arc<Description>> {
        self.state.lock().catalog.libraries().cloned().collect()
    }

    /// Returns the number of changes so far.
    pub(super) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Returns the number of functions.
    pub fn count(&self) -> usize {
        self.state.lock().catalog.function_count()
    }

    /// Returns the declared flags of a function.
    pub(crate) fn flags(&self, name: &[u8]) -> Option<Flags> {
        self.state.lock().catalog.function(name).map(|entry| entry.flags)
    }

    /// Adds a client's library and returns its name. O(length of the library).
    ///
    /// # Errors
    /// Returns a [`LibraryError`] and leaves the libraries unchanged.
    pub fn load(&self, code: &[u8], replace: bool) -> Result<Vec<u8>, LibraryError> {
        let name = scripting::name_to_run(code)?;
        if !replace && self.libraries().0.contains_key(&name) {
            return Err(LibraryError::Taken(String::from_utf8_lossy(&name).into_owned()));
        }
        self.add_checked(describe_one(code)?, Policy::Replace)?;
        Ok(name)
    }

    /// Adds the libraries of a client's dump. O(length of the dump).
    ///
    /// # Errors
    /// Returns a [`LibraryError`] and leaves the libraries unchanged.
    pub fn restore(&self, codes: &[Vec<u8>], policy: Policy) -> Result<(), LibraryError> {
        let described = describe(|lua, host| {
            codes.iter().try_for_each(|code| lua.load(code, false, host).map(drop))
        })?;
        self.add_checked(described, policy)
    }

    /// Adds libraries unless they conflict with the existing ones.
    fn add_checked(&self, described: Vec<Description>, policy: Policy) -> Result<(), LibraryError> {
        let added = described.iter().map(|one| (one.name.clone(), Arc::clone(&one.code)));
        let added = Libraries(added.collect());
        if policy != Policy::Flush {
            let state = self.state.lock();
            if let Some(name) = state.libraries.conflict(&added, policy) {
                return Err(LibraryError::TakenByRestored(name));
            }
            for library in &described {
                state.catalog.check_unique(library, |name| added.0.contains_key(name))?;
            }
        }
        self.install(added, described, policy);
        Ok(())
    }

    /// Adds libraries that arrive with the dataset, which are stored even if they cannot run.
    fn add_unchecked(&self, added: Libraries, policy: Policy) {
        let described =
            added.codes().filter_map(|code| describe_one(code).map_err(|error| warn(&error)).ok());
        let described = described.flatten().collect();
        self.install(added, described, policy);
    }

    fn install(&self, added: Libraries, described: Vec<Description>, policy: Policy) {
        let mut state = self.state.lock();
        let mut has_removed = policy == Policy::Flush;
        if has_removed {
            *state = State::default();
        }
        for name in added.0.keys() {
            has_removed |= state.catalog.remove(name);
        }
        Arc::make_mut(&mut state.libraries).0.extend(added.0);
        let errors: Vec<_> =
            described.into_iter().filter_map(|library| state.catalog.add(library).err()).collect();
        // Under the lock, so that a thread that sees the new count and then takes the lock finds the new catalog.
        self.removals.fetch_add(has_removed.into(), Ordering::Release);
        self.changes.fetch_add(1, Ordering::Release);
        drop(state);
        errors.iter().for_each(warn);
    }

    /// Replaces all libraries, for a full sync or a load.
    pub fn replace(&self, libraries: Libraries) {
        self.add_unchecked(libraries, Policy::Flush);
    }

    fn delete(&self, name: &[u8]) -> Result<(), ChangeError> {
        let mut state = self.state.lock();
        Arc::make_mut(&mut state.libraries).0.remove(name).ok_or(ChangeError::Unknown)?;
        state.catalog.remove(name);
        self.removals.fetch_add(1, Ordering::Release);
        self.changes.fetch_add(1, Ordering::Release);
        Ok(())
    }

    /// Applies a `FUNCTION LOAD`, `DELETE`, `FLUSH` or `RESTORE` request from the replication stream or an append-only
    /// file.
    ///
    /// # Errors
    /// Returns [`ChangeError`] and leaves the libraries unchanged.
    pub fn apply(&self, request: Request<'_>) -> Result<(), ChangeError> {
        let is = |at: usize, word: &str| request.argument(at).eq_ignore_ascii_case(word.as_bytes());
        let (codes, policy) = match request.len() {
            3 if is(1, "delete") => return self.delete(request.argument(2)),
            3 if is(1, "load") => (vec![request.argument(2).to_vec()], Policy::Append),
            4 if is(1, "load") && is(2, "replace") => {
                (vec![request.argument(3).to_vec()], Policy::Replace)
            }
            2 | 3 if is(1, "flush") => (Vec::new(), Policy::Flush),
            words @ (3 | 4) if is(1, "restore") => {
                let policy = match words {
                    4 if is(3, "flush") => Policy::Flush,
                    4 if is(3, "replace") => Policy::Replace,
                    _ => Policy::Append,
                };
                (payload::libraries(request.argument(2))?, policy)
            }
            _ => return Err(ChangeError::Syntax),
        };
        let mut added = Libraries::default();
        for code in codes {
            added.add(code, policy == Policy::Replace)?;
        }
        let conflict = self.libraries().conflict(&added, policy);
        if let Some(name) = conflict {
            return Err(LibraryError::Taken(name).into());
        }
        self.add_unchecked(added, policy);
        Ok(())
    }
}

fn describe_one(code: &[u8]) -> Result<Vec<Description>, LibraryError> {
    describe(|lua, host| lua.load(code, false, host).map(drop))
}

fn warn(error: &LibraryError) {
    tracing::warn!(
        "Failed to load a function library; it remains stored but cannot be called: {error}"
    );
}

/// The libraries that a thread has compiled, each on the first call of one of its functions.
#[derive(Debug)]
pub(crate) struct CompiledState {
    pub(crate) lua: scripting::Libraries,
    /// The value of [`Functions::removals`] when the compiled libraries were last compared with the catalog.
    removals: u64,
    compiled: BTreeMap<Vec<u8>, Arc<Description>>,
    /// The functions that have been called, by their registered names.
    handles: AHashMap<Vec<u8>, Rc<ScriptHandle>>,
}

impl CompiledState {
    pub(crate) fn new(functions: &Functions) -> Result<CompiledState, CommandError> {
        let removals = functions.removals.load(Ordering::Acquire);
        let lua = scripting::Libraries::new(handle::options())?;
        Ok(CompiledState { lua, removals, compiled: BTreeMap::new(), handles: AHashMap::new() })
    }

    /// Drops the libraries that the node has deleted or replaced. Returns false if that leaves none.
    pub(crate) fn refresh(&mut self, functions: &Functions) -> bool {
        let removals = functions.removals.load(Ordering::Acquire);
        if std::mem::replace(&mut self.removals, removals) == removals {
            return true;
        }
        let state = functions.state.lock();
        let is_stale = |name: &Vec<u8>, own: &mut Arc<Description>| {
            state.catalog.library(name).is_none_or(|current| !Arc::ptr_eq(current, own))
        };
        let stale: Vec<_> = self.compiled.extract_if(.., is_stale).collect();
        drop(state);
        for (name, library) in stale {
            self.lua.delete(&name);
            for function in &library.functions {
                self.handles.remove(&function.name);
            }
        }
        !self.compiled.is_empty()
    }

    /// Returns the function with the given name, after compiling its library if necessary.
    pub(crate) fn find(
        &mut self,
        functions: &Functions,
        name: &[u8],
    ) -> Result<Rc<ScriptHandle>, CommandError> {
        if let Some(handle) = self.handles.get(name) {
            return Ok(Rc::clone(handle));
        }
        let not_found = || CommandError::text("ERR Function not found");
        let entry = functions.state.lock().catalog.function(name).cloned().ok_or_else(not_found)?;
        if !self.compiled.contains_key(&entry.library.name) {
            self.lua.load(&entry.library.code, false, &mut LoadingHost::default())?;
            self.compiled.insert(entry.library.name.clone(), entry.library);
        }
        let registered = self.lua.function(name).ok_or_else(not_found)?.name.clone();
        Ok(Rc::clone(self.handles.entry(registered).or_insert_with(|| Rc::new(entry.handle))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::OwnedRequest;

    /// The output of `FUNCTION DUMP` in Redis 7.0.15 for the library below.
    const DUMPED: &[u8] =
        b"\xf5\x40\x42#!lua name=a\nredis.register_function('f', function() return 1 \
        end)\n\x00\xe3\xd1\xb9\x83\x19\xf4\xe3\x84";
    /// The library.
    const LIBRARY: &str = "#!lua name=a\nredis.register_function('f', function() return 1 end)";

    fn apply(functions: &Functions, words: &[&[u8]]) -> Result<(), ChangeError> {
        let owned = OwnedRequest::from_arguments(words.iter().copied());
        functions.apply(owned.request())
    }

    #[test]
    fn replication_stream_changes_libraries() {
        let functions = Functions::default();
        let held = || -> Vec<String> {
            let libraries = functions.libraries();
            libraries.codes().map(|code| String::from_utf8_lossy(code).into_owned()).collect()
        };
        let one = "#!lua name=a\n1";
        let other = "#!lua name=b\n";
        let again = "#!lua name=a\n2";
        let check = |words: &[&[u8]], is_done: bool, left: &[&str]| {
            assert_eq!(apply(&functions, words).is_ok(), is_done, "{words:?}");
            assert_eq!(held(), left, "{words:?}");
        };
        check(&[b"function", b"load", one.as_bytes()], true, &[one]);
        check(&[b"function", b"load", again.as_bytes()], false, &[one]);
        check(&[b"FUNCTION", b"LOAD", b"REPLACE", again.as_bytes()], true, &[again]);
        check(&[b"function", b"load", other.as_bytes()], true, &[again, other]);
        check(&[b"function", b"delete", b"c"], false, &[again, other]);
        check(&[b"function", b"delete", b"a"], true, &[other]);
        check(&[b"function", b"restore", DUMPED], true, &[LIBRARY, other]);
        check(&[b"function", b"restore", DUMPED], false, &[LIBRARY, other]);
        check(&[b"function", b"restore", DUMPED, b"replace"], true, &[LIBRARY, other]);
        check(&[b"function", b"restore", &DUMPED[..9], b"replace"], false, &[LIBRARY, other]);
        check(&[b"function", b"restore", DUMPED, b"flush"], true, &[LIBRARY]);
        check(&[b"function", b"flush", b"async"], true, &[]);
        check(&[b"function", b"list"], false, &[]);
    }
}
