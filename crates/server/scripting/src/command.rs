//! Converts the arguments of `redis.call` into a command, and its reply into a Lua value.

use crate::dialect::Dialect;
use crate::error_text::{COUNTED, with_code};
use crate::heap::{Frame, Heap, Value};
use crate::host::{CommandArgs, Host};
use crate::raise::{FULL, Outcome, Raise};

/// The maximum nesting depth of a reply, which no command reaches.
const DEPTH_MAX: usize = 100;
/// The maximum length of a formatted number.
const NUMBER_BYTES_MAX: usize = 32;
/// A buffer that has grown beyond this many bytes is freed when the script ends.
const RETAINED_BYTES_MAX: usize = 1 << 20;

/// Buffers that all commands of a Lua state share.
#[derive(Debug, Default)]
pub struct Buffers {
    pub arguments: ArgumentBuffer,
    pub reply: Vec<u8>,
}

impl Buffers {
    /// Frees unusually large buffers.
    pub fn trim(&mut self) {
        for buffer in [&mut self.reply, &mut self.arguments.bytes] {
            if buffer.capacity() > RETAINED_BYTES_MAX {
                *buffer = Vec::new();
            }
        }
    }
}

/// The arguments of a command.
#[derive(Debug, Default)]
pub struct ArgumentBuffer {
    bytes: Vec<u8>,
    ranges: Vec<(u32, u32)>,
}

impl ArgumentBuffer {
    /// Copies the arguments of `frame`, or returns the message for invalid ones.
    pub fn fill(
        &mut self,
        frame: &Frame<'_>,
        host: &mut dyn Host,
    ) -> Result<CommandArgs<'_>, &'static str> {
        self.bytes.clear();
        self.ranges.clear();
        let mut start = 0;
        let mut is_measured = false;
        for value in frame.args() {
            match value {
                Value::String(text) => {
                    // Many references to one string could otherwise take gigabytes before they are rejected.
                    if self.bytes.len() + text.bytes().len() > RETAINED_BYTES_MAX && !is_measured {
                        let bytes = measure(frame)?;
                        if !host.reserve(0, bytes) {
                            return Err(FULL);
                        }
                        self.bytes.reserve(bytes - self.bytes.len());
                        is_measured = true;
                    }
                    self.bytes.extend_from_slice(text.bytes());
                }
                Value::Number(number) => write_number(&mut self.bytes, number),
                _ => return Err(INVALID_TYPE),
            }
            let end = u32::try_from(self.bytes.len()).map_err(|_| TOO_LONG)?;
            self.ranges.push((std::mem::replace(&mut start, end), end));
        }
        if self.ranges.is_empty() {
            return Err("Please specify at least one argument for this redis lib call");
        }
        Ok(CommandArgs { bytes: &self.bytes, ranges: &self.ranges })
    }
}

const INVALID_TYPE: &str = "Lua redis lib command arguments must be strings or integers";
const TOO_LONG: &str = "Too many bytes for one command";

/// Returns an upper bound on the size of the arguments.
#[cold]
fn measure(frame: &Frame<'_>) -> Result<usize, &'static str> {
    let bytes = frame.args().try_fold(0, |sum, value| match value {
        Value::String(text) => Ok(sum + text.bytes().len()),
        Value::Number(_) => Ok(sum + NUMBER_BYTES_MAX),
        _ => Err(INVALID_TYPE),
    })?;
    u32::try_from(bytes).map(|_| bytes).map_err(|_| TOO_LONG)
}

fn write_number(out: &mut Vec<u8>, number: f64) {
    // The addition turns -0 into 0.
    match Value::Number(number + 0.0).as_integer() {
        Some(integer) if number.abs() < 1e17 => resp::number::write_i64(out, integer),
        _ if number.is_finite() => resp::double::write(out, number),
        _ => {
            out.extend(number.is_sign_negative().then_some(b'-'));
            out.extend_from_slice(if number.is_nan() { b"nan" } else { b"inf" });
        }
    }
}

/// Creates the error table for a call that has not reached the host.
pub fn refusal<'h>(heap: Heap<'h>, dialect: Dialect, text: &str) -> Outcome<Value<'h>> {
    let text = format!("ERR {text}");
    wrap(heap, "err", heap.string(dialect.reworded(&text, false).unwrap_or(text).as_bytes()))
}

/// Creates the error table for a command's error reply, marked as counted.
pub fn error<'h>(heap: Heap<'h>, dialect: Dialect, line: &[u8]) -> Outcome<Value<'h>> {
    let line = with_code(line);
    let reworded = dialect.reworded(&String::from_utf8_lossy(&line), true);
    let mut table = heap.table(0, 0);
    table.set(heap.string(b"err"), heap.string(&reworded.map_or(line, String::into_bytes)))?;
    table.set(heap.string(COUNTED.as_bytes()), Value::Boolean(true))?;
    Ok(table.finish())
}

