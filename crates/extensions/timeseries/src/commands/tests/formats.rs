//! Tests of the RDB form, with values that Redis 8.8 wrote.

use super::{node, node_with_rule, run_all};
use engine::debug_switches::DebugSwitch;

#[test]
fn payloads_of_redis_restore_the_same_series() {
    for (key, payload) in [
        ("compressed", &include_bytes!("../../../samples/compressed.dump")[..]),
        ("uncompressed", include_bytes!("../../../samples/uncompressed.dump")),
    ] {
        let mut built = node();
        let mut restored = node();
        let options = "retention 1000000 chunk_size 64 duplicate_policy max ignore 1 0.5";
        run_all(&mut built, &[&format!("ts.create {key} {options} encoding {key} labels host a")]);
        for i in 0..40 {
            let value = f64::from(i * i % 11) / 4.0 - 1.0;
            run_all(&mut built, &[&format!("ts.add {key} {} {value}", i * i * 7)]);
        }
        assert_eq!(restored.restore(key, payload), "OK");
        assert_eq!(built.dump(key), restored.dump(key), "{key}");
        restored.table(&[(&format!("ts.range {key} 7 63"), "[[7, -7.5E-1], [28, 0], [63, 1.25]]")]);
    }
}

#[test]
fn open_buckets_of_redis_are_continued() {
    let expected = [
        ("min", "1"),
        ("max", "6"),
        ("sum", "9.5"),
        ("avg", "3.1666666666666665"),
        ("count", "3"),
        ("first", "6"),
        ("last", "1"),
        ("range", "5"),
        ("std.p", "2.094967514996089"),
        ("std.s", "2.565800719723442"),
        ("var.p", "4.388888888888888"),
        ("var.s", "6.583333333333332"),
        ("twa", "2.6083333333333334"),
        ("countall", "3"),
    ];
    let mut node = node();
    run_all(&mut node, &["ts.create source"]);
    for (name, _) in expected {
        let rule = format!("ts.createrule source {name} aggregation {name} 10 2");
        run_all(&mut node, &[&format!("ts.create {name}"), &rule]);
    }
    // The payload is a record of a snapshot, because DUMP omits rules. The open buckets have the values 6 and 2.5.
    assert_eq!(node.restore("source", include_bytes!("../../../samples/rules.dump")), "OK");
    run_all(&mut node, &["ts.madd source 19 1 source 25 3"]);
    for (name, value) in expected {
        node.table(&[(&format!("ts.get {name}"), &format!("[12, {value}]"))]);
    }
}

#[test]
fn rules_are_dumped_only_on_request() {
    for (has_links, compaction) in [(false, "[0, 3.5]"), (true, "[10, 4]")] {
        let mut source = node_with_rule();
        let mut target = node();
        source.node().debug().set(DebugSwitch::DumpLinks, has_links);
        for key in ["a", "b"] {
            assert_eq!(target.restore(key, &source.dump(key)), "OK");
        }
        target.table(&[("ts.add a 20 1", "20"), ("ts.get b", compaction)]);
    }
}

#[test]
fn corrupted_payloads_cause_no_panic() {
    let mut node = node_with_rule();
    node.node().debug().set(DebugSwitch::DumpLinks, true);
    node.check_corrupted_with("a", &["ts.add KEY 5 1", "ts.del KEY 2 9", "ts.revrange KEY - +"]);
}
