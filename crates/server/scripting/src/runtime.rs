//! A sandboxed Lua state, and the execution of scripts in it.

use crate::api::Session;
use crate::cjson;
use crate::command::Buffers;
use crate::debugger::{Debugger, Tools};
use crate::dialect::Dialect;
use crate::environment::{self, Seal, Setup};
use crate::error_text::{self, COUNTED};
use crate::handler::{self, RequestHandler};
use crate::heap::{Invocation, Runner};
use crate::host::Host;
use crate::native::{Args, Natives, failed, marked};
use crate::raise::Raise;
use crate::random::Generator;
use crate::request::Request;
use crate::result::Results;
use crate::watchdog::{INSTRUCTIONS, SourceLocation, StopError, Watchdog, raised_at};
use base::random::Random;
use mlua::chunk::ChunkMode;
use mlua::{Function, Lua, LuaOptions, LuaString, MultiValue, StdLib, Table, Value};
use resp::{Protocol, Writer};
use std::fmt;
use std::rc::Rc;

/// The configuration of a Lua state.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The memory limit of the state in bytes, including the compiled scripts.
    pub memory_bytes: usize,
    /// The seed from which the per-script seeds of `math.random` are generated.
    pub seed: u64,
    /// The value of `redis.REDIS_VERSION`, with three numeric components.
    pub version: &'static str,
}

/// The outcome of a script whose reply has been written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Completion {
    /// Whether the reply contains an error that did not come from a command, so the error statistics have not counted
    /// it yet.
    pub has_new_error: bool,
    /// Whether the function has changed the variables of its library, which outlive the call.
    pub has_changed_library: bool,
}

/// The error that ended a script.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The error message, including its code.
    pub text: Vec<u8>,
    /// Whether the error statistics have already counted the error.
    pub is_counted: bool,
    location: Option<SourceLocation>,
}

/// A Lua state whose globals are sealed.
#[derive(Debug)]
pub struct Runtime {
    pub lua: Lua,
    runner: Runner,
    /// Sets whether a table is read-only.
    pub lock: Function,
    /// Like `xpcall`, with a memory limit.
    limited: Function,
    /// The error handler, which records where an error is raised.
    handler: Function,
    /// The functions of `lua/debugger.c`, which install the line hook and read local variables.
    attach_debugger: Function,
    locals: Function,
    /// The attached debugger, if any.
    debugger: Option<Rc<Debugger>>,
    watch: Watchdog,
    options: Options,
    generator: Generator,
    json: cjson::SharedSettings,
    seeds: Random,
    buffers: Buffers,
}

impl Runtime {
    /// Creates a state with the standard globals and those that `add` adds.
    pub fn new(
        options: Options,
        add: impl FnOnce(&Setup<'_>) -> mlua::Result<()>,
    ) -> mlua::Result<Runtime> {
        let lua = Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH, LuaOptions::new())?;
        let natives = Natives::take(&lua)?;
        let lock: Function = lua.globals().raw_get("lock")?;
        let limited = lua.globals().raw_get("limited")?;
        let attach_debugger = lua.globals().raw_get("follow")?;
        let locals = lua.globals().raw_get("locals")?;
        // Shared with `lua/sandbox.c`: the function that handles requests, and the error of the last failed request.
        let slot = lua.create_table_with_capacity(2, 0)?;
        let generator = Generator::default();
        let json = cjson::SharedSettings::default();
        environment::fill(&lua, &natives, &generator, &json)?;
        add(&Setup { lua: &lua, natives: &natives, slot: &slot, version: options.version })?;
        environment::make_strict(&lua, &natives, &lua.globals())?;
        let mut seal = Seal::new(lock.clone());
        seal.table(&lua.globals())?;
        if let Some(metatable) = lua.type_metatable::<LuaString>() {
            seal.table(&metatable)?;
        }
        let errors = slot.clone();
        let perform = move |lua: &Lua, (number, args): (u32, MultiValue)| {
            handle_request(lua, &errors, number, &Args(args.into_iter().collect()))
        };
        slot.raw_set(1, lua.create_function(perform)?)?;
        let watch = Watchdog::begin(&lua, &slot)?;
        let location = Rc::clone(&watch.location);
        let handler = natives.function(&lua, move |lua, args| {
            *location.borrow_mut() = raised_at(lua);
            Ok(args.get(1).cloned().unwrap_or(Value::Nil))
        })?;
        let runner = Runner::new(&lua, handler.clone(), options.memory_bytes);
        let seeds = Random::from_seed(options.seed);
        let buffers = Buffers::default();
        Ok(Runtime {
            lua,
            runner,
            lock,
            limited,
            handler,
            attach_debugger,
            locals,
            debugger: None,
            watch,
            options,
            generator,
            json,
            seeds,
            buffers,
        })
    }

