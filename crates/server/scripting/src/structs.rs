//! The `struct` library: converts between Lua values and C structures in strings.
//!
//! A format is a sequence of options: `b B h H l L T`, `i`n and `I`n are integers, `f d` are floating-point numbers,
//! `x` is a padding byte, `c`n is n bytes, `s` is a NUL-terminated string, and `< > !`n set the byte order and
//! alignment.
//!
//! Source: Roberto Ierusalimschy, "Library for Converting Data to and from C Structs"; behavior observed with Redis
//! 7.0.15.

use crate::allowance::Allowance;
use crate::error_text::c_string;
use crate::native::{Args, Natives, truncate_to_integer};
use crate::raise::{Outcome, Raise};
use mlua::{Lua, MultiValue, Table, Value};

/// The size of the widest integer, in bytes.
const INTEGER_MAX: usize = 32;
/// The alignment for `!` without a number.
const ALIGNMENT: usize = 8;
/// The maximum number of values that one call returns.
pub const RESULTS_MAX: usize = 7_900;

/// Creates the `struct` table.
pub fn table(lua: &Lua, natives: &Natives) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    natives.add(lua, &table, "pack", pack)?;
    natives.add(lua, &table, "unpack", |lua, args| unpack(lua, &args))?;
    natives.add(lua, &table, "size", |lua, args| size(lua, &args))?;
    Ok(table)
}

/// One option of a format, and its size in bytes.
#[derive(Clone, Copy)]
struct Item {
    option: u8,
    size: usize,
}

/// The parser state of a format.
struct Format<'a> {
    rest: &'a [u8],
    is_big_endian: bool,
    alignment: usize,
}

impl<'a> Format<'a> {
    fn new(text: &'a [u8]) -> Format<'a> {
        Format { rest: c_string(text), is_big_endian: cfg!(target_endian = "big"), alignment: 1 }
    }

    /// Returns the next option. Options that only affect later ones are applied by [`Format::control`].
    fn next(&mut self) -> Outcome<Option<Item>> {
        let Some((&option, rest)) = self.rest.split_first() else { return Ok(None) };
        self.rest = rest;
        let size = match option {
            b'B' | b'b' | b'x' => 1,
            b'H' | b'h' => 2,
            b'f' => 4,
            b'L' | b'l' | b'T' | b'd' => 8,
            b'c' => self.number(1)?,
            b'i' | b'I' => {
                let size = self.number(4)?;
                if size > INTEGER_MAX {
                    let text =
                        format!("integral size {size} is larger than limit of {INTEGER_MAX}");
                    return Err(Raise::Text(text));
                }
                size
            }
            _ => 0,
        };
        Ok(Some(Item { option, size }))
    }

    fn number(&mut self, default: usize) -> Outcome<usize> {
        let digits = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (number, rest) = self.rest.split_at(digits);
        self.rest = rest;
        if number.is_empty() {
            return Ok(default);
        }
        let number = std::str::from_utf8(number).ok().and_then(|text| text.parse::<i32>().ok());
        let number = number.ok_or_else(|| Raise::text("integral size overflow"))?;
        Ok(usize::try_from(number).unwrap_or(0))
    }

    /// Returns the number of padding bytes before `item`, which would start at `position`.
    fn padding(&self, position: usize, item: Item) -> usize {
        if item.size == 0 || item.option == b'c' {
            return 0;
        }
        let size = item.size.min(self.alignment);
        size.wrapping_sub(position & (size - 1)) & (size - 1)
    }

    fn control(&mut self, option: u8) -> Outcome<()> {
        match option {
            b' ' => {}
            b'>' => self.is_big_endian = true,
            b'<' => self.is_big_endian = false,
            b'!' => {
                let alignment = self.number(ALIGNMENT)?;
                if !alignment.is_power_of_two() {
                    return Err(Raise::Text(format!("alignment {alignment} is not a power of 2")));
                }
                self.alignment = alignment;
            }
            _ => {
                let text = format!("invalid format option '{}'", char::from(option));
                return Err(Raise::Argument(1, text));
            }
        }
        Ok(())
    }

    /// Appends the little-endian `bytes` in the selected byte order.
    fn put(&self, out: &mut Vec<u8>, bytes: &[u8]) {
        if self.is_big_endian { out.extend(bytes.iter().rev()) } else { out.extend(bytes) }
    }

    /// Reads up to 8 bytes as an integer.
    fn integer(&self, bytes: &[u8]) -> u64 {
        let add = |sum: u64, byte: &u8| sum << 8 | u64::from(*byte);
        if self.is_big_endian { bytes.iter().fold(0, add) } else { bytes.iter().rev().fold(0, add) }
    }
}

fn pack(lua: &Lua, mut args: Args) -> Outcome<Value> {
    let format = args.string(lua, 1)?;
    // Redis reports the first missing argument as nil.
    args.0.push(Value::Nil);
    let format = format.as_bytes();
    let mut format = Format::new(&format);
    let mut out = Vec::new();
    let mut at = 2;
    let mut allowance = Allowance::new(usize::MAX);
    while let Some(item) = format.next()? {
        allowance.check(&out, 0)?;
        out.resize(out.len() + format.padding(out.len(), item), 0);
        match item.option {
            b'b' | b'B' | b'h' | b'H' | b'l' | b'L' | b'T' | b'i' | b'I' => {
                let mut bytes = [0; INTEGER_MAX];
                bytes[..8].copy_from_slice(&integer(args.number(lua, at)?).to_le_bytes());
                format.put(&mut out, &bytes[..item.size]);
            }
            b'x' => out.push(0),
            #[allow(
                clippy::cast_possible_truncation,
                reason = "the option specifies single precision"
            )]
            b'f' => format.put(&mut out, &(args.number(lua, at)? as f32).to_le_bytes()),
            b'd' => format.put(&mut out, &args.number(lua, at)?.to_le_bytes()),
            b'c' | b's' => {
                let text = args.string(lua, at)?;
                let text = text.as_bytes();
                let size = if item.size == 0 { text.len() } else { item.size };
                let short = || Raise::Argument(at + 1, "string too short".to_owned());
                let text = text.get(..size).ok_or_else(short)?;
                allowance.check(&out, size)?;
                out.extend_from_slice(text);
                if item.option == b's' {
                    out.push(0);
                }
            }
            option => {
                format.control(option)?;
                continue;
            }
        }
        at += usize::from(item.option != b'x');
    }
    Ok(Value::String(lua.create_string(out)?))
}

