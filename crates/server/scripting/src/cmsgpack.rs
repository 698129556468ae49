//! The `cmsgpack` library: `MessagePack` encoding and decoding.
//!
//! A table whose keys are 1 to n is an array, and any other table is a map. Binary data, extensions and timestamps,
//! which were added to the format later, are not supported.
//!
//! Source: the `MessagePack` specification; behavior observed with Redis 7.0.15.

use crate::allowance::Allowance;
use crate::direct::{self, new_table};
use crate::heap::{ELEMENT_BYTES, Exit, FIELD_BYTES, Frame, Heap, Table, Value};
use crate::native::truncate_to_integer;
use crate::raise::{Outcome, Raise};
use crate::structs::RESULTS_MAX;
use mlua::Lua;

/// The maximum nesting depth when encoding. Deeper tables become nil, so cyclic tables are allowed.
const PACK_DEPTH_MAX: usize = 16;
/// The maximum nesting depth when decoding.
const UNPACK_DEPTH_MAX: usize = 1_000;

/// The initial capacity of the output, which fits most values.
const INITIAL_BYTES: usize = 256;

/// Creates the `cmsgpack` table.
pub fn table(lua: &Lua) -> mlua::Result<mlua::Table> {
    let table = lua.create_table_from([
        ("_NAME", "cmsgpack"),
        ("_VERSION", "lua-cmsgpack 0.4.0"),
        ("_COPYRIGHT", "Copyright (C) 2012, Salvatore Sanfilippo"),
        ("_DESCRIPTION", "MessagePack C implementation for Lua"),
    ])?;
    direct::add(lua, &table, "pack", pack)?;
    direct::add(lua, &table, "unpack", |frame| unpack(frame, 0, 0))?;
    direct::add(lua, &table, "unpack_one", |frame| {
        let offset = frame.integer_or(2, 0)?;
        unpack(frame, 1, offset)
    })?;
    direct::add(lua, &table, "unpack_limit", |frame| {
        let limit = frame.integer(2)?;
        let offset = frame.integer_or(3, 0)?;
        unpack(frame, limit, offset)
    })?;
    Ok(table)
}

fn pack<'h>(frame: &Frame<'h>) -> Outcome<Exit<'h>> {
    if frame.args().len() == 0 {
        return Err(Raise::Argument(0, "MessagePack pack needs input.".to_owned()));
    }
    let mut packer = Packer {
        allowance: Allowance::new(frame.heap.bytes_max()),
        out: Vec::with_capacity(INITIAL_BYTES),
    };
    for value in frame.args() {
        packer.value(value, 0)?;
    }
    Ok(Exit::Return(frame.heap.string(&packer.out)))
}

struct Packer {
    allowance: Allowance,
    out: Vec<u8>,
}

impl Packer {
    #[allow(
        clippy::cast_precision_loss,
        clippy::float_cmp,
        reason = "an integer only if it is exactly one"
    )]
    fn value(&mut self, value: Value<'_>, depth: usize) -> Outcome<()> {
        self.allowance.check(&self.out, 0)?;
        let out = &mut self.out;
        match value {
            Value::String(text) => {
                let text = text.bytes();
                self.allowance.check(out, text.len())?;
                head(out, text.len(), 0xa0, 32, Some(0xd9), 0xda, 0xdb);
                out.extend_from_slice(text);
            }
            Value::Boolean(holds) => out.push(if holds { 0xc3 } else { 0xc2 }),
            Value::Number(number) if truncate_to_integer(number) as f64 == number => {
                write_integer(out, truncate_to_integer(number));
            }
            Value::Number(number) => write_double(out, number),
            Value::Table(table) if depth < PACK_DEPTH_MAX => self.table(table, depth + 1)?,
            _ => out.push(0xc0),
        }
        Ok(())
    }

    fn table(&mut self, table: Table<'_>, depth: usize) -> Outcome<()> {
        direct::step()?;
        let mut len = 0;
        let mut largest = Some(0);
        for [key, _] in table.pairs() {
            len += 1;
            largest = match key.as_integer() {
                Some(key @ 1..=0x7fff_ffff) => largest.map(|largest| key.max(largest)),
                _ => None,
            };
        }
        if largest.and_then(|largest| usize::try_from(largest).ok()) == Some(len) {
            head(&mut self.out, len, 0x90, 16, None, 0xdc, 0xdd);
            for at in 1..=len {
                self.value(table.element(at), depth)?;
            }
        } else {
            head(&mut self.out, len, 0x80, 16, None, 0xde, 0xdf);
            for [key, value] in table.pairs() {
                self.value(key, depth)?;
                self.value(value, depth)?;
            }
        }
        Ok(())
    }
}

