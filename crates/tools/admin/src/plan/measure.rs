//! Measures the memory usage of a dataset and the traffic of a server.
//!
//! The keys of a snapshot or of a specified shape are built one at a time in the server's representation, and the
//! allocator's statistics give the size of each. Only one key is in memory at a time.

use crate::plan::options::{Kind, Shape};
use crate::plan::sizing::Load;
use base::{HostPort, Millis, clock};
use client::shard::Shard;
use client::{ConnectionConfig, Group, Login, discovery, info};
use conf::Settings;
use engine::data::image::{self, Limits};
use engine::tiering::COLD_KEY_BYTES;
use rdb::{HashField, Item, LoadedNode, LoadedValue, Loader};
use std::fs::File;
use std::io::BufReader;
use std::path::Path;
use std::thread;
use std::time::Duration;

/// The hash table overhead per key.
const SLOT_BYTES: u64 = 10;
/// The number of small hashes after which their field names are shared.
const SHARING_KEYS: u64 = 100;
/// The period over which a live server is sampled.
const SPAN: Duration = Duration::from_secs(1);
/// The timeout for connecting and for each reply.
const TIMEOUT: Duration = Duration::from_secs(5);
/// A lower measured write rate, in bytes per second, is only the heartbeat of replication.
const WRITE_RATE_MIN: u64 = 1000;
/// The size of the read buffer for snapshots.
const READ_BYTES: usize = 256 << 10;

/// Returns the memory usage of a key with this value and the part of it that tiered storage can free, or `None` if a
/// server would reject the value.
fn key_bytes(key: &[u8], value: LoadedValue, settings: &Settings) -> Option<(u64, u64)> {
    let types = rdb::DataTypes(bundle::registry().module_policy().value_types);
    let entry = image::entry(key, value, None, &Limits::with_types(settings, types)).ok()?.entry;
    let stub = engine::tiering::stub_bytes(settings, types, &entry);
    let held = engine::memory::usage::balance();
    drop(entry);
    let bytes = u64::try_from(held - engine::memory::usage::balance()).ok()?;
    Some((bytes + SLOT_BYTES, stub.map_or(0, |stub| bytes.saturating_sub(stub as u64))))
}

/// Measures the dataset in a snapshot.
pub(crate) fn snapshot(path: &Path) -> Result<Load, String> {
    let cannot = |error: &dyn std::fmt::Display| format!("cannot read {}: {error}", path.display());
    let file = File::open(path).map_err(|error| cannot(&error))?;
    let mut loader = Loader::new(BufReader::with_capacity(READ_BYTES, file))
        .keep_modules(bundle::registry().module_policy());
    let mut load = Load::default();
    let settings = Settings::new();
    while let Some(item) = loader.next_item().map_err(|error| cannot(&error))? {
        if let Item::Key(key) = item
            && let Some((bytes, offloadable)) = key_bytes(&key.key, key.value, &settings)
        {
            load.data += bytes;
            load.keys += 1;
            *load.offloadable.get_or_insert(0) += offloadable;
        }
    }
    Ok(load)
}

/// Measures a dataset of uniform keys.
pub(crate) fn shape(shape: &Shape) -> Load {
    let settings = Settings::new();
    let key = unique_string(0, shape.key_bytes);
    let is_small_hash = matches!(shape.kind, Kind::Hash)
        && shape.elements <= settings.hash_max_listpack_entries.count()
        && shape.value_bytes <= settings.hash_max_listpack_value.size();
    let earlier_keys = if is_small_hash { shape.keys.min(SHARING_KEYS) } else { 0 };
    for _ in 1..earlier_keys {
        key_bytes(&key, value(shape), &settings);
    }
    let (each, offloadable) = key_bytes(&key, value(shape), &settings).unwrap_or_default();
    Load {
        data: each * shape.keys,
        keys: shape.keys,
        offloadable: Some(offloadable * shape.keys),
        backlog_min: 2 * each,
        ..Load::default()
    }
}

