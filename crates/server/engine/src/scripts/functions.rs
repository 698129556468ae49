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
use crate::scripts::handle::{self, ScriptHandle};
use ahash::AHashMap;
use base::lock::{Mutex, Rank};
use rdb::payload;
use resp::reply::Writer;
use scripting::{CommandArgs, Flags, Host, Level, LibraryError, Targets};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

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

    /// Loads all libraries into a new Lua state, which registers their functions. Libraries that fail to load are
    /// skipped.
    ///
    /// # Errors
    /// Returns an error if the Lua state cannot be allocated.
    pub fn compile(&self) -> Result<scripting::Libraries, CommandError> {
        let mut lua = scripting::Libraries::new(handle::options())?;
        for code in self.codes() {
            if let Err(error) = lua.load(code, false, &mut LoadingHost::default()) {
                tracing::warn!(
                    "Failed to load a function library; it remains stored but cannot be called: {error}"
                );
            }
        }
        Ok(lua)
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

/// The declared flags of each function, by name.
type DeclaredFlags = Arc<AHashMap<Vec<u8>, Flags>>;

/// The libraries of a node.
#[derive(Debug)]
pub struct Functions {
    libraries: Mutex<Arc<Libraries>>,
    /// Cached function flags, and the libraries that they were computed from.
    declared: Mutex<(Arc<Libraries>, DeclaredFlags)>,
    /// The execution state of each function, by name, which determines where it runs.
    programs: Mutex<AHashMap<Box<[u8]>, ScriptHandle>>,
}

impl Default for Functions {
    fn default() -> Functions {
        let libraries = Arc::<Libraries>::default();
        Functions {
            declared: Mutex::new(Rank::Leaf, (Arc::clone(&libraries), DeclaredFlags::default())),
            programs: Mutex::new(Rank::Leaf, AHashMap::new()),
            libraries: Mutex::new(Rank::Leaf, libraries),
        }
    }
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
        Arc::clone(&self.libraries.lock())
    }

    /// Returns the number of functions. The first call after a change loads the libraries.
    pub fn count(&self) -> usize {
        self.declared().len()
    }

    /// Returns the declared flags of a function. The first call after a change loads the libraries.
    pub(crate) fn flags(&self, name: &[u8]) -> Option<Flags> {
        self.declared().get(name).copied()
    }

    fn declared(&self) -> DeclaredFlags {
        let libraries = self.libraries();
        let (cached_for, declared) = self.declared.lock().clone();
        if Arc::ptr_eq(&cached_for, &libraries) {
            return declared;
        }
        let mut declared = AHashMap::new();
        if let Ok(lua) = libraries.compile() {
            let functions = lua.iter().flat_map(|(_, library)| library.functions());
            declared.extend(functions.map(|function| (function.name.clone(), function.flags)));
        }
        let declared = Arc::new(declared);
        *self.declared.lock() = (libraries, Arc::clone(&declared));
        declared
    }

    /// Replaces all libraries, for a full sync or a load.
    pub fn replace(&self, libraries: Libraries) {
        *self.libraries.lock() = Arc::new(libraries);
        self.programs.lock().clear();
    }

    /// Returns the execution state of a function, which must exist.
    fn program(&self, name: &[u8]) -> ScriptHandle {
        let mut programs = self.programs.lock();
        programs.entry(name.into()).or_insert_with(|| ScriptHandle::function(name)).clone()
    }

    /// Applies a `FUNCTION LOAD`, `DELETE`, `FLUSH` or `RESTORE` request from the replication stream or an append-only
    /// file.
    ///
    /// # Errors
    /// Returns [`ChangeError`] and leaves the libraries unchanged.
    pub fn apply(&self, request: Request<'_>) -> Result<(), ChangeError> {
        let mut libraries = Libraries::clone(&self.libraries());
        let is = |at: usize, word: &str| request.argument(at).eq_ignore_ascii_case(word.as_bytes());
        let words = request.len();
        if is(1, "load") && words == 3 {
            libraries.add(request.argument(2).to_vec(), false)?;
        } else if is(1, "load") && words == 4 && is(2, "replace") {
            libraries.add(request.argument(3).to_vec(), true)?;
        } else if is(1, "delete") && words == 3 {
            libraries.0.remove(request.argument(2)).ok_or(ChangeError::Unknown)?;
        } else if is(1, "flush") && (words == 2 || words == 3) {
            libraries = Libraries::default();
        } else if is(1, "restore") && (words == 3 || words == 4) {
            if words == 4 && is(3, "flush") {
                libraries = Libraries::default();
            }
            let replace = words == 4 && is(3, "replace");
            for code in payload::libraries(request.argument(2))? {
                libraries.add(code, replace)?;
            }
        } else {
            return Err(ChangeError::Syntax);
        }
        self.replace(libraries);
        Ok(())
    }
}

/// The libraries that a thread has compiled.
#[derive(Debug)]
pub(crate) struct CompiledState {
    pub(crate) lua: scripting::Libraries,
    /// The source of the compiled libraries.
    libraries: Arc<Libraries>,
    programs: AHashMap<Box<[u8]>, Rc<ScriptHandle>>,
}

impl CompiledState {
    pub(crate) fn new(functions: &Functions) -> Result<CompiledState, CommandError> {
        let libraries = functions.libraries();
        let lua = libraries.compile()?;
        Ok(CompiledState { lua, libraries, programs: AHashMap::new() })
    }

    /// Returns whether the compiled libraries match the node's current ones.
    pub(crate) fn is_fresh(&self, functions: &Functions) -> bool {
        Arc::ptr_eq(&self.libraries, &functions.libraries.lock())
    }

    /// Returns the function with the given name.
    pub(crate) fn find(&mut self, functions: &Functions, name: &[u8]) -> Option<Rc<ScriptHandle>> {
        if let Some(program) = self.programs.get(name) {
            return Some(Rc::clone(program));
        }
        let own = self.lua.function(name)?.name.clone();
        let program = Rc::new(functions.program(&own));
        self.programs.insert(own.into(), Rc::clone(&program));
        Some(program)
    }
}

/// The time limit for loading a library, in microseconds.
const LOADING_US_MAX: u64 = 500_000;

/// The script host used while a library loads. It only allows writing to the server log.
#[derive(Debug)]
pub struct LoadingHost {
    ends_us: u64,
}

impl Default for LoadingHost {
    fn default() -> LoadingHost {
        LoadingHost { ends_us: base::clock::monotonic_us() + LOADING_US_MAX }
    }
}

impl Host for LoadingHost {
    fn call(&mut self, _words: CommandArgs<'_>, reply: &mut Writer<'_>) -> bool {
        reply.error("ERR redis.call/pcall can only be called inside a script invocation");
        false
    }

    fn may_call(&mut self, _words: CommandArgs<'_>) -> Option<bool> {
        None
    }

    fn log(&mut self, level: Level, text: &[u8]) {
        handle::log(level, text);
    }

    fn set_targets(&mut self, _targets: Targets) {}

    fn must_stop(&mut self) -> bool {
        base::clock::monotonic_us() > self.ends_us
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
        let (one, other) = ("#!lua name=a\n1", "#!lua name=b\n");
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
