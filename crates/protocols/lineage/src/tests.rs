//! Tests the comparison with a table of cases, with arbitrary positions, and against a model that stores every write.

use super::Relation::{Ahead, Behind, Diverged, Equal, Unrelated};
use super::promotion::{Dataset, Stage, offset_in_group, replaces_primary};
use super::*;
use proptest::prelude::*;

fn id(number: usize) -> RunId {
    RunId::parse(format!("{number:040x}").as_bytes()).unwrap()
}

/// Returns the position of a Redis server.
fn at(replid: usize, offset: u64) -> Position {
    Position { replid: Some(id(replid)), offset: Offset(offset), ..Position::default() }
}

impl Position {
    fn branched(self, previous: usize, offset: u64) -> Position {
        let previous_replid = Some(id(previous));
        let branch_offset = Some(Offset(offset));
        Position { previous_replid, branch_offset, ..self }
    }

    fn in_epoch(self, epoch: u64) -> Position {
        Position { group: Some(id(100)), epoch, ..self }
    }
}

fn reverse(relation: Relation) -> Relation {
    match relation {
        Ahead => Behind,
        Behind => Ahead,
        symmetric => symmetric,
    }
}

#[test]
fn positions_compare_by_history_epoch_and_offset() {
    let promoted = |offset| at(2, offset).branched(1, 500);
    let other_group = Position { group: Some(id(101)), ..at(2, 5) };
    let from_scratch = Position { is_from_scratch: true, ..at(2, 5).in_epoch(1) };
    // Columns: the two positions, their relation, and whether the first supersedes the second.
    for (first, second, relation, supersedes) in [
        (at(1, 10), at(1, 10), Equal, false),
        (at(1, 11), at(1, 10), Ahead, true),
        (at(1, 11), at(2, 10), Unrelated, false),
        (Position::default(), Position::default(), Unrelated, false),
        (Position::in_stream(11), at(1, 10), Unrelated, false),
        // One history branches off the other.
        (promoted(900), at(1, 500), Ahead, true),
        (promoted(500), at(1, 500), Equal, false),
        (promoted(900), at(1, 501), Diverged, true),
        (promoted(600), at(1, 700), Diverged, false),
        (promoted(900), promoted(600), Ahead, true),
        (promoted(900), at(3, 400).branched(1, 400), Ahead, true),
        (promoted(900), at(3, 401).branched(1, 400), Diverged, true),
        // The tail of the old history is lost data after a restart, and discarded data after a promotion.
        (at(1, 700).in_epoch(1), promoted(500).in_epoch(1), Ahead, true),
        (at(1, 700).in_epoch(1), promoted(500).in_epoch(2), Diverged, false),
        // The epoch is saved before the data, so a file can be older than its node's epoch.
        (at(1, 700).in_epoch(1), at(1, 500).in_epoch(2), Ahead, true),
        // Only the group relates the histories.
        (at(3, 11).in_epoch(1), at(1, 10).in_epoch(1), Ahead, true),
        (at(3, 11).in_epoch(2), at(1, 10).in_epoch(1), Ahead, true),
        (at(3, 11).in_epoch(1), at(1, 10).in_epoch(2), Diverged, false),
        (at(1, 10).in_epoch(1), other_group, Unrelated, false),
        (at(1, 10).in_epoch(1), from_scratch, Unrelated, false),
        (at(2, 4).in_epoch(1), from_scratch, Behind, false),
    ] {
        assert_eq!(compare(&first, &second), relation, "{first:?} {second:?}");
        assert_eq!(first.supersedes(&second), supersedes, "{first:?} {second:?}");
    }
}

#[test]
fn branch_offset_applies_only_to_the_previous_history() {
    let promoted = at(2, 900).branched(1, 500);
    assert_eq!(promoted.at_branch().offset, Offset(500));
    assert_eq!(at(1, 900).at_branch(), at(1, 900));
    for (other, expected) in [
        (at(1, 700), Some(Offset(500))),
        (at(3, 700).branched(1, 700), Some(Offset(500))),
        (at(2, 700).branched(1, 500), None),
        (at(3, 700), None),
    ] {
        assert_eq!(promoted.branch_from(&other), expected, "{other:?}");
    }
}

#[test]
fn a_restarted_primary_yields_less_the_longer_it_has_served() {
    let replica = Dataset { position: at(1, 700).in_epoch(1), size: 50 };
    let reloaded = |loaded, offset| at(2, offset).branched(1, loaded).in_epoch(1);
    let from_scratch = Position { is_from_scratch: true, ..at(2, 9).in_epoch(1) };
    // Columns: the primary's position and size, and whether it is replaced in each stage.
    for (position, size, expected) in [
        (reloaded(700, 700), 0, [false; 3]),
        (reloaded(500, 500), 90, [true; 3]),
        (reloaded(500, 600), 90, [true, true, false]),
        (reloaded(500, 900), 10, [true, false, false]),
        // A restore starts a new epoch.
        (reloaded(500, 500).in_epoch(2), 10, [false; 3]),
        (from_scratch, 0, [true; 3]),
        (from_scratch, 10, [true, true, false]),
        (from_scratch, 90, [true, false, false]),
        (at(2, 9), 10, [false; 3]),
    ] {
        let primary = Dataset { position, size };
        let stages = [Stage::Starting, Stage::Serving, Stage::Established];
        let found = stages.map(|stage| replaces_primary(&replica, &primary, stage));
        assert_eq!(found, expected, "{primary:?}");
    }
}