/// Converts a command's reply.
pub fn reply<'h>(heap: Heap<'h>, reply: &[u8]) -> Outcome<Value<'h>> {
    ReplyReader { heap, rest: reply }.value(0)
}

/// Creates a table with one field.
pub fn wrap<'h>(heap: Heap<'h>, name: &str, value: Value<'h>) -> Outcome<Value<'h>> {
    let mut table = heap.table(0, 1);
    table.set(heap.string(name.as_bytes()), value)?;
    Ok(table.finish())
}

#[cold]
fn malformed() -> Raise {
    Raise::text("the reply of the command cannot be read")
}

/// Parses a decimal integer. An unsigned one above the signed range wraps around.
fn integer(line: &[u8]) -> Option<i64> {
    let digits = line.strip_prefix(b"-").unwrap_or(line);
    let sum = digits.iter().try_fold(0_i64, |sum, digit| {
        digit.is_ascii_digit().then(|| sum.wrapping_mul(10).wrapping_add((digit - b'0').into()))
    })?;
    (!digits.is_empty()).then_some(if digits.len() < line.len() { sum.wrapping_neg() } else { sum })
}

struct ReplyReader<'h, 'a> {
    heap: Heap<'h>,
    rest: &'a [u8],
}

impl<'h, 'a> ReplyReader<'h, 'a> {
    /// Consumes `len` bytes and a line break.
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (bytes, rest) = self.rest.split_at_checked(len)?;
        self.rest = rest.get(2..)?;
        Some(bytes)
    }

    #[allow(clippy::cast_precision_loss, reason = "numbers of Lua are doubles")]
    fn value(&mut self, depth: usize) -> Outcome<Value<'h>> {
        let heap = self.heap;
        let end = self.rest.iter().position(|&byte| byte == b'\r').filter(|_| depth < DEPTH_MAX);
        let Some([kind, line @ ..]) = end.and_then(|end| self.take(end)) else {
            return Err(malformed());
        };
        match kind {
            b'+' => wrap(heap, "ok", heap.string(line)),
            b'-' => wrap(heap, "err", heap.string(line)),
            b'(' => wrap(heap, "big_number", heap.string(line)),
            b',' => {
                let number = str::from_utf8(line).ok().and_then(|text| text.parse().ok());
                wrap(heap, "double", Value::Number(number.ok_or_else(malformed)?))
            }
            b'#' => Ok(Value::Boolean(line == b"t")),
            b'_' => Ok(Value::Nil),
            _ => match (kind, integer(line).ok_or_else(malformed)?) {
                (b':', number) => Ok(Value::Number(number as f64)),
                (b'$' | b'*', ..0) => Ok(Value::Boolean(false)),
                (_, len) => {
                    let len = usize::try_from(len).ok().filter(|len| *len <= self.rest.len());
                    self.contents(*kind, len.ok_or_else(malformed)?, depth + 1)
                }
            },
        }
    }

    /// Converts a reply whose header has announced `len` bytes or elements.
    fn contents(&mut self, kind: u8, len: usize, depth: usize) -> Outcome<Value<'h>> {
        let heap = self.heap;
        match kind {
            b'$' => Ok(heap.string(self.take(len).ok_or_else(malformed)?)),
            b'*' | b'>' => {
                let mut array = heap.table(len, 0);
                for _ in 0..len {
                    array.push(self.value(depth)?)?;
                }
                Ok(array.finish())
            }
            b'%' => wrap(heap, "map", self.keyed(len, depth, false)?),
            b'~' => wrap(heap, "set", self.keyed(len, depth, true)?),
            b'=' => {
                let parts = self.take(len).and_then(|bytes| bytes.split_at_checked(3));
                let Some((format, [_, text @ ..])) = parts else { return Err(malformed()) };
                let mut table = heap.table(0, 2);
                table.set(heap.string(b"format"), heap.string(format))?;
                table.set(heap.string(b"string"), heap.string(text))?;
                wrap(heap, "verbatim_string", table.finish())
            }
            // Attributes are omitted.
            b'|' => self.keyed(len, depth, false).and_then(|_| self.value(depth)),
            _ => Err(malformed()),
        }
    }

    /// Converts keys with their values, or members with `true`.
    fn keyed(&mut self, len: usize, depth: usize, is_set: bool) -> Outcome<Value<'h>> {
        // The table must grow as in Redis, because scripts can observe the order of its fields.
        let mut table = self.heap.table(0, 0);
        for _ in 0..len {
            let key = self.value(depth)?;
            let value = if is_set { Value::Boolean(true) } else { self.value(depth)? };
            if !matches!(key, Value::Nil) {
                table.set(key, value)?;
            }
        }
        Ok(table.finish())
    }
}
