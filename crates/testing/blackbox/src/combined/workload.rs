//! Clients that write all kinds of values, and remember which writes the servers have acknowledged.
//!
//! A write gives one *item* its next version, in one transaction or script over a key of each type. The same batch
//! adds cache entries with an expiry, which keep the servers at their memory limit. Without lossless mode, a write is
//! acknowledged once `WAIT` has confirmed it for all replicas of its shard.

use super::combination::Feature;
use super::system::{APPLICATION, System};
use base::random::Random;
use harness::deployment::Deployment;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::START_MS;
use harness::topology::Topology;
use harness::wait;
use harness::wire::{ValueExt, Wire, shown};
use harness::writer::{self, Attempt, Pace, Writer};
use resp::Value;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;
use std::{fmt, mem};

/// Text that every large value contains.
pub(super) const MARKER: &str = "confidential";
/// The values of the indexed tag.
pub(super) const COLORS: [&str; 4] = ["red", "green", "blue", "black"];
const WRITERS: usize = 4;
/// The number of items of each writer. The items with the same index share a slot and a counter.
pub(super) const ITEMS: usize = 48;
const CACHE_VALUE_BYTES: usize = 8_000;
/// The number of cache entries in each slot, which together far exceed memory and disk.
const CACHE_KEYS: u64 = 2_000;
/// The acknowledged writes of each writer before and after an operation.
const STEP_WRITES: u64 = 100;
const PACE: Pace = Pace { acknowledged_ms: 2, failed_ms: 10 };
const PROGRESS_MS: u64 = 180_000;
/// The errors that an operation may cause. After any of them, the client tries another server.
const EXPECTED_ERRORS: [&str; 10] = [
    "MOVED",
    "READONLY",
    "LOADING",
    "MASTERDOWN",
    "CLUSTERDOWN",
    "TRYAGAIN",
    "EXECABORT",
    "UNBLOCKED",
    "IOERR",
    "OOM",
];
/// Runs the commands in `ARGV[1]`.
const SCRIPT: &str =
    "for _, command in ipairs(cjson.decode(ARGV[1])) do redis.call(unpack(command)) end return {}";

/// What a writer knows about one of its items.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Item {
    /// The last version that was sent, and the last one that was acknowledged.
    pub(super) sent: u64,
    pub(super) acknowledged: u64,
    /// The number of writes that were acknowledged, and that have an unknown outcome.
    pub(super) acknowledged_writes: u64,
    pub(super) unknown_writes: u64,
}

/// All clients.
pub(super) struct Workload {
    clients: Vec<Client>,
}

/// The state of one writer, which lasts from one operation to the next.
struct Client {
    id: usize,
    items: [Item; ITEMS],
    /// The regions that this writer may use. Only one of them accepts its writes.
    regions: Vec<Topology>,
    /// The port that each item was last written to.
    routes: [u16; ITEMS],
    connections: BTreeMap<u16, Wire>,
    random: Random,
    /// The last error, to explain a lack of progress.
    last_error: String,
}

/// Returns the name of the key of an item that has the given kind of value.
pub(super) fn key(kind: &str, item: usize, writer: usize) -> String {
    format!("app:{kind}:{{{item}}}:{writer}")
}

/// Returns the name of the counter that all writers increment with an item.
pub(super) fn counter(item: usize) -> String {
    format!("app:counter:{{{item}}}")
}

/// Returns the color of a version of an item, or of the number of a cache entry.
pub(super) fn color(number: u64) -> &'static str {
    COLORS[usize::try_from(number).unwrap_or_default() % COLORS.len()]
}

/// Returns a value that starts with `number`, and is large enough for tiered storage.
fn padded(number: u64, bytes: usize) -> String {
    format!("{number} {}", format!("{MARKER} ").repeat(bytes / (MARKER.len() + 1)))
}

fn words(line: &str, last: &str) -> Vec<String> {
    line.split(' ').chain([last]).map(String::from).collect()
}

impl Workload {
    pub(super) fn new(system: &System, seed: u64) -> Workload {
        let mut random = Random::from_seed(seed);
        let client = |id: usize| {
            let mut regions: Vec<_> =
                system.regions.iter().map(|region| region.topology.clone()).collect();
            if system.combination.has(Feature::Active) {
                regions.remove(id % 2);
            }
            Client {
                id,
                items: [Item::default(); ITEMS],
                routes: [regions[0].shards[0][0]; ITEMS],
                regions,
                connections: BTreeMap::new(),
                random: Random::from_seed(random.next_u64()),
                last_error: String::new(),
            }
        };
        Workload { clients: (0..WRITERS).map(client).collect() }
    }

