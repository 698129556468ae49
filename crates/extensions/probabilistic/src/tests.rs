//! Tests of the commands. The expected replies and the payloads in `tests/` come from Redis 8.8.

use crate::EXTENSION;
use base::random::Random;
use std::sync::{MutexGuard, PoisonError};
use testnode::{Malformed, TestNode};

/// Serializes the tests that allocate up to `maxmemory`, which counts the memory of all tests in the process.
#[expect(clippy::disallowed_types, reason = "it is held around all locks of a node")]
fn exclusive_memory() -> MutexGuard<'static, ()> {
    static MEMORY: std::sync::Mutex<()> = std::sync::Mutex::new(());
    MEMORY.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A key, the commands that create it, and its payload.
const SAMPLES: [(&str, &[&str], &[u8]); 5] = [
    ("bloom", &["bf.insert bloom capacity 2 items a b c d e"], include_bytes!("tests/bloom.dump")),
    (
        "cuckoo",
        &["cf.insert cuckoo capacity 8 items a a b c d e f g h i j k"],
        include_bytes!("tests/cuckoo.dump"),
    ),
    (
        "cms",
        &["cms.initbydim cms 8 2", "cms.incrby cms a 5 abcdefg 7"],
        include_bytes!("tests/cms.dump"),
    ),
    (
        "topk",
        &["topk.reserve topk 2", "topk.incrby topk a 5 b 7 c 1"],
        include_bytes!("tests/topk.dump"),
    ),
    (
        "digest",
        &[
            "tdigest.create digest compression 10",
            "tdigest.add digest 1 2 3 4 100 2 2 7 8 9 10 11 12 13 14 15 16 17 18 19",
        ],
        include_bytes!("tests/digest.dump"),
    ),
];

const QUERIES: &[(&str, &str)] = &[
    ("bf.info bloom size", "[176]"),
    ("bf.card bloom", "5"),
    ("bf.mexists bloom a e z", "[1, 1, 0]"),
    (
        "cf.debug cuckoo",
        "\"bktsize:2 buckets:4 items:12 deletes:0 filters:2 max_iterations:20 expansion:1\"",
    ),
    ("cf.count cuckoo a", "4"),
    ("cms.query cms a abcdefg z", "[5, 7, 0]"),
    ("topk.list topk withcount", "[\"b\", 7, \"a\", 5]"),
    ("topk.count topk a b c", "[5, 7, 1]"),
    ("tdigest.quantile digest 0.1 0.5 0.9", "[\"2\", \"10.292207792207792\", \"19\"]"),
    ("tdigest.cdf digest 2 9.5", "[\"0.075\", \"0.46234567901234574\"]"),
    ("tdigest.revrank digest 0 9 100", "[20, 11, 0]"),
    ("tdigest.trimmed_mean digest 0.2 0.7", "\"9.233333333333333\""),
];

fn empty() -> TestNode {
    TestNode::new(&commands::all(), &[&EXTENSION])
}

fn filled() -> TestNode {
    let mut node = empty();
    for line in SAMPLES.iter().flat_map(|(_, lines, _)| *lines) {
        node.line(line);
    }
    node
}

#[test]
fn commands_and_payloads_give_the_values_of_redis() {
    let mut created = filled();
    let mut restored = empty();
    for (key, _, payload) in SAMPLES {
        assert_eq!(restored.restore(key, payload), "OK");
        created.check_round_trip(key);
        // Redis and Redoubt store different things in the unused bytes of a Top-K heap.
        if key != "topk" {
            assert_eq!(created.dump(key), restored.dump(key), "{key}");
        }
    }
    created.table(QUERIES);
    restored.table(QUERIES);
}

