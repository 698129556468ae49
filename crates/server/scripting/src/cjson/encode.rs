//! Encodes Lua values as JSON.

use super::{DEPTH_MAX, NonFinitePolicy, Settings};
use crate::native::{FULL, Outcome, Raise, type_name};
use crate::watchdog::Watchdog;
use mlua::{Lua, Table, Value};

/// The initial capacity of the output, which fits most documents.
const INITIAL_BYTES: usize = 256;

/// Encodes `value`.
pub fn text(lua: &Lua, settings: &Settings, value: &Value) -> Outcome<Vec<u8>> {
    let (limit, out) = (Watchdog::bytes_max(lua), Vec::with_capacity(INITIAL_BYTES));
    let mut encoder = Encoder { lua, settings, limit, out };
    encoder.value(value, 0)?;
    Ok(encoder.out)
}

struct Encoder<'a> {
    lua: &'a Lua,
    settings: &'a Settings,
    limit: usize,
    out: Vec<u8>,
}

impl Encoder<'_> {
    fn value(&mut self, value: &Value, depth: i64) -> Outcome<()> {
        if self.out.len() > self.limit {
            return Err(Raise::text(FULL));
        }
        match value {
            Value::String(text) => self.string(&text.as_bytes()),
            Value::Integer(_) | Value::Number(_) => self.number(value)?,
            Value::Boolean(holds) => {
                self.out.extend_from_slice(if *holds { b"true" } else { b"false" });
            }
            Value::Table(table) => self.table(table, depth + 1)?,
            Value::Nil => self.out.extend_from_slice(b"null"),
            Value::LightUserData(pointer) if pointer.0.is_null() => {
                self.out.extend_from_slice(b"null");
            }
            _ => return Err(refused(value, "type not supported")),
        }
        Ok(())
    }

    fn string(&mut self, text: &[u8]) {
        self.out.push(b'"');
        let mut rest = text;
        let is_escaped = |byte: &u8| matches!(byte, 0..=31 | 127 | b'"' | b'/' | b'\\');
        while let Some(at) = rest.iter().position(is_escaped) {
            self.out.extend_from_slice(&rest[..at]);
            let byte = rest[at];
            rest = &rest[at + 1..];
            let short = match byte {
                8 => b'b',
                b'\t' => b't',
                b'\n' => b'n',
                12 => b'f',
                b'\r' => b'r',
                b'"' | b'/' | b'\\' => byte,
                _ => {
                    self.out.extend_from_slice(format!("\\u{byte:04x}").as_bytes());
                    continue;
                }
            };
            self.out.extend([b'\\', short]);
        }
        self.out.extend_from_slice(rest);
        self.out.push(b'"');
    }

    #[allow(clippy::cast_precision_loss, reason = "numbers of Lua are doubles")]
    fn number(&mut self, value: &Value) -> Outcome<()> {
        let precision = self.settings.precision;
        let number = match value {
            Value::Integer(number) if number.unsigned_abs() < 10_u64.pow(precision) => {
                resp::number::write_i64(&mut self.out, *number);
                return Ok(());
            }
            Value::Integer(number) => *number as f64,
            Value::Number(number) => *number,
            _ => 0.0,
        };
        match self.settings.encodes_invalid {
            _ if number.is_finite() => {}
            NonFinitePolicy::Refused => return Err(refused(value, "must not be NaN or Inf")),
            NonFinitePolicy::Null => {
                self.out.extend_from_slice(b"null");
                return Ok(());
            }
            NonFinitePolicy::Written => {}
        }
        base::double::write_digits(&mut self.out, number, precision as usize);
        Ok(())
    }

    fn table(&mut self, table: &Table, depth: i64) -> Outcome<()> {
        Watchdog::step(self.lua)?;
        if depth > self.settings.encode_depth_max.min(DEPTH_MAX) {
            return Err(Raise::Text(format!("Cannot serialise, excessive nesting ({depth})")));
        }
        match self.array_len(table)? {
            Some(len) if len > 0 => self.array(table, len, depth),
            _ => self.object(table, depth),
        }
    }

    /// Returns the length of `table` if it is an array.
    fn array_len(&self, table: &Table) -> Outcome<Option<i64>> {
        let (mut len, mut items) = (0, 0);
        for pair in table.pairs::<Value, Value>() {
            // As in Redis, a table with a larger key, such as a timestamp, is an object.
            let Value::Integer(key @ 1..=0x7fff_ffff) = pair?.0 else { return Ok(None) };
            len = len.max(key);
            items += 1;
        }
        let Settings { sparse_ratio, sparse_safe, converts_sparse, .. } = *self.settings;
        if sparse_ratio > 0 && len > sparse_ratio.saturating_mul(items) && len > sparse_safe {
            if !converts_sparse {
                return Err(Raise::text("Cannot serialise table: excessively sparse array"));
            }
            return Ok(None);
        }
        Ok(Some(len))
    }

    fn array(&mut self, table: &Table, len: i64, depth: i64) -> Outcome<()> {
        self.out.push(b'[');
        for at in 1..=len {
            if at > 1 {
                self.out.push(b',');
            }
            self.value(&table.raw_get(at)?, depth)?;
        }
        self.out.push(b']');
        Ok(())
    }

    fn object(&mut self, table: &Table, depth: i64) -> Outcome<()> {
        self.out.push(b'{');
        for (at, pair) in table.pairs::<Value, Value>().enumerate() {
            let (key, value) = pair?;
            if at > 0 {
                self.out.push(b',');
            }
            match &key {
                Value::String(name) => self.string(&name.as_bytes()),
                Value::Integer(_) | Value::Number(_) => {
                    self.out.push(b'"');
                    self.number(&key)?;
                    self.out.push(b'"');
                }
                _ => return Err(refused(&key, "table key must be a number or string")),
            }
            self.out.push(b':');
            self.value(&value, depth)?;
        }
        self.out.push(b'}');
        Ok(())
    }
}

fn refused(value: &Value, reason: &str) -> Raise {
    Raise::Text(format!("Cannot serialise {}: {reason}", type_name(value)))
}