    /// Returns what each writer knows about the item with this index.
    pub(super) fn items(&self, index: usize) -> impl Iterator<Item = Item> {
        self.clients.iter().map(move |client| client.items[index])
    }

    /// Writes until every shard evicts keys.
    pub(super) fn fill(&mut self, system: &System) -> Outcome {
        let evicts = |region: &Deployment, shard| {
            let keys = region
                .primary(shard)
                .and_then(|port| region.statistic(port, "stats", "evicted_keys"));
            keys.is_ok_and(|keys| keys > 0)
        };
        // With active-active regions, the evictions of one region also free the memory of the other.
        let is_full = |shard| system.writable().iter().any(|region| evicts(region, shard));
        self.during(|| {
            wait::until("every shard to evict keys", 5 * PROGRESS_MS, || {
                // Each probe opens connections, which would otherwise compete with the writers.
                wait::pause(Duration::from_millis(250));
                (0..system.regions[0].topology.shards.len()).all(is_full).then_some(())
            })
        })
    }

    /// Runs `operation`, with acknowledged writes of every client before and after it.
    pub(super) fn during(&mut self, operation: impl FnOnce() -> Outcome) -> Outcome {
        let start =
            |client| Writer::with_state(client, PACE, |client: &mut Client, _| client.attempt());
        let writers: Vec<_> = mem::take(&mut self.clients).into_iter().map(start).collect();
        let progress = || writer::await_all(&writers, STEP_WRITES, PROGRESS_MS);
        let outcome = progress().and_then(|()| operation()).and_then(|()| progress());
        for mut client in writer::stop_all(writers)?.into_iter().map(|writes| writes.state) {
            // Idle connections would count in the servers' resource use.
            client.connections.clear();
            self.clients.push(client);
        }
        outcome
            .during(|| format!("the last error of a client was \"{}\"", self.clients[0].last_error))
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sum = |count: fn(&Item) -> u64| {
            self.clients.iter().flat_map(|client| &client.items).map(count).sum::<u64>()
        };
        let acknowledged = sum(|item| item.acknowledged_writes);
        let unknown = sum(|item| item.unknown_writes);
        write!(
            formatter,
            "{acknowledged} acknowledged writes so far, and {unknown} with an unknown outcome"
        )
    }
}

impl Client {
    /// Writes a random item. An unexpected error reply is a failure.
    fn attempt(&mut self) -> Outcome<Attempt> {
        let index = usize::try_from(self.random.below(ITEMS as u64))?;
        if self.write(index)? {
            Ok(Attempt::Acknowledged)
        } else {
            Ok(Attempt::Failed(self.last_error.clone()))
        }
    }

    /// Sends the next version of an item, and returns whether it was acknowledged.
    fn write(&mut self, index: usize) -> Outcome<bool> {
        let port = self.routes[index];
        let region = self.regions.iter().find(|region| region.ports().any(|other| other == port));
        let region =
            region.ok_or_else(|| Failure::new(format!("redirected to the unknown port {port}")))?;
        let replicas = (!region.is_lossless).then(|| region.shards[0].len() - 1);
        if let Entry::Vacant(entry) = self.connections.entry(port) {
            match log_in(region, port, APPLICATION) {
                Ok(wire) => drop(entry.insert(wire)),
                Err(failure) => return self.reroute(index, &failure.to_string()).map(|()| false),
            }
        }
        self.items[index].sent += 1;
        let mut batch = self.update(index);
        let update_end = batch.len() - 1;
        batch.extend(self.cache_commands(index));
        batch.extend(replicas.map(|count| words(&format!("WAIT {count}"), "1000")));
        let batch: Vec<_> = batch
            .into_iter()
            .map(|words| words.into_iter().map(String::into_bytes).collect())
            .collect();
        let replies = self.connections.get_mut(&port).map(|wire| wire.replies(batch.iter()));
        let item = &mut self.items[index];
        let replies = match replies.transpose() {
            Ok(replies) => replies.unwrap_or_default(),
            Err(failure) => {
                item.unknown_writes += 1;
                return self.reroute(index, &failure.to_string()).map(|()| false);
            }
        };
        let update = &replies[update_end];
        ensure(update.items().iter().all(|reply| reply.as_error().is_none()), || {
            format!("port {port} has run only a part of a transaction: {}", shown(update))
        })?;
        let is_replicated = replicas.is_none_or(|count| {
            replies
                .last()
                .is_some_and(|reply| reply.text().parse().is_ok_and(|found: usize| found >= count))
        });
        let is_acknowledged = update.as_array().is_some() && is_replicated;
        if is_acknowledged {
            item.acknowledged = item.sent;
            item.acknowledged_writes += 1;
        } else if update.as_error().is_none_or(|text| text.starts_with("IOERR")) {
            item.unknown_writes += 1;
        }
        // The errors after the first are its consequences, such as that of `WAIT` on a replica.
        if let Some(error) = replies.iter().find_map(Value::as_error) {
            let is_expected = EXPECTED_ERRORS.iter().any(|code| error.starts_with(code))
                || error.starts_with("ERR WAIT cannot be used");
            ensure(is_expected, || format!("port {port} replied {error}"))?;
            self.reroute(index, &error)?;
        }
        Ok(is_acknowledged)
    }