#[test]
fn resp3_has_booleans_maps_and_doubles() {
    let mut node = filled();
    node.resp3();
    node.table(&[
        ("bf.add bloom a", "false"),
        ("bf.info bloom items", "{Number of items inserted: 5}"),
        ("cf.insert cuckoo items a", "[true]"),
        ("cf.insertnx cuckoo items a", "[0]"),
        ("topk.query topk b c", "[true, false]"),
        ("topk.info topk", "{k: 2, width: 8, depth: 7, decay: ,0.9}"),
        ("tdigest.max digest", ",100"),
    ]);
}

#[test]
fn errors_change_nothing() {
    let mut node = filled();
    let before = node.contents();
    node.table(&[
        ("bf.reserve bloom 0.1 10", "-ERR item exists"),
        ("bf.reserve k 1 10", "-ERR error rate must be in the range (0.000000, 1.000000)"),
        ("bf.reserve k 0.1 10 nonscaling expansion 2", "-Nonscaling filters cannot expand"),
        ("bf.reserve k 1e-300 1073741824", "-ERR Insufficient memory to create filter"),
        ("bf.insert k nocreate items a", "-ERR not found"),
        ("bf.loadchunk bloom 12 123456789", "-ERR invalid chunk - Too big for current filter"),
        ("cf.reserve k 3", "-Capacity must be in the range [2 * BUCKETSIZE, 1073741824]"),
        ("cf.del bloom a", "-Not found"),
        ("cms.incrby cms a 1 b -1", "-CMS: Number cannot be negative"),
        ("cms.merge cms 1 cms weights 700000000", "-CMS: MERGE overflow"),
        ("cms.initbydim k 4294967296 1000000", "-CMS: Insufficient memory to create the key"),
        ("topk.reserve k 4294967295", "-ERR Insufficient memory to create topk data structure"),
        ("tdigest.add digest 1 inf", "-ERR T-Digest: val parameter needs to be a finite number"),
        ("tdigest.merge digest 2 digest k", "-ERR T-Digest: key does not exist"),
    ]);
    assert!(node.show("topk.incrby topk a 1 b -1").contains("TopK: increment must be"));
    assert_eq!(node.contents(), before);
}

#[test]
fn growth_beyond_maxmemory_is_refused_on_replicas_too() {
    let _memory = exclusive_memory();
    let mut node = empty();
    node.table(&[
        ("config set maxmemory 50mb", "OK"),
        ("bf.reserve k 0.01 100000000", "-ERR Insufficient memory to create filter"),
        ("bf.reserve k 1e-300 10 expansion 32768", "OK"),
        ("bf.madd k 0 1 2 3 4 5 6 7 8", "[1, 1, 1, 1, 1, 1, 1, 1, 1]"),
        ("bf.madd k 9 10", "[1, -ERR problem inserting into filter]"),
    ]);
    node.check_replica();
}

#[test]
fn scandump_copies_a_filter() {
    let mut node = filled();
    for (prefix, key) in [("bf", "bloom"), ("cf", "cuckoo")] {
        let scan = format!("{prefix}.scandump");
        let load = format!("{prefix}.loadchunk");
        let mut cursor = "0".to_owned();
        node.line("del copy");
        loop {
            let reply = node.value(&[scan.as_bytes(), key.as_bytes(), cursor.as_bytes()]);
            let [next, chunk] = reply.as_array().unwrap() else { panic!("not a pair") };
            cursor = next.as_integer().unwrap().to_string();
            if cursor == "0" {
                break;
            }
            let chunk = chunk.as_bytes().unwrap();
            assert!(
                node.value(&[load.as_bytes(), b"copy", cursor.as_bytes(), chunk]).is_status("OK")
            );
        }
        assert_eq!(node.dump("copy"), node.dump(key));
        node.check_replica();
    }
}