    /// Returns the size of the state's objects.
    pub fn used_bytes(&self) -> usize {
        self.runner.used_bytes()
    }

    /// Attaches a debugger for the script `text`. The script pauses at its first line, and whenever it has run for
    /// `timeout_us` microseconds.
    pub fn attach_debugger(&mut self, text: &[u8], timeout_us: u64) -> mlua::Result<()> {
        let tools = Tools {
            locals: self.locals.clone(),
            limited: self.limited.clone(),
            handler: self.handler.clone(),
            memory_bytes: self.options.memory_bytes,
            watch: self.watch.clone(),
        };
        let debugger = Rc::new(Debugger::new(tools, text, timeout_us));
        self.lua.set_app_data(Rc::clone(&debugger));
        self.debugger = Some(Rc::clone(&debugger));
        let on_hook = move |lua: &Lua, is_line: bool| debugger.on_hook(lua, is_line);
        self.attach_debugger.call((self.lua.create_function(on_hook)?, INSTRUCTIONS))
    }

    /// Returns the last reply for the debugging client, or `None` if no debugger is attached.
    pub fn final_debugger_reply(&self) -> Option<Vec<u8>> {
        self.debugger.as_ref().map(|debugger| debugger.final_debugger_reply())
    }

    /// Calls a function while `request_handler` handles its requests, and discards the result. `stopped` is the error
    /// for a kill.
    pub fn run(
        &mut self,
        invocation: Invocation<'_>,
        request_handler: &mut dyn RequestHandler,
        stopped: &str,
    ) -> Result<(), Failure> {
        let start_bytes = self.used_bytes();
        self.reset();
        let ended = handler::set(request_handler, || self.runner.run(invocation).map(drop));
        self.release_memory(start_bytes);
        ended.map_err(|error| self.failure(&error, stopped))
    }

    /// Discards what the previous script has set.
    fn reset(&mut self) {
        self.watch.location.take();
        self.json.reset();
        self.generator.seed(u32::try_from(self.seeds.next_u64() >> 32).unwrap_or(0));
    }

    fn release_memory(&mut self, start_bytes: usize) {
        /// The garbage that may outlive a script, and then counts toward `maxmemory`.
        const GARBAGE_BYTES_MAX: usize = 2 << 20;
        self.buffers.trim();
        // The garbage of a script that ran out of memory would make the next script fail immediately.
        if self.used_bytes() > (self.options.memory_bytes / 2).min(start_bytes + GARBAGE_BYTES_MAX)
        {
            let _ = self.lua.gc_collect();
        }
    }

    fn failure(&self, error: &Value, stopped: &str) -> Failure {
        let (text, is_counted) = match error {
            Value::Error(error) => {
                (format!("ERR {}", ended_by(error, stopped)).into_bytes(), false)
            }
            error => described_error(error),
        };
        Failure { text, is_counted, location: self.watch.location.take() }
    }

