//! The `bit` library: 32-bit operations with signed results.
//!
//! Source: "Lua `BitOp`", API functions; behavior observed with Redis 7.0.15.

use crate::native::{Args, Natives, Outcome};
use mlua::{Lua, Table, Value};

/// A binary operation.
type Pair = fn(u32, u32) -> u32;
/// A unary operation.
type Change = fn(u32) -> u32;

/// Creates the `bit` table.
pub fn table(lua: &Lua, natives: &Natives) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    let folds: [(&str, Pair); 3] =
        [("band", |a, b| a & b), ("bor", |a, b| a | b), ("bxor", |a, b| a ^ b)];
    for (name, fold) in folds {
        natives.add(lua, &table, name, move |lua, args| {
            let first = bits(lua, &args, 1)?;
            let mut rest = 2..=args.len();
            rest.try_fold(first, |sum, at| Ok(fold(sum, bits(lua, &args, at)?))).map(signed)
        })?;
    }
    let shifts: [(&str, Pair); 5] = [
        ("lshift", |bits, by| bits << by),
        ("rshift", |bits, by| bits >> by),
        ("arshift", |bits, by| (bits.cast_signed() >> by).cast_unsigned()),
        ("rol", u32::rotate_left),
        ("ror", u32::rotate_right),
    ];
    for (name, shift) in shifts {
        natives.add(lua, &table, name, move |lua, args| {
            Ok(signed(shift(bits(lua, &args, 1)?, bits(lua, &args, 2)? & 31)))
        })?;
    }
    let changes: [(&str, Change); 3] =
        [("tobit", |bits| bits), ("bnot", |bits| !bits), ("bswap", u32::swap_bytes)];
    for (name, change) in changes {
        natives
            .add(lua, &table, name, move |lua, args| Ok(signed(change(bits(lua, &args, 1)?))))?;
    }
    natives.add(lua, &table, "tohex", |lua, args| {
        let number = bits(lua, &args, 1)?;
        let digits = if args.len() < 2 { 8 } else { bits(lua, &args, 2)?.cast_signed() };
        let text = if digits < 0 { format!("{number:08X}") } else { format!("{number:08x}") };
        let count = digits.unsigned_abs().min(8) as usize;
        Ok(text[8 - count..].to_owned())
    })?;
    Ok(table)
}

fn signed(bits: u32) -> i32 {
    bits.cast_signed()
}

/// Returns the low 32 bits of an argument, after rounding it to the nearest integer.
#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "only the low bits are needed"
)]
fn bits(lua: &Lua, args: &Args, at: usize) -> Outcome<u32> {
    // After adding this constant, the last bit of the mantissa has the value 1.
    const SHIFT: f64 = 6_755_399_441_055_744.0;
    match args.get(at) {
        Some(Value::Integer(number)) if number.unsigned_abs() < 1 << 51 => Ok(*number as u32),
        _ => Ok((args.number(lua, at)? + SHIFT).to_bits() as u32),
    }
}
