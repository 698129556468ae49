//! Tests of the rules, and a randomized model of slot migration under lagging standby primaries.

use super::*;
use base::random::Random;
use base::{HostPort, Millis, Offset, RunId};
use cluster::{SLOTS, ShardView, SlotSet};
use psync::{History, Identity};

fn id(digit: u8) -> RunId {
    RunId::parse(&[digit; 40]).unwrap()
}

/// Returns a primary of group 1 in generation 1, at `offset` of history `a`.
fn node(name: u8, offset: u64) -> Report {
    Report {
        state: ActivePassiveState::default().promoted(1),
        identity: Identity { group: id(b'1'), node: id(name), epoch: 0 },
        is_primary: true,
        history: History::new(id(b'a')),
        offset: Offset(offset),
        has_keys: true,
        databases: Some(16),
        rules: "{a}b:c".to_owned(),
        neighbors: Vec::new(),
        slots: SlotSet::default(),
        shards: Vec::new(),
        link: LinkReport::default(),
    }
}

fn shard(name: u8, slots: impl IntoIterator<Item = u16>) -> ShardView {
    let nodes = vec![HostPort::new("::1", name.into())];
    ShardView { id: id(name), is_own: false, nodes, slots: slots.into_iter().collect() }
}

#[test]
fn a_source_replaces_data_only_after_its_own_failover_or_with_consent() {
    type Change = fn(&mut Report, &mut Report);
    fn branch(source: &mut Report, at: u64) {
        source.history.shift(Offset(at), id(b'b'));
    }
    fn promote(source: &mut Report, at: u64) {
        branch(source, at);
        source.state = source.state.promoted(2);
    }
    let older = Refusal::OlderGeneration { local: 2, remote: 1 };
    let rows: &[(&str, Change, Result<SyncPlan, Refusal>)] = &[
        ("behind", |_, _| {}, Ok(SyncPlan::Continue)),
        ("failover", |_, source| branch(source, 100), Ok(SyncPlan::Continue)),
        ("lossy failover", |_, source| branch(source, 99), Ok(SyncPlan::Resync)),
        ("restart", |_, s| s.history.reload(Offset(100), id(b'b')), Ok(SyncPlan::Continue)),
        ("old file", |_, s| s.history.reload(Offset(99), id(b'b')), Err(Refusal::LostData)),
        ("empty", |_, s| s.history = History::new(id(b'b')), Err(Refusal::LostData)),
        ("stale", |l, _| l.history.shift(Offset(50), id(b'b')), Err(Refusal::Replaced)),
        ("switchover", |_, source| promote(source, 100), Ok(SyncPlan::Continue)),
        ("failback", |_, source| promote(source, 99), Err(Refusal::Diverged)),
        (
            "failback with consent",
            |local, source| {
                promote(source, 99);
                local.state.may_discard = true;
            },
            Ok(SyncPlan::Discard),
        ),
        (
            "failback without keys",
            |local, source| {
                promote(source, 99);
                local.has_keys = false;
            },
            Ok(SyncPlan::Resync),
        ),
        (
            "other group",
            |_, source| {
                branch(source, 99);
                source.identity.group = id(b'2');
            },
            Err(Refusal::Diverged),
        ),
        ("older generation", |local, _| local.state.highest = 2, Err(older)),
        ("demoted", |_, source| source.state.is_passive = true, Ok(SyncPlan::Continue)),
        (
            "cycle",
            |local, source| (source.state.is_passive, source.offset) = (true, local.offset),
            Err(Refusal::Passive),
        ),
        (
            "databases",
            |local, _| local.databases = Some(2),
            Err(Refusal::DatabaseCount { local: 2, remote: 16 }),
        ),
        ("rules", |local, _| local.rules.clear(), Err(Refusal::PlacementRules)),
        ("itself", |local, source| source.identity = local.identity, Err(Refusal::SameRegion)),
        ("cluster", |_, source| source.shards = vec![shard(b'1', 0..9)], Err(Refusal::ClusterMode)),
    ];
    for (name, change, expected) in rows {
        let mut local = node(b'c', 100);
        let mut source = node(b'd', 200);
        local.state = local.state.demoted(vec![HostPort::new("h", 1)], false);
        change(&mut local, &mut source);
        assert_eq!(decide(&local, &source), *expected, "{name}");
    }
}

#[test]
fn a_promotion_supersedes_every_generation_that_the_region_has_seen() {
    let first = ActivePassiveState::default().promoted(1);
    let second =
        ActivePassiveState::default().demoted(vec![HostPort::new("h", 1)], false).promoted(0);
    assert_eq!(second.promoted(0), second, "a repeated promotion changes nothing");
    assert_eq!(second.fenced(first.generation), second);
    assert_eq!(second.fenced(second.generation), second);
    let fenced = first.fenced(second.generation);
    assert!(fenced.is_fenced());
    assert!(second.fenced(fenced.promoted(0).generation).is_fenced());
}