#[test]
fn corrupted_headers_cause_no_panic() {
    let _memory = exclusive_memory();
    let mut node = filled();
    node.check("config set maxmemory 20mb", "+OK\r\n");
    for (prefix, key) in [("bf", "bloom"), ("cf", "cuckoo")] {
        let reply = node.value(&[format!("{prefix}.scandump").as_bytes(), key.as_bytes(), b"0"]);
        let header = reply.as_array().unwrap()[1].as_bytes().unwrap();
        for (at, byte) in (0..header.len()).flat_map(|at| [(at, 0), (at, 1), (at, 255)]) {
            let mut header = header.to_vec();
            header[at] = byte;
            node.value(&[format!("{prefix}.loadchunk").as_bytes(), b"copy", b"1", &header]);
            node.line(&format!("{prefix}.insert copy items t u v w x y z"));
            node.line("del copy");
        }
    }
    assert_eq!(node.panics(), 0);
}

#[test]
fn a_large_table_survives_a_round_trip() {
    let mut node = empty();
    node.table(&[("cms.initbydim k 100000 3", "OK"), ("cms.incrby k a 7", "[7]")]);
    let payload = node.dump("k");
    assert_eq!(node.restore("copy", &payload), "OK");
    node.table(&[("cms.query copy a b", "[7, 0]")]);
}

#[test]
fn a_cuckoo_filter_misses_no_item_that_it_holds() {
    let mut node = empty();
    let mut random = Random::from_seed(1);
    let mut held = Vec::new();
    node.table(&[("cf.reserve k 32 expansion 2", "OK")]);
    for round in 0..1200_u64 {
        if !held.is_empty() && random.below(1200) < round {
            let item = held.swap_remove(usize::try_from(random.below(held.len() as u64)).unwrap());
            node.check(&format!("cf.del k {item}"), ":1\r\n");
        } else {
            node.check(&format!("cf.add k {round}"), ":1\r\n");
            held.push(round);
        }
    }
    for item in held {
        node.check(&format!("cf.exists k {item}"), ":1\r\n");
    }
}

#[test]
fn replicas_stay_equal_despite_settings_reads_and_snapshots() {
    let mut node = filled();
    let mut random = Random::from_seed(2);
    node.check("config set bf-initial-size 7 bf-error-rate 0.2 cf-bucket-size 4", "+OK\r\n");
    let mut write = |node: &mut TestNode| {
        for _ in 0..150 {
            for start in ["bf.add b", "cf.add c", "topk.add topk", "tdigest.add digest"] {
                node.line(&format!("{start} {}", random.below(50)));
            }
            if random.one_in(20) {
                node.line("tdigest.cdf digest 5");
            }
        }
    };
    write(&mut node);
    let mut late = node.another();
    for key in ["b", "c", "bloom", "cuckoo", "cms", "topk", "digest"] {
        late.restore(key, &node.dump(key));
    }
    node.logged();
    write(&mut node);
    late.follow("127.0.0.1", 1);
    late.apply_stream(&mut late.session_of_primary(), &node.logged_args());
    assert_eq!(late.contents(), node.contents());
    node.check_replica();
}

#[test]
fn digests_with_weights_beyond_the_precision_of_doubles_are_restored_exactly() {
    let mut node = empty();
    let mut restored = empty();
    node.table(&[("tdigest.create a", "OK"), ("tdigest.create b compression 20", "OK")]);
    for round in 0..100 {
        let (target, source) = if round % 2 == 0 { ("a", "b") } else { ("b", "a") };
        for key in [target, source] {
            restored.line(&format!("del {key}"));
            assert_eq!(restored.restore(key, &node.dump(key)), "OK");
        }
        for line in [
            format!("tdigest.rank {source} 0 20 1000"),
            format!("tdigest.add {target} {round} 0.5 7"),
            format!("tdigest.merge {target} 1 {source}"),
        ] {
            assert_eq!(node.show(&line), restored.show(&line), "{line}");
        }
        assert_eq!(node.dump(target), restored.dump(target), "{round}");
    }
    assert!(node.show("tdigest.merge a 2 a b").contains("overflow"));
    node.check_replica();
}

