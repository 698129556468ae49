//! `redoubt check-rdb FILE`: reads a snapshot to its end. It may be compressed.

use super::bar::{Bar, Lines};
use base::Millis;
use engine::image::{self, BadValue, Built, Limits};
use rdb::{Item, LoadError, LoadedValue, Loader};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Read, Write};

/// Bytes that are read at once.
pub(super) const READ_BYTES: usize = 256 << 10;

/// What stands behind a snapshot.
pub(super) type Rest<'r> = io::Chain<io::Cursor<Vec<u8>>, Box<dyn Read + 'r>>;

/// What is said of a snapshot that is whole but for some values.
const LOSSY: &str = "It can be loaded, but without the lost keys named above";

/// What was found in a snapshot.
#[derive(Default)]
struct Found {
    keys: u64,
    expires: u64,
    expired: u64,
    /// Keys that would be lost when this is loaded.
    lost: u64,
    /// Keys that would be mended.
    mended: u64,
    /// Keys with opaque values, by type name.
    opaque: BTreeMap<String, u64>,
}

impl Found {
    fn count(&mut self, expire_at: Option<Millis>, now: Millis) {
        self.keys += 1;
        self.expires += u64::from(expire_at.is_some());
        self.expired += u64::from(expire_at.is_some_and(|at| at <= now));
    }

    fn summarize(&self, out: &mut dyn Write) -> io::Result<()> {
        let Found { keys, expires, expired, lost, mended, opaque } = self;
        writeln!(out, "[info] {keys} keys read\n[info] {expires} expires")?;
        writeln!(out, "[info] {expired} already expired")?;
        if lost + mended > 0 {
            writeln!(out, "[info] {lost} keys lost, {mended} mended")?;
        }
        for (name, count) in opaque {
            writeln!(
                out,
                "[info] {count} keys of type {name} are opaque: Redoubt retains them, but has no \
                 commands for them"
            )?;
        }
        Ok(())
    }
}

/// The program, called as `program`. Gives the exit code.
pub fn main(program: &str, words: &[String], out: &mut dyn Write, bar: &Bar) -> i32 {
    let code = run(program, words, &mut Lines { out, bar: bar.clone() }, bar);
    // Nobody can be told that standard output is closed.
    code.unwrap_or(1)
}

fn run(program: &str, words: &[String], out: &mut dyn Write, bar: &Bar) -> io::Result<i32> {
    let [name] = words else {
        writeln!(out, "Usage: {program} <rdb-file-name>")?;
        return Ok(1);
    };
    if matches!(name.as_str(), "-v" | "--version") {
        writeln!(out, "{program} {}", env!("CARGO_PKG_VERSION"))?;
        return Ok(0);
    }
    match File::open(name) {
        Ok(file) => {
            let input = BufReader::with_capacity(READ_BYTES, bar.watch(name, file));
            match rdb::decompressed(input) {
                Ok(input) => Ok(i32::from(check(name, input, out)?.is_none())),
                Err(error) => cannot("read", name, &error, out),
            }
        }
        Err(error) => cannot("open", name, &error, out),
    }
}

fn cannot(what: &str, name: &str, error: &io::Error, out: &mut dyn Write) -> io::Result<i32> {
    writeln!(out, "Cannot {what} RDB file {name}: {error}")?;
    Ok(1)
}

