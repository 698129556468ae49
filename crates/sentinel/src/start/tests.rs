//! A start with a real sentinel beside it, and peers that say what a test wants.

use super::*;
use crate::tests::net::lines;
use crate::{Action, ClientId, Config, Options, Sentinel, ServerFacts};
use base::random::Random;
use std::fmt::Write as _;

const OWN: u16 = 7000;
const BEGIN: Millis = Millis(50_000);
const PATIENCE: Millis = Millis(700);

/// A sentinel that was started with these lines.
fn sentinel(text: &str) -> Sentinel {
    let config = Config::parse(&lines(text)).unwrap();
    Sentinel::new(Options { config, ..Options::default() }, Random::from_seed(1), BEGIN)
}

fn ask(sentinel: &mut Sentinel, question: &Question) -> Option<Reply> {
    let words: Vec<Vec<u8>> = question.words.iter().map(|word| word.clone().into()).collect();
    sentinel.handle_command(BEGIN, ClientId(1), &words, &ServerFacts::default());
    std::iter::from_fn(|| sentinel.poll_action()).find_map(|action| match action {
        Action::Reply { reply, .. } => Some(reply),
        _ => None,
    })
}

fn peer(port: u16) -> HostPort {
    HostPort::new("127.0.0.1", port)
}

/// Performs the steps of a start from `now` on, until it is a verdict or nothing is to be done.
fn go_on(
    start: &mut Start,
    now: Millis,
    answer: &mut dyn FnMut(&Question) -> Option<Reply>,
) -> Step {
    loop {
        match start.next(now) {
            Step::Ask(question) => {
                let answer = answer(&question);
                start.handle_answer(question, answer);
            }
            Step::LookUp(address) => {
                let is_own = address == peer(OWN);
                start.handle_own(address, is_own);
            }
            Step::Warn(_) => {}
            step => return step,
        }
    }
}

/// The verdict of a server that is configured to follow `configured`, beside a sentinel of these lines.
/// Nobody else is there.
fn verdict(configured: Option<u16>, text: &str) -> Verdict {
    let mut sentinel = sentinel(text);
    let mut start = Start::new(Head::default(), (RunId::zero(), 0), configured.map(peer));
    let mut now = BEGIN;
    loop {
        let mut answer = |question: &Question| {
            (question.to == Peer::OwnSentinel).then(|| ask(&mut sentinel, question))?
        };
        match go_on(&mut start, now, &mut answer) {
            Step::Begin(verdict) => return verdict,
            Step::Wait(until) => now = until,
            step => panic!("{step:?}"),
        }
    }
}

#[test]
fn of_several_groups_the_one_that_a_server_belongs_to_decides() {
    let (first, second, gone) = (7001, 7002, 7003);
    let follow = |port| Verdict::Follow(peer(port));
    let known = |name, port| format!("sentinel known-replica {name} 127.0.0.1 {port}");
    for (followed, line, expected) in [
        (None, known("b", OWN), follow(second)),
        (None, known("a", OWN), follow(first)),
        (Some(second), String::new(), follow(second)),
        // It has followed one that was replaced since.
        (Some(gone), known("b", gone), follow(second)),
        // Moved from one group to the other, which the first one's sentinels do not forget.
        (Some(second), known("a", OWN), follow(second)),
        (None, format!("sentinel monitor c 127.0.0.1 {OWN} 1"), Verdict::Primary),
        (None, known("b", gone), Verdict::AsConfigured),
    ] {
        let mut text = String::new();
        for (name, port) in [("a", first), ("b", second)] {
            let _ = writeln!(text, "sentinel monitor {name} 127.0.0.1 {port} 1");
        }
        text += &line;
        assert_eq!(verdict(followed, &text), expected, "{followed:?} {text}");
    }
}

#[test]
fn a_server_belongs_to_the_only_group_that_its_sentinel_watches() {
    let monitor = "sentinel monitor b 127.0.0.1 7001 1";
    assert_eq!(verdict(None, monitor), Verdict::Follow(peer(7001)));
    assert_eq!(verdict(None, ""), Verdict::AsConfigured);
}

/// The row of a group whose primary is at `port`, since that epoch.
fn named(port: u16, epoch: u64) -> Reply {
    let fields = [
        ("name", "m".to_owned()),
        ("ip", "127.0.0.1".to_owned()),
        ("port", port.to_string()),
        ("config-epoch", epoch.to_string()),
        ("down-after-milliseconds", "100".to_owned()),
        ("failover-timeout", "300".to_owned()),
    ];
    // Flat, as a client of the older protocol gets it.
    Reply::Array(
        fields.iter().flat_map(|(name, value)| [Reply::bulk(name), Reply::bulk(value)]).collect(),
    )
}

