//! Direct functions: native functions that scripts call so often that they use the [heap] instead of `mlua`.
//!
//! Neither Lua's hook nor its memory limit applies while they run. A function that can produce large output from small
//! input checks both itself.

use crate::handler;
use crate::heap::{self, Exit, Frame, Heap, TableBuilder, Value};
use crate::native::{marked, truncate_to_integer};
use crate::raise::{Outcome, Raise};
use mlua::Lua;
use std::cell::Cell;

/// The number of tables that direct functions read or create between two stop checks.
const TABLES: u32 = 1_000;

/// Adds the direct function `body` to `table`.
pub fn add(
    lua: &Lua,
    table: &mlua::Table,
    name: &str,
    body: impl for<'h> Fn(&Frame<'h>) -> Outcome<Exit<'h>> + 'static,
) -> mlua::Result<()> {
    table.raw_set(name, heap::function(lua, body, marked)?)
}

/// Counts a table that is read or created, and periodically checks whether the script must stop.
pub fn step() -> Outcome<()> {
    thread_local!(static COUNT: Cell<u32> = const { Cell::new(0) });
    COUNT.set(COUNT.get().wrapping_add(1));
    if COUNT.get().is_multiple_of(TABLES) && handler::must_stop() {
        Err(Raise::Stop)
    } else {
        Ok(())
    }
}

/// Creates a table for a decoder, unless the memory limit is exceeded.
pub fn new_table(heap: Heap<'_>) -> Outcome<TableBuilder<'_>> {
    step()?;
    heap.reserve(0)?;
    Ok(heap.table(0, 0))
}

impl Value<'_> {
    /// Returns the name that Lua's `type` returns.
    pub fn type_name(self) -> &'static str {
        match self {
            Value::Nil => "nil",
            Value::Boolean(_) => "boolean",
            Value::Null | Value::Userdata => "userdata",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Table(_) => "table",
            Value::Function => "function",
            Value::Thread => "thread",
        }
    }

    /// Returns the value if it is exactly an integer, which -0 is not.
    #[allow(clippy::cast_precision_loss, reason = "the round trip is the check")]
    pub fn as_integer(self) -> Option<i64> {
        let Value::Number(number) = self else { return None };
        let integer = truncate_to_integer(number);
        ((integer as f64).to_bits() == number.to_bits()).then_some(integer)
    }
}

impl<'h> Frame<'h> {
    /// Returns argument `at` as a string, converting a number.
    pub fn string(&self, at: usize) -> Outcome<&'h [u8]> {
        let text = |value: Value<'h>| {
            if let Value::String(text) = value { Some(text.bytes()) } else { None }
        };
        self.converted(at, "string", text)
    }

    /// Returns argument `at` as a number, converting a numeric string.
    pub fn number(&self, at: usize) -> Outcome<f64> {
        let number = |value| if let Value::Number(number) = value { Some(number) } else { None };
        self.converted(at, "number", number)
    }

    /// Returns argument `at` as a number without its fraction.
    pub fn integer(&self, at: usize) -> Outcome<i64> {
        self.number(at).map(truncate_to_integer)
    }

    /// Like [`Frame::integer`], but returns `default` if the argument is missing or nil.
    pub fn integer_or(&self, at: usize, default: i64) -> Outcome<i64> {
        match self.get(at) {
            None | Some(Value::Nil) => Ok(default),
            Some(_) => self.integer(at),
        }
    }

    fn converted<T>(
        &self,
        at: usize,
        expected: &str,
        read: impl Fn(Value<'h>) -> Option<T>,
    ) -> Outcome<T> {
        let value = self.get(at);
        value.and_then(|value| read(value).or_else(|| read(self.heap.coerce(value)))).ok_or_else(
            || {
                let found = value.map_or("no value", Value::type_name);
                Raise::Argument(at, format!("{expected} expected, got {found}"))
            },
        )
    }
}