fn value(shape: &Shape) -> LoadedValue {
    let strings = (0..shape.elements).map(|number| unique_string(number, shape.value_bytes));
    match shape.kind {
        Kind::String => LoadedValue::String(unique_string(0, shape.value_bytes)),
        Kind::List => LoadedValue::List(vec![LoadedNode::Elements(strings.collect())]),
        Kind::Set => LoadedValue::Set(strings.collect()),
        Kind::SortedSet => {
            let scores = std::iter::successors(Some(0.0), |score| Some(score + 1.0));
            LoadedValue::SortedSet(strings.zip(scores).collect())
        }
        Kind::Array => LoadedValue::Array { elements: (0..).zip(strings).collect(), cursor: 0 },
        Kind::Hash => {
            let field = |(number, value)| HashField {
                field: unique_string(number, shape.field_bytes),
                value,
                expire_at: None,
            };
            LoadedValue::Hash((0..).zip(strings).map(field).collect())
        }
    }
}

/// Returns a string that is unique to `number`, padded to at least `bytes` bytes.
fn unique_string(number: u64, bytes: usize) -> Vec<u8> {
    let digits = number.to_string();
    let mut unique_string = vec![b'x'; bytes.saturating_sub(digits.len())];
    unique_string.extend_from_slice(digits.as_bytes());
    unique_string
}

/// Measures a live server or, if it is a cluster node, the primaries of all shards.
pub(crate) fn server(login: &Login, at: &HostPort) -> Result<Load, String> {
    let connector = ConnectionConfig::new(login)?;
    let shards = Shard::discover(&connector, at)?;
    // A sentinel has no data, so measure its primary.
    let primary = discovery::is_sentinel(&connector, at)
        .then(|| Group::find(&connector, at, None))
        .transpose()?
        .map(|group| group.primary);
    let nodes = match &shards {
        Some(shards) => shards.iter().map(|shard| &shard.group.primary).collect(),
        None => vec![primary.as_ref().unwrap_or(at)],
    };
    let samples =
        || nodes.iter().map(|node| sample(&connector, node)).collect::<Result<Vec<_>, _>>();
    let before = samples()?;
    thread::sleep(SPAN);
    let loads: Vec<Load> =
        before.iter().zip(&samples()?).map(|(before, after)| load(before, after)).collect();
    Ok(if shards.is_some() { total(&loads) } else { loads[0] })
}

/// The reply to INFO and the time at which it arrived.
struct Sample {
    at: Millis,
    info: String,
}

fn sample(connector: &ConnectionConfig, node: &HostPort) -> Result<Sample, String> {
    let failed = |error: &dyn std::fmt::Display| format!("cannot measure {node}: {error}");
    let reply = connector
        .connect(node, TIMEOUT)
        .and_then(|mut client| client.call(&["INFO", "everything"]));
    let reply = reply.map_err(|error| failed(&error))?;
    if let Some(error) = reply.as_error() {
        return Err(failed(&error));
    }
    let text = reply.as_text().unwrap_or_default().into_owned();
    Ok(Sample { at: clock::monotonic(), info: text })
}

