//! Converts the return value of a script into a reply.
//!
//! Numbers are truncated to integers, and a nil ends an array. A table with a field `err`, `ok`, `double`,
//! `big_number`, `verbatim_string`, `map` or `set` becomes a reply of that type; the fields are checked in this order.

use crate::error_text::{COUNTED, c_string, without_end};
use crate::heap::{Heap, Table, Value};
use crate::host::Host;
use crate::native::truncate_to_integer;
use crate::raise::FULL;
use crate::watchdog::StopError;
use resp::{Protocol, Writer};

/// The maximum nesting depth of a reply. The limit of Redis is about 8,000.
const DEPTH_MAX: usize = 1_000;

/// Writes the reply of one script.
pub struct Results<'a, 'h, 'w> {
    heap: Heap<'h>,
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

impl<'a, 'h, 'w> Results<'a, 'h, 'w> {
    /// Creates a writer for a reply that is no larger than the memory limit.
    pub fn new(
        heap: Heap<'h>,
        chosen: Protocol,
        out: &'a mut Writer<'w>,
        host: &'a mut dyn Host,
    ) -> Results<'a, 'h, 'w> {
        let end = out.position().saturating_add(heap.bytes_max());
        Results { heap, chosen, out, has_new_error: false, end, host, tables: 0 }
    }

    /// Writes `value`, which is nested in `depth` tables.
    pub fn write(&mut self, value: Value<'h>, depth: usize) -> mlua::Result<()> {
        match value {
            Value::String(string) => self.out.bulk(string.bytes()),
            Value::Number(number) => self.out.integer(truncate_to_integer(number)),
            Value::Boolean(true) if self.chosen == Protocol::Resp2 => self.out.integer(1),
            Value::Boolean(false) if self.chosen == Protocol::Resp2 => self.out.null(),
            Value::Boolean(holds) => self.out.boolean(holds),
            Value::Table(_) if depth >= DEPTH_MAX => {
                self.out.error("ERR reached lua stack limit");
            }
            Value::Table(table) => return self.table(table, depth + 1),
            _ => self.out.null(),
        }
        Ok(())
    }

    fn table(&mut self, table: Table<'h>, depth: usize) -> mlua::Result<()> {
        if self.out.position() > self.end || self.out.is_over_limit() {
            return Err(mlua::Error::runtime(FULL));
        }
        self.tables += 1;
        if self.tables.is_multiple_of(1_000) && self.host.must_stop() {
            return Err(mlua::Error::external(StopError));
        }
        let heap = self.heap;
        if let Value::String(text) = heap.field(table, "err") {
            self.has_new_error |= !matches!(heap.field(table, COUNTED), Value::Boolean(true));
            self.out.error(without_end(c_string(text.bytes())));
        } else if let Value::String(text) = heap.field(table, "ok") {
            self.out.simple(c_string(text.bytes()));
        } else if let Value::Number(number) = heap.field(table, "double") {
            self.out.double(number);
        } else if let Value::String(digits) = heap.field(table, "big_number") {
            let digits = digits.bytes();
            let blank = |byte: &u8| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte };
            self.out.big_number(digits.iter().map(blank).collect::<Vec<_>>());
        } else if let Some((format, text)) = verbatim(heap, heap.field(table, "verbatim_string")) {
            self.out.verbatim(format, text);
        } else if let Value::Table(map) = heap.field(table, "map") {
            let position = self.out.deferred();
            let mut len = 0;
            for [key, value] in map.pairs() {
                self.write(key, depth)?;
                self.write(value, depth)?;
                len += 1;
            }
            self.out.finish_map(position, len);
        } else if let Value::Table(set) = heap.field(table, "set") {
            let position = self.out.deferred();
            let mut len = 0;
            for [member, _] in set.pairs() {
                self.write(member, depth)?;
                len += 1;
            }
            self.out.finish_set(position, len);
        } else {
            let mut len = 0;
            while !matches!(table.element(len + 1), Value::Nil) {
                len += 1;
            }
            self.out.array(len);
            for at in 1..=len {
                self.write(table.element(at), depth)?;
            }
        }
        Ok(())
    }
}

/// Returns the format and the text of a verbatim string. A short format is padded with spaces.
fn verbatim<'h>(heap: Heap<'h>, value: Value<'h>) -> Option<([u8; 3], &'h [u8])> {
    let Value::Table(table) = value else { return None };
    let (Value::String(name), Value::String(text)) =
        (heap.field(table, "format"), heap.field(table, "string"))
    else {
        return None;
    };
    let mut format = [b' '; 3];
    for (position, byte) in format.iter_mut().zip(c_string(name.bytes())) {
        *position = *byte;
    }
    Some((format, text.bytes()))
}
