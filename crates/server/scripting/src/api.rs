//! The `redis` table, which newer servers also expose as `server`.
//!
//! Functions that need the host are requests: they are passed to the [`RequestHandler`] of the running script.

use crate::command::{self, Buffers};
use crate::debugger::Debugger;
use crate::dialect::Dialect;
use crate::direct;
use crate::environment::Setup;
use crate::error_text;
use crate::handler::{self, RequestHandler};
use crate::heap::{self, Exit, Frame};
use crate::host::{Host, Level, Targets};
use crate::native::{Args, truncate_to_integer};
use crate::raise::{Outcome, Raise};
use crate::request::{CommandRequest, Request};
use crate::sha::Sha;
use mlua::{Lua, Table, Value};
use resp::{Protocol, Writer};

/// Creates an error as the functions of the `redis` table raise it.
pub fn refusal(lua: &Lua, text: &str) -> Raise {
    match error_text::table(lua, format!("ERR {text}")) {
        Ok(table) => Raise::Value(Value::Table(table)),
        Err(error) => Raise::Lua(error),
    }
}

/// Converts a plain text error into an error of the `redis` table.
pub fn as_refusal(lua: &Lua, raise: Raise) -> Raise {
    match raise {
        Raise::Text(text) => refusal(lua, &text),
        other => other,
    }
}

/// The state of a running script.
pub struct Session<'a> {
    pub host: &'a mut dyn Host,
    pub buffers: &'a mut Buffers,
    /// The protocol selected with `redis.setresp`.
    pub protocol: Protocol,
    /// The attached debugger, if any.
    pub debugger: Option<&'a Debugger>,
}

impl RequestHandler for Session<'_> {
    fn perform(
        &mut self,
        lua: &Lua,
        request: Request,
        _dialect: Dialect,
        args: &Args,
    ) -> Outcome<Value> {
        match request {
            Request::Log => log(self.host, lua, args),
            Request::SetResp => {
                self.protocol = match sole_number(lua, args) {
                    None => return Err(refusal(lua, "redis.setresp() requires one argument.")),
                    Some(2) => Protocol::Resp2,
                    Some(3) => Protocol::Resp3,
                    Some(_) => return Err(refusal(lua, "RESP version must be 2 or 3.")),
                };
                Ok(Value::Nil)
            }
            Request::SetRepl => {
                let targets = match sole_number(lua, args) {
                    None => {
                        return Err(refusal(lua, "redis.set_repl() requires one argument."));
                    }
                    Some(flags @ 0..=3) => {
                        Targets { file: flags & 1 != 0, replicas: flags & 2 != 0 }
                    }
                    Some(_) => {
                        let text = "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or \
                                    REPL_NONE.";
                        return Err(refusal(lua, text));
                    }
                };
                if !(targets.file && targets.replicas || self.host.may_restrict_targets()) {
                    return Err(refusal(
                        lua,
                        "redis.set_repl() accepts only REPL_ALL in lossless mode.",
                    ));
                }
                self.host.set_targets(targets);
                Ok(Value::Nil)
            }
            Request::RegisterFunction => {
                let text = "redis.register_function can only be called on FUNCTION LOAD command";
                Err(refusal(lua, text))
            }
            Request::Converse => {
                if let Some(debugger) = &self.debugger {
                    debugger.converse(self.host);
                }
                Ok(Value::Nil)
            }
        }
    }

    fn command<'h>(
        &mut self,
        frame: &Frame<'h>,
        request: CommandRequest,
        dialect: Dialect,
    ) -> Outcome<Exit<'h>> {
        let heap = frame.heap;
        let Buffers { arguments, reply } = &mut *self.buffers;
        let fail =
            if request == CommandRequest::ProtectedCall { Exit::Return } else { Exit::Error };
        let arguments = match arguments.fill(frame, self.host) {
            Ok(arguments) => arguments,
            Err(fault) => {
                if let Some(debugger) = self.debugger
                    && request != CommandRequest::AclCheck
                {
                    debugger.emit_error(fault.as_bytes());
                }
                return command::refusal(heap, dialect, fault).map(fail);
            }
        };
        if request == CommandRequest::AclCheck {
            let text = "Invalid command passed to redis.acl_check_cmd()";
            return match self.host.may_call(arguments) {
                Some(may) => Ok(Exit::Return(heap::Value::Boolean(may))),
                None => command::refusal(heap, dialect, text).map(fail),
            };
        }
        if let Some(debugger) = self.debugger {
            debugger.emit_command(arguments);
        }
        reply.clear();
        let has_run = self.host.call(arguments, &mut Writer::new(reply, self.protocol));
        if let Some(debugger) = self.debugger {
            debugger.emit_reply(reply, has_run);
        }
        match &reply[..] {
            [b'-', line @ .., b'\r', b'\n'] => command::error(heap, dialect, line).map(fail),
            reply => command::reply(heap, reply).map(Exit::Return),
        }
    }

    fn reserve(&mut self, grown_bytes: usize, bytes: usize) -> bool {
        self.host.reserve(grown_bytes, bytes)
    }

    fn must_stop(&mut self) -> bool {
        self.host.must_stop()
    }
}

/// Returns the only argument as an integer, or 0 if it is not a number. Returns `None` unless there is exactly one
/// argument.
fn sole_number(lua: &Lua, args: &Args) -> Option<i64> {
    (args.len() == 1).then(|| args.number(lua, 1).map_or(0, truncate_to_integer))
}

