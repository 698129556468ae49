//! Formats Lua values and command replies for the debugger.

use mlua::{Function, Lua, Table, Value};
use resp::inline::quote;

/// The maximum nesting depth that is shown.
const DEPTH_MAX: usize = 10;
/// Output stops after this many bytes, because a small table may reference another one many times.
const BYTES_MAX: usize = 1 << 20;

/// Appends a Lua value.
pub fn value(lua: &Lua, value: &Value, out: &mut Vec<u8>) -> mlua::Result<()> {
    nested(lua, value, out, 0)
}

fn nested(lua: &Lua, value: &Value, out: &mut Vec<u8>, depth: usize) -> mlua::Result<()> {
    let kind = match value {
        _ if depth == DEPTH_MAX => {
            out.extend_from_slice(b"<max recursion level reached! Nested table?>");
            return Ok(());
        }
        Value::Table(fields) => return table(lua, fields, out, depth + 1),
        Value::String(text) => {
            quote(out, &text.as_bytes());
            return Ok(());
        }
        Value::Nil => {
            out.extend_from_slice(b"nil");
            return Ok(());
        }
        Value::Boolean(holds) => {
            out.extend_from_slice(if *holds { b"true" } else { b"false" });
            return Ok(());
        }
        Value::Integer(_) | Value::Number(_) => {
            let format: Function = lua.globals().raw_get::<Table>("string")?.raw_get("format")?;
            let text: mlua::LuaString = format.call(("%g", value))?;
            out.extend_from_slice(&text.as_bytes());
            return Ok(());
        }
        Value::Function(_) => "function",
        Value::Thread(_) => "thread",
        Value::LightUserData(_) => "light-userdata",
        _ => "userdata",
    };
    out.extend_from_slice(format!("\"{kind}@{:p}\"", value.to_pointer()).as_bytes());
    Ok(())
}

/// Appends a table. Keys are omitted if they count up from 1.
fn table(lua: &Lua, fields: &Table, out: &mut Vec<u8>, depth: usize) -> mlua::Result<()> {
    let mut is_array = true;
    for (at, pair) in (1..).zip(fields.pairs::<Value, Value>()) {
        is_array &= pair?.0 == Value::Integer(at);
    }
    out.push(b'{');
    let start = out.len();
    for pair in fields.pairs::<Value, Value>() {
        if out.len() > BYTES_MAX {
            break;
        }
        if out.len() > start {
            out.extend_from_slice(b"; ");
        }
        let (key, value) = pair?;
        if !is_array {
            out.push(b'[');
            nested(lua, &key, out, depth)?;
            out.extend_from_slice(b"]=");
        }
        nested(lua, &value, out, depth)?;
    }
    out.push(b'}');
    Ok(())
}

/// Appends the reply of a command.
pub fn reply(bytes: &[u8], out: &mut Vec<u8>) {
    match resp::decode(bytes) {
        Ok(Some((resp::Value::Null, _))) if bytes.starts_with(b"_") => {
            out.extend_from_slice(b"(null)");
        }
        Ok(Some((value, _))) => reply_value(&value, out),
        _ => quote(out, bytes),
    }
}

fn reply_value(value: &resp::Value, out: &mut Vec<u8>) {
    use resp::Value::{
        Array, Attributed, BigNumber, Boolean, Bulk, Double, Error, Integer, Map, Null, Push, Set,
        Simple, Verbatim,
    };
    match value {
        Simple(text) => quote(out, &[b"+", &text[..]].concat()),
        Error(text) => quote(out, &[b"-", &text[..]].concat()),
        Integer(number) => out.extend_from_slice(number.to_string().as_bytes()),
        Bulk(text) | Verbatim { text, .. } => quote(out, text),
        Null => out.extend_from_slice(b"NULL"),
        Boolean(holds) => out.extend_from_slice(if *holds { b"#true" } else { b"#false" }),
        Double { text, .. } => out.extend_from_slice(format!("(double) {text}").as_bytes()),
        BigNumber(digits) => out.extend_from_slice(digits.as_bytes()),
        Attributed { value, .. } => reply_value(value, out),
        Array(elements) | Push(elements) => listed(elements, "[", "]", out),
        Set(members) => listed(members, "~(", ")", out),
        Map(pairs) => {
            out.push(b'{');
            for (at, (key, value)) in pairs.iter().enumerate() {
                out.extend_from_slice(if at == 0 { b"" } else { b"," });
                reply_value(key, out);
                out.extend_from_slice(b" => ");
                reply_value(value, out);
            }
            out.push(b'}');
        }
    }
}

fn listed(elements: &[resp::Value], open: &str, close: &str, out: &mut Vec<u8>) {
    out.extend_from_slice(open.as_bytes());
    for (at, element) in elements.iter().enumerate() {
        out.extend_from_slice(if at == 0 { b"" } else { b"," });
        reply_value(element, out);
    }
    out.extend_from_slice(close.as_bytes());
}
