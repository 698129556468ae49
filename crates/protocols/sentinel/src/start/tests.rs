//! Tests the startup check with a real embedded sentinel and scripted peers.

use super::*;
use crate::tests::net::lines;
use crate::{Action, ClientId, Config, Options, Sentinel, ServerInfo};
use base::random::Random;
use std::fmt::Write as _;

const OWN: u16 = 7000;
const BEGIN: Millis = Millis(50_000);
const TIMEOUT: Millis = Millis(700);

/// Returns a sentinel that was started with these lines.
fn sentinel(text: &str) -> Sentinel {
    let config = Config::parse(&lines(text)).unwrap();
    Sentinel::new(Options { config, ..Options::default() }, Random::from_seed(1), BEGIN)
}

fn ask(sentinel: &mut Sentinel, query: &Query) -> Option<Reply> {
    let command: Vec<Vec<u8>> = query.command.iter().map(|word| word.clone().into()).collect();
    sentinel.handle_command(BEGIN, ClientId(1), &command, &ServerInfo::default());
    std::iter::from_fn(|| sentinel.poll_action()).find_map(|action| match action {
        Action::Reply { reply, .. } => Some(reply),
        _ => None,
    })
}

fn peer(port: u16) -> HostPort {
    HostPort::new("127.0.0.1", port)
}

/// Performs steps from `now` on, until the check returns a verdict or has to wait.
fn run_steps(
    start: &mut Start,
    now: Millis,
    response: &mut dyn FnMut(&Query) -> Option<Reply>,
) -> Step {
    loop {
        match start.next(now) {
            Step::SendQuery(query) => {
                let response = response(&query);
                start.handle_reply(query, response);
            }
            Step::LookUp(address) => {
                let is_own = address == peer(OWN);
                start.handle_own(address, is_own);
            }
            Step::QueueClients | Step::Warn(_) => {}
            step => return step,
        }
    }
}

/// Returns the verdict for a server whose configured primary is `configured` and whose embedded sentinel has these
/// lines. No other peer is reachable.
fn verdict(configured: Option<u16>, text: &str) -> Verdict {
    let mut sentinel = sentinel(text);
    let mut start = Start::new(DatasetHeader::default(), RunId::zero(), 0, configured.map(peer));
    let mut now = BEGIN;
    loop {
        let mut response =
            |query: &Query| (query.to == Peer::OwnSentinel).then(|| ask(&mut sentinel, query))?;
        match run_steps(&mut start, now, &mut response) {
            Step::Begin(verdict) => return verdict,
            Step::Wait(until) => now = until,
            step => panic!("{step:?}"),
        }
    }
}

