//! Encodes Lua values as JSON.

use super::{ARRAY_MARK, DEPTH_MAX, NonFinitePolicy, Settings};
use crate::allowance::Allowance;
use crate::direct;
use crate::heap::{Heap, Table, Value};
use crate::raise::{Outcome, Raise};

/// The initial capacity of the output, which fits most documents.
const INITIAL_BYTES: usize = 256;

/// Encodes `value` within about the script's memory limit.
pub fn text<'h>(heap: Heap<'h>, settings: &Settings, value: Value<'h>) -> Outcome<Vec<u8>> {
    let out = Vec::with_capacity(INITIAL_BYTES);
    let mut encoder = Encoder { heap, settings, allowance: Allowance::new(heap.bytes_max()), out };
    encoder.value(value, 0)?;
    Ok(encoder.out)
}

struct Encoder<'a, 'h> {
    heap: Heap<'h>,
    settings: &'a Settings,
    allowance: Allowance,
    out: Vec<u8>,
}

impl<'h> Encoder<'_, 'h> {
    fn value(&mut self, value: Value<'h>, depth: i64) -> Outcome<()> {
        self.allowance.check(&self.out, 0)?;
        match value {
            Value::String(text) => self.string(text.bytes())?,
            Value::Number(number) => self.number(number)?,
            Value::Boolean(holds) => {
                self.out.extend_from_slice(if holds { b"true" } else { b"false" });
            }
            Value::Table(table) => self.table(table, depth + 1)?,
            Value::Nil | Value::Null => self.out.extend_from_slice(b"null"),
            _ => return Err(refused(value, "type not supported")),
        }
        Ok(())
    }

    fn string(&mut self, text: &[u8]) -> Outcome<()> {
        self.out.push(b'"');
        let mut rest = text;
        let is_escaped = |byte: &u8| matches!(byte, 0..=31 | 127 | b'"' | b'/' | b'\\');
        while let Some(at) = rest.iter().position(is_escaped) {
            self.allowance.check(&self.out, rest.len())?;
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
        self.allowance.check(&self.out, rest.len())?;
        self.out.extend_from_slice(rest);
        self.out.push(b'"');
        Ok(())
    }

    fn number(&mut self, number: f64) -> Outcome<()> {
        let precision = self.settings.precision;
        let value = Value::Number(number);
        if let Some(integer) = value.as_integer()
            && integer.unsigned_abs() < 10_u64.pow(precision)
        {
            resp::number::write_i64(&mut self.out, integer);
            return Ok(());
        }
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

    fn table(&mut self, table: Table<'h>, depth: i64) -> Outcome<()> {
        direct::step()?;
        if depth > self.settings.encode_depth_max.min(DEPTH_MAX) {
            return Err(Raise::Text(format!("Cannot serialise, excessive nesting ({depth})")));
        }
        let mark = table.metatable().map(|metatable| self.heap.field(metatable, ARRAY_MARK));
        if !matches!(mark, None | Some(Value::Nil | Value::Boolean(false))) {
            return self.array(table, table.length(), depth);
        }
        match self.array_len(table)? {
            Some(len) if len > 0 => self.array(table, len, depth),
            _ => self.object(table, depth),
        }
    }

    /// Returns the length of `table` if it is an array.
    fn array_len(&self, table: Table<'h>) -> Outcome<Option<i64>> {
        let mut len = 0;
        let mut items = 0;
        for [key, _] in table.pairs() {
            // As in Redis, a table with a larger key, such as a timestamp, is an object.
            let Some(key @ 1..=0x7fff_ffff) = key.as_integer() else { return Ok(None) };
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

    fn array(&mut self, table: Table<'h>, len: i64, depth: i64) -> Outcome<()> {
        self.out.push(b'[');
        for at in 1..=len {
            if at > 1 {
                self.out.push(b',');
            }
            self.value(table.element(at), depth)?;
        }
        self.out.push(b']');
        Ok(())
    }

    fn object(&mut self, table: Table<'h>, depth: i64) -> Outcome<()> {
        self.out.push(b'{');
        for (at, [key, value]) in table.pairs().enumerate() {
            if at > 0 {
                self.out.push(b',');
            }
            match key {
                Value::String(name) => self.string(name.bytes())?,
                Value::Number(number) => {
                    self.out.push(b'"');
                    self.number(number)?;
                    self.out.push(b'"');
                }
                _ => return Err(refused(key, "table key must be a number or string")),
            }
            self.out.push(b':');
            self.value(value, depth)?;
        }
        self.out.push(b'}');
        Ok(())
    }
}

fn refused(value: Value<'_>, reason: &str) -> Raise {
    Raise::Text(format!("Cannot serialise {}: {reason}", value.type_name()))
}