/// Computes the load of one server from two samples.
fn load(before: &Sample, after: &Sample) -> Load {
    let number = |text: &str, name: &str| {
        info::number(text, name).and_then(|number| u64::try_from(number).ok()).unwrap_or(0)
    };
    let now = |name: &str| number(&after.info, name);
    let span_ms = after.at.since(before.at).0.max(1);
    let rate = |name: &str| now(name).saturating_sub(number(&before.info, name)) * 1000 / span_ms;
    let overhead = ["used_memory_startup", "mem_total_replication_buffers", "mem_clients_normal"];
    let databases =
        after.info.lines().filter_map(|line| line.strip_prefix("db")?.split_once(":keys="));
    let keys = databases.filter_map(|(_, rest)| rest.split(',').next()?.parse::<u64>().ok());
    let in_memory = now("used_memory").saturating_sub(overhead.into_iter().map(now).sum());
    let data = in_memory + now("tier_live_bytes");
    let keys = keys.sum::<u64>();
    // INFO has no sizes of individual values, so all keys count as average ones.
    let value_bytes = data.saturating_sub(keys * COLD_KEY_BYTES);
    let is_eligible = value_bytes / keys.max(1) >= Settings::new().tier_min_size.count();
    Load {
        data,
        keys,
        offloadable: (keys > 0).then_some(if is_eligible { value_bytes } else { 0 }),
        ops: rate("total_commands_processed"),
        client_rate: (rate("total_net_input_bytes") + rate("total_net_output_bytes"))
            .saturating_sub(rate("total_net_repl_output_bytes")),
        // An idle second proves nothing, and Redis does not advance the offset until it has had a replica.
        write_rate: Some(rate("master_repl_offset")).filter(|rate| *rate >= WRITE_RATE_MIN),
        backlog_min: now("repl_backlog_size"),
        clients: now("connected_clients"),
        replicas: now("connected_slaves"),
        ..Load::default()
    }
}

/// Adds up the loads of the shards of a cluster.
fn total(shards: &[Load]) -> Load {
    let sum = |field: fn(&Load) -> u64| shards.iter().map(field).sum::<u64>();
    let max = |field: fn(&Load) -> u64| shards.iter().map(field).max().unwrap_or(0);
    let count = shards.len() as u64;
    let skew_percent =
        |field| (max(field) * count * 100).div_ceil(sum(field).max(1)).saturating_sub(100);
    let write_rate: fn(&Load) -> u64 = |shard| shard.write_rate.unwrap_or(0);
    Load {
        data: sum(|shard| shard.data),
        keys: sum(|shard| shard.keys),
        offloadable: shards
            .iter()
            .filter_map(|shard| shard.offloadable)
            .reduce(|sum, bytes| sum + bytes),
        ops: sum(|shard| shard.ops),
        client_rate: sum(|shard| shard.client_rate),
        write_rate: Some(sum(write_rate)).filter(|rate| *rate > 0),
        backlog_min: max(|shard| shard.backlog_min),
        shards: count,
        data_skew_percent: skew_percent(|shard| shard.data),
        traffic_skew_percent: skew_percent(write_rate).max(skew_percent(|shard| shard.ops)),
        clients: sum(|shard| shard.clients),
        replicas: max(|shard| shard.replicas),
        ..Load::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The allocator that provides the memory statistics.
    #[global_allocator]
    static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

    #[test]
    fn each_type_uses_more_memory_than_its_payload() {
        for kind in [Kind::String, Kind::List, Kind::Set, Kind::SortedSet, Kind::Hash] {
            for elements in [10, 1000] {
                let shape = Shape {
                    kind,
                    keys: 100,
                    key_bytes: 16,
                    field_bytes: 8,
                    value_bytes: 64,
                    elements,
                };
                let letters = if kind == Kind::String { 64 } else { 64 * elements };
                let load = super::shape(&shape);
                let expected = letters * 100..letters * 100 * 3;
                assert!(expected.contains(&load.data), "{kind:?} {elements}: {load:?}");
            }
        }
    }

    #[test]
    fn the_shards_of_a_cluster_are_added_up() {
        let shard = |data, write_rate| Load { data, write_rate, replicas: 1, ..Load::default() };
        let load = total(&[shard(100, None), shard(100, Some(9000)), shard(400, None)]);
        assert_eq!(
            (load.shards, load.replicas, load.data, load.write_rate),
            (3, 1, 600, Some(9000))
        );
        assert_eq!((load.data_skew_percent, load.traffic_skew_percent), (100, 200));
        assert_eq!(total(&[shard(1, None)]).write_rate, None);
    }

    #[test]
    fn generated_strings_are_distinct() {
        assert_eq!(unique_string(7, 4), b"xxx7");
        assert_eq!(unique_string(12345, 4), b"12345");
    }
}
