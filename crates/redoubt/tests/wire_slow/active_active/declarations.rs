//! Runs every write command, including those of extensions, with generated arguments, and compares what it records with
//! what it changes. The node has no `region` thread, so only commands change its records.

use activeactive::backlog::{NoSpool, Space};
use activeactive::entry::entries;
use activeactive::operation::{Change, Operation};
use activeactive::{Key, Kind, Name, SlotMap, Tag};
use engine::active_active::StoredKey;
use engine::keys::KeyLocation;
use keyspace::DbId;
use peering::Peering;
use spec::{CommandSpec, Flag, Group};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use testnode::{ArgGenerator, TestNode};

/// The number of requests per command.
const REQUESTS: usize = 30;

const KEYS: [&str; 3] = ["k", "other", "missing"];

static SLOTS: LazyLock<SlotMap<bool>> = LazyLock::new(|| {
    let own = KEYS.map(|key| KeyLocation::of(key.as_bytes()).slot.0);
    SlotMap::from_fn(|slot| own.contains(&slot))
});

/// The state of a key.
#[derive(Debug, PartialEq)]
struct State {
    kind: Option<Kind>,
    elements: BTreeMap<Name, Vec<u8>>,
    records: BTreeMap<Name, Option<Vec<u8>>>,
}

fn state(server: &TestNode, key: &str) -> State {
    let location = KeyLocation::of(key.as_bytes());
    let mut shard = server.node().data().keyspace().lock(location.shard());
    StoredKey::inspect(server.node(), &mut shard, DbId::ZERO, key.as_bytes(), location, |key| {
        State {
            kind: key.kind(),
            elements: key.elements().into_iter().collect(),
            records: key
                .record_names()
                .iter()
                .map(|name| (name.clone(), key.record(name)))
                .collect(),
        }
    })
}