/// The same, by a sentinel that does not reach it.
fn missed(port: u16, epoch: u64) -> Reply {
    let Reply::Array(mut words) = named(port, epoch) else { unreachable!() };
    words.extend(["flags", "s_down,o_down,master"].map(Reply::bulk));
    Reply::Array(words)
}

/// The same, by a stock sentinel that has replaced it in that epoch.
fn replaced(port: u16, epoch: u64) -> Reply {
    let Reply::Array(mut words) = named(port, epoch) else { unreachable!() };
    words.extend(["failover-state", "reconf_slaves"].map(Reply::bulk));
    Reply::Array(words)
}

/// The answers in a group of which our sentinel knows two others and two replicas.
fn of_group(
    question: &Question,
    views: [Option<Reply>; 3],
    held: &dyn Fn(u16) -> Option<String>,
) -> Option<Reply> {
    let [ours, second, third] = views;
    let list = |ports: [u16; 2]| {
        let row = |port: u16| {
            let words = ["ip", "127.0.0.1", "port", &port.to_string()];
            Reply::Array(words.iter().map(Reply::bulk).collect())
        };
        Some(Reply::Array(ports.map(row).into()))
    };
    match (&question.to, question.words[1..].first().map(String::as_str)) {
        (Peer::OwnSentinel, Some("MASTERS")) => Some(Reply::Array(vec![ours?])),
        (Peer::OwnSentinel, Some("MASTER")) => ours,
        (Peer::OwnSentinel, Some("SENTINELS")) => list([27_001, 27_002]),
        (Peer::OwnSentinel, Some("REPLICAS")) => list([7001, 7002]),
        (Peer::Sentinel(address), _) => {
            if address.port == 27_001 {
                second
            } else {
                third
            }
        }
        (Peer::Server(address), None) => held(address.port).map(Reply::bulk),
        _ => panic!("{question:?}"),
    }
}

#[test]
fn the_newest_configuration_counts_whoever_knows_it() {
    let nothing = |_| Some("role:slave\r\nslave_repl_offset:0\r\n".to_owned());
    for (views, expected) in [
        ([Some(named(OWN, 1)), Some(named(OWN, 1)), Some(named(7002, 2))], 7002),
        ([Some(named(OWN, 1)), None, Some(named(7002, 2))], 7002),
        ([Some(named(7001, 3)), Some(named(OWN, 1)), Some(named(7002, 2))], 7001),
    ] {
        let mut start = Start::new(Head::default(), (RunId::zero(), 0), None);
        let step =
            go_on(&mut start, BEGIN, &mut |question| of_group(question, views.clone(), &nothing));
        assert_eq!(step, Step::Begin(Verdict::Follow(peer(expected))), "{views:?}");
    }
}

#[test]
fn a_stock_sentinel_goes_on_naming_the_primary_that_it_has_replaced() {
    let nothing = |_| Some("role:slave\r\nslave_repl_offset:0\r\n".to_owned());
    let (before, old, new) = (Some(named(OWN, 1)), Some(replaced(OWN, 2)), Some(named(7002, 2)));
    for (views, expected) in [
        ([before.clone(), new.clone(), old.clone()], Some(Verdict::Follow(peer(7002)))),
        ([new, before.clone(), old.clone()], Some(Verdict::Follow(peer(7002)))),
        // The others will hear of it.
        ([before.clone(), before, old], None),
    ] {
        let mut start = Start::new(Head::default(), (RunId::zero(), 0), None);
        let step =
            go_on(&mut start, BEGIN, &mut |question| of_group(question, views.clone(), &nothing));
        let found = match step {
            Step::Begin(verdict) => Some(verdict),
            _ => None,
        };
        assert_eq!(found, expected, "{views:?}");
    }
}

#[test]
fn a_sentinel_that_falls_silent_does_not_say_that_there_is_nobody() {
    for silent in ["SENTINELS", "REPLICAS"] {
        let mut start = Start::new(Head::default(), (RunId::zero(), 0), None);
        let mut answer = |question: &Question| {
            let is_asked = question.words.get(1).is_some_and(|word| word == silent);
            (!is_asked)
                .then(|| of_group(question, [(); 3].map(|()| Some(named(OWN, 1))), &|_| None))?
        };
        let step = go_on(&mut start, BEGIN, &mut answer);
        assert!(matches!(step, Step::Wait(_)), "{silent}: {step:?}");
    }
}