    /// Runs a script for a client and writes its reply. `name` identifies the script in errors, and `killed` is the
    /// error for a kill.
    pub fn serve(
        &mut self,
        invocation: Invocation<'_>,
        host: &mut dyn Host,
        name: &dyn fmt::Display,
        killed: &str,
        out: &mut Writer<'_>,
    ) -> Completion {
        let start_bytes = self.used_bytes();
        self.reset();
        let Runtime { runner, buffers, debugger, .. } = self;
        let mut session =
            Session { host, buffers, protocol: Protocol::Resp2, debugger: debugger.as_deref() };
        let start = out.position();
        let ended = handler::set(&mut session, || runner.run(invocation)).map(|result| {
            result.read(|heap, value| {
                let mut results = Results::new(heap, session.protocol, out, session.host);
                results.write(value, 0).map(|()| results.has_new_error)
            })
        });
        let has_changed_library = self.runner.has_changed_library();
        self.release_memory(start_bytes);
        let failure = match ended {
            Ok(Ok(has_new_error)) => return Completion { has_new_error, has_changed_library },
            Ok(Err(error)) => {
                Failure { location: None, ..self.failure(&Value::Error(error.into()), killed) }
            }
            Err(error) => self.failure(&error, killed),
        };
        out.truncate(start);
        let mut line = failure.text;
        if let Some(location) = failure.location {
            line.extend_from_slice(
                format!(" script: {name}, on {}:{}.", location.source, location.line).as_bytes(),
            );
        }
        out.error(error_text::without_end(&line));
        Completion { has_new_error: !failure.is_counted, has_changed_library }
    }
}

/// Handles the request `number` if a script is running. On error, stores the error at index 2 of `errors` and returns
/// the failure marker.
fn handle_request(lua: &Lua, errors: &Table, number: u32, args: &Args) -> mlua::Result<Value> {
    let (dialect, request) = Dialect::part(number >> 16);
    let perform = |request| handler::with(|handler| handler.perform(lua, request, dialect, args));
    let error = match Request::numbered(request).and_then(perform).unwrap_or(Ok(Value::Nil)) {
        Ok(value) => return Ok(value),
        Err(Raise::Text(text) | Raise::Argument(_, text)) => {
            Value::Table(error_text::table(lua, format!("ERR {text}"))?)
        }
        Err(other) => marked(lua, other)?.remove(1).unwrap_or(Value::Nil),
    };
    dialect.reword(&error)?;
    errors.raw_set(2, error)?;
    Ok(failed())
}

/// Returns the text of an error that a script raised, and whether the error statistics have counted it.
fn described_error(error: &Value) -> (Vec<u8>, bool) {
    if let Value::Table(table) = error {
        let text = table.get::<Option<LuaString>>("err").ok().flatten();
        let text =
            text.map_or_else(|| b"ERR unknown error".to_vec(), |text| text.as_bytes().to_vec());
        return (text, matches!(table.get(COUNTED), Ok(Value::Boolean(true))));
    }
    let text = match error {
        Value::String(text) => text.as_bytes().to_vec(),
        other => other.to_string().unwrap_or_default().into_bytes(),
    };
    ([b"ERR ", error_text::c_string(&text)].concat(), false)
}

/// Compiles `code` with the given globals, or else the standard ones.
///
/// # Errors
/// Returns Lua's error message.
pub fn compile(
    lua: &Lua,
    code: &[u8],
    name: &str,
    globals: Option<&Table>,
) -> Result<Function, SyntaxError> {
    let mut chunk = lua.load(code).set_name(name).set_mode(ChunkMode::Text);
    if let Some(globals) = globals {
        chunk = chunk.set_environment(globals.clone());
    }
    chunk.into_function().map_err(|error| match error {
        mlua::Error::SyntaxError { message, .. } => SyntaxError(message),
        other => SyntaxError(message(&other)),
    })
}

/// Lua's message for code that does not compile.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct SyntaxError(pub String);

/// Returns the message for an error that scripts cannot catch.
fn ended_by(error: &mlua::Error, stopped: &str) -> String {
    if error.downcast_ref::<StopError>().is_some() { stopped.to_owned() } else { message(error) }
}

/// Returns the first line of an `mlua` error, without the prefix that `mlua` adds.
fn message(error: &mlua::Error) -> String {
    let text = match error {
        mlua::Error::MemoryError(_) => "not enough memory".to_owned(),
        mlua::Error::CallbackError { cause, .. } => return message(cause),
        mlua::Error::RuntimeError(text) => text.clone(),
        other => other.to_string(),
    };
    text.lines().next().unwrap_or_default().to_owned()
}
