//! `--bigkeys` and `--memkeys`: report the largest key and the average size of each type, by element count or by
//! memory.

use super::{Search, quoted};
use crate::console::Console;
use crate::options::Measure;
use crate::session::{CliError, Session};
use resp::Value;
use std::fmt::Write;

/// The statistics of one value type.
pub(super) struct TypeStats {
    pub(super) name: String,
    /// The command that counts the elements, and the name of their unit.
    counted_by: Option<&'static str>,
    pub(super) unit: &'static str,
    pub(super) keys: u64,
    pub(super) size: u64,
    /// The largest key and its size.
    largest: Option<(String, u64)>,
}

const KINDS: [(&str, &str, &str); 6] = [
    ("string", "STRLEN", "bytes"),
    ("list", "LLEN", "items"),
    ("set", "SCARD", "members"),
    ("hash", "HLEN", "fields"),
    ("zset", "ZCARD", "members"),
    ("stream", "XLEN", "entries"),
];
/// The types of Redis 8 that are listed only if a key has them. Types without a length are measured in bytes.
const NEWER_KINDS: [(&str, &str, &str); 10] = [
    ("array", "ARCOUNT", "elements"),
    ("vectorset", "VCARD", "vectors"),
    ("MBbloom--", "BF.CARD", "items"),
    ("MBbloomCF", "MEMORY USAGE", "bytes"),
    ("CMSk-TYPE", "MEMORY USAGE", "bytes"),
    ("TopK-TYPE", "MEMORY USAGE", "bytes"),
    ("TDIS-TYPE", "MEMORY USAGE", "bytes"),
    ("ReJSON-RL", "MEMORY USAGE", "bytes"),
    ("TSDB-TYPE", "MEMORY USAGE", "bytes"),
    ("trietype0", "FT.SUGLEN", "suggestions"),
];
/// The number of keys between progress reports.
const KEYS_PER_REPORT: u64 = 1_000_000;

impl TypeStats {
    fn new(name: &str, counted_by: Option<&'static str>, unit: &'static str) -> TypeStats {
        TypeStats { name: name.to_owned(), counted_by, unit, keys: 0, size: 0, largest: None }
    }

    /// Returns empty statistics for the same type as `other`, for counting elements.
    pub(super) fn of_same_name(other: &TypeStats) -> TypeStats {
        TypeStats::of_newer_kind(&other.name, Measure::Elements)
    }

    fn of_newer_kind(name: &str, measure: Measure) -> TypeStats {
        match NEWER_KINDS.iter().find(|(known, ..)| *known == name) {
            _ if measure == Measure::Memory => TypeStats::new(name, None, "bytes"),
            Some((_, command, unit)) => TypeStats::new(name, Some(command), unit),
            None => TypeStats::new(name, None, "?"),
        }
    }

    pub(super) fn add(&mut self, size: u64) {
        self.keys += 1;
        self.size += size;
    }
}

/// Returns empty statistics for the built-in types.
pub(super) fn kinds(measure: Measure) -> Vec<TypeStats> {
    let unit = |own| if measure == Measure::Memory { "bytes" } else { own };
    KINDS
        .iter()
        .map(|(name, command, own)| TypeStats::new(name, Some(command), unit(own)))
        .collect()
}

/// Scans the keyspace and prints the largest keys.
pub(crate) fn run(
    session: &mut Session,
    console: &mut Console,
    measure: Measure,
) -> Result<(), CliError> {
    let mut kinds = kinds(measure);
    let mut search = Search::begin(session, console)?;
    console.print(Search::introduction("biggest"))?;
    let mut name_bytes = 0;
    while let Some((names, found)) = search.next(session, console, |session, console, names| {
        let of = types(session, console, &mut kinds, names, measure)?;
        let sizes = sizes(session, console, &kinds, names, &of, measure)?;
        Ok(of.into_iter().zip(sizes).collect::<Vec<_>>())
    })? {
        let percent = search.percent();
        for (name, (kind, size)) in names.iter().zip(found) {
            // The key was deleted after SCAN returned it.
            let Some(kind) = kind.and_then(|kind| kinds.get_mut(kind)) else { continue };
            name_bytes += name.len() as u64;
            search.sampled += 1;
            kind.add(size);
            if size > kind.largest.as_ref().map_or(0, |(_, largest)| *largest) {
                let name = quoted(name);
                console.print(format!(
                    "[{percent:05.2}%] Biggest {:<6} found so far '{name}' with {size} {}\n",
                    kind.name, kind.unit
                ))?;
                kind.largest = Some((name, size));
            }
            if search.sampled.is_multiple_of(KEYS_PER_REPORT) {
                let sampled = search.sampled;
                console.print(format!("[{percent:05.2}%] Sampled {sampled} keys so far\n"))?;
            }
        }
    }
    Ok(console.print(summary(&search, name_bytes, &kinds))?)
}