#[test]
fn discarded_writes_do_not_count_towards_a_promotion() {
    let replica = at(1, 700).in_epoch(1);
    let promoted = at(2, 600).branched(1, 500).in_epoch(2);
    let lagging = at(2, 450).branched(1, 400).in_epoch(2);
    let from_scratch = Position { is_from_scratch: true, ..at(2, 90).in_epoch(1) };
    for (members, expected) in [
        (&[][..], 700),
        (&[at(1, 600).in_epoch(1)], 700),
        (&[promoted], 500),
        (&[lagging, promoted], 500),
        (&[at(3, 600).in_epoch(3)], 599),
        (&[from_scratch], 89),
    ] {
        assert_eq!(offset_in_group(&replica, members), Offset(expected), "{members:?}");
    }
}

/// Generates positions with few distinct values, including inconsistent ones that only a faulty peer reports.
fn position() -> impl Strategy<Value = Position> {
    let replid = || proptest::option::weighted(0.8, (1..4_usize).prop_map(id));
    let offset = || prop_oneof![9 => 0..5_u64, 1 => Just(u64::MAX)].prop_map(Offset);
    let branch = (replid(), proptest::option::of(offset()));
    (replid(), 0..3_u64, replid(), branch, proptest::bool::weighted(0.2), offset()).prop_map(
        |(group, epoch, replid, (previous_replid, branch_offset), is_from_scratch, offset)| {
            Position {
                group,
                epoch,
                replid,
                previous_replid,
                branch_offset,
                is_from_scratch,
                offset,
            }
        },
    )
}

/// A history of the model. Each write is recorded as the ID of the history that it was made in.
#[derive(Clone, Debug)]
struct History {
    writes: Vec<usize>,
    start: Position,
}

impl History {
    /// Returns the writes and the position of a node that is up to `lag` writes behind the end of this history.
    fn node(&self, lag: usize) -> (&[usize], Position) {
        let branch = usize::try_from(self.start.offset.0).unwrap();
        let len = self.writes.len().saturating_sub(lag).max(branch);
        (&self.writes[..len], Position { offset: Offset(len as u64), ..self.start })
    }
}

/// Builds a tree of histories. Each step names the parent, the lag of the node that branches off, and its writes.
fn histories(steps: &[(usize, usize, usize)]) -> Vec<History> {
    let mut histories = vec![History { writes: vec![1; 3], start: at(1, 0) }];
    for &(parent, lag, count) in steps {
        let parent = parent % histories.len();
        let replid = histories.len() + 1;
        let (inherited, Position { offset, .. }) = histories[parent].node(lag);
        let writes = [inherited, &vec![replid; count]].concat();
        let start = at(replid, offset.0).branched(parent + 1, offset.0);
        histories.push(History { writes, start });
    }
    histories
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn comparison_is_antisymmetric(first in position(), second in position()) {
        prop_assert_eq!(compare(&first, &second), reverse(compare(&second, &first)));
    }

    #[test]
    fn position_with_a_history_equals_itself(position in position()) {
        let position = Position { replid: Some(id(1)), ..position };
        prop_assert_eq!(compare(&position, &position), Equal);
    }

    #[test]
    fn only_a_higher_offset_wins(first in position(), second in position()) {
        let relation = compare(&first, &second);
        prop_assert!(relation != Ahead || first.supersedes(&second));
        prop_assert!(relation != Equal || first.offset == second.offset);
        prop_assert!(!first.supersedes(&second) || first.offset > second.offset);
    }

    #[test]
    fn older_epoch_of_another_history_never_wins(first in position(), second in position()) {
        let stale = Position { replid: Some(id(9)), ..first.in_epoch(1) };
        let current = Position { replid: Some(id(8)), ..second.in_epoch(2) };
        prop_assert!(!stale.supersedes(&current));
    }

    #[test]
    fn one_stream_is_ordered_by_offset(first in 0..5_u64, second in 0..5_u64) {
        let relation = compare(&Position::in_stream(first), &Position::in_stream(second));
        prop_assert_eq!(relation.newest_first(), second.cmp(&first));
    }

    #[test]
    fn shared_replication_id_gives_the_exact_relation(
        steps in proptest::collection::vec((0..8_usize, 0..3_usize, 0..3_usize), 0..5),
        nodes in [(0..8_usize, 0..3_usize), (0..8_usize, 0..3_usize)],
    ) {
        let histories = histories(&steps);
        let [(first_writes, first), (second_writes, second)] =
            nodes.map(|(index, lag)| histories[index % histories.len()].node(lag));
        let shares_id = [first.replid, first.previous_replid]
            .iter()
            .any(|id| id.is_some() && [second.replid, second.previous_replid].contains(id));
        let has_all = [first_writes.starts_with(second_writes), second_writes.starts_with(first_writes)];
        let expected = match has_all {
            _ if !shares_id => Unrelated,
            [true, true] => Equal,
            [true, false] => Ahead,
            [false, true] => Behind,
            [false, false] => Diverged,
        };
        prop_assert_eq!(compare(&first, &second), expected);
    }
}
