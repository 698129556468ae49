//! The libraries of FUNCTION LOAD and the functions that they register.
//!
//! A library's code runs once, at load time, with access only to the registration API of `redis`. Afterwards its
//! functions share only the library's local variables.

mod first_line;
mod register;

pub use first_line::{library_name, name_to_run};

use crate::api;
use crate::dialect::Dialect;
use crate::environment::{self, Seal};
use crate::heap::{Invocation, Passing};
use crate::host::Host;
use crate::runtime::{Completion, Options, Runtime, compile};
use crate::shebang::{self, Flags};
use ahash::AHashMap;
use mlua::Table;
use register::{LibraryLoader, RegisteredFunction};
use resp::Writer;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The reason why a library is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LibraryError {
    /// The code does not start with `#!`.
    #[error("Missing library metadata")]
    NoMetadata,
    /// The first line is unterminated or has unbalanced quotes.
    #[error("Invalid library metadata")]
    BadMetadata,
    /// The first line has an option other than the name.
    #[error("Invalid metadata value given: {0}")]
    BadValue(String),
    /// The first line names the library twice.
    #[error("Invalid metadata value, name argument was given multiple times")]
    TwoNames,
    /// The first line does not name the library.
    #[error("Library name was not given")]
    NoName,
    /// The name is empty or contains invalid characters.
    #[error(
        "Library names can only contain letters, numbers, or underscores(_) and must be at least one \
         character long"
    )]
    BadName,
    /// The library registers two functions with the same name.
    #[error("Function already exists in the library")]
    RegisteredTwice,
    /// The library is in another language.
    #[error("Engine '{0}' not found")]
    Engine(String),
    /// A library with this name already exists.
    #[error("Library '{0}' already exists")]
    Taken(String),
    /// A library with this name already exists, and the restore may not replace it.
    #[error("Library {0} already exists")]
    TakenByRestored(String),
    /// Another library has a function with this name.
    #[error("Function {0} already exists")]
    FunctionTaken(String),
    /// The library registers no functions.
    #[error("No functions registered")]
    Empty,
    /// The code has a syntax error.
    #[error("Error compiling function: {0}")]
    Syntax(String),
    /// The code raised an error while loading.
    #[error("Error registering functions: {0}")]
    Failed(String),
    /// The Lua state cannot be created.
    #[error("Cannot create the Lua state: {0}")]
    Start(String),
}

/// A function as FUNCTION LIST shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Function {
    /// The name that FCALL uses.
    pub name: Vec<u8>,
    /// The description, if the library provides one.
    pub description: Option<Vec<u8>>,
    /// The flags that determine when the function may run.
    pub flags: Flags,
}

/// A loaded library.
#[derive(Clone, Debug)]
pub struct Library {
    /// The complete source code, which is also what a dump stores.
    pub code: Arc<[u8]>,
    functions: Vec<RegisteredFunction>,
}

impl Library {
    /// Returns the functions in the order of their registration.
    pub fn functions(&self) -> impl ExactSizeIterator<Item = &Function> {
        self.functions.iter().map(|registered| &registered.function)
    }
}

/// The functions by their lowercase names, each with the name of its library.
type FunctionIndex = AHashMap<Vec<u8>, (Vec<u8>, RegisteredFunction)>;

/// The libraries of a thread.
#[derive(Debug)]
pub struct Libraries {
    runtime: Runtime,
    /// The globals of libraries: an empty table whose metatable provides the visible fields.
    globals: Table,
    /// The globals that are visible while a library is loading.
    loading: Table,
    loaded: BTreeMap<Vec<u8>, Library>,
    by_name: FunctionIndex,
}

impl Libraries {
    /// Creates an empty set of libraries.
    ///
    /// # Errors
    /// Returns [`LibraryError::Start`] if there is not enough memory.
    pub fn new(options: Options) -> Result<Libraries, LibraryError> {
        Libraries::start(options).map_err(|error| LibraryError::Start(error.to_string()))
    }

    fn start(options: Options) -> mlua::Result<Libraries> {
        let mut loading = None;
        let runtime = Runtime::new(options, |setup| {
            let lua = setup.lua;
            let natives = setup.natives;
            for dialect in Dialect::ALL {
                lua.globals().raw_set(dialect.name(), api::table(setup, dialect)?)?;
            }
            let table = lua.create_table()?;
            for dialect in Dialect::ALL {
                let api = api::table_for_loading(setup, dialect)?;
                environment::make_strict(lua, natives, &api)?;
                table.raw_set(dialect.name(), api)?;
            }
            environment::make_strict(lua, natives, &table)?;
            loading = Some(table);
            Ok(())
        })?;
        let loading =
            loading.ok_or(mlua::Error::runtime("the globals for loading libraries are missing"))?;
        Seal::new(runtime.lock.clone()).table(&loading)?;
        let globals = runtime.lua.create_table()?;
        globals.set_metatable(Some(runtime.lua.create_table()?))?;
        Seal::new(runtime.lock.clone()).table(&globals)?;
        let loaded = BTreeMap::new();
        let by_name = FunctionIndex::new();
        let libraries = Libraries { runtime, globals, loading, loaded, by_name };
        libraries.show(&libraries.runtime.lua.globals())?;
        Ok(libraries)
    }

