//! `redoubt migrate check`: what the source contains, and what would not carry over. It only reads.

use crate::connection::{Connection, entry, text};
use crate::definitions;
use crate::deployment::Side;
use crate::effect;
use crate::error::{Error, Result};
use crate::event::{Event, Format, Inventory, Method};
use crate::feed;
use crate::fence;
use crate::guards;
use crate::reader::Reader;
use crate::record::Key;
use crate::servers::Servers;
use crate::writer::BULK_BYTES_MAX_DEFAULT;
use base::{Millis, clock};
use client::{info, shell_word};
use placement::presets;
use std::collections::{BTreeMap, BTreeSet};

const NO_ROLLBACK: &str =
    "the source is older than Redis 7.0, and cannot load the values of Redoubt";
/// The number of keys of each shard whose type is read.
const SAMPLE_KEYS: usize = 10_000;
/// How long the search for oversized keys takes at most.
const SIZE_SCAN_TIME: Millis = Millis(10_000);
/// The commands that replicas, sentinels and administrators send, as prefixes. Applications do not depend on them.
const ADMINISTRATIVE: [&str; 12] = [
    "acl|",
    "backup|",
    "client|",
    "cluster|",
    "clusterscan",
    "config|",
    "debug",
    "hotkeys",
    "latency|",
    "module|",
    "_ft.",
    "search.",
];
/// The results of TYPE for the values of Redis and Valkey that Redoubt implements, apart from its extensions.
const TYPES: [&str; 8] = ["none", "string", "list", "set", "zset", "hash", "stream", "array"];

/// Prints the report, and returns whether it has no problems.
pub(crate) fn run(source: &mut Servers, target: &mut Servers, format: Format) -> Result<bool> {
    let mut findings = obstacles(source, target)?;
    findings.extend(guards::retirement(source)?.map(|message| Event::Problem { message }));
    let (from, to) = (inventory(source)?, inventory(target)?);
    findings.extend(procedure(source)?);
    findings.extend(warnings(source, target, &from, &to)?);
    findings.extend(placement_advice(source, target)?.map(|message| Event::Warning { message }));
    findings.extend(oversized_keys(source, target)?);
    findings.extend(definitions::predict(source, target, None)?);
    let to = Inventory {
        commands: BTreeMap::new(),
        modules: Vec::new(),
        definitions: BTreeMap::new(),
        ..to
    };
    let problems = findings.iter().filter(|finding| finding.is_problem()).count();
    let warnings =
        findings.iter().filter(|finding| matches!(finding, Event::Warning { .. })).count();
    let inventories = [from, to].map(|inventory| Event::Inventory(Box::new(inventory)));
    for event in inventories.iter().chain(&findings).chain(&[Event::Checked { problems, warnings }])
    {
        format.print(event);
    }
    Ok(problems == 0)
}

/// Returns the problems that prevent a copy from `origin` to `destination`.
///
/// # Errors
/// Fails if the two sides cannot be a source and a target at all.
pub(crate) fn obstacles(origin: &mut Servers, destination: &mut Servers) -> Result<Vec<Event>> {
    let ids = origin.field("server", "run_id")?;
    if destination.field("server", "run_id")?.iter().any(|id| !id.is_empty() && ids.contains(id)) {
        return Err(Error::Fatal(
            "the source and the target have the same primary. The target must be a separate deployment, not a replica"
                .to_owned(),
        ));
    }
    let target = if origin.side == Side::Target { &mut *origin } else { &mut *destination };
    if target.field("server", "redoubt_version")?.contains(&String::new()) {
        let address = &target.first().address;
        return Err(Error::Fatal(format!(
            "the target {address} does not run Redoubt. Every step takes the source first, and the target second"
        )));
    }
    if destination.side == Side::Source && destination.first().is_before_redis_7()? {
        return Err(Error::Fatal(format!(
            "{NO_ROLLBACK}; only `rollback --discard-writes` can return to it"
        )));
    }
    let mut databases = BTreeSet::new();
    for primary in &mut origin.primaries {
        databases.extend(primary.databases()?.into_keys());
    }
    if let Some(&db) = databases.last() {
        Connection::open(&destination.config, &destination.primaries[0].address)?.select(db)?;
    }
    let problems = if origin.side == Side::Source { unsupported(origin)? } else { Vec::new() };
    Ok(problems.into_iter().map(|message| Event::Problem { message }).collect())
}

