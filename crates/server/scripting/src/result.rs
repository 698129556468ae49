//! Converts the return value of a script into a reply.
//!
//! Numbers are truncated to integers, and a nil ends an array. A table with a field `err`, `ok`, `double`,
//! `big_number`, `verbatim_string`, `map` or `set` becomes a reply of that type; the fields are checked in this order.

use crate::error_text::{COUNTED, c_string, without_end};
use crate::host::Host;
use crate::native::{FULL, truncate_to_integer};
use crate::watchdog::StopError;
use mlua::{Lua, LuaString, Table, Value};
use resp::{Protocol, Writer};

/// The maximum nesting depth of a reply. The limit of Redis is about 8,000.
const DEPTH_MAX: usize = 1_000;

/// The interned names of the fields that determine a table's reply type.
#[derive(Debug)]
pub struct Fields {
    err: LuaString,
    ok: LuaString,
    double: LuaString,
    big_number: LuaString,
    verbatim_string: LuaString,
    map: LuaString,
    set: LuaString,
}

impl Fields {
    /// Interns the names.
    pub fn new(lua: &Lua) -> mlua::Result<Fields> {
        Ok(Fields {
            err: lua.create_string("err")?,
            ok: lua.create_string("ok")?,
            double: lua.create_string("double")?,
            big_number: lua.create_string("big_number")?,
            verbatim_string: lua.create_string("verbatim_string")?,
            map: lua.create_string("map")?,
            set: lua.create_string("set")?,
        })
    }
}

/// Writes the reply of one script.
pub struct Results<'a, 'w> {
    fields: &'a Fields,
    /// The protocol selected with `redis.setresp`, which determines how booleans are converted.
    chosen: Protocol,
    out: &'a mut Writer<'w>,
    /// Whether the reply contains an error that the error statistics have not counted.
    pub has_new_error: bool,
    /// The limit of the output position. A small table can produce a large reply by referencing another table many
    /// times.
    end: usize,
    /// Polled periodically to check whether the script must stop.
    host: &'a mut dyn Host,
    tables: u32,
}

impl<'a, 'w> Results<'a, 'w> {
    /// Creates a writer for a reply of at most `bytes_max` bytes.
    pub fn new(
        fields: &'a Fields,
        chosen: Protocol,
        out: &'a mut Writer<'w>,
        bytes_max: usize,
        host: &'a mut dyn Host,
    ) -> Results<'a, 'w> {
        let end = out.position().saturating_add(bytes_max);
        Results { fields, chosen, out, has_new_error: false, end, host, tables: 0 }
    }

    /// Writes `value`, which is nested in `depth` tables.
    pub fn write(&mut self, value: &Value, depth: usize) -> mlua::Result<()> {
        match value {
            Value::String(string) => self.out.bulk(&*string.as_bytes()),
            Value::Integer(number) => self.out.integer(*number),
            Value::Number(number) => self.out.integer(truncate_to_integer(*number)),
            Value::Boolean(true) if self.chosen == Protocol::Resp2 => self.out.integer(1),
            Value::Boolean(false) if self.chosen == Protocol::Resp2 => self.out.null(),
            Value::Boolean(holds) => self.out.boolean(*holds),
            Value::Table(_) if depth >= DEPTH_MAX => {
                self.out.error("ERR reached lua stack limit");
            }
            Value::Table(table) => return self.table(table, depth + 1),
            _ => self.out.null(),
        }
        Ok(())
    }

    fn table(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        if self.out.position() > self.end || self.out.is_over_limit() {
            return Err(mlua::Error::runtime(FULL));
        }
        self.tables += 1;
        if self.tables.is_multiple_of(1_000) && self.host.must_stop() {
            return Err(mlua::Error::external(StopError));
        }
        let fields = self.fields;
        if let Value::String(text) = table.raw_get(&fields.err)? {
            self.has_new_error |= !matches!(table.raw_get(COUNTED)?, Value::Boolean(true));
            self.out.error(without_end(c_string(&text.as_bytes())));
        } else if let Value::String(text) = table.raw_get(&fields.ok)? {
            self.out.simple(c_string(&text.as_bytes()));
        } else if let Some(number) = double(&table.raw_get(&fields.double)?) {
            self.out.double(number);
        } else if let Value::String(digits) = table.raw_get(&fields.big_number)? {
            let digits = digits.as_bytes();
            let blank = |byte: &u8| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte };
            self.out.big_number(digits.iter().map(blank).collect::<Vec<_>>());
        } else if let Some((format, text)) = verbatim(&table.raw_get(&fields.verbatim_string)?)? {
            self.out.verbatim(format, &*text.as_bytes());
        } else if let Value::Table(map) = table.raw_get(&fields.map)? {
            let (position, mut len) = (self.out.deferred(), 0);
            for pair in map.pairs::<Value, Value>() {
                let (key, value) = pair?;
                self.write(&key, depth)?;
                self.write(&value, depth)?;
                len += 1;
            }
            self.out.finish_map(position, len);
        } else if let Value::Table(set) = table.raw_get(&fields.set)? {
            let (position, mut len) = (self.out.deferred(), 0);
            for pair in set.pairs::<Value, Value>() {
                self.write(&pair?.0, depth)?;
                len += 1;
            }
            self.out.finish_set(position, len);
        } else {
            let (position, mut len) = (self.out.deferred(), 0);
            loop {
                let value: Value = table.raw_get(len + 1)?;
                if value.is_nil() {
                    break;
                }
                self.write(&value, depth)?;
                len += 1;
            }
            self.out.finish_array(position, len);
        }
        Ok(())
    }
}

#[allow(clippy::cast_precision_loss, reason = "numbers of Lua are doubles")]
fn double(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(number) => Some(*number as f64),
        Value::Number(number) => Some(*number),
        _ => None,
    }
}

/// Returns the format and the text of a verbatim string. A short format is padded with spaces.
fn verbatim(value: &Value) -> mlua::Result<Option<([u8; 3], LuaString)>> {
    let Value::Table(table) = value else { return Ok(None) };
    let (Value::String(name), Value::String(text)) =
        (table.raw_get("format")?, table.raw_get("string")?)
    else {
        return Ok(None);
    };
    let mut format = [b' '; 3];
    for (position, byte) in format.iter_mut().zip(c_string(&name.as_bytes())) {
        *position = *byte;
    }
    Ok(Some((format, text)))
}