/// Writes the header of a string, array or map. A length below `short_limit` is part of the type byte `short`; otherwise
/// the type byte gives the width of the length that follows.
#[allow(clippy::cast_possible_truncation, reason = "the ranges are checked")]
fn head(
    out: &mut Vec<u8>,
    len: usize,
    short: u8,
    short_limit: usize,
    one: Option<u8>,
    two: u8,
    four: u8,
) {
    match (len, one) {
        (..) if len < short_limit => out.push(short | len as u8),
        (0..=0xff, Some(one)) => out.extend([one, len as u8]),
        (0..=0xffff, _) => {
            out.push(two);
            out.extend((len as u16).to_be_bytes());
        }
        _ => {
            out.push(four);
            out.extend((len as u32).to_be_bytes());
        }
    }
}

fn write_integer(out: &mut Vec<u8>, number: i64) {
    let bytes = number.to_be_bytes();
    let (kind, width) = match number {
        -32..=127 => return out.push(bytes[7]),
        128..=0xff => (0xcc, 1),
        0x100..=0xffff => (0xcd, 2),
        0x1_0000..=0xffff_ffff => (0xce, 4),
        0x1_0000_0000.. => (0xcf, 8),
        -0x80..=-33 => (0xd0, 1),
        -0x8000..=-0x81 => (0xd1, 2),
        -0x8000_0000..=-0x8001 => (0xd2, 4),
        _ => (0xd3, 8),
    };
    out.push(kind);
    out.extend_from_slice(&bytes[8 - width..]);
}

#[allow(
    clippy::cast_possible_truncation,
    clippy::float_cmp,
    reason = "shorter only if nothing is lost"
)]
fn write_double(out: &mut Vec<u8>, number: f64) {
    let short = number as f32;
    if f64::from(short) == number {
        out.push(0xca);
        out.extend(short.to_be_bytes());
    } else {
        out.push(0xcb);
        out.extend(number.to_be_bytes());
    }
}

/// Decodes up to `limit` values from `offset`, and returns the next offset (-1 at the end) followed by the values. If
/// both are 0, returns all values and no offset.
#[allow(clippy::cast_precision_loss, reason = "numbers of Lua are doubles")]
fn unpack<'h>(frame: &Frame<'h>, limit: i64, offset: i64) -> Outcome<Exit<'h>> {
    let data = frame.string(1)?;
    let len = data.len();
    let (Ok(start), Ok(count)) = (usize::try_from(offset), usize::try_from(limit)) else {
        return Err(Raise::Text(format!(
            "Invalid request to unpack with offset of {offset} and limit of {len}."
        )));
    };
    let Some(rest) = data.get(start..) else {
        return Err(Raise::Text(format!("Start offset {offset} greater than input length {len}.")));
    };
    let takes_all = start == 0 && count == 0;
    let mut reader = Reader { heap: frame.heap, rest };
    let mut values = Vec::new();
    while !reader.rest.is_empty() && (takes_all || values.len() < count) {
        if values.len() >= RESULTS_MAX {
            return Err(too_many());
        }
        values.push(reader.value(0)?);
    }
    if !takes_all {
        let left = reader.rest.len();
        frame.push(Value::Number(if left == 0 { -1.0 } else { (len - left) as f64 }));
    }
    for value in values {
        frame.push(value);
    }
    Ok(Exit::Done)
}

