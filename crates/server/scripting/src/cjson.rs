//! The `cjson` library: JSON encoding and decoding.
//!
//! A table whose keys are positive integers is an array, and any other table is an object; an empty table is `{}`. JSON
//! null is the value `cjson.null`. Settings last until the script ends.
//!
//! Source: the manual of Lua CJSON 2.1.0; behavior observed with Redis 8.8.

mod decode;
mod encode;
mod number;

use crate::direct;
use crate::heap::Exit;
use crate::native::{Args, Natives};
use crate::raise::{Outcome, Raise};
use mlua::{Lua, Table, Value};
use std::cell::Cell;
use std::rc::Rc;

/// The maximum nesting depth, regardless of the settings.
const DEPTH_MAX: i64 = 1_000;
/// Selects a setting that is on or off.
type Switch = fn(&mut Settings) -> &mut bool;
/// The functions that read and change such a setting.
const SWITCHES: [(&str, Switch); 2] = [
    ("encode_keep_buffer", |settings| &mut settings.keeps_buffer),
    ("decode_array_with_array_mt", |settings| &mut settings.marks_arrays),
];
/// A table whose metatable has this field is encoded as an array, even if it is empty.
const ARRAY_MARK: &str = "__is_cjson_array";

/// The largest value of an integer setting.
const INTEGER_MAX: i64 = 0x7fff_ffff;

/// How `nan` and the infinities are encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NonFinitePolicy {
    Refused,
    Written,
    Null,
}

/// The settings that scripts can change.
#[derive(Clone, Copy, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent options of the library")]
struct Settings {
    /// Whether an excessively sparse array is encoded as an object instead of raising an error.
    converts_sparse: bool,
    /// The maximum ratio of an array's length to its number of elements; 0 for no limit.
    sparse_ratio: i64,
    /// The length up to which an array is never sparse.
    sparse_safe: i64,
    encode_depth_max: i64,
    decode_depth_max: i64,
    /// The number of significant digits in a number.
    precision: u32,
    encodes_invalid: NonFinitePolicy,
    decodes_invalid: bool,
    keeps_buffer: bool,
    /// Whether decoded arrays get a metatable with [`ARRAY_MARK`].
    marks_arrays: bool,
}

const DEFAULTS: Settings = Settings {
    converts_sparse: false,
    sparse_ratio: 2,
    sparse_safe: 10,
    encode_depth_max: DEPTH_MAX,
    decode_depth_max: DEPTH_MAX,
    precision: 14,
    encodes_invalid: NonFinitePolicy::Refused,
    decodes_invalid: true,
    keeps_buffer: true,
    marks_arrays: false,
};

/// The settings of a `cjson` table, shared by its functions.
#[derive(Clone, Debug)]
pub struct SharedSettings(Rc<Cell<Settings>>);

impl Default for SharedSettings {
    fn default() -> SharedSettings {
        SharedSettings(Rc::new(Cell::new(DEFAULTS)))
    }
}

impl SharedSettings {
    /// Restores the default settings.
    pub fn reset(&self) {
        self.0.set(DEFAULTS);
    }

    fn change(&self, change: impl FnOnce(&mut Settings)) {
        let mut settings = self.0.get();
        change(&mut settings);
        self.0.set(settings);
    }
}

/// Creates a `cjson` table that uses the settings `shared`.
pub fn table(lua: &Lua, natives: &Natives, shared: &SharedSettings) -> mlua::Result<Table> {
    let table = lua.create_table_from([("_NAME", "cjson"), ("_VERSION", "2.1.0")])?;
    table.raw_set("null", Value::NULL)?;
    let settings = shared.clone();
    direct::add(lua, &table, "encode", move |frame| {
        let value = frame.get(1).filter(|_| frame.args().len() == 1).ok_or_else(not_one)?;
        let text = encode::text(frame.heap, &settings.0.get(), value)?;
        Ok(Exit::Return(frame.heap.string(&text)))
    })?;
    let settings = shared.clone();
    direct::add(lua, &table, "decode", move |frame| {
        if frame.args().len() != 1 {
            return Err(not_one());
        }
        decode::value(frame.heap, &settings.0.get(), frame.string(1)?).map(Exit::Return)
    })?;
    let inner = natives.clone();
    natives.add(lua, &table, "new", move |lua, _| {
        Ok(self::table(lua, &inner, &SharedSettings::default())?)
    })?;
    add_settings(lua, natives, &table, shared)?;
    Ok(table)
}

fn not_one() -> Raise {
    Raise::Argument(1, "expected 1 argument".to_owned())
}

