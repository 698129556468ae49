//! `redoubt check-rdb FILE`: verifies an RDB file, which may be compressed.

use super::bar::{Bar, ClearingWriter};
use super::keys::{self, Decryption};
use base::Millis;
use engine::data::image::{self, BadValue, Limits, LoadedEntry};
use rdb::{Item, LoadError, LoadedValue, Loader, ModulePolicy};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::path::Path;

/// The size of the read buffer.
pub(super) const READ_BYTES: usize = 256 << 10;

/// The input that follows a snapshot.
pub(super) type Rest<'r> = io::Chain<io::Cursor<Vec<u8>>, Box<dyn Read + 'r>>;

/// The error for a snapshot that is valid except for some values.
const LOSSY: &str = "The file can be loaded, but without the lost keys listed above";

/// Key statistics of a snapshot.
#[derive(Default)]
struct KeyStats {
    keys: u64,
    expires: u64,
    expired: u64,
    /// The number of keys that a load would drop.
    lost: u64,
    /// The number of keys that a load would repair.
    repaired: u64,
    /// The number of keys with opaque values, by type name.
    opaque: BTreeMap<String, u64>,
}

impl KeyStats {
    fn count(&mut self, expire_at: Option<Millis>, now: Millis) {
        self.keys += 1;
        self.expires += u64::from(expire_at.is_some());
        self.expired += u64::from(expire_at.is_some_and(|at| at <= now));
    }

