//! What must hold after every step, once the clients have paused.

use super::combination::Feature;
use super::system::{APPLICATION, FORMER, INDEX, System};
use super::workload::{COLORS, ITEMS, MARKER, Workload, color, counter, key, log_in};
use harness::deployment::Deployment;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::{REPLY_MS, START_MS};
use harness::process::Process;
use harness::run;
use harness::topology::Topology;
use harness::wait::retry;
use harness::wire::{ValueExt, Wire, shown};
use resp::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The digest of the value of each key.
pub(super) type Digests = BTreeMap<String, String>;

/// Runs all checks on all regions.
pub(super) fn all(system: &mut System, workload: &Workload) -> Outcome {
    for node in system.regions.iter_mut().flat_map(|region| &mut region.nodes) {
        let status = node.process().and_then(Process::ended);
        ensure(status.is_none(), || format!("port {} has exited with {status:?}", node.port))?;
    }
    system.regions.iter().try_for_each(|region| region.ready().map(drop))?;
    // Servers evict keys for a while after the last write, and also when a read loads a value from disk.
    retry("equal data and indexes on all servers", || {
        let expected = digests(&system.regions[0])?;
        for region in &system.regions[1..] {
            compare(&expected, &digests(region)?).during(|| "the regions differ".to_owned())?;
        }
        let mut searched =
            system.regions.iter().filter(|_| system.combination.has(Feature::Search));
        searched.try_for_each(|region| {
            let ports = region.primaries()?;
            region
                .topology
                .ports()
                .try_for_each(|port| index(&region.topology, &ports, port, &expected))
        })
    })?;
    for region in &system.regions {
        acknowledged_writes(&region.topology, &region.primaries()?, workload)?;
        region
            .topology
            .ports()
            .try_for_each(|port| access(&region.topology, port, system.has_revoked))?;
    }
    Ok(())
}

/// Returns the digests of a region, provided that every replica equals its primary and no key is in two shards.
pub(super) fn digests(region: &Deployment) -> Outcome<Digests> {
    let mut all = Digests::new();
    for (shard, ports) in region.topology.shards.iter().enumerate() {
        let primary = region.primary(shard)?;
        let expected = digests_of(&region.topology, primary)?;
        for port in ports.iter().filter(|port| **port != primary) {
            compare(&expected, &digests_of(&region.topology, *port)?)
                .during(|| format!("port {port} differs from its primary {primary}"))?;
        }
        for (key, digest) in expected {
            ensure(!all.contains_key(&key), || format!("{key} is in two shards"))?;
            all.insert(key, digest);
        }
    }
    Ok(all)
}

pub(super) fn digests_of(topology: &Topology, port: u16) -> Outcome<Digests> {
    let mut wire = reader(topology, port)?;
    let keys: Vec<_> = wire.ok(&["KEYS", "*"])?.items().iter().map(ValueExt::text).collect();
    let mut digests = Digests::new();
    for keys in keys.chunks(100) {
        let command: Vec<_> =
            ["DEBUG", "DIGEST-VALUE"].into_iter().chain(keys.iter().map(String::as_str)).collect();
        digests.extend(
            keys.iter().cloned().zip(wire.ok(&command)?.items().iter().map(ValueExt::text)),
        );
    }
    ensure(!keys.is_empty() && digests.len() == keys.len(), || {
        format!("port {port} has {} digests for {} keys", digests.len(), keys.len())
    })?;
    Ok(digests)
}

/// Names the first keys that differ.
pub(super) fn compare(expected: &Digests, found: &Digests) -> Outcome {
    let keys: BTreeSet<_> = expected.keys().chain(found.keys()).collect();
    let different = keys.into_iter().filter(|key| expected.get(*key) != found.get(*key));
    let different: Vec<_> = different.map(|key| (key, expected.get(key), found.get(key))).collect();
    ensure(different.is_empty(), || {
        format!(
            "{} of {} keys differ: {:?}",
            different.len(),
            expected.len(),
            &different[..different.len().min(3)]
        )
    })
}

/// Checks that a query on `port` returns exactly the documents among `keys` that have each color.
pub(super) fn index(topology: &Topology, primaries: &[u16], port: u16, keys: &Digests) -> Outcome {
    let mut router = Router::new(topology, primaries)?;
    let mut colors = BTreeMap::new();
    for key in keys.keys().filter(|key| key.starts_with("app:document:")) {
        // The name of a cache entry determines its color, so that the check does not load its value.
        let color = match key.split_once(":cache:") {
            Some((_, number)) => color(number.parse()?).to_owned(),
            None => router.call(&["HGET", key, "color"])?.text(),
        };
        colors.insert(key, color);
    }
    ensure(!colors.is_empty(), || "there are no documents".to_owned())?;
    let mut wire = reader(topology, port)?;
    for color in COLORS {
        let query = format!("@color:{{{color}}} {MARKER}");
        let reply = wire.ok(&[
            "FT.SEARCH",
            INDEX,
            &query,
            "NOCONTENT",
            "LIMIT",
            "0",
            "10000",
            "TIMEOUT",
            "0",
        ])?;
        let found =
            reply.items().iter().skip(1).map(|key| (key.text(), color.to_owned())).collect();
        let expected = colors.iter().filter(|(_, other)| *other == color);
        compare(&expected.map(|(key, color)| ((*key).clone(), color.clone())).collect(), &found)
            .during(|| format!("the index on port {port} differs from the keys"))?;
    }
    Ok(())
}

