//! The scripts of EVAL, identified by the SHA-1 of their text.

use crate::api;
use crate::debugger::SCRIPT;
use crate::dialect::Dialect;
use crate::error_text;
use crate::heap::{Invocation, Passing};
use crate::host::Host;
use crate::runtime::{Completion, Options, Runtime, compile};
use crate::sha::Sha;
use crate::shebang::{self, Flags};
use ahash::AHashMap;
use mlua::Function;
use resp::Writer;

/// The reason why a script is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScriptError {
    /// The first line starts with `#!` and is unterminated.
    #[error("Invalid script shebang")]
    Shebang,
    /// The first line is empty or has unbalanced quotes.
    #[error("Invalid engine in script shebang")]
    NoEngine,
    /// The script is for another language.
    #[error("Unexpected engine in script shebang: {0}")]
    Engine(String),
    /// The flag is unknown.
    #[error("Unexpected flag in script shebang: {0}")]
    Flag(String),
    /// The option is unknown.
    #[error("Unknown lua shebang option: {0}")]
    Option(String),
    /// The script has a syntax error.
    #[error("Error compiling script (new function): {0}")]
    Syntax(String),
    /// The Lua state cannot be created.
    #[error("Cannot create the Lua state: {0}")]
    Start(String),
}

#[derive(Debug)]
struct Script {
    function: Function,
    flags: Option<Flags>,
}

/// The scripts of a thread.
#[derive(Debug)]
pub struct Scripts {
    runtime: Runtime,
    loaded: AHashMap<Sha, Script>,
}

impl Scripts {
    /// Creates an empty script cache.
    ///
    /// # Errors
    /// Returns [`ScriptError::Start`] if there is not enough memory.
    pub fn new(options: Options) -> Result<Scripts, ScriptError> {
        Scripts::start(options).map_err(|error| ScriptError::Start(error.to_string()))
    }

    fn start(options: Options) -> mlua::Result<Scripts> {
        let runtime = Runtime::new(options, |setup| {
            for dialect in Dialect::ALL {
                let api = api::table(setup, dialect)?;
                api::add_for_scripts(setup, &api)?;
                setup.lua.globals().raw_set(dialect.name(), api)?;
            }
            Ok(())
        })?;
        Ok(Scripts { runtime, loaded: AHashMap::new() })
    }

    /// Compiles `text`, unless it is already loaded. Runs in O(length) time.
    ///
    /// # Errors
    /// Returns a [`ScriptError`] if the script is invalid.
    pub fn load(&mut self, text: &[u8]) -> Result<Sha, ScriptError> {
        let sha = Sha::of(text);
        if !self.loaded.contains_key(&sha) {
            let (flags, code) = flags(text)?;
            let function = compile(&self.runtime.lua, code, SCRIPT, None)
                .map_err(|error| ScriptError::Syntax(error.0))?;
            self.loaded.insert(sha, Script { function, flags });
        }
        Ok(sha)
    }

    /// Returns whether the script is loaded.
    pub fn contains(&self, sha: &Sha) -> bool {
        self.loaded.contains_key(sha)
    }

    /// Returns the flags that the script declares, or `None` if it has no shebang line or is not loaded.
    pub fn flags(&self, sha: &Sha) -> Option<Flags> {
        self.loaded.get(sha)?.flags
    }

    /// Removes a script.
    pub fn forget(&mut self, sha: &Sha) {
        self.loaded.remove(sha);
    }

    /// Returns the memory used by the Lua state, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.runtime.used_bytes()
    }

    /// Attaches a debugger, which the client controls through [`Host::converse`], to the scripts that run from now on.
    /// `text` is their source. A script that runs for `timeout_us` microseconds without a stop is paused.
    ///
    /// # Errors
    /// Returns [`ScriptError::Start`] if there is not enough memory.
    pub fn attach_debugger(&mut self, text: &[u8], timeout_us: u64) -> Result<(), ScriptError> {
        let followed = self.runtime.attach_debugger(text, timeout_us);
        followed.map_err(|error| ScriptError::Start(error.to_string()))
    }

    /// Returns the last reply for the debugging client, or `None` if no debugger is attached.
    pub fn final_debugger_reply(&self) -> Option<Vec<u8>> {
        self.runtime.final_debugger_reply()
    }

    /// Runs a script and writes its reply. Returns `None` and writes nothing if the script is not loaded.
    pub fn run(
        &mut self,
        sha: &Sha,
        keys: &[&[u8]],
        args: &[&[u8]],
        host: &mut dyn Host,
        out: &mut Writer<'_>,
    ) -> Option<Completion> {
        let function = &self.loaded.get(sha)?.function;
        let invocation = Invocation { function, passing: Passing::Globals, keys, args };
        let killed = Dialect::Redis.killed();
        Some(self.runtime.serve(invocation, host, sha, killed, out))
    }
}

/// Returns the flags that a script declares, if it has a valid shebang line.
pub fn declared(text: &[u8]) -> Option<Flags> {
    flags(text).ok()?.0
}

/// Returns the flags of the shebang line, and the code without that line.
fn flags(text: &[u8]) -> Result<(Option<Flags>, &[u8]), ScriptError> {
    if !text.starts_with(b"#!") {
        return Ok((None, text));
    }
    let shown =
        |argument: &[u8]| String::from_utf8_lossy(error_text::c_string(argument)).into_owned();
    let split = shebang::part(text).ok_or(ScriptError::Shebang)?;
    let arguments = split.arguments.ok_or(ScriptError::NoEngine)?;
    let mut flags = Flags::default();
    for (at, argument) in arguments.iter().map(|argument| shown(argument.as_slice())).enumerate() {
        if at == 0 {
            if argument != "#!lua" {
                return Err(ScriptError::Engine(argument));
            }
        } else if let Some(names) = argument.strip_prefix("flags=") {
            let wrong =
                names.split(',').filter(|_| !names.is_empty()).find(|name| !flags.set(name));
            if let Some(name) = wrong {
                return Err(ScriptError::Flag(name.to_owned()));
            }
        } else {
            return Err(ScriptError::Option(argument));
        }
    }
    Ok((Some(flags), split.code))
}