#[test]
fn a_digest_with_a_huge_weight_merges_its_highest_values() {
    let mut node = empty();
    node.table(&[("tdigest.create k compression 10", "OK"), ("tdigest.add k 0", "OK")]);
    node.table(&[("tdigest.merge k 1 k", "OK"); 62]);
    for value in 1..200 {
        node.line(&format!("tdigest.add k {value}"));
    }
    node.check_round_trip("k");
    let info = node.value(&[b"tdigest.info", b"k"]);
    let [capacity, merged] = [3, 5].map(|at| info.as_array().unwrap()[at].as_integer().unwrap());
    assert!(merged < capacity, "{merged}");
}

#[test]
fn a_frequent_item_displaces_an_earlier_one() {
    let mut node = empty();
    node.table(&[("topk.reserve k 1 1 1 0.9", "OK"), ("topk.incrby k old 20", "[nil]")]);
    for _ in 0..500 {
        node.line("topk.add k new");
    }
    node.table(&[("topk.list k", "[\"new\"]")]);
}

#[test]
fn corrupted_payloads_cause_no_panic() {
    let _memory = exclusive_memory();
    let mut node = filled();
    node.check("config set maxmemory 20mb", "+OK\r\n");
    node.check_corrupted_with("bloom", &["bf.madd KEY w x y z", "bf.info KEY"]);
    node.check_corrupted_with(
        "cuckoo",
        &["cf.insert KEY items x y z", "cf.del KEY a", "cf.compact KEY"],
    );
    node.check_corrupted_with("cms", &["cms.incrby KEY a 1", "cms.merge KEY 1 KEY"]);
    node.check_corrupted_with("topk", &["topk.add KEY a x y", "topk.list KEY"]);
    let lines = [
        "tdigest.rank KEY 5",
        "tdigest.add KEY 1",
        "tdigest.quantile KEY 0.5",
        "tdigest.merge KEY 1 KEY",
    ];
    node.check_corrupted_with("digest", &lines);
}

#[test]
fn malformed_arguments_cause_no_panic() {
    let _memory = exclusive_memory();
    let mut node = empty();
    // The limit bounds the size of new filters. Other tests count towards it, so it is lifted for the samples.
    let mut filling = vec!["config set maxmemory 0"];
    filling.extend(SAMPLES.iter().flat_map(|(_, lines, _)| *lines));
    filling.push("config set maxmemory 64mb");
    let keys = &["bloom", "cuckoo", "cms", "topk", "digest", "none"];
    Malformed { filling: &filling, keys, words: &["0.5", "a"], requests: 30 }
        .check(&mut node, EXTENSION.commands);
}

#[test]
fn the_work_limit_stops_a_command_and_its_replica_agrees() {
    let mut node = TestNode::new(&commands::all(), &[&EXTENSION]);
    node.table(&[
        ("config set request-work-limit 100000", "OK"),
        ("topk.reserve topk 1 1 100 0.9", "OK"),
        ("topk.incrby topk a 150", "[nil]"),
        ("topk.reserve cheap 1 1 100 0.9", "OK"),
        // The worst case of this command exceeds the limit, but its actual cost does not.
        ("topk.incrby cheap a 100000", "[nil]"),
        ("topk.count cheap a", "[100000]"),
        ("cms.initbydim cms 1 60000", "OK"),
        ("cf.reserve cuckoo 510 bucketsize 255 maxiterations 1000 expansion 0", "OK"),
    ]);
    let before = [node.dump("topk"), node.dump("cms")];
    let insertion = format!("cf.insert cuckoo items{}", " a".repeat(600));
    for line in
        ["topk.incrby topk a 1 b 100000", "cms.incrby cms a 1 b 1", "cms.query cms a b", &insertion]
    {
        assert!(node.line(line).contains("raise request-work-limit"), "{line}");
    }
    assert_eq!([node.dump("topk"), node.dump("cms")], before);
    node.check_replica();
}