    /// Exposes the fields of `table` as the globals of libraries.
    fn show(&self, table: &Table) -> mlua::Result<()> {
        let Some(metatable) = self.globals.metatable() else { return Ok(()) };
        self.runtime.lock.call::<()>((&metatable, false))?;
        metatable.raw_set("__index", table)?;
        self.runtime.lock.call((&metatable, true))
    }

    /// Returns the libraries, sorted by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], &Library)> {
        self.loaded.iter().map(|(name, library)| (&**name, library))
    }

    /// Loads a library and returns its name. `host` receives its log messages and can stop it.
    ///
    /// # Errors
    /// Returns a [`LibraryError`], and leaves the libraries unchanged.
    pub fn load(
        &mut self,
        code: &[u8],
        replace: bool,
        host: &mut dyn Host,
    ) -> Result<Vec<u8>, LibraryError> {
        let name = name_to_run(code)?;
        if !replace && self.loaded.contains_key(&name) {
            return Err(LibraryError::Taken(shown(&name)));
        }
        let library = self.compile(code, host)?;
        let is_taken = |function: &&Function| {
            registered(&self.by_name, &function.name).is_some_and(|(owner, _)| *owner != name)
        };
        if let Some(taken) = library.functions().find(is_taken) {
            return Err(LibraryError::FunctionTaken(shown(&taken.name)));
        }
        self.delete(&name);
        for registered in &library.functions {
            let key = registered.function.name.to_ascii_lowercase();
            self.by_name.insert(key, (name.clone(), registered.clone()));
        }
        self.loaded.insert(name.clone(), library);
        Ok(name)
    }

    /// Removes a library. Returns false if it does not exist.
    pub fn delete(&mut self, name: &[u8]) -> bool {
        let Some(library) = self.loaded.remove(name) else { return false };
        for function in library.functions() {
            self.by_name.remove(&function.name.to_ascii_lowercase());
        }
        true
    }

    /// Removes all libraries.
    pub fn clear(&mut self) {
        self.loaded.clear();
        self.by_name.clear();
    }

    /// Looks up a function in all libraries, ignoring case. O(1).
    pub fn function(&self, name: &[u8]) -> Option<&Function> {
        registered(&self.by_name, name).map(|(_, registered)| &registered.function)
    }

    /// Returns the memory used by the Lua state, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.runtime.used_bytes()
    }

    /// Calls a function and writes its reply. Returns `None` and writes nothing if the function does not exist.
    pub fn call(
        &mut self,
        name: &[u8],
        keys: &[&[u8]],
        args: &[&[u8]],
        host: &mut dyn Host,
        out: &mut Writer<'_>,
    ) -> Option<Completion> {
        let (_, registered) = registered(&self.by_name, name)?;
        let invocation =
            Invocation { function: &registered.callback, passing: Passing::Parameters, keys, args };
        let name = registered.function.name.escape_ascii();
        let killed = registered.dialect.killed();
        Some(self.runtime.serve(invocation, host, &name, killed, out))
    }

    fn compile(&mut self, code: &[u8], host: &mut dyn Host) -> Result<Library, LibraryError> {
        let split = shebang::part(code).ok_or(LibraryError::BadMetadata)?;
        let chunk = compile(&self.runtime.lua, split.code, "@user_function", Some(&self.globals));
        let chunk = chunk.map_err(|error| LibraryError::Syntax(error.0))?;
        let failed = |error: mlua::Error| LibraryError::Failed(error.to_string());
        self.show(&self.loading).map_err(failed)?;
        let mut loading = LibraryLoader { host, functions: Vec::new() };
        let invocation =
            Invocation { function: &chunk, passing: Passing::Nils, keys: &[], args: &[] };
        let ended = self.runtime.run(invocation, &mut loading, "FUNCTION LOAD timeout");
        let functions = loading.functions;
        self.show(&self.runtime.lua.globals()).map_err(failed)?;
        ended.map_err(|failure| LibraryError::Failed(shown(&failure.text)))?;
        if functions.is_empty() {
            return Err(LibraryError::Empty);
        }
        Ok(Library { code: code.into(), functions })
    }
}

fn registered<'a>(
    by_name: &'a FunctionIndex,
    name: &[u8],
) -> Option<&'a (Vec<u8>, RegisteredFunction)> {
    let lowercase: SmallVec<[u8; 64]> = name.iter().map(u8::to_ascii_lowercase).collect();
    by_name.get(&*lowercase)
}

fn shown(name: &[u8]) -> String {
    String::from_utf8_lossy(name).into_owned()
}

/// Returns whether `name` is valid for a library or function.
fn is_name(name: &[u8]) -> bool {
    !name.is_empty() && name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
}
