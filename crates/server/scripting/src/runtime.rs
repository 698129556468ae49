//! A sandboxed Lua state, and the execution of scripts in it.

use crate::api::{Buffers, PackedArgs, RequestHandler, RequestResult, Session, trim};
use crate::cjson;
use crate::debugger::{Debugger, Tools};
use crate::dialect::Dialect;
use crate::environment::{self, Seal, Setup};
use crate::error_text::{self, COUNTED};
use crate::host::Host;
use crate::native::{Args, Natives, Outcome, Raise, failed};
use crate::random::Generator;
use crate::request::Request;
use crate::result::{Fields, Results};
use crate::watchdog::{
    INSTRUCTIONS, INTERNAL_SOURCE, SourceLocation, StopError, Watchdog, raised_at,
};
use base::random::Random;
use mlua::chunk::ChunkMode;
use mlua::{
    BString, Function, IntoLuaMulti, LightUserData, Lua, LuaOptions, LuaString, MultiValue, StdLib,
    Table, Value,
};
use resp::{Protocol, Writer};
use scoped_tls_hkt::scoped_thread_local;
use std::fmt;
use std::rc::Rc;

scoped_thread_local!(
    /// The request handler of the script that this thread is running.
    static mut REQUEST_HANDLER: for<'a> &'a mut dyn RequestHandler
);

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
    /// The table shared with `lua/sandbox.c` and `lua/calls.c`. It holds, in order: the function that passes requests
    /// to the [`REQUEST_HANDLER`], the error of the last failed request, scratch space for a command's arguments, and the
    /// function that passes command requests.
    pub slot: Table,
    /// Sets whether a table is read-only.
    pub lock: Function,
    /// Like `xpcall`, with a memory limit.
    limited: Function,
    /// Builds the key and argument tables of a script.
    tables: Function,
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
    fields: Fields,
    buffers: Buffers,
    /// The packed keys and arguments of the running script, for `lua/calls.c`.
    arguments: Vec<u8>,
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
        let tables = lua.globals().raw_get("words")?;
        let attach_debugger = lua.globals().raw_get("follow")?;
        let locals = lua.globals().raw_get("locals")?;
        let slot = lua.create_table_with_capacity(4, 0)?;
        let (generator, json) = (Generator::default(), cjson::SharedSettings::default());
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
            let args = Args(args.into_iter().collect());
            handle_request(lua, &errors, number, |request_handler, request, dialect| {
                request_handler.perform(lua, request, dialect, &args).map(RequestResult::Value)
            })
        };
        slot.raw_set(1, lua.create_function(perform)?)?;
        let errors = slot.clone();
        // If the arguments are missing, the low 16 bits of the number hold the reason.
        let command = move |lua: &Lua, (number, arguments): (u32, Option<BString>)| {
            let arguments = PackedArgs::new(
                arguments.as_ref().map(|arguments| arguments.as_slice()),
                number & 0xffff,
            );
            handle_request(lua, &errors, number, |request_handler, request, _| {
                request_handler.command(lua, request, arguments)
            })
        };
        slot.raw_set(4, lua.create_function(command)?)?;
        let watch = Watchdog::begin(&lua, &slot, options.memory_bytes)?;
        let location = Rc::clone(&watch.location);
        let handler = natives.function(&lua, move |lua, args| {
            *location.borrow_mut() = raised_at(lua);
            Ok(args.get(1).cloned().unwrap_or(Value::Nil))
        })?;
        let fields = Fields::new(&lua)?;
        let seeds = Random::from_seed(options.seed);
        let buffers = Buffers::default();
        Ok(Runtime {
            lua,
            slot,
            lock,
            limited,
            tables,
            handler,
            attach_debugger,
            locals,
            debugger: None,
            watch,
            options,
            generator,
            json,
            seeds,
            fields,
            buffers,
            arguments: Vec::new(),
        })
    }

    /// Evaluates `code`, which returns a function that runs scripts. The chunk receives the slot table, the limited
    /// call function, the memory limit, the error handler, the function that builds argument tables, and `more`.
    pub fn runner(&self, code: &str, more: impl IntoLuaMulti) -> mlua::Result<Function> {
        let bytes = self.options.memory_bytes;
        let args = (&self.slot, &self.limited, bytes, &self.handler, &self.tables)
            .into_lua_multi(&self.lua)?;
        let args: MultiValue = args.into_iter().chain(more.into_lua_multi(&self.lua)?).collect();
        self.lua.load(code).set_name(INTERNAL_SOURCE).call(args)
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

    /// Calls the internal function `runner` with a function and its packed arguments, while `request_handler` handles
    /// requests. `runner` must return what `xpcall` returns.
    pub fn run(
        &mut self,
        runner: &Function,
        (function, arguments): (&Function, Option<LightUserData>),
        request_handler: &mut dyn RequestHandler,
        stopped: &str,
    ) -> Result<Value, Failure> {
        self.watch.location.take();
        self.json.reset();
        self.generator.seed(u32::try_from(self.seeds.next_u64() >> 32).unwrap_or(0));
        let ended = REQUEST_HANDLER
            .set(request_handler, || runner.call::<(bool, Value)>((function, arguments)));
        // The garbage of a script that ran out of memory would make the next script fail immediately.
        if self.lua.used_memory() > self.options.memory_bytes / 2 {
            let _ = self.lua.gc_collect();
        }
        let (text, is_counted) = match ended {
            Ok((true, value)) => return Ok(value),
            Ok((false, error)) => described_error(&error),
            Err(error) => (format!("ERR {}", ended_by(&error, stopped)).into_bytes(), false),
        };
        Err(Failure { text, is_counted, location: self.watch.location.take() })
    }

    /// Runs a script for a client and writes its reply. `name` identifies the script in errors, and `killed` is the
    /// error for a kill.
    pub fn serve(
        &mut self,
        runner: &Function,
        invocation: Invocation<'_>,
        host: &mut dyn Host,
        (name, killed): (&dyn fmt::Display, &str),
        out: &mut Writer<'_>,
    ) -> Completion {
        self.arguments.clear();
        pack(&mut self.arguments, invocation.keys, invocation.args);
        // The buffer is not modified until the script has ended.
        let arguments = LightUserData(self.arguments.as_ptr().cast_mut().cast());
        let mut buffers = std::mem::take(&mut self.buffers);
        let mut session = Session {
            host: &mut *host,
            buffers: &mut buffers,
            protocol: Protocol::Resp2,
            debugger: self.debugger.clone(),
        };
        let ended = self.run(runner, (invocation.function, Some(arguments)), &mut session, killed);
        let chosen = session.protocol;
        buffers.trim();
        self.buffers = buffers;
        trim(&mut self.arguments);
        let start = out.position();
        let failure = match ended {
            Ok(value) => {
                let bytes_max = self.options.memory_bytes;
                let mut results = Results::new(&self.fields, chosen, out, bytes_max, host);
                match results.write(&value, 0) {
                    Ok(()) => return Completion { has_new_error: results.has_new_error },
                    Err(error) => {
                        let text = format!("ERR {}", ended_by(&error, killed)).into_bytes();
                        Failure { text, is_counted: false, location: None }
                    }
                }
            }
            Err(failure) => failure,
        };
        out.truncate(start);
        let mut line = failure.text;
        if let Some(location) = failure.location {
            line.extend_from_slice(
                format!(" script: {name}, on {}:{}.", location.source, location.line).as_bytes(),
            );
        }
        out.error(error_text::without_end(&line));
        Completion { has_new_error: !failure.is_counted }
    }
}