/// Checks that every item has one version in all its keys, which is no older than the last acknowledged one, and that
/// every counter includes each acknowledged write exactly once.
pub(super) fn acknowledged_writes(
    topology: &Topology,
    primaries: &[u16],
    workload: &Workload,
) -> Outcome {
    let mut router = Router::new(topology, primaries)?;
    for index in 0..ITEMS {
        let mut least = 0;
        let mut most = 0;
        for (writer, item) in workload.items(index).enumerate() {
            let key = |kind| key(kind, index, writer);
            let versions = [
                router.number(&["GET", &key("string")])?,
                router.number(&["HGET", &key("document"), "version"])?,
                router.number(&["JSON.GET", &key("json"), ".version"])?,
                router.number(&["LINDEX", &key("list"), "-1"])?,
                router.number(&["ZSCORE", &key("scores"), "version"])?,
                router.number(&["XREVRANGE", &key("stream"), "+", "-", "COUNT", "1"])?,
            ];
            let is_atomic = versions.iter().all(|version| *version == versions[0]);
            ensure(is_atomic && (item.acknowledged..=item.sent).contains(&versions[0]), || {
                format!(
                    "the keys {} on {primaries:?} have the versions {versions:?}, after {item:?}",
                    key("*")
                )
            })?;
            least += item.acknowledged_writes;
            most += item.acknowledged_writes + item.unknown_writes;
        }
        let count = router.number(&["GET", &counter(index)])?;
        ensure((least..=most).contains(&count), || {
            format!(
                "{} on {primaries:?} is {count}, after {least} to {most} increments",
                counter(index)
            )
        })?;
    }
    Ok(())
}

/// Checks that a server admits exactly the current users, with their permissions.
fn access(topology: &Topology, port: u16, has_revoked: bool) -> Outcome {
    let refuses = |wire: &mut Wire, command: &[&str], code: &str| {
        let reply = wire.call(command)?;
        ensure(reply.as_error().is_some_and(|text| text.starts_with(code)), || {
            format!("port {port} replied {} to {command:?}, instead of {code}", shown(&reply))
        })
    };
    let mut anonymous = Wire::open_over(port, START_MS, None, topology.tls.as_ref())?;
    refuses(&mut anonymous, &["GET", "app:other"], "NOAUTH")?;
    if has_revoked {
        refuses(&mut anonymous, &["AUTH", FORMER[0], FORMER[1]], "WRONGPASS")?;
    } else {
        log_in(topology, port, FORMER).during(|| format!("port {port}"))?;
    }
    let mut application = log_in(topology, port, APPLICATION).during(|| format!("port {port}"))?;
    refuses(&mut application, &["GET", "other"], "NOPERM")?;
    refuses(&mut application, &["CONFIG", "GET", "requirepass"], "NOPERM")?;
    let accepts_plaintext =
        Wire::open(port, REPLY_MS, None).and_then(|mut wire| wire.call(&["PING"])).is_ok();
    ensure(accepts_plaintext == topology.tls.is_none(), || {
        format!("port {port} has the wrong transport")
    })
}

/// Checks that the run has exercised tiered storage, and that files reveal values exactly if they are not encrypted.
pub(super) fn features_are_in_use(system: &System) -> Outcome {
    for region in system.regions.iter().filter(|_| system.combination.has(Feature::Tiering)) {
        for port in region.topology.ports() {
            ensure(region.statistic(port, "tier", "tier_keys")? > 0, || {
                format!("port {port} has no values on disk")
            })?;
        }
    }
    let mut grep =
        run::command("grep", &["--recursive", "--files-with-matches", "--no-messages", MARKER]);
    let files = String::from_utf8(grep.arg(&system.directory).output()?.stdout)?;
    ensure(files.is_empty() == system.combination.has(Feature::Encryption), || {
        format!("the files with values in plaintext are {files:?}")
    })
}

/// Connects to a server, with permission to read if it is a replica.
fn reader(topology: &Topology, port: u16) -> Outcome<Wire> {
    let mut wire = topology.connect(port, START_MS)?;
    // An asynchronous group rejects the command, and does not need it.
    wire.call(&["READONLY"])?;
    Ok(wire)
}

/// Sends reads to the primary that owns their key.
struct Router(Vec<Wire>);

impl Router {
    fn new(topology: &Topology, primaries: &[u16]) -> Outcome<Router> {
        primaries
            .iter()
            .map(|port| topology.connect(*port, START_MS))
            .collect::<Outcome<_>>()
            .map(Router)
    }

    fn call(&mut self, command: &[&str]) -> Outcome<Value> {
        for wire in &mut self.0 {
            let reply = wire.call(command)?;
            match reply.as_error() {
                None => return Ok(reply),
                Some(text) => ensure(text.starts_with("MOVED"), || format!("{command:?}: {text}"))?,
            }
        }
        Err(Failure::new(format!("no primary serves {command:?}")))
    }

    /// Returns the number at the start of the last string of the reply, or 0 if the key does not exist.
    fn number(&mut self, command: &[&str]) -> Outcome<u64> {
        let reply = self.call(command)?;
        let last = std::iter::successors(Some(&reply), |value| value.items().last()).last();
        let text = last.map(ValueExt::text).unwrap_or_default();
        Ok(text.split_whitespace().next().map_or(Ok(0), str::parse)?)
    }
}