/// Returns the commands that create a key `K` for a command, and arguments that fit it.
#[rustfmt::skip]
fn sample(spec: &CommandSpec) -> (&'static str, &'static [&'static str]) {
    match (spec.group, spec.name.split('.').next().unwrap()) {
        (Group::String | Group::Bitmap, _) => ("set K 10", &["1", "u8"]),
        (Group::HyperLogLog, _) => ("pfadd K a", &["todense"]),
        (Group::List, _) => ("rpush K a 1 a b 1 a", &["1"]),
        (Group::Set, _) => ("sadd K a b 1; expiremember K a 9999", &["1"]),
        (Group::SortedSet | Group::Geo, _) => ("zadd K 1 a 2 b 1 1; expiremember K a 9999", &["1", "1", "nan"]),
        (Group::Array, _) => ("arset K 0 a b c", &[]),
        (Group::Stream, _) => ("xadd K 1 a 1; xadd K 2 a 1; xgroup create K 1 0; xreadgroup group 1 1 count 1 streams K >", &["1", "1", "1", "3", ">"]),
        (_, "json") => (r#"json.set K $ '{"a":[1,2],"b":"x","c":1,"d":true}'"#, &["$", "$.*", "$.a", "1", "{}", "\"y\""]),
        (_, "ts") => ("ts.add K 1 1", &["2"]),
        (_, "bf") => ("bf.add K a", &[]),
        (_, "cf") => ("cf.add K a", &[]),
        (_, "cms") => ("cms.initbydim K 5 2", &["1"]),
        (_, "topk") => ("topk.reserve K 2", &["1"]),
        (_, "tdigest") => ("tdigest.create K; tdigest.add K 1", &["1"]),
        (_, "ft") => ("ft.sugadd K a 1", &[]),
        (Group::Extension(_), _) => ("vadd K values 1 1 a", &["1", "{}"]),
        _ => ("hset K a 1 b two 1 1; hexpire K 9999 fields 1 1", &["1"]),
    }
}

fn fill(server: &mut TestNode, lines: &str) -> [State; 3] {
    server.line(&format!("del {}", KEYS.join(" ")));
    for key in &KEYS[..2] {
        for line in lines.replace('K', key).split("; ") {
            let reply = server.line(line);
            assert!(!reply.starts_with('-'), "{line} returns {reply}");
        }
    }
    server.line("expire k 9999");
    server.logged_args();
    take_operations(server);
    KEYS.map(|key| state(server, key))
}

/// Returns the keys and the elements that the operations in the backlog name, and empties the backlog.
fn take_operations(server: &TestNode) -> BTreeSet<(Vec<u8>, Name)> {
    let journal = server.node().journal();
    let mut named = BTreeSet::new();
    let update = journal.export(&SLOTS).unwrap();
    for entry in entries(&update.entries) {
        let operation = Operation::decode(&entry).unwrap();
        for (name, change) in &operation.changes().map(Cow::into_owned).collect::<Vec<_>>() {
            if *change == Change::Flush {
                named.extend(KEYS.map(|key| (key.as_bytes().to_vec(), name.clone())));
            } else if matches!(change, Change::ObservedExpiry(_)) {
                continue;
            }
            let expiry = matches!(change, Change::Set { .. }).then(|| Tag::Expiry.name());
            let names = expiry.into_iter().chain([name.clone()]);
            named.extend(names.map(|name| (operation.id.key.to_vec(), name)));
        }
    }
    journal.trim(&mut NoSpool, Space::default(), None);
    named
}

/// Checks that each changed element is in an operation, and that a command on elements does not replace their key.
fn check_operations(
    spec: &CommandSpec,
    request: &str,
    before: &State,
    after: &State,
    is_recorded: impl Fn(&Name) -> bool,
) {
    if is_recorded(&Tag::Deletions.name()) {
        let has_elements = before.kind > Some(Kind::Whole)
            && !matches!(spec.group, Group::Generic | Group::Server);
        let stores = request.to_lowercase().contains("store");
        assert!(!has_elements || stores || after.kind.is_none(), "{request} declares no elements");
        return;
    }
    for name in before.elements.keys().chain(after.elements.keys()) {
        let (old, new) = (before.elements.get(name), after.elements.get(name));
        // Only the progress of a group is shared, and only by the commands of that group.
        let is_local = name.tag() == Tag::Group
            && old.is_some()
            && new.is_some()
            && (new < old || !request.starts_with("xack"));
        assert!(old == new || is_recorded(name) || is_local, "{request} does not record {name:?}");
    }
}

#[test]
fn a_rejected_write_records_nothing_and_an_accepted_one_records_its_changes() {
    let mut server = TestNode::new(&commands::all(), bundle::EXTENSIONS);
    let node = server.node();
    let _peering = Peering::attach(node);
    node.start_recording();
    let written = || node.services().peering().unwrap().written();
    // MIGRATE would connect to a generated address.
    let writes = node
        .table()
        .all()
        .iter()
        .filter(|one| one.flags.has(Flag::Write) && !one.flags.has(Flag::SendsKeys));
    let mut rejected = 0;
    let mut recorded = 0;
    for command in writes {
        let spec = &command.command.spec;
        let (lines, words) = sample(spec);
        let mut generator = ArgGenerator::new(5, &KEYS).with_words(words);
        let mut before = fill(&mut server, lines);
        for _ in 0..if spec.keys.is_empty() { REQUESTS / 10 } else { REQUESTS } {
            let mut words: Vec<String> = command.full_name.split('|').map(str::to_owned).collect();
            generator.all(spec.args, &mut words);
            generator.mutate(&mut words);
            let request = words.join(" ");
            let written_before = written();
            // As in a transaction, commands do not block.
            server.session.executing = command.flags.has(Flag::Blocking);
            let (reply, _) = server.run(&words.iter().map(String::as_bytes).collect::<Vec<_>>());
            server.session.executing = false;
            let after = KEYS.map(|key| state(&server, key));
            let logged = server.logged();
            assert_eq!(server.panics(), 0, "{request} panics");
            if reply.starts_with(b"-") {
                assert!(
                    written() == written_before && logged.is_empty(),
                    "{request} is rejected, but logs {logged:?}"
                );
                assert_eq!(before, after, "{request} is rejected");
                rejected += 1;
            } else if before != after || !logged.is_empty() {
                let named = take_operations(&server);
                for (key, (before, after)) in KEYS.iter().zip(before.iter().zip(&after)) {
                    check_operations(spec, &request, before, after, |name| {
                        named.contains(&(key.as_bytes().to_vec(), name.clone()))
                    });
                }
                recorded += usize::from(written() != written_before);
                // Keys with a short expiry must not outlive their request. Generated arguments can name any key.
                for word in &words {
                    server.run(&[b"del", word.as_bytes()]);
                }
                before = fill(&mut server, lines);
            }
        }
    }
    assert!(rejected > 500 && recorded > 200, "{rejected} rejected, {recorded} recorded");
}