fn too_many() -> Raise {
    Raise::text(
        "stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)",
    )
}

struct Reader<'a> {
    heap: Heap<'a>,
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    #[allow(clippy::cast_precision_loss, reason = "numbers of Lua are doubles")]
    fn value(&mut self, depth: usize) -> Outcome<Value<'a>> {
        if depth > UNPACK_DEPTH_MAX {
            return Err(too_many());
        }
        let kind = self.take(1)?[0];
        let integer = |number: i64| Ok(Value::Number(number as f64));
        match kind {
            0x00..=0x7f => integer(i64::from(kind)),
            0x80..=0x8f => self.map(u64::from(kind & 15), depth),
            0x90..=0x9f => self.array(u64::from(kind & 15), depth),
            0xa0..=0xbf => self.text(u64::from(kind & 31)),
            0xc0 => Ok(Value::Nil),
            0xc2 | 0xc3 => Ok(Value::Boolean(kind == 0xc3)),
            0xca => Ok(Value::Number(f64::from(f32::from_be_bytes(self.bytes()?)))),
            0xcb => Ok(Value::Number(f64::from_be_bytes(self.bytes()?))),
            0xcc..=0xce => integer(self.number(1 << (kind - 0xcc))?.cast_signed()),
            0xd0 => integer(i64::from(i8::from_be_bytes(self.bytes()?))),
            0xd1 => integer(i64::from(i16::from_be_bytes(self.bytes()?))),
            0xd2 => integer(i64::from(i32::from_be_bytes(self.bytes()?))),
            0xcf | 0xd3 => integer(i64::from_be_bytes(self.bytes()?)),
            0xd9..=0xdb => {
                let len = self.number(1 << (kind - 0xd9))?;
                self.text(len)
            }
            0xdc | 0xdd => {
                let len = self.number(2 << (kind - 0xdc))?;
                self.array(len, depth)
            }
            0xde | 0xdf => {
                let len = self.number(2 << (kind - 0xde))?;
                self.map(len, depth)
            }
            0xe0..=0xff => integer(i64::from(kind.cast_signed())),
            0xc1 | 0xc4..=0xc9 | 0xd4..=0xd8 => Err(Raise::text("Bad data format in input.")),
        }
    }

    fn take(&mut self, len: usize) -> Outcome<&'a [u8]> {
        let (bytes, rest) = self
            .rest
            .split_at_checked(len)
            .ok_or_else(|| Raise::text("Missing bytes in input."))?;
        self.rest = rest;
        Ok(bytes)
    }

    fn bytes<const N: usize>(&mut self) -> Outcome<[u8; N]> {
        let mut bytes = [0; N];
        bytes.copy_from_slice(self.take(N)?);
        Ok(bytes)
    }

    fn number(&mut self, width: usize) -> Outcome<u64> {
        Ok(self.take(width)?.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte)))
    }

    fn text(&mut self, len: u64) -> Outcome<Value<'a>> {
        let bytes = self.take(usize::try_from(len).unwrap_or(usize::MAX))?;
        self.heap.reserve(bytes.len())?;
        Ok(self.heap.string(bytes))
    }

    fn array(&mut self, len: u64, depth: usize) -> Outcome<Value<'a>> {
        let mut table = new_table(self.heap)?;
        for _ in 0..len {
            table.reserve(ELEMENT_BYTES)?;
            table.push(self.value(depth + 1)?)?;
        }
        Ok(table.finish())
    }

    fn map(&mut self, len: u64, depth: usize) -> Outcome<Value<'a>> {
        let mut table = new_table(self.heap)?;
        for _ in 0..len {
            table.reserve(FIELD_BYTES)?;
            table.set(self.value(depth + 1)?, self.value(depth + 1)?)?;
        }
        Ok(table.finish())
    }
}