#[test]
fn reports_round_trip_and_damaged_ones_do_not_panic() {
    let mut report = node(b'c', 100);
    report.history.reload(Offset(7), id(b'b'));
    report.state = report.state.demoted(parse_addresses("a.example:1, [::1]:2").unwrap(), true);
    report.slots = (3..9).chain([16_383]).collect();
    report.shards = vec![shard(b'1', 0..3), ShardView { is_own: true, ..shard(b'2', []) }];
    report.link = LinkReport {
        source: Some(HostPort::new("h", 1)),
        is_up: true,
        is_drained: true,
        lag: Some(Millis(5)),
        lag_bytes: 6,
        error: Some("a: b".to_owned()),
    };
    let text = report.to_string();
    assert_eq!(Report::parse(&text), Ok(report));
    for at in 0..text.len() {
        for other in ["", "\n", "9999999", "-", ";"] {
            let _ = Report::parse(&format!("{}{other}{}", &text[..at], &text[at + 1..]));
        }
    }
    for address in ["h", "h:0", ":1", "h:65536", "a b:1", "a\nb:1"] {
        assert!(parse_addresses(address).is_err(), "{address}");
    }
}

#[test]
fn lag_is_the_age_of_the_newest_sample_that_was_reached() {
    let mut progress = Progress::default();
    for (at, offset) in [(1_000, 10), (2_000, 20), (3_000, 30)] {
        progress.add(Millis(at), Offset(offset), Offset(5));
    }
    let lag = |applied| progress.lag(Millis(3_500), Offset(applied)).map(|lag| lag.0);
    assert_eq!([lag(9), lag(29), lag(30)], [None, Some(1_500), Some(500)]);
    assert_eq!(progress.lag_bytes(Offset(22)), 8);
}

fn below(random: &mut Random, bound: usize) -> usize {
    usize::try_from(random.below(bound as u64)).unwrap()
}

#[test]
fn shards_pair_uniquely_in_any_order_of_claims() {
    for seed in 0..100 {
        let mut random = Random::from_seed(seed);
        let mut layout = || {
            let owners: Vec<usize> = (0..6).map(|_| below(&mut random, 4)).collect();
            let slots =
                |index| (0..SLOTS).filter(|&slot| owners[usize::from(slot % 6)] == index).collect();
            let shards = (0..4).zip(b'1'..);
            shards
                .map(|(index, name)| ShardView { slots: slots(index), ..shard(name, []) })
                .collect()
        };
        let mut local: Vec<ShardView> = layout();
        let remote: Vec<ShardView> = layout();
        let mut waiting = vec![0, 1, 2, 3];
        let mut paired = Vec::new();
        while !waiting.is_empty() {
            let index = waiting.swap_remove(below(&mut random, waiting.len()));
            local[index].is_own = true;
            let source = counterpart(&local, &remote).unwrap();
            assert!(!paired.contains(&source.id), "seed {seed}");
            paired.push(source.id);
            for shard in &mut local {
                let slots = &shard.slots;
                shard.slots = if shard.is_own {
                    slots.or(&source.slots)
                } else {
                    slots.without(&source.slots)
                };
                shard.is_own = false;
            }
        }
    }
    let halves = [shard(b'1', 0..9), shard(b'2', 9..SLOTS)];
    let unequal = counterpart(&[shard(b'1', 0..SLOTS)], &halves).unwrap_err();
    assert_eq!(unequal, Refusal::ShardCount { local: 1, remote: 2 });
    assert_eq!(counterpart(&halves[..1], &halves[1..]), Err(Refusal::UnassignedSlots));
}

/// One shard in both regions. Each record has one byte, so offsets index the stream.
#[derive(Default)]
struct Pair {
    stream: Vec<SlotChange>,
    source_slots: SlotSet,
    /// A sample that has not arrived yet.
    sample: Option<(Offset, SlotSet)>,
    applied: usize,
    /// The next record has been passed to `claims`.
    is_noted: bool,
    /// The slots of which the standby primary has a complete copy.
    complete: SlotSet,
    owned: SlotSet,
    claims: Claims,
}

impl Pair {
    fn apply(&mut self) {
        let Some(change) = self.stream.get(self.applied) else { return };
        if !std::mem::replace(&mut self.is_noted, true) {
            self.claims.handle_record(Offset(self.applied as u64), change);
            self.complete = self.complete.or(&change.gained);
        }
        if !change.released.meets(&self.owned) {
            self.complete = self.complete.without(&change.released);
            (self.applied, self.is_noted) = (self.applied + 1, false);
        }
    }

    fn poll(&mut self) {
        let next = (Offset(self.stream.len() as u64), self.source_slots.clone());
        if let Some((offset, slots)) = self.sample.replace(next) {
            self.claims.handle_sample(offset, &slots, &self.owned);
        }
    }
}

fn step(pairs: &mut [Pair], random: &mut Random) {
    let index = below(random, pairs.len());
    match below(random, 3) {
        0 => pairs[index].apply(),
        1 => pairs[index].poll(),
        _ => {
            let offset = Offset(pairs[index].applied as u64);
            let due = pairs[index].claims.due(offset);
            pairs[index].claims.handle_claimed(offset);
            for pair in &mut *pairs {
                pair.owned = pair.owned.without(&due);
            }
            pairs[index].owned = pairs[index].owned.or(&due);
        }
    }
}