/// Adds the functions that return a setting, and change it if they are given an argument.
fn add_settings(
    lua: &Lua,
    natives: &Natives,
    table: &Table,
    shared: &SharedSettings,
) -> mlua::Result<()> {
    let settings = shared.clone();
    natives.add(lua, table, "encode_sparse_array", move |lua, args| {
        at_most(&args, 3)?;
        if let Some(choice) = choice(lua, &args, &["off", "on"])? {
            settings.change(|settings| settings.converts_sparse = choice == 1);
        }
        if let Some(ratio) = integer(lua, &args, 2, 0, INTEGER_MAX)? {
            settings.change(|settings| settings.sparse_ratio = ratio);
        }
        if let Some(safe) = integer(lua, &args, 3, 0, INTEGER_MAX)? {
            settings.change(|settings| settings.sparse_safe = safe);
        }
        let now = settings.0.get();
        Ok((now.converts_sparse, now.sparse_ratio, now.sparse_safe))
    })?;
    let settings = shared.clone();
    natives.add(lua, table, "encode_max_depth", move |lua, args| {
        at_most(&args, 1)?;
        if let Some(depth) = integer(lua, &args, 1, 1, INTEGER_MAX)? {
            settings.change(|settings| settings.encode_depth_max = depth);
        }
        Ok(settings.0.get().encode_depth_max)
    })?;
    let settings = shared.clone();
    natives.add(lua, table, "decode_max_depth", move |lua, args| {
        at_most(&args, 1)?;
        if let Some(depth) = integer(lua, &args, 1, 1, INTEGER_MAX)? {
            settings.change(|settings| settings.decode_depth_max = depth);
        }
        Ok(settings.0.get().decode_depth_max)
    })?;
    let settings = shared.clone();
    natives.add(lua, table, "encode_number_precision", move |lua, args| {
        at_most(&args, 1)?;
        if let Some(digits) = integer(lua, &args, 1, 1, 14)? {
            settings.change(|settings| settings.precision = u32::try_from(digits).unwrap_or(14));
        }
        Ok(settings.0.get().precision)
    })?;
    for (name, switch) in SWITCHES {
        let settings = shared.clone();
        natives.add(lua, table, name, move |lua, args| {
            at_most(&args, 1)?;
            if let Some(choice) = choice(lua, &args, &["off", "on"])? {
                settings.change(|settings| *switch(settings) = choice == 1);
            }
            Ok(*switch(&mut settings.0.get()))
        })?;
    }
    add_non_finite_settings(lua, natives, table, shared)
}

/// Adds the functions that configure the handling of NaN and infinity.
fn add_non_finite_settings(
    lua: &Lua,
    natives: &Natives,
    table: &Table,
    shared: &SharedSettings,
) -> mlua::Result<()> {
    let settings = shared.clone();
    natives.add(lua, table, "decode_invalid_numbers", move |lua, args| {
        at_most(&args, 1)?;
        if let Some(choice) = choice(lua, &args, &["off", "on"])? {
            settings.change(|settings| settings.decodes_invalid = choice == 1);
        }
        Ok(settings.0.get().decodes_invalid)
    })?;
    let settings = shared.clone();
    natives.add(lua, table, "encode_invalid_numbers", move |lua, args| {
        at_most(&args, 1)?;
        let choices = [NonFinitePolicy::Refused, NonFinitePolicy::Written, NonFinitePolicy::Null];
        if let Some(choice) = choice(lua, &args, &["off", "on", "null"])? {
            settings.change(|settings| settings.encodes_invalid = choices[choice]);
        }
        Ok(match settings.0.get().encodes_invalid {
            NonFinitePolicy::Refused => Value::Boolean(false),
            NonFinitePolicy::Written => Value::Boolean(true),
            NonFinitePolicy::Null => Value::String(lua.create_string("null")?),
        })
    })
}

fn at_most(args: &Args, count: usize) -> Outcome<()> {
    if args.len() > count {
        return Err(Raise::Argument(count + 1, "found too many arguments".to_owned()));
    }
    Ok(())
}

/// Returns the index of the first argument in `names`, or `None` if it is nil. A boolean selects one of the first two
/// names.
fn choice(lua: &Lua, args: &Args, names: &[&str]) -> Outcome<Option<usize>> {
    match args.get(1) {
        None | Some(Value::Nil) => Ok(None),
        Some(Value::Boolean(is_on)) => Ok(Some(usize::from(*is_on))),
        Some(_) => {
            let name = args.string(lua, 1)?.to_string_lossy();
            let found = names.iter().position(|known| *known == name);
            let wrong = || Raise::Argument(1, format!("invalid option '{name}'"));
            found.map(Some).ok_or_else(wrong)
        }
    }
}

/// Returns argument `at`, which must be within the bounds, or `None` if it is nil.
fn integer(lua: &Lua, args: &Args, at: usize, least: i64, greatest: i64) -> Outcome<Option<i64>> {
    if matches!(args.get(at), None | Some(Value::Nil)) {
        return Ok(None);
    }
    let number = args.integer(lua, at)?;
    if !(least..=greatest).contains(&number) {
        let text = format!("expected integer between {least} and {greatest}");
        return Err(Raise::Argument(1, text));
    }
    Ok(Some(number))
}
