//! Tests of TS.NRANGE and TS.NREVRANGE.

use super::{node, run_all};

#[test]
fn series_are_joined_by_timestamp() {
    let mut node = node();
    let samples = "ts.madd a 1000 10 a 1100 20 a 2000 30 b 1000 5 b 3000 25";
    run_all(&mut node, &["ts.create a", "ts.create b", samples]);
    let aggregators = "-ERR TSDB: the number of AGGREGATION arguments must be equal to numkeys";
    node.table(&[
        ("ts.nrange 2 a b 0 2000", "[[1000, [10, 5]], [1100, [20, NaN]], [2000, [30, NaN]]]"),
        ("ts.nrevrange 3 b a b - + count 2", "[[3000, [25, NaN, 25]], [2000, [NaN, 30, NaN]]]"),
        ("ts.nrange 2 a b - + filter_by_value 25 26", "[[3000, [NaN, 25]]]"),
        ("ts.nrange 1 a - 1999 aggregation min,max 1000", "[[1000, [10, 20]]]"),
        (
            "ts.nrange 2 a b - + aggregation avg,max count 1000",
            "[[1000, [15, 20, 1]], [2000, [30, 30, NaN]], [3000, [NaN, NaN, 1]]]",
        ),
        (
            "ts.nrange 2 a b - + count 2 aggregation sum sum 1000 empty",
            "[[1000, [30, 5]], [2000, [30, 0]]]",
        ),
        ("ts.nrange 2 a b 1 2", "[]"),
        ("ts.nrange 2 a b - + aggregation avg 1000", aggregators),
        ("ts.nrange 2 a b - + aggregation avg avg avg 1000", aggregators),
        ("ts.nrange 0 a - +", "-ERR TSDB: numkeys must be a positive integer"),
        ("ts.nrange 2 a - +", "-ERR wrong number of arguments for 'ts.nrange' command"),
        ("ts.nrange 2 a none - +", "-ERR TSDB: the key does not exist"),
    ]);
}