/// Reads the snapshot at the beginning of `input`, printing what it says. Gives what stands behind it,
/// and where that begins; `None` if it is damaged.
///
/// # Errors
/// When `out` cannot be written to.
pub(super) fn check<'r>(
    name: &str,
    input: impl Read + 'r,
    out: &mut dyn Write,
) -> io::Result<Option<(Rest<'r>, u64)>> {
    writeln!(out, "[offset 0] Checking RDB file {name}")?;
    let mut loader = Loader::new(input).keep_modules(true);
    let (mut found, now) = (Found::default(), base::clock::unix());
    let limits = Limits::default();
    let damage = loop {
        match loader.next_item() {
            Ok(Some(Item::Key(key))) => {
                found.count(key.attributes.expire_at, now);
                if let LoadedValue::Opaque(value) = &key.value {
                    *found.opaque.entry(value.type_name()).or_default() += 1;
                }
                let name = key.key.escape_ascii();
                let finding = match image::entry(&key.key, key.value, None, &limits) {
                    Ok(Built { mended: None, .. }) => continue,
                    Ok(Built { mended: Some(mended), .. }) => {
                        found.mended += 1;
                        format!("has {mended}")
                    }
                    Err(BadValue::Empty) => "is empty, and is left out".to_owned(),
                    Err(error) => {
                        found.lost += 1;
                        format!("is lost: {error}")
                    }
                };
                writeln!(out, "[offset {}] Key '{name}' {finding}", loader.offset())?;
            }
            Ok(Some(item)) => say(&item, loader.offset(), out)?,
            Ok(None) => break None,
            Err(error) => break Some(text_of(&error)),
        }
    };
    let offset = loader.offset();
    let is_lossy = damage.is_none() && found.lost > 0;
    let damage = if is_lossy { Some(LOSSY.to_owned()) } else { damage };
    match &damage {
        None => {
            let sum = if loader.has_checksum() {
                "Checksum OK"
            } else {
                "RDB file was saved with checksum disabled: no check performed."
            };
            writeln!(out, "[offset {offset}] {sum}")?;
            writeln!(out, "[offset {offset}] \\o/ RDB looks OK! \\o/")?;
        }
        Some(text) => {
            writeln!(out, "--- RDB ERROR DETECTED ---")?;
            writeln!(out, "[offset {offset}] {text}")?;
        }
    }
    found.summarize(out)?;
    if damage.is_some() {
        return Ok(None);
    }
    let (input, unread) = loader.into_rest();
    let begin = offset;
    Ok(Some((io::Cursor::new(unread).chain(input), begin)))
}

fn text_of(error: &LoadError) -> String {
    match error {
        LoadError::UnexpectedEnd { .. } => "Unexpected EOF reading RDB file".to_owned(),
        other => other.to_string(),
    }
}

fn say(item: &Item, offset: u64, out: &mut dyn Write) -> io::Result<()> {
    match item {
        Item::Aux { key, value } => {
            let (key, value) = (String::from_utf8_lossy(key), String::from_utf8_lossy(value));
            writeln!(out, "[offset {offset}] AUX FIELD {key} = '{value}'")
        }
        Item::SelectDb(db) => writeln!(out, "[offset {offset}] Selecting DB ID {db}"),
        Item::ModuleData(data) => {
            writeln!(out, "[offset {offset}] MODULE AUX for: {}", data.module)
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(bytes: &[u8]) -> (bool, String) {
        let mut out = Vec::new();
        let whole = check("x.rdb", bytes, &mut out).unwrap().is_some();
        (whole, String::from_utf8(out).unwrap())
    }

    #[test]
    fn a_snapshot_is_whole_or_not() {
        // Version 9, database 0 with a = 1, and its checksum left out.
        let whole = b"REDIS0009\xfe\x00\x00\x01a\x011\xff\0\0\0\0\0\0\0\0";
        let (is_whole, text) = checked(whole);
        assert!(is_whole, "{text}");
        assert!(
            text.contains("Selecting DB ID 0") && text.contains("[info] 1 keys read"),
            "{text}"
        );
        assert!(text.contains("\\o/ RDB looks OK! \\o/"), "{text}");
        let unchecked = "RDB file was saved with checksum disabled: no check performed.";
        assert!(text.contains(unchecked) && !text.contains("Checksum OK"), "{text}");
        let (is_whole, text) = checked(&whole[..16]);
        assert!(!is_whole && text.contains("Unexpected EOF reading RDB file"), "{text}");
    }

    #[test]
    fn odd_values_are_named() {
        let twice = b"REDIS0009\xfe\x00\x02\x01s\x02\x01a\x01a\xff\0\0\0\0\0\0\0\0";
        let (is_whole, text) = checked(twice);
        assert!(is_whole && text.contains("Key 's' has duplicate elements"), "{text}");
        assert!(text.contains("[info] 0 keys lost, 1 mended"), "{text}");
        let odd = b"REDIS0010\xfe\x00\x10\x01h\x03odd\x00\x01k\x01v\xff\0\0\0\0\0\0\0\0";
        let (is_whole, text) = checked(odd);
        assert!(!is_whole && text.contains("--- RDB ERROR DETECTED ---"), "{text}");
        assert!(text.contains("Key 'h' is lost: listpack integrity check failed"), "{text}");
        assert!(text.contains("[info] 2 keys read"), "{text}");
    }

    #[test]
    fn without_a_file_it_tells_how_it_is_called() {
        let mut out = Vec::new();
        assert_eq!(main("redis-check-rdb", &[], &mut out, &Bar::default()), 1);
        assert!(out.starts_with(b"Usage: redis-check-rdb <"));
    }
}