/// Returns the index in `kinds` of each key's type, or `None` if the key no longer exists. Module types are appended to
/// `kinds`.
pub(super) fn types(
    session: &mut Session,
    console: &mut Console,
    kinds: &mut Vec<TypeStats>,
    names: &[Vec<u8>],
    measure: Measure,
) -> Result<Vec<Option<usize>>, CliError> {
    let requests: Vec<_> = names.iter().map(|name| vec![b"TYPE".to_vec(), name.clone()]).collect();
    let mut found = Vec::with_capacity(names.len());
    for reply in session.request_all(console, &requests)? {
        if let Some(text) = reply.as_error() {
            console.print_error(format!("TYPE returned an error: {text}"));
            return Err(CliError::Failed);
        }
        let name = reply.as_text().unwrap_or_default();
        let known = kinds.iter().position(|kind| kind.name == name);
        found.push(match known {
            None if name == "none" => None,
            None => {
                kinds.push(TypeStats::of_newer_kind(&name, measure));
                Some(kinds.len() - 1)
            }
            known => known,
        });
    }
    Ok(found)
}

/// Returns the size of each key.
pub(super) fn sizes(
    session: &mut Session,
    console: &mut Console,
    kinds: &[TypeStats],
    names: &[Vec<u8>],
    types: &[Option<usize>],
    measure: Measure,
) -> Result<Vec<u64>, CliError> {
    let words = |kind: &TypeStats| -> Vec<&str> {
        match measure {
            Measure::Elements => {
                kind.counted_by.into_iter().flat_map(|line| line.split(' ')).collect()
            }
            Measure::Memory => vec!["MEMORY", "USAGE"],
        }
    };
    let samples = session.options.memory_samples;
    let kind = |position: &Option<usize>| kinds.get((*position)?);
    let commands: Vec<Vec<&str>> =
        types.iter().map(|position| kind(position).map(words).unwrap_or_default()).collect();
    let request = |(words, name): (&Vec<&str>, &Vec<u8>)| {
        let mut request: Vec<Vec<u8>> = words.iter().map(|word| word.as_bytes().to_vec()).collect();
        request.push(name.clone());
        if measure == Measure::Memory && samples > 0 {
            request.extend([b"SAMPLES".to_vec(), samples.to_string().into_bytes()]);
        }
        request
    };
    let requests: Vec<_> =
        commands.iter().zip(names).filter(|(words, _)| !words.is_empty()).map(request).collect();
    let mut replies = session.request_all(console, &requests)?.into_iter();
    let mut sizes = Vec::with_capacity(names.len());
    for (words, name) in commands.iter().zip(names) {
        let reply = if words.is_empty() { Some(Value::Integer(0)) } else { replies.next() };
        let size = reply.and_then(|reply| reply.as_integer());
        if size.is_none() {
            let command = words.join(" ");
            let name = String::from_utf8_lossy(name);
            console.print_error(format!(
                "Warning:  {command} on '{name}' failed (may have changed type)"
            ));
        }
        sizes.push(size.and_then(|size| u64::try_from(size).ok()).unwrap_or(0));
    }
    Ok(sizes)
}

#[allow(clippy::cast_precision_loss, reason = "two decimals are shown")]
fn summary(search: &Search, name_bytes: u64, kinds: &[TypeStats]) -> String {
    let ratio = |part: u64, total: u64| if total == 0 { 0.0 } else { part as f64 / total as f64 };
    let mut text = search.summary();
    let average = ratio(name_bytes, search.sampled);
    let _ = writeln!(text, "Total key length in bytes is {name_bytes} (avg len {average:.2})\n");
    for TypeStats { name, unit, largest, .. } in kinds {
        if let Some((key, size)) = largest {
            let _ = writeln!(text, "Biggest {name:>6} found '{key}' has {size} {unit}");
        }
    }
    text.push('\n');
    for TypeStats { name, unit, keys, size, .. } in kinds {
        let percent = 100.0 * ratio(*keys, search.sampled);
        let average = ratio(*size, *keys);
        let _ = writeln!(
            text,
            "{keys} {name}s with {size} {unit} ({percent:05.2}% of keys, avg size {average:.2})"
        );
    }
    text
}