/// Handles the request `number` if a script is running. On error, stores the error at index 2 of `errors` and returns
/// the failure marker.
fn handle_request(
    lua: &Lua,
    errors: &Table,
    number: u32,
    perform: impl FnOnce(&mut dyn RequestHandler, Request, Dialect) -> Outcome<RequestResult>,
) -> mlua::Result<(Value, Value)> {
    let (dialect, request) = Dialect::part(number >> 16);
    let Some(request) = Request::numbered(request).filter(|_| REQUEST_HANDLER.is_set()) else {
        return Ok((Value::Nil, Value::Nil));
    };
    let error =
        match REQUEST_HANDLER.with(|request_handler| perform(request_handler, request, dialect)) {
            Ok(RequestResult::Reply(start, len)) => {
                let len = i64::try_from(len).unwrap_or(0);
                return Ok((Value::LightUserData(start), Value::Integer(len)));
            }
            Ok(RequestResult::Value(value)) => {
                dialect.reword(&value)?;
                return Ok((value, Value::Nil));
            }
            Err(Raise::Lua(error)) => return Err(error),
            Err(Raise::Value(error)) => error,
            Err(Raise::Text(text) | Raise::Argument(_, text)) => {
                Value::Table(error_text::table(lua, format!("ERR {text}"))?)
            }
        };
    dialect.reword(&error)?;
    errors.raw_set(2, error)?;
    Ok((failed(), Value::Nil))
}

/// Packs keys and arguments for `lua/calls.c`: the number of keys, the number of arguments, and then each with a length
/// prefix.
fn pack(out: &mut Vec<u8>, keys: &[&[u8]], args: &[&[u8]]) {
    let number = |out: &mut Vec<u8>, number: usize| out.extend_from_slice(&number.to_ne_bytes());
    number(out, keys.len());
    number(out, args.len());
    for argument in keys.iter().chain(args) {
        number(out, argument.len());
        out.extend_from_slice(argument);
    }
}

/// A script or function to call, with its keys and arguments.
#[derive(Clone, Copy)]
pub struct Invocation<'a> {
    pub function: &'a Function,
    pub keys: &'a [&'a [u8]],
    pub args: &'a [&'a [u8]],
}

/// Returns the text of an error that a script raised, and whether the error statistics have counted it.
fn described_error(error: &Value) -> (Vec<u8>, bool) {
    if let Value::Table(table) = error {
        let text = table.get::<Option<LuaString>>("err").ok().flatten();
        let text = text.map_or_else(|| b"(null)".to_vec(), |text| text.as_bytes().to_vec());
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
