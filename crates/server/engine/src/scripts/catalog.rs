//! The catalog of the functions that the libraries of a node register.
//!
//! A library's functions are known only after its code has run. The catalog records them once, so a change takes time
//! proportional to the libraries that it changes, and a thread compiles only the libraries that it calls.

use crate::scripts::handle::{self, ScriptHandle};
use ahash::AHashMap;
use resp::reply::Writer;
use scripting::{CommandArgs, Flags, Function, Host, Level, LibraryError, Targets};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The time limit for loading a library, in microseconds.
const LOADING_US_MAX: u64 = 500_000;
/// The memory usage above which the scratch state is freed after use, in bytes.
const SCRATCH_BYTES_MAX: usize = 1 << 20;

thread_local! {
    /// A Lua state without libraries. Creating one takes much longer than loading a small library.
    static SCRATCH: Cell<Option<scripting::Libraries>> = const { Cell::new(None) };
}

/// A library that has been loaded successfully.
#[derive(Debug)]
pub struct Description {
    /// The name of the library.
    pub name: Vec<u8>,
    /// The source code.
    pub code: Arc<[u8]>,
    /// The functions, in the order of their registration.
    pub functions: Vec<Function>,
}

/// Runs `load` on a Lua state without libraries, and describes the libraries that it has loaded.
pub(super) fn describe(
    load: impl FnOnce(&mut scripting::Libraries, &mut LoadingHost) -> Result<(), LibraryError>,
) -> Result<Vec<Description>, LibraryError> {
    let mut lua =
        SCRATCH.take().map_or_else(|| scripting::Libraries::new(handle::options()), Ok)?;
    let loaded = load(&mut lua, &mut LoadingHost::default());
    let descriptions = lua.iter().map(|(name, library)| Description {
        name: name.to_vec(),
        code: Arc::clone(&library.code),
        functions: library.functions().cloned().collect(),
    });
    let descriptions = descriptions.collect();
    lua.clear();
    SCRATCH.set(Some(lua).filter(|lua| lua.memory_bytes() <= SCRATCH_BYTES_MAX));
    loaded.map(|()| descriptions)
}

/// A function that can be called.
#[derive(Clone, Debug)]
pub(super) struct CatalogEntry {
    pub(super) library: Arc<Description>,
    pub(super) flags: Flags,
    pub(super) handle: ScriptHandle,
}

/// The libraries that can run on this node, and their functions.
#[derive(Debug, Default)]
pub(super) struct Catalog {
    libraries: BTreeMap<Vec<u8>, Arc<Description>>,
    /// The functions by their lowercase names.
    functions: AHashMap<Vec<u8>, CatalogEntry>,
}

impl Catalog {
    pub(super) fn libraries(&self) -> impl Iterator<Item = &Arc<Description>> {
        self.libraries.values()
    }

    pub(super) fn library(&self, name: &[u8]) -> Option<&Arc<Description>> {
        self.libraries.get(name)
    }

    /// Looks up a function, ignoring case.
    pub(super) fn function(&self, name: &[u8]) -> Option<&CatalogEntry> {
        self.functions.get(&name.to_ascii_lowercase())
    }

    pub(super) fn function_count(&self) -> usize {
        self.functions.len()
    }

    /// Checks that the functions of `library` exist in no library except those for which `is_replaced` returns true.
    pub(super) fn check_unique(
        &self,
        library: &Description,
        is_replaced: impl Fn(&[u8]) -> bool,
    ) -> Result<(), LibraryError> {
        let is_taken = |function: &&Function| {
            self.function(&function.name).is_some_and(|entry| !is_replaced(&entry.library.name))
        };
        library.functions.iter().find(is_taken).map_or(Ok(()), |taken| {
            Err(LibraryError::FunctionTaken(String::from_utf8_lossy(&taken.name).into_owned()))
        })
    }

    /// Adds a library whose name is not in the catalog.
    ///
    /// # Errors
    /// Returns an error if another library has one of its functions.
    pub(super) fn add(&mut self, library: Description) -> Result<(), LibraryError> {
        self.check_unique(&library, |_| false)?;
        let library = Arc::new(library);
        let has_state = Arc::default();
        for Function { name, flags, .. } in &library.functions {
            let handle = ScriptHandle::function(name, Arc::clone(&has_state));
            let entry = CatalogEntry { library: Arc::clone(&library), flags: *flags, handle };
            self.functions.insert(name.to_ascii_lowercase(), entry);
        }
        self.libraries.insert(library.name.clone(), library);
        Ok(())
    }

    /// Removes a library. Returns false if it is not in the catalog.
    pub(super) fn remove(&mut self, name: &[u8]) -> bool {
        let Some(library) = self.libraries.remove(name) else { return false };
        for function in &library.functions {
            self.functions.remove(&function.name.to_ascii_lowercase());
        }
        true
    }
}

/// The script host used while a library loads. It only allows writing to the server log.
#[derive(Debug)]
pub(super) struct LoadingHost {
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
