//! Compares the function libraries and the names of the search indexes, which no sample of the keys reveals.

use super::pair::Pair;
use super::session::Session;
use resp::Value;
use std::collections::BTreeMap;

/// The contents of each definition, by its description.
type Definitions = BTreeMap<String, Option<Value>>;

/// Returns a line for each definition that differs.
pub(super) fn differences(pair: &mut Pair) -> Result<Vec<String>, String> {
    let mut lines = compare(pair)?;
    if !lines.is_empty() {
        // A change may have been in transit.
        let again = compare(pair)?;
        lines.retain(|line| again.contains(line));
    }
    Ok(lines)
}

fn compare(pair: &mut Pair) -> Result<Vec<String>, String> {
    let on_primary = [libraries(&mut pair.primary), indexes(&mut pair.primary)];
    pair.catch_up()?;
    let on_replica = [libraries(&mut pair.replica), indexes(&mut pair.replica)];
    let mut lines = Vec::new();
    for (sides, (field, noun)) in on_primary.into_iter().zip(on_replica).zip([
        ("number_of_libraries", "function libraries"),
        ("search_number_of_indexes", "search indexes"),
    ]) {
        match sides {
            (Some(on_primary), Some(on_replica)) => {
                lines.extend(describe(&on_primary, &on_replica));
            }
            _ => lines.extend(compare_counts(pair, field, noun)?),
        }
    }
    Ok(lines)
}

fn describe(on_primary: &Definitions, on_replica: &Definitions) -> Vec<String> {
    let differing = on_primary.iter().filter_map(|(name, contents)| match on_replica.get(name) {
        None => Some(format!("{name} is missing on the replica")),
        Some(other) => (other != contents).then(|| format!("{name} has different code")),
    });
    let extra = on_replica.keys().filter(|name| !on_primary.contains_key(*name));
    differing.chain(extra.map(|name| format!("{name} exists only on the replica"))).collect()
}

/// Compares a field of INFO, for a user who may not list the definitions or a server that cannot have any.
fn compare_counts(pair: &mut Pair, field: &str, noun: &str) -> Result<Option<String>, String> {
    let count = |session: &mut Session| {
        let text = session.text(&["INFO", "everything"])?;
        Ok::<_, String>(client::info::number(&text, field).unwrap_or(0))
    };
    let on_primary = count(&mut pair.primary)?;
    let on_replica = count(&mut pair.replica)?;
    Ok((on_primary != on_replica)
        .then(|| format!("the primary has {on_primary} {noun}, and the replica {on_replica}")))
}

fn libraries(session: &mut Session) -> Option<Definitions> {
    let reply = session.call(&["FUNCTION", "LIST", "WITHCODE"]).ok()?;
    let library = |library: &Value| {
        let fields = library.as_pairs()?;
        let field = |name: &[u8]| {
            fields.iter().find(|(known, _)| known.as_bytes() == Some(name)).map(|(_, value)| *value)
        };
        let name = field(b"library_name")?.as_bytes()?.escape_ascii();
        Some((format!("function library {name}"), field(b"library_code").cloned()))
    };
    reply.as_array()?.iter().map(library).collect()
}

fn indexes(session: &mut Session) -> Option<Definitions> {
    let names = session.texts(&["FT._LIST"]).ok()?;
    Some(names.iter().map(|name| (format!("search index {}", name.escape_debug()), None)).collect())
}