/// Returns the commands and types of `source` that Redoubt does not have.
fn unsupported(source: &mut Servers) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    let calls = source.calls()?;
    let is_administrative =
        |name: &str| ADMINISTRATIVE.iter().any(|prefix| name.starts_with(prefix));
    let select = |is_selected: &dyn Fn(&str) -> bool| {
        calls
            .keys()
            .map(String::as_str)
            .filter(|name| is_selected(name))
            .collect::<Vec<_>>()
            .join(", ")
    };
    let unknown = select(&|name| !effect::is_known(name) && !is_administrative(name));
    if !unknown.is_empty() {
        problems.push(format!("the source has run commands that Redoubt does not have: {unknown}"));
    }
    let unreported = select(&effect::has_no_notification);
    if !unreported.is_empty() && feed::expected_method(source.first())? == Method::Notifications {
        problems.push(format!(
            "the source sends no keyspace notifications for {unreported}, so the copy scans again after each of them"
        ));
    }
    let modules = bundle::registry().module_policy().value_types;
    for (name, count) in sample_types(source)? {
        if !TYPES.contains(&name.as_str()) && !modules.iter().any(|known| known.id.name() == name) {
            problems.push(format!(
                "{count} sampled keys have the type {name}, which Redoubt cannot serve"
            ));
        }
    }
    Ok(problems)
}

/// Calls `visit` with batches of the first [`SAMPLE_KEYS`] keys of each primary.
fn sample(
    servers: &Servers,
    mut visit: impl FnMut(&mut Connection, &[Key]) -> Result<()>,
) -> Result<()> {
    for primary in &servers.primaries {
        let mut reader = Reader::new(Connection::open(&servers.config, &primary.address)?)?;
        let mut scan = reader.start_scan()?;
        let mut sampled = 0;
        while sampled < SAMPLE_KEYS
            && let Some(keys) = reader.scan(&mut scan)?
        {
            sampled += keys.len();
            visit(&mut reader.connection, &keys)?;
        }
    }
    Ok(())
}

fn sample_types(servers: &Servers) -> Result<BTreeMap<String, u64>> {
    let mut types = BTreeMap::new();
    sample(servers, |connection, keys| {
        keys.iter().try_for_each(|key| connection.send(&[b"TYPE", &key.name[..]]))?;
        for _ in keys {
            *types.entry(text(&connection.receive("TYPE")?)).or_default() += 1;
        }
        Ok(())
    })?;
    Ok(types)
}

/// Returns the placement rules that the target needs, if it would separate keys that are together in the source.
fn placement_advice(source: &Servers, target: &Servers) -> Result<Option<String>> {
    let had = &source.layout.rules;
    let has = &target.layout.rules;
    if !target.layout.is_cluster {
        return Ok(None);
    }
    let (cause, missing) = if source.layout.is_cluster {
        (
            "the source has placement rules",
            BTreeSet::from_iter((!had.is_empty() && had != has).then_some(had.as_str())),
        )
    } else {
        let mut presets = BTreeSet::new();
        sample(source, |_, keys| {
            for key in keys.iter().filter(|key| has.tag(&key.name).is_none()) {
                let matching = presets::all().filter(|(_, rules)| rules.tag(&key.name).is_some());
                presets.extend(matching.map(|(name, _)| name));
            }
            Ok(())
        })?;
        (
            "the source has keys that look like those of a framework whose transactions span keys",
            presets,
        )
    };
    let words: Vec<String> = [has.as_str()]
        .into_iter()
        .chain(missing.iter().copied())
        .filter(|rules| !rules.is_empty())
        .map(shell_word)
        .collect();
    Ok((!missing.is_empty()).then(|| {
        format!(
            "{cause}, but the target does not keep those keys in one slot; before the copy, run: redoubt cli --cluster set-placement {} {}",
            target.primaries[0].address,
            words.join(" ")
        )
    }))
}

/// Returns warnings for the keys that may exceed the `proto-max-bulk-len` of the target once they are serialized.
fn oversized_keys(source: &mut Servers, target: &mut Servers) -> Result<Vec<Event>> {
    // The copy gives the target the setting of the source.
    let setting = match source.first().setting("proto-max-bulk-len")? {
        None => target.first().setting("proto-max-bulk-len")?,
        setting => setting,
    };
    let limit = setting.and_then(|text| text.parse().ok()).unwrap_or(BULK_BYTES_MAX_DEFAULT as u64);
    let used = source.field("memory", "used_memory")?;
    let deadline = clock::monotonic() + SIZE_SCAN_TIME;
    let mut messages = Vec::new();
    for (primary, used_bytes) in source.primaries.iter().zip(used) {
        if used_bytes.parse().is_ok_and(|bytes: u64| bytes <= limit) {
            continue;
        }
        let mut reader = Reader::new(Connection::open(&source.config, &primary.address)?)?;
        let mut scan = reader.start_scan()?;
        while let Some(keys) = reader.scan(&mut scan)? {
            for (key, bytes) in keys.iter().zip(reader.measure(&keys)?.0) {
                messages.extend(bytes.filter(|bytes| *bytes > limit).map(|bytes| {
                    format!(
                        "\"{}\" in db {} takes {}, and may exceed proto-max-bulk-len; raise that on both sides",
                        key.name.escape_ascii(),
                        key.db,
                        client::bytes(bytes)
                    )
                }));
            }
            if clock::monotonic() > deadline {
                messages.push(format!(
                    "not all keys of {} were measured; `verify` names any that exceed proto-max-bulk-len",
                    primary.address
                ));
                break;
            }
        }
    }
    Ok(messages.into_iter().map(|message| Event::Warning { message }).collect())
}

