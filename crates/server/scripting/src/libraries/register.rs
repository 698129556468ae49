//! `redis.register_function`, which a library calls while it is loading.

use super::{Function, LibraryError, is_name};
use crate::dialect::Dialect;
use crate::handler::RequestHandler;
use crate::heap::{Exit, Frame};
use crate::host::Host;
use crate::native::Args;
use crate::raise::{Outcome, Raise};
use crate::request::{CommandRequest, Request};
use crate::shebang::Flags;
use crate::{api, command};
use mlua::{Lua, Table, Value};

const OUTSIDE: &str = "redis.call/pcall can only be called inside a script invocation";

/// A registered function and its Lua callback.
#[derive(Clone, Debug)]
pub struct RegisteredFunction {
    pub function: Function,
    pub callback: mlua::Function,
    /// The API table through which the function was registered.
    pub dialect: Dialect,
}

/// Handles the requests of a library that is loading.
pub struct LibraryLoader<'a> {
    pub host: &'a mut dyn Host,
    pub functions: Vec<RegisteredFunction>,
}

impl RequestHandler for LibraryLoader<'_> {
    fn perform(
        &mut self,
        lua: &Lua,
        request: Request,
        dialect: Dialect,
        args: &Args,
    ) -> Outcome<Value> {
        match request {
            Request::RegisterFunction => {
                let mut registered = match args.0.as_slice() {
                    [only] => named(lua, only),
                    [_, _] => positional(lua, args),
                    _ => Err(wrong("wrong number of arguments to redis.register_function")),
                };
                if let Ok(registered) = &mut registered {
                    registered.dialect = dialect;
                }
                self.add(registered.map_err(|raise| api::as_refusal(lua, raise))?)
                    .map_err(|error| api::refusal(lua, &error.to_string()))?;
                Ok(Value::Nil)
            }
            Request::Log => api::log(self.host, lua, args),
            _ => Err(api::refusal(lua, OUTSIDE)),
        }
    }

    fn command<'h>(
        &mut self,
        frame: &Frame<'h>,
        _: CommandRequest,
        dialect: Dialect,
    ) -> Outcome<Exit<'h>> {
        command::refusal(frame.heap, dialect, OUTSIDE).map(Exit::Error)
    }

    fn must_stop(&mut self) -> bool {
        self.host.must_stop()
    }
}

impl LibraryLoader<'_> {
    fn add(&mut self, registered: RegisteredFunction) -> Result<(), LibraryError> {
        if !is_name(&registered.function.name) {
            return Err(LibraryError::BadName);
        }
        let name = &registered.function.name;
        if self.functions.iter().any(|other| other.function.name.eq_ignore_ascii_case(name)) {
            return Err(LibraryError::RegisteredTwice);
        }
        self.functions.push(registered);
        Ok(())
    }
}

/// Creates a text error, which the caller converts to an error table.
fn wrong(text: &str) -> Raise {
    Raise::text(text)
}

/// `register_function(name, callback)`.
fn positional(lua: &Lua, args: &Args) -> Outcome<RegisteredFunction> {
    let name = args.string(lua, 1);
    let name =
        name.map_err(|_| wrong("first argument to redis.register_function must be a string"))?;
    let Some(Value::Function(callback)) = args.get(2) else {
        return Err(wrong("second argument to redis.register_function must be a function"));
    };
    let name = name.as_bytes().to_vec();
    let function = Function { name, description: None, flags: Flags::default() };
    Ok(RegisteredFunction { function, callback: callback.clone(), dialect: Dialect::Redis })
}

/// `register_function{function_name=…, callback=…, description=…, flags={…}}`.
fn named(lua: &Lua, only: &Value) -> Outcome<RegisteredFunction> {
    let Value::Table(fields) = only else {
        return Err(wrong(
            "calling redis.register_function with a single argument is only applicable to Lua table \
             (representing named arguments).",
        ));
    };
    let mut name = None;
    let mut description = None;
    let mut callback = None;
    let mut flags = Flags::default();
    for pair in fields.pairs::<Value, Value>() {
        let (key, value) = pair?;
        let key = text(lua, &key)?;
        let key = key.ok_or_else(|| {
            wrong("named argument key given to redis.register_function is not a string")
        })?;
        match key.to_ascii_lowercase().as_slice() {
            b"function_name" => {
                let text = text(lua, &value)?.ok_or_else(|| {
                    wrong(
                        "function_name argument given to redis.register_function must be a string",
                    )
                })?;
                name = Some(text);
            }
            b"description" => {
                let text = text(lua, &value)?.ok_or_else(|| {
                    wrong("description argument given to redis.register_function must be a string")
                })?;
                description = Some(text);
            }
            b"callback" => {
                let Value::Function(function) = value else {
                    return Err(wrong(
                        "callback argument given to redis.register_function must be a function",
                    ));
                };
                callback = Some(function);
            }
            b"flags" => {
                let Value::Table(names) = value else {
                    return Err(wrong(
                        "flags argument to redis.register_function must be a table representing \
                         function flags",
                    ));
                };
                flags = read_flags(lua, &names)?;
            }
            _ => return Err(wrong("unknown argument given to redis.register_function")),
        }
    }
    let name =
        name.ok_or_else(|| wrong("redis.register_function must get a function name argument"))?;
    let callback =
        callback.ok_or_else(|| wrong("redis.register_function must get a callback argument"))?;
    let function = Function { name, description, flags };
    Ok(RegisteredFunction { function, callback, dialect: Dialect::Redis })
}

fn read_flags(lua: &Lua, names: &Table) -> Outcome<Flags> {
    let mut flags = Flags::default();
    for at in 1.. {
        let name: Value = names.raw_get(at)?;
        if name.is_nil() {
            break;
        }
        let name = text(lua, &name)?.unwrap_or_default();
        if !flags.set(&String::from_utf8_lossy(&name).to_ascii_lowercase()) {
            return Err(wrong("unknown flag given"));
        }
    }
    Ok(flags)
}

/// Converts a string or a number to text.
fn text(lua: &Lua, value: &Value) -> Outcome<Option<Vec<u8>>> {
    match value {
        Value::String(_) | Value::Integer(_) | Value::Number(_) => {
            Ok(lua.coerce_string(value.clone())?.map(|text| text.as_bytes().to_vec()))
        }
        _ => Ok(None),
    }
}