#[test]
fn the_owner_of_a_slot_always_has_a_complete_copy() {
    let mut converged = 0;
    let runs = 60;
    for seed in 0..runs {
        let mut random = Random::from_seed(seed);
        let start = |slot| {
            let slots: SlotSet = [slot].into_iter().collect();
            let owned = slots.clone();
            let complete = slots.clone();
            Pair { source_slots: slots, complete, owned, ..Pair::default() }
        };
        let mut pairs = [0, 1, 2].map(start);
        for round in 0..400 {
            let slot: SlotSet =
                [u16::try_from(below(&mut random, 3)).unwrap()].into_iter().collect();
            let from = pairs.iter().position(|pair| pair.source_slots.meets(&slot)).unwrap();
            if round < 60 && round % 15 == 0 {
                let to = &mut pairs[(from + 1 + below(&mut random, 2)) % 3];
                to.source_slots = to.source_slots.or(&slot);
                to.stream.push(SlotChange { gained: slot.clone(), ..SlotChange::default() });
                pairs[from].source_slots = pairs[from].source_slots.without(&slot);
                pairs[from].stream.push(SlotChange { released: slot, ..SlotChange::default() });
            }
            step(&mut pairs, &mut random);
            let is_safe = pairs.iter().all(|pair| pair.owned.without(&pair.complete).is_empty());
            assert!(is_safe, "seed {seed}, round {round}");
        }
        converged += u64::from(pairs.iter().all(|pair| pair.owned == pair.source_slots));
    }
    // A slot that returns to a lagging shard can block it. The driver ends that wait with a timeout.
    assert!(converged * 10 >= runs * 8, "{converged} of {runs} runs converged");
}

#[test]
fn slot_records_round_trip() {
    let change = SlotChange { gained: (0..9).collect(), released: SlotSet::default() };
    let words = change.encode();
    assert_eq!(SlotChange::parse(&words.each_ref().map(String::as_bytes)), Some(change));
    assert_eq!(SlotChange::parse(&[b"REPLCONF", b"GETACK", b"*"]), None);
}

#[test]
fn invalid_generations_violate_an_invariant() {
    let passive = ActivePassiveState::default().promoted(3).demoted(Vec::new(), false);
    for (generation, highest, expected) in
        [(5, 4, "above the highest"), (2, 2, "decreases"), (3, 3, "does not supersede")]
    {
        let next = ActivePassiveState { generation, highest, ..ActivePassiveState::default() };
        let panic = std::panic::catch_unwind(|| passive.assert_successor(&next, true)).unwrap_err();
        assert!(base::invariant::violation(&*panic).unwrap().contains(expected));
    }
}

#[test]
fn no_file_or_request_violates_an_invariant() {
    let numbers = [0, 1, 2, u64::MAX];
    for (generation, highest) in
        numbers.into_iter().flat_map(|one| numbers.map(|other| (one, other)))
    {
        for passive in [0, 1] {
            let text = format!(
                "generation:{generation}\nhighest_generation:{highest}\npassive:{passive}\ndiscard:0"
            );
            let state = ActivePassiveState::parse(&text).unwrap();
            for number in numbers {
                state.assert_successor(&state.promoted(number), state.is_passive);
                state.assert_successor(&state.fenced(number), false);
                state.assert_successor(&state.synced(number), false);
            }
        }
    }
}

#[test]
fn a_probe_fences_only_the_primary_of_an_older_active_region() {
    type Change = fn(&mut Report);
    let mut local = node(b'2', 100);
    local.history.shift(Offset(100), id(b'b'));
    local.state = ActivePassiveState { promoted_at: Some(Millis(50)), ..local.state.promoted(2) };
    let rows: [(&str, Change, FenceStep); 7] = [
        ("older", |_| {}, FenceStep::Send(FenceRequest::Fence)),
        ("replica", |other| other.is_primary = false, FenceStep::Send(FenceRequest::Probe)),
        ("detached", |other| other.state = ActivePassiveState::default(), FenceStep::Done),
        ("other shard", |other| other.identity.group = id(b'9'), FenceStep::Done),
        ("own region", |other| other.history.shift(Offset(100), id(b'b')), FenceStep::Done),
        (
            "newer",
            |other| other.state = other.state.promoted(3),
            FenceStep::Change(local.state.fenced(3)),
        ),
        (
            "promoted later",
            |other| {
                other.state =
                    ActivePassiveState { promoted_at: Some(Millis(51)), ..other.state.promoted(2) }
            },
            FenceStep::Send(FenceRequest::Concede),
        ),
    ];
    for (name, change, expected) in rows {
        let mut other = node(b'3', 100);
        change(&mut other);
        assert_eq!(FenceRequest::Probe.next_step(&local, &other), expected, "{name}");
    }
}