fn inventory(servers: &mut Servers) -> Result<Inventory> {
    let server = servers.first().info("server")?;
    let products =
        [("Redoubt", "redoubt_version"), ("Valkey", "valkey_version"), ("Redis", "redis_version")];
    let version = |(product, field)| Some(format!("{product} {}", info::field(&server, field)?));
    let modules = servers.first().try_call(&["MODULE", "LIST"])?.unwrap_or(resp::Value::Null);
    let modules = modules.as_array().unwrap_or_default().iter();
    Ok(Inventory {
        side: servers.side.to_string(),
        version: products.into_iter().find_map(version).unwrap_or_default(),
        primaries: servers.layout.primaries(),
        is_cluster: servers.layout.is_cluster,
        keys: servers.keys()?,
        used_memory: servers.total("memory", "used_memory")?,
        types: sample_types(servers)?,
        modules: modules.filter_map(|module| entry(module, "name")).map(text).collect(),
        commands: servers.calls()?,
        definitions: definitions::names(&definitions::read(servers)?),
    })
}

/// Returns notes on how the migration will proceed.
fn procedure(source: &mut Servers) -> Result<[Event; 2]> {
    let method = feed::expected_method(source.first())?;
    let is_old = source.first().is_before_redis_7()?;
    let cutover = match fence::is_set(source.first())? {
        Some(_) if is_old => {
            "The source cannot reject the writes of scripts, so you will have to stop the writers for the cutover"
        }
        Some(_) => "The cutover will pause the writers, and make the source read-only",
        None => {
            "The source does not permit CONFIG, so you will have to stop the writers for the cutover"
        }
    };
    let notes = [format!("The copy will follow changes by {method}"), cutover.to_owned()];
    Ok(notes.map(|message| Event::Note { message }))
}

fn warnings(
    source: &mut Servers,
    target: &mut Servers,
    from: &Inventory,
    to: &Inventory,
) -> Result<Vec<Event>> {
    let method = feed::expected_method(source.first())?;
    let is_old = source.first().is_before_redis_7()?;
    let limits = target.field("memory", "maxmemory")?;
    let limit = target.total("memory", "maxmemory")?;
    let is_too_small = !limits.iter().any(|limit| limit == "0") && limit < from.used_memory;
    let is_newer =
        ["Valkey 9.2", "Redis 8.10"].iter().any(|version| from.version.starts_with(version));
    let warnings = [
        (
            method == Method::Notifications,
            "the copy requires PSUBSCRIBE, notify-keyspace-events EA, and the permission to write a temporary key; or --no-follow".to_owned(),
        ),
        (is_old, format!("{NO_ROLLBACK}, so a rollback cannot include the writes made after the cutover")),
        (to.keys > 0, format!("the target has {} keys; `copy` requires --replace, and deletes them", to.keys)),
        (
            is_too_small,
            format!(
                "the maxmemory of the target, {} in total, is below the memory of the source; without tiered storage, the copy may fail",
                client::bytes(limit)
            ),
        ),
        (
            source.total("stats", "evicted_keys")? > 0 && !limits.iter().any(|limit| limit == "0"),
            "the source is a full cache; unless the target has more memory, `copy` and `rollback` require --allow-eviction"
                .to_owned(),
        ),
        (
            !source.counts_writes()?,
            "the source has no INFO commandstats, so its commands are not checked, writes after the cutover are not detected, \
             and a rollback requires --replace"
                .to_owned(),
        ),
        (
            source.layout.has_separate_shards(),
            "a rollback to separate shards cannot include the writes made after the cutover".to_owned(),
        ),
        (
            to.is_cluster && !from.is_cluster,
            "the target is a cluster: clients need cluster support or its endpoint port, and the keys of a transaction \
             or script must share a hash tag or a placement rule"
                .to_owned(),
        ),
        (
            source.total("memory", "number_of_cached_scripts")? > 0,
            "the script cache cannot be read, so clients must handle NOSCRIPT".to_owned(),
        ),
        (
            is_newer,
            format!("{} has command options that Redoubt does not; see the manual's list of differences", from.version),
        ),
    ];
    let warnings = warnings.into_iter().filter(|(applies, _)| *applies);
    Ok(warnings.map(|(_, message)| Event::Warning { message }).collect())
}