/// Converts a number like a C cast to `unsigned long`, through the signed type if it is negative.
#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the ranges are checked"
)]
fn integer(number: f64) -> u64 {
    if number < 0.0 || number.is_nan() {
        truncate_to_integer(number).cast_unsigned()
    } else {
        number as u64
    }
}

fn unpack(lua: &Lua, args: &Args) -> Outcome<MultiValue> {
    let format = args.string(lua, 1)?;
    let data = args.string(lua, 2)?;
    let format = format.as_bytes();
    let data = data.as_bytes();
    let first = args.integer_or(lua, 3, 1)?;
    if first == 0 {
        return Err(Raise::Argument(3, "offset must be 1 or greater".to_owned()));
    }
    let short = || Raise::Argument(2, "data string too short".to_owned());
    let mut position = usize::try_from(first - 1).map_err(|_| short())?;
    let mut format = Format::new(&format);
    let mut results: Vec<Value> = Vec::new();
    while let Some(item) = format.next()? {
        position = position.saturating_add(format.padding(position, item));
        let rest = data.get(position..).ok_or_else(short)?;
        let bytes = rest.get(..item.size).ok_or_else(short)?;
        if results.len() >= RESULTS_MAX {
            return Err(Raise::text("stack overflow (too many results)"));
        }
        let mut size = item.size;
        match item.option {
            b'b' | b'B' | b'h' | b'H' | b'l' | b'L' | b'T' | b'i' | b'I' => {
                results.push(Value::Number(number(format.integer(bytes), item)));
            }
            b'x' => {}
            #[allow(clippy::cast_possible_truncation, reason = "the option has four bytes")]
            b'f' => {
                let number = f32::from_bits(format.integer(bytes) as u32);
                results.push(Value::Number(f64::from(number)));
            }
            b'd' => results.push(Value::Number(f64::from_bits(format.integer(bytes)))),
            b'c' => {
                if size == 0 {
                    let last = results.pop().map_or(Ok(None), |value| lua.coerce_number(value))?;
                    let last =
                        last.ok_or_else(|| Raise::text("format 'c0' needs a previous size"))?;
                    size = usize::try_from(truncate_to_integer(last)).map_err(|_| short())?;
                }
                let text = rest.get(..size).ok_or_else(short)?;
                results.push(Value::String(lua.create_string(text)?));
            }
            b's' => {
                let end = rest.iter().position(|&byte| byte == 0);
                let end = end.ok_or_else(|| Raise::text("unfinished string in data"))?;
                results.push(Value::String(lua.create_string(&rest[..end])?));
                size = end + 1;
            }
            option => format.control(option)?,
        }
        position += size;
    }
    results.push(Value::Integer(i64::try_from(position + 1).unwrap_or(i64::MAX)));
    Ok(results.into_iter().collect())
}

/// Converts the integer of `item`, which is signed if the option is lowercase.
#[allow(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    reason = "at most 32 bytes, as a double"
)]
fn number(bits: u64, item: Item) -> f64 {
    if item.option.is_ascii_uppercase() {
        return bits as f64;
    }
    let sign = u64::MAX.wrapping_shl((item.size as u32).wrapping_mul(8).wrapping_sub(1));
    let bits = if bits & sign == 0 { bits } else { bits | sign };
    bits.cast_signed() as f64
}

fn size(lua: &Lua, args: &Args) -> Outcome<usize> {
    let format = args.string(lua, 1)?;
    let format = format.as_bytes();
    let mut format = Format::new(&format);
    let mut position = 0_usize;
    while let Some(item) = format.next()? {
        position = position.saturating_add(format.padding(position, item));
        match (item.option, item.size) {
            (b's', _) => {
                return Err(Raise::Argument(1, "option 's' has no fixed size".to_owned()));
            }
            (b'c', 0) => {
                return Err(Raise::Argument(1, "option 'c0' has no fixed size".to_owned()));
            }
            (option, _) if !option.is_ascii_alphanumeric() => format.control(option)?,
            _ => {}
        }
        position = position.saturating_add(item.size);
    }
    Ok(position)
}