/// What it took before the others have elected somebody else would be lost.
#[test]
fn a_primary_that_is_taken_for_dead_waits_for_what_comes_of_it() {
    let holds = |priority| {
        move |_| Some(format!("role:slave\r\nslave_repl_offset:0\r\nslave_priority:{priority}\r\n"))
    };
    let (known, missed) = (|| Some(named(OWN, 1)), || Some(missed(OWN, 1)));
    for (views, priority, waits) in [
        ([known(), known(), known()], 100, false),
        ([known(), known(), missed()], 100, true),
        ([known(), missed(), None], 100, true),
        // Its own sentinel has not heard of it yet.
        ([missed(), known(), known()], 100, false),
        // Nobody can take its place.
        ([known(), missed(), missed()], 0, false),
    ] {
        let mut start = Start::new(Head::default(), (RunId::zero(), 0), None);
        let holds = holds(priority);
        let mut step =
            |now| go_on(&mut start, now, &mut |question| of_group(question, views.clone(), &holds));
        let begins = Step::Begin(Verdict::Primary);
        assert_eq!(step(BEGIN) != begins, waits, "{views:?}");
        // But not for ever: they may have nobody to elect.
        let last =
            (500..=SILENCE_MAX.0).step_by(500).map(|waited| step(BEGIN + Millis(waited))).last();
        assert_eq!(last, Some(begins), "{views:?}");
    }
}

#[test]
fn who_is_elected_during_a_round_is_asked_all_the_same() {
    let mut start = Start::new(Head::default(), (RunId::zero(), 0), None);
    let holds = |port| {
        let keys = if port == 7002 { "db0:keys=1\r\n" } else { "" };
        Some(format!("role:slave\r\nslave_repl_offset:9\r\n{keys}"))
    };
    let mut is_elected = false;
    let mut answer = |question: &Question| {
        let views = [(); 3].map(|()| Some(named(OWN, 1)));
        if is_elected && question.words.get(1).is_some_and(|word| word == "REPLICAS") {
            return Some(Reply::Array(Vec::new()));
        }
        is_elected |= question.to == Peer::OwnSentinel
            && question.words.get(1).is_some_and(|word| word == "MASTER");
        of_group(question, views, &holds)
    };
    assert!(matches!(go_on(&mut start, BEGIN, &mut answer), Step::Wait(_)));
}

#[test]
fn a_primary_yields_only_to_those_who_hold_more() {
    let mut random = Random::from_seed(1);
    let (ours, theirs) = (RunId::generate(&mut random), RunId::generate(&mut random));
    let group = RunId::generate(&mut random);
    let head = |offset: Option<u64>, keys| Head {
        history: offset.map(|offset| (ours, Offset(offset))),
        has_keys: keys > 0,
        is_restored: false,
    };
    let held = |replid: RunId, offset: u64, keys: u64| {
        format!(
            "role:slave\r\nmaster_replid:{replid}\r\nslave_repl_offset:{offset}\r\ndb0:keys={keys}\r\n"
        )
    };
    // Promoted more than once since our snapshot.
    let kin = |offset, epoch: u64| {
        held(theirs, offset, 1) + &format!("redoubt_group_id:{group}\r\nredoubt_epoch:{epoch}\r\n")
    };
    let serve = Some(Verdict::Primary);
    for (head, holding, expected) in [
        (head(Some(10), 1), held(ours, 10, 1), serve.clone()),
        (head(Some(10), 1), held(ours, 11, 1), None),
        (head(None, 0), held(theirs, 5, 3), None),
        (head(None, 0), held(theirs, 5, 0), serve.clone()),
        (head(Some(10), 4), held(theirs, 99, 9), serve.clone()),
        (head(Some(10), 4), kin(11, 5), None),
        (head(Some(10), 4), kin(10, 5), serve.clone()),
        (head(Some(10), 4), kin(11, 4), serve.clone()),
        (head(Some(10), 0), held(theirs, 99, 9), None),
        (Head { is_restored: true, ..head(Some(10), 1) }, held(ours, 11, 1), serve.clone()),
        (head(Some(10), 1), held(ours, 11, 1) + "slave_priority:0\r\n", serve.clone()),
        // It will say more when it has loaded its data, and an error says nothing.
        (head(Some(10), 1), held(ours, 0, 0) + "loading:1\r\n", None),
        (head(Some(10), 1), String::new(), None),
    ] {
        let mut start = Start::new(head.clone(), (group, 5), None);
        let info = |port| Some(if port == 7002 { holding.clone() } else { held(ours, 0, 0) });
        let mut answer =
            |question: &Question| of_group(question, [(); 3].map(|()| Some(named(OWN, 3))), &info);
        let found = match go_on(&mut start, BEGIN, &mut answer) {
            Step::Begin(verdict) => Some(verdict),
            _ => None,
        };
        assert_eq!(found, expected, "{head:?} {holding}");
    }
}