#[test]
fn server_uses_its_own_group_among_several() {
    let first = 7001;
    let second = 7002;
    let gone = 7003;
    let follow = |port| Verdict::Follow(peer(port));
    let known = |name, port| format!("sentinel known-replica {name} 127.0.0.1 {port}");
    for (followed, line, expected) in [
        (None, known("b", OWN), follow(second)),
        (None, known("a", OWN), follow(first)),
        (Some(second), String::new(), follow(second)),
        // The configured primary has since been replaced.
        (Some(gone), known("b", gone), follow(second)),
        // The server moved to the second group, but the first group still lists it.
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
fn server_belongs_to_the_only_monitored_group() {
    let monitor = "sentinel monitor b 127.0.0.1 7001 1";
    assert_eq!(verdict(None, monitor), Verdict::Follow(peer(7001)));
    assert_eq!(verdict(None, ""), Verdict::AsConfigured);
}

/// Returns the row of a group whose primary is at `port` in `epoch`.
fn named(port: u16, epoch: u64) -> Reply {
    let fields = [
        ("name", "m".to_owned()),
        ("ip", "127.0.0.1".to_owned()),
        ("port", port.to_string()),
        ("config-epoch", epoch.to_string()),
        ("down-after-milliseconds", "100".to_owned()),
        ("failover-timeout", "300".to_owned()),
    ];
    // A flat array, as a RESP2 client receives it.
    Reply::Array(
        fields.iter().flat_map(|(name, value)| [Reply::bulk(name), Reply::bulk(value)]).collect(),
    )
}

/// Returns the row from a sentinel that has marked the primary as down.
fn missed(port: u16, epoch: u64) -> Reply {
    let Reply::Array(mut command) = named(port, epoch) else { unreachable!() };
    command.extend(["flags", "s_down,o_down,master"].map(Reply::bulk));
    Reply::Array(command)
}

/// Returns the row from a Redis sentinel that has replaced the primary in `epoch`.
fn replaced(port: u16, epoch: u64) -> Reply {
    let Reply::Array(mut command) = named(port, epoch) else { unreachable!() };
    command.extend(["failover-state", "reconf_slaves"].map(Reply::bulk));
    Reply::Array(command)
}

/// Returns the reply in a group in which the embedded sentinel has discovered two sentinels and two replicas.
fn of_group(
    query: &Query,
    views: [Option<Reply>; 3],
    held: &dyn Fn(u16) -> Option<String>,
) -> Option<Reply> {
    let [local, second, third] = views;
    let list = |ports: [u16; 2]| {
        let row = |port: u16| {
            let command = ["ip", "127.0.0.1", "port", &port.to_string()];
            Reply::Array(command.iter().map(Reply::bulk).collect())
        };
        Some(Reply::Array(ports.map(row).into()))
    };
    match (&query.to, query.command[1..].first().map(String::as_str)) {
        (_, Some("REPORT-RESTART")) => Some(Reply::Integer(1)),
        (Peer::OwnSentinel, Some("MASTERS")) => Some(Reply::Array(vec![local?])),
        (Peer::OwnSentinel, Some("MASTER")) => local,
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
        _ => panic!("{query:?}"),
    }
}

#[test]
fn newest_configuration_of_any_sentinel_wins() {
    let nothing = |_| Some("role:slave\r\nslave_repl_offset:0\r\n".to_owned());
    for (views, expected) in [
        ([Some(named(OWN, 1)), Some(named(OWN, 1)), Some(named(7002, 2))], 7002),
        ([Some(named(OWN, 1)), None, Some(named(7002, 2))], 7002),
        ([Some(named(7001, 3)), Some(named(OWN, 1)), Some(named(7002, 2))], 7001),
    ] {
        let mut start = Start::new(DatasetHeader::default(), RunId::zero(), 0, None);
        let step =
            run_steps(&mut start, BEGIN, &mut |query| of_group(query, views.clone(), &nothing));
        assert_eq!(step, Step::Begin(Verdict::Follow(peer(expected))), "{views:?}");
    }
}

#[test]
fn redis_sentinel_still_reports_a_replaced_primary() {
    let nothing = |_| Some("role:slave\r\nslave_repl_offset:0\r\n".to_owned());
    let before = Some(named(OWN, 1));
    let old = Some(replaced(OWN, 2));
    let new = Some(named(7002, 2));
    for (views, expected) in [
        ([before.clone(), new.clone(), old.clone()], Some(Verdict::Follow(peer(7002)))),
        ([new, before.clone(), old.clone()], Some(Verdict::Follow(peer(7002)))),
        // The other sentinels will receive the new configuration.
        ([before.clone(), before, old], None),
    ] {
        let mut start = Start::new(DatasetHeader::default(), RunId::zero(), 0, None);
        let step =
            run_steps(&mut start, BEGIN, &mut |query| of_group(query, views.clone(), &nothing));
        let found = match step {
            Step::Begin(verdict) => Some(verdict),
            _ => None,
        };
        assert_eq!(found, expected, "{views:?}");
    }
}

#[test]
fn missing_reply_is_not_an_empty_list() {
    for silent in ["SENTINELS", "REPLICAS"] {
        let mut start = Start::new(DatasetHeader::default(), RunId::zero(), 0, None);
        let mut response = |query: &Query| {
            let is_asked = query.command.get(1).is_some_and(|word| word == silent);
            (!is_asked)
                .then(|| of_group(query, [(); 3].map(|()| Some(named(OWN, 1))), &|_| None))?
        };
        let step = run_steps(&mut start, BEGIN, &mut response);
        assert!(matches!(step, Step::Wait(_)), "{silent}: {step:?}");
    }
}

#[test]
fn primary_marked_as_down_starts_if_it_is_ahead_of_all_reachable_replicas() {
    let replid = RunId::generate(&mut Random::from_seed(2));
    let head =
        DatasetHeader { history: Some((replid, Offset(500))), has_keys: true, is_restored: false };
    for (offsets, starts) in [
        ([Some(100), Some(499)], true),
        ([Some(100), None], true),
        ([Some(100), Some(500)], false),
        ([Some(100), Some(501)], false),
        ([None, None], false),
    ] {
        let info = |port: u16| {
            let offset = offsets[usize::from(port - 7001)]?;
            Some(format!(
                "role:slave\r\nmaster_replid:{replid}\r\nslave_repl_offset:{offset}\r\n\
                 db0:keys=1,expires=0\r\n"
            ))
        };
        let views = [named(OWN, 1), named(OWN, 1), missed(OWN, 1)].map(Some);
        let mut start = Start::new(head.clone(), RunId::zero(), 0, None);
        let step = run_steps(&mut start, BEGIN, &mut |query| of_group(query, views.clone(), &info));
        assert_eq!(step == Step::Begin(Verdict::Primary), starts, "{offsets:?}");
    }
}

/// Writes accepted before the sentinels elect another primary would be lost.
#[test]
fn primary_marked_as_down_waits_for_the_failover() {
    let holds = |priority| {
        move |_| Some(format!("role:slave\r\nslave_repl_offset:0\r\nslave_priority:{priority}\r\n"))
    };
    let known = || Some(named(OWN, 1));
    let missed = || Some(missed(OWN, 1));
    for (views, priority, waits) in [
        ([known(), known(), known()], 100, false),
        ([known(), known(), missed()], 100, true),
        ([known(), missed(), None], 100, true),
        // The embedded sentinel has not reached the server yet.
        ([missed(), known(), known()], 100, false),
        // No replica can be promoted.
        ([known(), missed(), missed()], 0, false),
    ] {
        let mut start = Start::new(DatasetHeader::default(), RunId::zero(), 0, None);
        let holds = holds(priority);
        let mut step =
            |now| run_steps(&mut start, now, &mut |query| of_group(query, views.clone(), &holds));
        let begins = Step::Begin(Verdict::Primary);
        assert_eq!(step(BEGIN) != begins, waits, "{views:?}");
        // The wait is limited, because the sentinels may have no replica to promote.
        let last = (500..=UNRESPONSIVE_MAX.0)
            .step_by(500)
            .map(|waited| step(BEGIN + Millis(waited)))
            .last();
        assert_eq!(last, Some(begins), "{views:?}");
    }
}

#[test]
fn replica_promoted_during_a_round_is_still_queried() {
    let mut start = Start::new(DatasetHeader::default(), RunId::zero(), 0, None);
    let holds = |port| {
        let keys = if port == 7002 { "db0:keys=1\r\n" } else { "" };
        Some(format!("role:slave\r\nslave_repl_offset:9\r\n{keys}"))
    };
    let mut is_elected = false;
    let mut response = |query: &Query| {
        let views = [(); 3].map(|()| Some(named(OWN, 1)));
        if is_elected && query.command.get(1).is_some_and(|word| word == "REPLICAS") {
            return Some(Reply::Array(Vec::new()));
        }
        is_elected |= query.to == Peer::OwnSentinel
            && query.command.get(1).is_some_and(|word| word == "MASTER");
        of_group(query, views, &holds)
    };
    assert!(matches!(run_steps(&mut start, BEGIN, &mut response), Step::Wait(_)));
}

#[test]
fn primary_yields_only_to_peers_that_are_ahead() {
    let mut random = Random::from_seed(1);
    let local = RunId::generate(&mut random);
    let remote = RunId::generate(&mut random);
    let group = RunId::generate(&mut random);
    let head = |offset: Option<u64>, keys| DatasetHeader {
        history: offset.map(|offset| (local, Offset(offset))),
        has_keys: keys > 0,
        is_restored: false,
    };
    let held = |replid: RunId, offset: u64, keys: u64| {
        format!(
            "role:slave\r\nmaster_replid:{replid}\r\nslave_repl_offset:{offset}\r\ndb0:keys={keys}\r\n"
        )
    };
    // The peer has been promoted more than once since the local snapshot.
    let group_id = |offset, epoch: u64| {
        held(remote, offset, 1) + &format!("redoubt_group_id:{group}\r\nredoubt_epoch:{epoch}\r\n")
    };
    let serve = Some(Verdict::Primary);
    for (head, holding, expected) in [
        (head(Some(10), 1), held(local, 10, 1), serve.clone()),
        (head(Some(10), 1), held(local, 11, 1), None),
        (head(None, 0), held(remote, 5, 3), None),
        (head(None, 0), held(remote, 5, 0), serve.clone()),
        (head(Some(10), 4), held(remote, 99, 9), serve.clone()),
        (head(Some(10), 4), group_id(11, 5), None),
        (head(Some(10), 4), group_id(10, 5), serve.clone()),
        (head(Some(10), 4), group_id(11, 4), serve.clone()),
        (head(Some(10), 0), held(remote, 99, 9), None),
        (
            DatasetHeader { is_restored: true, ..head(Some(10), 1) },
            held(local, 11, 1),
            serve.clone(),
        ),
        (head(Some(10), 1), held(local, 11, 1) + "slave_priority:0\r\n", serve.clone()),
        // A peer that is still loading or returns an error provides no information.
        (head(Some(10), 1), held(local, 0, 0) + "loading:1\r\n", None),
        (head(Some(10), 1), String::new(), None),
    ] {
        let mut start = Start::new(head.clone(), group, 5, None);
        let info = |port| Some(if port == 7002 { holding.clone() } else { held(local, 0, 0) });
        let mut response =
            |query: &Query| of_group(query, [(); 3].map(|()| Some(named(OWN, 3))), &info);
        let found = match run_steps(&mut start, BEGIN, &mut response) {
            Step::Begin(verdict) => Some(verdict),
            _ => None,
        };
        assert_eq!(found, expected, "{head:?} {holding}");
    }
}

fn ahead(port: u16, epoch: u64, is_marked_down: bool) -> Round {
    Round::PeerAhead { peer: peer(port), epoch, timeout: TIMEOUT, is_marked_down }
}

#[test]
fn server_waits_for_the_maximum_duration_of_an_election() {
    let mut start = Start::new(DatasetHeader::default(), RunId::zero(), 0, None);
    for (now, round, expected) in [
        (0, ahead(2, 1, true), None),
        (75_699, ahead(2, 1, true), None),
        // A new epoch shows that the sentinels are active.
        (76_000, ahead(2, 2, true), None),
        (151_699, ahead(2, 2, true), None),
        // One late reply does not mean that the peer is gone.
        (151_700, Round::NoReply, None),
        (151_701, ahead(2, 2, true), Some(Verdict::Primary)),
    ] {
        assert_eq!(start.decide(Millis(now), round), expected, "{now}");
    }
}

#[test]
fn wait_is_unlimited_while_the_sentinels_cannot_hold_an_election() {
    let mut start = Start::new(DatasetHeader::default(), RunId::zero(), 0, None);
    for (now, is_marked_down, expected) in [
        (0, false, None),
        (9_000_000, false, None),
        (9_075_699, true, None),
        (9_075_700, true, Some(Verdict::Primary)),
    ] {
        assert_eq!(start.decide(Millis(now), ahead(2, 1, is_marked_down)), expected, "{now}");
    }
}

#[test]
fn peer_that_appears_late_gets_the_full_timeout() {
    let mut start = Start::new(DatasetHeader::default(), RunId::zero(), 0, None);
    for (now, port, expected) in [
        (0, 2, None),
        (600, 3, None),
        (76_299, 3, None),
        // The wait does not restart when the two peers alternate.
        (76_300, 2, Some(Verdict::Primary)),
    ] {
        assert_eq!(start.decide(Millis(now), ahead(port, 1, true)), expected, "{now}");
    }
}

#[test]
fn server_waits_for_an_unresponsive_peer_that_was_ahead() {
    let timeout = Millis(10_000);
    let mut start = Start::new(DatasetHeader::default(), RunId::zero(), 0, None);
    for (now, round, expected) in [
        (0, Round::PeerAhead { peer: peer(2), epoch: 1, timeout, is_marked_down: false }, None),
        (1_000, Round::NoReply, None),
        (10_999, Round::NoReply, None),
        (11_000, Round::NoReply, Some(Verdict::Primary)),
    ] {
        assert_eq!(start.decide(Millis(now), round), expected, "{now}");
    }
}

#[test]
fn clock_jumps_do_not_count_towards_timeouts() {
    let mut start = Start::new(DatasetHeader::default(), RunId::zero(), 0, None);
    let views = || [(); 3].map(|()| Some(named(OWN, 1)));
    let mut response = |query: &Query| of_group(query, views(), &|_| None);
    for now in [0, 60_000, 120_000, 180_000] {
        assert!(
            matches!(run_steps(&mut start, Millis(now), &mut response), Step::Wait(_)),
            "{now}"
        );
    }
}

#[test]
fn unresponsive_peers_time_out() {
    for (silence, verdict) in
        [(Round::NoReply, Verdict::Primary), (Round::SentinelUnavailable, Verdict::AsConfigured)]
    {
        let mut start = Start::new(DatasetHeader::default(), RunId::zero(), 0, None);
        assert_eq!(start.decide(Millis(0), silence.clone()), None);
        assert_eq!(start.decide(Millis(2_999), silence.clone()), None);
        assert_eq!(start.decide(Millis(3_000), silence), Some(verdict));
        assert!(matches!(start.pending.pop_front(), Some(Step::Warn(_))));
    }
}

/// Returns the reply to a server on a new disk, whose sentinel knows no replica, and the others only if it `has_contact`.
fn on_new_disk(query: &Query, has_contact: bool, keys: u64) -> Option<Reply> {
    let info = |_| Some(format!("role:slave\r\nslave_repl_offset:0\r\ndb0:keys={keys}\r\n"));
    let of_group = |query: &Query| of_group(query, [(); 3].map(|()| Some(named(OWN, 0))), &info);
    let none = Some(Reply::Array(Vec::new()));
    match (&query.to, query.command.get(1).map(String::as_str)) {
        (Peer::OwnSentinel, Some("REPLICAS")) => none,
        (Peer::OwnSentinel, Some("SENTINELS")) if !has_contact => none,
        // This sentinel has lost its disk too.
        (Peer::Sentinel(address), Some("REPLICAS")) if address.port == 27_001 => none,
        (Peer::Sentinel(_), Some("REPLICAS")) => {
            of_group(&Query { to: Peer::OwnSentinel, ..query.clone() })
        }
        _ => of_group(query),
    }
}

#[test]
fn server_on_a_new_disk_waits_for_a_message_from_its_group() {
    for (has_contact, keys, starts) in [(false, 1, true), (true, 0, true), (true, 1, false)] {
        let mut start = Start::new(DatasetHeader::default(), RunId::zero(), 0, None);
        let mut step = |waited, has_contact| {
            let mut response = |query: &Query| on_new_disk(query, has_contact, keys);
            run_steps(&mut start, BEGIN + Millis(waited), &mut response)
        };
        for waited in (0..CONTACT_MAX.0).step_by(500) {
            assert!(matches!(step(waited, false), Step::Wait(_)), "after {waited} ms");
        }
        let last = step(CONTACT_MAX.0, has_contact);
        assert_eq!(last == Step::Begin(Verdict::Primary), starts, "{has_contact} {keys}");
    }
}

#[test]
fn primary_of_a_new_group_starts_immediately() {
    let mut start = Start::new(DatasetHeader::default(), RunId::zero(), 0, None);
    start.assume_new_group();
    let step = run_steps(&mut start, BEGIN, &mut |query| on_new_disk(query, false, 0));
    assert_eq!(step, Step::Begin(Verdict::Primary));
}

#[test]
fn server_that_is_behind_reports_its_offset_to_all_sentinels() {
    let replid = RunId::parse(&[b'a'; 40]).unwrap();
    let info = |_| {
        Some(format!(
            "role:slave\r\nmaster_replid:{replid}\r\nslave_repl_offset:900\r\ndb0:keys=1\r\n"
        ))
    };
    for (has_keys, offset) in [(true, 500), (false, 0)] {
        let history = Some((replid, Offset(500)));
        let head = DatasetHeader { history, has_keys, is_restored: false };
        let mut start = Start::new(head, RunId::zero(), 0, None);
        let mut commands = Vec::new();
        run_steps(&mut start, BEGIN, &mut |query| {
            commands.push(query.command.join(" "));
            of_group(query, [(); 3].map(|()| Some(missed(OWN, 1))), &info)
        });
        let report = format!("SENTINEL REPORT-RESTART m 127.0.0.1 {OWN} {offset}");
        assert_eq!(
            commands.iter().filter(|command| **command == report).count(),
            3,
            "{commands:?}"
        );
    }
}
