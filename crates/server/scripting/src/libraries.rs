//! The libraries of FUNCTION LOAD and the functions that they register.
//!
//! A library's code runs once, at load time, with access only to the registration API of `redis`. Afterwards its
//! functions share only the library's local variables.

mod first_line;
mod register;

pub use first_line::library_name;

use crate::api;
use crate::dialect::Dialect;
use crate::environment::{self, Seal};
use crate::host::Host;
use crate::runtime::{Completion, Invocation, Options, Runtime, compile};
use crate::shebang::{self, Flags};
use first_line::name_to_run;
use mlua::Table;
use register::{LibraryLoader, RegisteredFunction};
use resp::Writer;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The Lua code that runs a function.
const RUNNER: &str = "\
local slot, limited, bytes, handler, words = ...
return function(callback, passed)
  local keys, args = words(passed)
  return limited(bytes, handler, function() return callback(keys, args) end)
end";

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

type Set = BTreeMap<Vec<u8>, Library>;

/// The libraries of a thread.
#[derive(Debug)]
pub struct Libraries {
    runtime: Runtime,
    runner: mlua::Function,
    /// The globals of libraries: an empty table whose metatable provides the visible fields.
    globals: Table,
    /// The globals that are visible while a library is loading.
    loading: Table,
    loaded: Set,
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
            let (lua, natives) = (setup.lua, setup.natives);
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
        let runner = runtime.runner(RUNNER, ())?;
        let libraries = Libraries { runtime, runner, globals, loading, loaded: Set::new() };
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
        let others = self.loaded.iter().filter(|(other, _)| **other != name);
        check_unique_functions(&library, others)?;
        self.loaded.insert(name.clone(), library);
        Ok(name)
    }

    /// Loads the libraries of a dump in addition to the existing ones. `replace` allows replacing a library of the same
    /// name.
    ///
    /// # Errors
    /// Returns a [`LibraryError`], and leaves the libraries unchanged.
    pub fn restore<'a>(
        &mut self,
        codes: impl IntoIterator<Item = &'a [u8]>,
        replace: bool,
        host: &mut dyn Host,
    ) -> Result<(), LibraryError> {
        let mut restored = Set::new();
        for code in codes {
            let name = name_to_run(code)?;
            if restored.contains_key(&name) {
                return Err(LibraryError::Taken(shown(&name)));
            }
            let library = self.compile(code, host)?;
            check_unique_functions(&library, &restored)?;
            restored.insert(name, library);
        }
        if let Some(name) = restored.keys().find(|name| !replace && self.loaded.contains_key(*name))
        {
            return Err(LibraryError::TakenByRestored(shown(name)));
        }
        for library in restored.values() {
            check_unique_functions(
                library,
                self.loaded.iter().filter(|(other, _)| !restored.contains_key(*other)),
            )?;
        }
        self.loaded.extend(restored);
        Ok(())
    }

    /// Removes a library. Returns false if it does not exist.
    pub fn delete(&mut self, name: &[u8]) -> bool {
        self.loaded.remove(name).is_some()
    }

    /// Removes all libraries.
    pub fn clear(&mut self) {
        self.loaded.clear();
    }

    /// Looks up a function in all libraries, ignoring case.
    pub fn function(&self, name: &[u8]) -> Option<&Function> {
        registered(&self.loaded, name).map(|registered| &registered.function)
    }

    /// Returns the memory used by the Lua state, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.runtime.lua.used_memory()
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
        let registered = registered(&self.loaded, name)?;
        let invocation = Invocation { function: &registered.callback, keys, args };
        let name = shown(&registered.function.name);
        let killed = registered.dialect.killed();
        Some(self.runtime.serve(&self.runner, invocation, host, (&name, killed), out))
    }

    fn compile(&mut self, code: &[u8], host: &mut dyn Host) -> Result<Library, LibraryError> {
        let split = shebang::part(code).ok_or(LibraryError::BadMetadata)?;
        let chunk = compile(&self.runtime.lua, split.code, "@user_function", Some(&self.globals));
        let chunk = chunk.map_err(|error| LibraryError::Syntax(error.0))?;
        let failed = |error: mlua::Error| LibraryError::Failed(error.to_string());
        self.show(&self.loading).map_err(failed)?;
        let mut loading = LibraryLoader { host, functions: Vec::new() };
        let ended =
            self.runtime.run(&self.runner, (&chunk, None), &mut loading, "FUNCTION LOAD timeout");
        let functions = loading.functions;
        self.show(&self.runtime.lua.globals()).map_err(failed)?;
        ended.map_err(|failure| LibraryError::Failed(shown(&failure.text)))?;
        if functions.is_empty() {
            return Err(LibraryError::Empty);
        }
        Ok(Library { code: code.into(), functions })
    }
}

fn registered<'a>(loaded: &'a Set, name: &[u8]) -> Option<&'a RegisteredFunction> {
    let mut all = loaded.values().flat_map(|library| &library.functions);
    all.find(|registered| registered.function.name.eq_ignore_ascii_case(name))
}

/// Checks that no other library has a function with the same name.
fn check_unique_functions<'a>(
    library: &Library,
    others: impl IntoIterator<Item = (&'a Vec<u8>, &'a Library)>,
) -> Result<(), LibraryError> {
    for (_, other) in others {
        if let Some(taken) = library
            .functions()
            .find(|one| other.functions().any(|two| one.name.eq_ignore_ascii_case(&two.name)))
        {
            return Err(LibraryError::FunctionTaken(shown(&taken.name)));
        }
    }
    Ok(())
}

fn shown(name: &[u8]) -> String {
    String::from_utf8_lossy(name).into_owned()
}

/// Returns whether `name` is valid for a library or function.
fn is_name(name: &[u8]) -> bool {
    !name.is_empty() && name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
}