/// Implements `redis.log(level, ...)`.
pub fn log(host: &mut dyn Host, lua: &Lua, args: &Args) -> Outcome<Value> {
    if args.len() < 2 {
        return Err(refusal(lua, "redis.log() requires two arguments or more."));
    }
    let Ok(level) = args.integer(lua, 1) else {
        return Err(refusal(lua, "First argument must be a number (log level)."));
    };
    let level = match level {
        0 => Level::Debug,
        1 => Level::Verbose,
        2 => Level::Notice,
        3 => Level::Warning,
        _ => return Err(refusal(lua, "Invalid log level.")),
    };
    let mut line = Vec::new();
    for at in 2..=args.len() {
        if let Ok(text) = args.string(lua, at) {
            if at > 2 {
                line.push(b' ');
            }
            line.extend_from_slice(&text.as_bytes());
        }
    }
    host.log(level, &line);
    Ok(Value::Nil)
}

/// Creates the `redis` or `server` table for scripts and functions.
pub fn table(setup: &Setup<'_>, dialect: Dialect) -> mlua::Result<Table> {
    let Setup { lua, natives, slot, version } = *setup;
    let redis = with_constants(lua, version)?;
    let add_command = |name, request| {
        direct::add(lua, &redis, name, move |frame| {
            handler::with(|handler| handler.command(frame, request, dialect))
                .unwrap_or(Ok(Exit::Done))
        })
    };
    add_command("call", CommandRequest::Call)?;
    add_command("pcall", CommandRequest::ProtectedCall)?;
    for (name, request) in
        [("log", Request::Log), ("setresp", Request::SetResp), ("set_repl", Request::SetRepl)]
    {
        redis.raw_set(name, natives.request(slot, request, dialect)?)?;
    }
    add_command("acl_check_cmd", CommandRequest::AclCheck)?;
    for (name, targets) in
        [("REPL_NONE", 0), ("REPL_AOF", 1), ("REPL_SLAVE", 2), ("REPL_REPLICA", 2), ("REPL_ALL", 3)]
    {
        redis.raw_set(name, targets)?;
    }
    let text = "ERR wrong number or type of arguments";
    natives.add(lua, &redis, "error_reply", move |lua, args| match args.0.as_slice() {
        [Value::String(line)] => {
            let line = line.as_bytes();
            let line = line.strip_prefix(b"-").unwrap_or(&line);
            if let Some(debugger) = Debugger::of(lua) {
                debugger.emit_error(&[b"-", line].concat());
            }
            let line = error_text::with_code(line);
            Ok(error_text::table(lua, line)?)
        }
        _ => Ok(error_text::table(lua, text)?),
    })?;
    natives.add(lua, &redis, "status_reply", move |lua, args| match args.0.as_slice() {
        [Value::String(line)] => Ok(lua.create_table_from([("ok", line.clone())])?),
        _ => Ok(error_text::table(lua, text)?),
    })?;
    natives.add(lua, &redis, "sha1hex", |lua, args| {
        if args.len() != 1 {
            return Err(refusal(lua, "wrong number of arguments"));
        }
        let text = args.string(lua, 1);
        let digest = text.map_or_else(|_| Sha::of(b""), |text| Sha::of(&text.as_bytes()));
        Ok(lua.create_string(digest)?)
    })?;
    Ok(redis)
}

/// Adds the functions that only EVAL scripts have: those for the debugger, and `replicate_commands`, which always
/// returns true.
pub fn add_for_scripts(setup: &Setup<'_>, redis: &Table) -> mlua::Result<()> {
    let Setup { lua, natives, .. } = *setup;
    direct::add(lua, redis, "replicate_commands", |_| {
        Ok(Exit::Return(heap::Value::Boolean(true)))
    })?;
    natives.add(lua, redis, "breakpoint", |lua, _| {
        let debugger = Debugger::of(lua);
        if let Some(debugger) = &debugger {
            debugger.stop_soon();
        }
        Ok(debugger.is_some())
    })?;
    natives.add(lua, redis, "debug", |lua, args| {
        Ok(Debugger::of(lua).map_or(Ok(()), |debugger| debugger.emit_values(lua, &args.0))?)
    })
}

/// Creates the `redis` or `server` table that is visible while a library is loading.
pub fn table_for_loading(setup: &Setup<'_>, dialect: Dialect) -> mlua::Result<Table> {
    let Setup { lua, natives, slot, version } = *setup;
    let redis = with_constants(lua, version)?;
    for (name, request) in [("register_function", Request::RegisterFunction), ("log", Request::Log)]
    {
        redis.raw_set(name, natives.request(slot, request, dialect)?)?;
    }
    Ok(redis)
}

fn with_constants(lua: &Lua, version: &str) -> mlua::Result<Table> {
    let redis = lua.create_table()?;
    for (level, name) in
        ["LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"].iter().enumerate()
    {
        redis.raw_set(*name, level)?;
    }
    // One byte per version component.
    let parts = version.split('.').map(|part| part.parse().unwrap_or(0));
    redis.raw_set("REDIS_VERSION", version)?;
    redis.raw_set("REDIS_VERSION_NUM", parts.fold(0, |sum: u32, part: u32| sum << 8 | part))?;
    Ok(redis)
}