    fn summarize(&self, out: &mut dyn Write) -> io::Result<()> {
        let KeyStats { keys, expires, expired, lost, repaired, opaque } = self;
        writeln!(out, "[info] {keys} keys read\n[info] {expires} expires")?;
        writeln!(out, "[info] {expired} already expired")?;
        if lost + repaired > 0 {
            writeln!(out, "[info] {lost} keys lost, {repaired} repaired")?;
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

/// Runs the check under the name `program` and returns the exit code. Values of the types in `modules` are decoded.
pub fn main(
    program: &str,
    args: &[String],
    modules: ModulePolicy,
    out: &mut dyn Write,
    bar: &Bar,
) -> i32 {
    let code = run(program, args, modules, &mut ClearingWriter { out, bar: bar.clone() }, bar);
    // There is nowhere to report that standard output is closed.
    code.unwrap_or(1)
}

fn run(
    program: &str,
    args: &[String],
    modules: ModulePolicy,
    out: &mut dyn Write,
    bar: &Bar,
) -> io::Result<i32> {
    let (decryption, args) = match Decryption::parse(args) {
        Ok(parsed) => parsed,
        Err(text) => return writeln!(out, "{text}").map(|()| 1),
    };
    let [name] = args[..] else {
        writeln!(out, "Usage: {program} <rdb-file-name>")?;
        return Ok(1);
    };
    if matches!(name, "-v" | "--version") {
        writeln!(out, "{program} {}", base::version::full())?;
        return Ok(0);
    }
    let file = match File::open(name).map(|file| decryption.open(bar.watch(name, file))) {
        Ok(Ok(file)) => file,
        Ok(Err(error)) => return cannot("read", name, &error, out),
        Err(error) => return cannot("open", name, &error, out),
    };
    if let Some(id) = file.key_id() {
        writeln!(out, "[info] {name} is encrypted with key {id}")?;
    }
    let is_valid = match rdb::decompressed(BufReader::with_capacity(READ_BYTES, file)) {
        Ok(input) => check(name, input, modules, out)?.is_some(),
        Err(error) => return cannot("read", name, &error, out),
    };
    let Some(target) = decryption.target.as_deref().filter(|_| is_valid) else {
        return Ok(i32::from(!is_valid));
    };
    let result = keys::report(decryption.copy(Path::new(name), target), target);
    let (Ok(line) | Err(line)) = &result;
    writeln!(out, "{line}").map(|()| i32::from(result.is_err()))
}

fn cannot(what: &str, name: &str, error: &io::Error, out: &mut dyn Write) -> io::Result<i32> {
    writeln!(out, "Cannot {what} RDB file {name}: {error}")?;
    Ok(1)
}

/// Checks the snapshot at the start of `input` and prints the results. Returns the remaining input and its offset, or
/// `None` if the snapshot is damaged.
///
/// # Errors
/// Returns an error if writing to `out` fails.
pub(super) fn check<'r>(
    name: &str,
    input: impl Read + 'r,
    modules: ModulePolicy,
    out: &mut dyn Write,
) -> io::Result<Option<(Rest<'r>, u64)>> {
    writeln!(out, "[offset 0] Checking RDB file {name}")?;
    let mut loader = Loader::new(input).keep_modules(modules);
    let mut stats = KeyStats::default();
    let now = base::clock::unix();
    let limits = Limits::default();
    let damage = loop {
        match loader.next_item() {
            Ok(Some(Item::Key(key))) => {
                stats.count(key.attributes.expire_at, now);
                if let LoadedValue::Opaque(value) = &key.value {
                    *stats.opaque.entry(value.type_name()).or_default() += 1;
                }
                let name = key.key.escape_ascii();
                let finding = match image::entry(&key.key, key.value, None, &limits) {
                    Ok(LoadedEntry { repaired: None, .. }) => continue,
                    Ok(LoadedEntry { repaired: Some(repaired), .. }) => {
                        stats.repaired += 1;
                        format!("has {repaired}")
                    }
                    Err(BadValue::Empty) => "is empty and will be skipped".to_owned(),
                    Err(error) => {
                        stats.lost += 1;
                        format!("is lost: {error}")
                    }
                };
                writeln!(out, "[offset {}] Key '{name}' {finding}", loader.offset())?;
            }
            Ok(Some(item)) => print_item(&item, loader.offset(), out)?,
            Ok(None) => break None,
            Err(error) => break Some(text_of(&error)),
        }
    };
    let offset = loader.offset();
    let is_lossy = damage.is_none() && stats.lost > 0;
    let damage = if is_lossy { Some(LOSSY.to_owned()) } else { damage };
    match &damage {
        None => {
            let checksum = if loader.has_checksum() {
                "Checksum OK"
            } else {
                "RDB file was saved with checksum disabled: no check performed."
            };
            writeln!(out, "[offset {offset}] {checksum}")?;
            writeln!(out, "[offset {offset}] \\o/ RDB looks OK! \\o/")?;
        }
        Some(text) => {
            writeln!(out, "--- RDB ERROR DETECTED ---")?;
            writeln!(out, "[offset {offset}] {text}")?;
        }
    }
    stats.summarize(out)?;
    if damage.is_some() {
        return Ok(None);
    }
    let begin = loader.input_offset();
    let (input, unread) = loader.into_rest();
    Ok(Some((io::Cursor::new(unread).chain(input), begin)))
}

fn text_of(error: &LoadError) -> String {
    match error {
        LoadError::UnexpectedEnd { .. } => "Unexpected EOF reading RDB file".to_owned(),
        other => other.to_string(),
    }
}

fn print_item(item: &Item, offset: u64, out: &mut dyn Write) -> io::Result<()> {
    match item {
        Item::Aux { key, value } if key.starts_with(engine::PRIVATE_FIELD_PREFIX) => {
            let key = String::from_utf8_lossy(key);
            writeln!(out, "[offset {offset}] AUX FIELD {key} = ({} bytes)", value.len())
        }
        Item::Aux { key, value } => {
            let key = String::from_utf8_lossy(key);
            let value = String::from_utf8_lossy(value);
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
        let valid = check("x.rdb", bytes, true.into(), &mut out).unwrap().is_some();
        (valid, String::from_utf8(out).unwrap())
    }

    #[test]
    fn valid_and_damaged_snapshots_are_distinguished() {
        // RDB version 9 with `a = 1` in database 0 and no checksum.
        let valid = b"REDIS0009\xfe\x00\x00\x01a\x011\xff\0\0\0\0\0\0\0\0";
        let (is_valid, text) = checked(valid);
        assert!(is_valid, "{text}");
        assert!(
            text.contains("Selecting DB ID 0") && text.contains("[info] 1 keys read"),
            "{text}"
        );
        assert!(text.contains("\\o/ RDB looks OK! \\o/"), "{text}");
        let unchecked = "RDB file was saved with checksum disabled: no check performed.";
        assert!(text.contains(unchecked) && !text.contains("Checksum OK"), "{text}");
        let (is_valid, text) = checked(&valid[..16]);
        assert!(!is_valid && text.contains("Unexpected EOF reading RDB file"), "{text}");
    }

    #[test]
    fn invalid_values_are_reported() {
        let twice = b"REDIS0009\xfe\x00\x02\x01s\x02\x01a\x01a\xff\0\0\0\0\0\0\0\0";
        let (is_valid, text) = checked(twice);
        assert!(is_valid && text.contains("Key 's' has duplicate elements"), "{text}");
        assert!(text.contains("[info] 0 keys lost, 1 repaired"), "{text}");
        let odd = b"REDIS0010\xfe\x00\x10\x01h\x03odd\x00\x01k\x01v\xff\0\0\0\0\0\0\0\0";
        let (is_valid, text) = checked(odd);
        assert!(!is_valid && text.contains("--- RDB ERROR DETECTED ---"), "{text}");
        assert!(text.contains("Key 'h' is lost: listpack integrity check failed"), "{text}");
        assert!(text.contains("[info] 2 keys read"), "{text}");
    }

    #[test]
    fn usage_is_printed_without_a_file() {
        let mut out = Vec::new();
        assert_eq!(
            main("redis-check-rdb", &[], ModulePolicy::default(), &mut out, &Bar::default()),
            1
        );
        assert!(out.starts_with(b"Usage: redis-check-rdb <"));
    }
}