#[test]
fn a_server_waits_for_an_election_as_long_as_one_may_take() {
    let fuller =
        |epoch| Round::Fuller { peer: peer(2), epoch, patience: PATIENCE, is_missed: false };
    let mut start = Start::new(Head::default(), (RunId::zero(), 0), None);
    for (now, round, expected) in [
        (0, fuller(1), None),
        (699, fuller(1), None),
        // The sentinels have agreed on something: they are there.
        (1_000, fuller(2), None),
        (1_699, fuller(2), None),
        // One answer that is late does not mean that the peer is gone.
        (1_700, Round::Silence, None),
        (1_701, fuller(2), Some(Verdict::Primary)),
    ] {
        assert_eq!(start.decide(Millis(now), round), expected, "{now}");
    }
}

#[test]
fn sentinels_that_want_to_elect_somebody_are_given_longer() {
    let fuller =
        |is_missed| Round::Fuller { peer: peer(2), epoch: 1, patience: PATIENCE, is_missed };
    let mut start = Start::new(Head::default(), (RunId::zero(), 0), None);
    for (now, is_missed, expected) in [
        (0, false, None),
        (500, true, None),
        // One whose clock has jumped takes nobody for dead for a while.
        (15_699, false, None),
        (15_700, true, Some(Verdict::Primary)),
    ] {
        assert_eq!(start.decide(Millis(now), fuller(is_missed)), expected, "{now}");
    }
}

#[test]
fn one_that_is_heard_of_late_is_waited_for_as_long() {
    let fuller =
        |port| Round::Fuller { peer: peer(port), epoch: 1, patience: PATIENCE, is_missed: false };
    let mut start = Start::new(Head::default(), (RunId::zero(), 0), None);
    for (now, port, expected) in [
        (0, 2, None),
        (600, 3, None),
        (1_299, 3, None),
        // It does not begin anew when the two take turns.
        (1_300, 2, Some(Verdict::Primary)),
    ] {
        assert_eq!(start.decide(Millis(now), fuller(port)), expected, "{now}");
    }
}

#[test]
fn who_was_seen_to_hold_more_is_waited_for_although_it_is_silent() {
    let patience = Millis(10_000);
    let mut start = Start::new(Head::default(), (RunId::zero(), 0), None);
    for (now, round, expected) in [
        (0, Round::Fuller { peer: peer(2), epoch: 1, patience, is_missed: false }, None),
        (1_000, Round::Silence, None),
        (10_999, Round::Silence, None),
        (11_000, Round::Silence, Some(Verdict::Primary)),
    ] {
        assert_eq!(start.decide(Millis(now), round), expected, "{now}");
    }
}

#[test]
fn jumps_of_the_clock_are_no_time_in_which_others_could_have_answered() {
    let mut start = Start::new(Head::default(), (RunId::zero(), 0), None);
    let views = || [(); 3].map(|()| Some(named(OWN, 1)));
    let mut answer = |question: &Question| of_group(question, views(), &|_| None);
    for now in [0, 60_000, 120_000, 180_000] {
        assert!(matches!(go_on(&mut start, Millis(now), &mut answer), Step::Wait(_)), "{now}");
    }
}

#[test]
fn silence_is_waited_out() {
    for (silence, verdict) in
        [(Round::Silence, Verdict::Primary), (Round::Unasked, Verdict::AsConfigured)]
    {
        let mut start = Start::new(Head::default(), (RunId::zero(), 0), None);
        assert_eq!(start.decide(Millis(0), silence.clone()), None);
        assert_eq!(start.decide(Millis(2_999), silence.clone()), None);
        assert_eq!(start.decide(Millis(3_000), silence), Some(verdict));
    }
}
