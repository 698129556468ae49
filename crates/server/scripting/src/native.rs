//! Rust functions that scripts can call. They report argument errors in Lua's wording, and can raise any value.
//!
//! An error that `mlua` raises for Rust code is a userdata, which scripts cannot catch (`lua/changes.rs`). A catchable
//! error is therefore returned after a marker to `lua/sandbox.c`, which raises it.

use crate::dialect::Dialect;
use crate::raise::{FULL, Outcome, Raise};
use crate::request::Request;
use crate::watchdog::Watchdog;
use mlua::{Function, IntoLuaMulti, LightUserData, Lua, LuaString, MultiValue, Table, Value};
use smallvec::SmallVec;
use std::ptr;

/// Converts an error into the return values that make `lua/sandbox.c` raise it.
pub fn marked(lua: &Lua, raise: Raise) -> mlua::Result<MultiValue> {
    let mark = failed();
    match raise {
        Raise::Text(text) => (mark, text).into_lua_multi(lua),
        Raise::Argument(at, text) => (mark, text, at).into_lua_multi(lua),
        Raise::Bare(text) => (mark, text, false).into_lua_multi(lua),
        Raise::Full => (mark, FULL).into_lua_multi(lua),
        Raise::Stop => Err(Watchdog::stop(lua)),
        Raise::Value(value) => (mark, value, false).into_lua_multi(lua),
        Raise::Lua(error) => Err(error),
    }
}

/// Returns the marker that precedes an error.
pub fn failed() -> Value {
    Value::LightUserData(LightUserData(ptr::without_provenance_mut(1)))
}

/// The arguments of a call.
#[derive(Debug)]
pub struct Args(pub SmallVec<[Value; 4]>);

/// The arguments as `lua/sandbox.c` passes them, preceded by their number. The first three need no allocation.
type RawArgs = (u32, Value, Value, Value, MultiValue);

impl Args {
    /// Collects the arguments of a native function.
    fn take(number: u32, leading: [Value; 3], rest: MultiValue) -> Args {
        let mut args = SmallVec::from_iter(leading);
        args.truncate(number as usize);
        args.extend(rest);
        Args(args)
    }

    /// Returns the number of arguments.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the argument at the 1-based index `at`, if there is one.
    pub fn get(&self, at: usize) -> Option<&Value> {
        self.0.get(at.wrapping_sub(1))
    }

    /// Returns argument `at` as a string, converting a number.
    pub fn string(&self, lua: &Lua, at: usize) -> Outcome<LuaString> {
        match self.get(at) {
            Some(Value::String(string)) => Ok(string.clone()),
            Some(value @ (Value::Integer(_) | Value::Number(_))) => {
                lua.coerce_string(value.clone())?.ok_or_else(|| self.expected(at, "string"))
            }
            _ => Err(self.expected(at, "string")),
        }
    }

    /// Returns argument `at` as a number, converting a numeric string.
    pub fn number(&self, lua: &Lua, at: usize) -> Outcome<f64> {
        let number = match self.get(at) {
            Some(Value::Number(number)) => Some(*number),
            Some(value) => lua.coerce_number(value.clone())?,
            None => None,
        };
        number.ok_or_else(|| self.expected(at, "number"))
    }

    /// Returns argument `at` as a number without its fraction.
    pub fn integer(&self, lua: &Lua, at: usize) -> Outcome<i64> {
        self.number(lua, at).map(truncate_to_integer)
    }

    /// Like [`Args::integer`], but returns `default` if the argument is missing or nil.
    pub fn integer_or(&self, lua: &Lua, at: usize, default: i64) -> Outcome<i64> {
        match self.get(at) {
            None | Some(Value::Nil) => Ok(default),
            Some(_) => self.integer(lua, at),
        }
    }

    /// Returns the error for an argument of the wrong type.
    pub fn expected(&self, at: usize, expected: &str) -> Raise {
        let found = self.get(at).map_or("no value", type_name);
        Raise::Argument(at, format!("{expected} expected, got {found}"))
    }
}

/// Returns the name that Lua's `type` returns for `value`.
pub fn type_name(value: &Value) -> &'static str {
    match value {
        Value::LightUserData(_) => "userdata",
        Value::Integer(_) => "number",
        other => other.type_name(),
    }
}

/// Converts a number as C does: truncates the fraction, and returns the minimum integer if it is out of range.
#[allow(clippy::cast_possible_truncation, reason = "the range is checked")]
pub fn truncate_to_integer(number: f64) -> i64 {
    const LIMIT: f64 = 9_223_372_036_854_775_808.0;
    if (-LIMIT..LIMIT).contains(&number) { number as i64 } else { i64::MIN }
}

/// Makes Rust functions callable from scripts.
#[derive(Clone, Debug)]
pub struct Natives {
    wrap: Function,
}

impl Natives {
    /// Gets the `native` function that `lua/sandbox.c` adds.
    pub fn take(lua: &Lua) -> mlua::Result<Natives> {
        let wrap = lua.globals().raw_get("native")?;
        Ok(Natives { wrap })
    }

    /// Wraps `function` as a Lua function.
    pub fn function<R: IntoLuaMulti>(
        &self,
        lua: &Lua,
        function: impl Fn(&Lua, Args) -> Outcome<R> + 'static,
    ) -> mlua::Result<Function> {
        let inner =
            lua.create_function(move |lua, (number, first, second, third, rest): RawArgs| {
                match function(lua, Args::take(number, [first, second, third], rest)) {
                    Ok(results) => results.into_lua_multi(lua),
                    Err(raise) => marked(lua, raise),
                }
            })?;
        self.wrap.call(inner)
    }

    /// Creates a function that passes its arguments, and the number of `request` in `dialect`, to the dispatcher in
    /// `slot`.
    pub fn request(
        &self,
        slot: &Table,
        request: Request,
        dialect: Dialect,
    ) -> mlua::Result<Function> {
        self.wrap.call((slot, dialect.numbered(request.number())))
    }

    /// Adds `function` to `table`.
    pub fn add<R: IntoLuaMulti>(
        &self,
        lua: &Lua,
        table: &Table,
        name: &str,
        function: impl Fn(&Lua, Args) -> Outcome<R> + 'static,
    ) -> mlua::Result<()> {
        table.raw_set(name, self.function(lua, function)?)
    }
}