    /// Selects the server for the next write of an item, after `error`.
    fn reroute(&mut self, index: usize, error: &str) -> Outcome {
        if let Some((_, port)) = error.strip_prefix("MOVED ").and_then(|rest| rest.rsplit_once(':'))
        {
            self.routes[index] = port.parse()?;
            return Ok(());
        }
        error.clone_into(&mut self.last_error);
        let port = self.routes[index];
        self.connections.remove(&port);
        let ports: Vec<u16> = self.regions.iter().flat_map(Topology::ports).collect();
        let next = ports
            .iter()
            .cycle()
            .skip_while(|other| **other != port)
            .nth(1)
            .copied()
            .unwrap_or(port);
        // A group has one primary for all items.
        let moved = self
            .routes
            .iter_mut()
            .enumerate()
            .filter(|(other, _)| *other == index || !self.regions[0].is_cluster);
        moved.for_each(|(_, route)| *route = next);
        Ok(())
    }

    /// Returns the transaction or the script that writes the latest version of an item.
    fn update(&self, index: usize) -> Vec<Vec<String>> {
        let version = self.items[index].sent;
        let number = version.to_string();
        let text = padded(version, 400);
        let [string, document, json, list, scores, stream] =
            ["string", "document", "json", "list", "scores", "stream"]
                .map(|kind| key(kind, index, self.id));
        let commands = vec![
            words("INCR", &counter(index)),
            words(&format!("SET {string}"), &text),
            words(
                &format!("HSET {document} version {version} color {} text", color(version)),
                &text,
            ),
            words(
                &format!("JSON.SET {json} $"),
                &format!(r#"{{"version":{version},"text":"{text}"}}"#),
            ),
            words(&format!("RPUSH {list}"), &text),
            words(&format!("LTRIM {list} -4"), "-1"),
            words(&format!("ZADD {scores} {version}"), "version"),
            words(&format!("XADD {stream} MAXLEN 4 * version"), &number),
        ];
        if version.is_multiple_of(2) {
            return [vec![vec!["MULTI".to_owned()]], commands, vec![vec!["EXEC".to_owned()]]]
                .concat();
        }
        let head = ["EVAL", SCRIPT, "7"].map(String::from).into_iter();
        let keys = [counter(index), string, document, json, list, scores, stream];
        vec![head.chain(keys).chain([serde_json::json!(commands).to_string()]).collect()]
    }

    /// Returns writes and a read of cache entries in the slot of an item. One of them is an indexed document.
    fn cache_commands(&mut self, index: usize) -> Vec<Vec<String>> {
        let [first, second, third, read, number] = [(); 5].map(|()| self.random.below(CACHE_KEYS));
        let value = padded(number, CACHE_VALUE_BYTES);
        let document = format!("app:document:{{{index}}}:cache:{number}");
        let set = |number| [words(&format!("SETEX app:cache:{{{index}}}:{number} 36000"), &value)];
        let hash = format!("HSET {document} color {} text {MARKER} body", color(number));
        // Without the transaction, a failure could leave a document that is never evicted.
        let rest = [
            vec!["MULTI".to_owned()],
            words(&hash, &value),
            words(&format!("EXPIRE {document}"), "36000"),
            vec!["EXEC".to_owned()],
            words("STRLEN", &format!("app:cache:{{{index}}}:{read}")),
        ];
        [first, second, third].into_iter().flat_map(set).chain(rest).collect()
    }
}

/// Connects to a server as the user with the given name and password.
pub(super) fn log_in(region: &Topology, port: u16, [name, password]: [&str; 2]) -> Outcome<Wire> {
    let mut wire = Wire::open_over(port, START_MS, None, region.tls.as_ref())?;
    wire.ok(&["AUTH", name, password])?;
    Ok(wire)
}
