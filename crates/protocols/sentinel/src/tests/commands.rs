//! Tests the commands, votes and epochs of one state machine, without a network.

use super::net::lines;
use crate::{Action, ClientId, Config, LinkId, Options, Reply, Sentinel, ServerInfo};
use base::Millis;
use base::random::Random;

const NOW: Millis = Millis(50_000);
const CONFIG: &str = "sentinel monitor mymaster 127.0.0.1 6379 2
    sentinel known-replica mymaster 127.0.0.1 6380
    sentinel known-sentinel mymaster 127.0.0.1 26380 aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
    sentinel known-sentinel mymaster 127.0.0.1 26381 bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb";
const A: &str = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";
const B: &str = "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb";

fn machine(text: &str) -> Sentinel {
    let config = Config::parse(&lines(text)).unwrap();
    let options = Options { config, port: 26379, ..Options::default() };
    let mut machine = Sentinel::new(options, Random::from_seed(1), NOW);
    drain(&mut machine);
    machine
}

fn drain(machine: &mut Sentinel) -> Vec<Action> {
    std::iter::from_fn(|| machine.poll_action()).collect()
}

fn run(machine: &mut Sentinel, command: &str) -> Vec<Action> {
    let args: Vec<Vec<u8>> = command.split(' ').map(|word| word.as_bytes().to_vec()).collect();
    machine.handle_command(NOW, ClientId(1), &args, &ServerInfo::default());
    drain(machine)
}

fn connects(action: &Action) -> Option<LinkId> {
    if let Action::Connect { link, .. } = action { Some(*link) } else { None }
}

fn ask(machine: &mut Sentinel, command: &str) -> Reply {
    let actions = run(machine, command);
    let reply = actions.into_iter().find_map(|action| match action {
        Action::Reply { reply, .. } => Some(reply),
        _ => None,
    });
    reply.unwrap()
}

fn vote(leader: &str, epoch: i64) -> Reply {
    Reply::Array(vec![Reply::Integer(0), Reply::bulk(leader), Reply::Integer(epoch)])
}

fn request_vote(machine: &mut Sentinel, epoch: u64, candidate: &str) -> Reply {
    ask(machine, &format!("SENTINEL is-master-down-by-addr 127.0.0.1 6379 {epoch} {candidate}"))
}

#[test]
fn one_vote_per_epoch() {
    let mut machine = machine(CONFIG);
    for (epoch, candidate, expected) in [
        (5, "*", vote("*", 0)),
        (5, A, vote(A, 5)),
        (5, B, vote(A, 5)),
        (4, B, vote(A, 5)),
        (6, B, vote(B, 6)),
        (6, A, vote(B, 6)),
        (5, A, vote(B, 6)),
    ] {
        assert_eq!(
            request_vote(&mut machine, epoch, candidate),
            expected,
            "{candidate} in {epoch}"
        );
    }
    assert_eq!(machine.current_epoch(), 6);
}

#[test]
fn vote_is_persisted_before_it_is_sent_and_survives_a_crash() {
    let mut first = machine(CONFIG);
    let command = format!("SENTINEL is-master-down-by-addr 127.0.0.1 6379 5 {A}");
    let actions = run(&mut first, &command);
    let reported =
        actions.iter().position(|a| matches!(a, Action::Reply { needs_persist: true, .. }));
    let saved = actions.iter().rposition(|a| matches!(a, Action::Persist(_)));
    assert!(saved.unwrap() < reported.unwrap());
    let Action::Persist(disk) = &actions[saved.unwrap()] else { panic!("not a persist") };
    let config = Config::parse(&disk.lines).unwrap();
    let options = Options { config, port: 26379, ..Options::default() };
    let mut again = Sentinel::new(options, Random::from_seed(2), NOW);
    drain(&mut again);
    assert_eq!(request_vote(&mut again, 5, B), vote("*", 5), "no second vote in epoch 5");
    assert_eq!(request_vote(&mut again, 6, B), vote(B, 6));
}

#[test]
fn unsaved_vote_is_not_sent() {
    let mut machine = machine(CONFIG);
    let args = format!("SENTINEL is-master-down-by-addr 127.0.0.1 6379 5 {A}");
    let args: Vec<Vec<u8>> = args.split(' ').map(|word| word.as_bytes().to_vec()).collect();
    machine.handle_command(NOW, ClientId(1), &args, &ServerInfo::default());
    while let Some(action) = machine.poll_action() {
        if matches!(action, Action::Persist(_)) {
            machine.handle_persist_failed(NOW);
        }
        if let Action::Reply { reply, .. } = action {
            assert!(matches!(reply, Reply::Error(_)), "{reply:?}");
        }
    }
    assert_eq!(request_vote(&mut machine, 9, B), vote("*", 0), "no vote while the disk fails");
    assert_eq!(
        request_vote(&mut machine, 5, A),
        vote("*", 0),
        "nor the one that is only in memory"
    );
    let later = NOW + Millis(crate::persist::PERSIST_RETRY_MS);
    machine.handle_timeout(later);
    assert!(drain(&mut machine).iter().any(|action| matches!(action, Action::Persist(_))));
    assert_eq!(request_vote(&mut machine, 5, A), vote(A, 5), "the vote is sent once it is on disk");
}

#[test]
fn reply_to_a_change_reports_whether_it_was_saved() {
    let refused = Reply::Error("ERR Failed to save config file. Check server logs.".to_owned());
    for (command, defaults) in [
        ("SENTINEL SET mymaster quorum 3", Reply::ok()),
        ("sentinel config set announce-port 7", Reply::ok()),
        ("SENTINEL MONITOR other 127.0.0.1 1 1", Reply::ok()),
        ("SENTINEL FLUSHCONFIG", Reply::ok()),
        ("SENTINEL REMOVE other", Reply::ok()),
    ] {
        for (is_full, expected) in [(true, &refused), (false, &defaults)] {
            let mut machine = machine(&format!("{CONFIG}\nsentinel monitor other 127.0.0.1 1 1"));
            if command.contains("MONITOR") {
                ask(&mut machine, "SENTINEL REMOVE other");
            }
            let args: Vec<Vec<u8>> = command.split(' ').map(Into::into).collect();
            machine.handle_command(NOW, ClientId(1), &args, &ServerInfo::default());
            let mut reported = None;
            while let Some(action) = machine.poll_action() {
                match action {
                    Action::Persist(_) if is_full => machine.handle_persist_failed(NOW),
                    Action::Reply { reply, .. } => reported = Some(reply),
                    _ => {}
                }
            }
            assert_eq!(reported.as_ref(), Some(expected), "{command}, full: {is_full}");
        }
    }
}

#[test]
fn hellos_carry_epochs_and_configurations() {
    let mut machine = machine(CONFIG);
    let hello = |epoch: u64, port: u16, config_epoch: u64| {
        format!(
            "PUBLISH __sentinel__:hello 127.0.0.1,26380,{A},{epoch},mymaster,127.0.0.1,{port},{config_epoch}"
        )
    };
    assert_eq!(ask(&mut machine, &hello(3, 6379, 0)), Reply::Integer(1));
    assert_eq!(machine.current_epoch(), 3);
    let events: Vec<String> = run(&mut machine, &hello(3, 6380, 2))
        .into_iter()
        .filter_map(|action| match action {
            Action::Announce(event) => Some(format!("{} {}", event.name, event.text)),
            _ => None,
        })
        .collect();
    assert_eq!(
        events,
        [
            format!("+config-update-from sentinel {A} 127.0.0.1 26380 @ mymaster 127.0.0.1 6379"),
            "+switch-master mymaster 127.0.0.1 6379 127.0.0.1 6380".to_owned(),
            "+slave slave 127.0.0.1:6379 127.0.0.1 6379 @ mymaster 127.0.0.1 6380".to_owned(),
        ]
    );
    ask(&mut machine, &hello(3, 6379, 1));
    assert_eq!(machine.primary_of("mymaster").unwrap().0.port, 6380, "older news is ignored");
    ask(&mut machine, &hello(u64::MAX, 6380, 2));
    assert_eq!(machine.current_epoch(), 3, "a corrupt epoch does not use all epochs up");
}

#[test]
fn new_sentinel_at_a_known_address_replaces_the_old_one() {
    let mut machine = machine(CONFIG);
    let new_id = "cccccccccccccccccccccccccccccccccccccccc";
    let hello =
        format!("PUBLISH __sentinel__:hello 127.0.0.1,26380,{new_id},0,mymaster,127.0.0.1,6379,0");
    let actions = run(&mut machine, &hello);
    let has_event = |name: &str| {
        actions.iter().any(|action| matches!(action, Action::Announce(event) if event.name == name))
    };
    assert!(has_event("+sentinel-invalid-addr") && has_event("+sentinel"));
    let Reply::Array(rows) = ask(&mut machine, "SENTINEL sentinels mymaster") else { panic!() };
    assert_eq!(rows.len(), 2);
    assert!(!format!("{rows:?}").contains(&format!("{:?}", Reply::bulk(A))), "{rows:?}");
}

#[test]
fn hello_from_the_own_address_adds_no_peer() {
    let mut machine = machine(&format!("{CONFIG}\nsentinel announce-ip 127.0.0.1"));
    let former = "cccccccccccccccccccccccccccccccccccccccc";
    for (port, expected) in [(26379, 2), (26382, 3)] {
        let hello = format!(
            "PUBLISH __sentinel__:hello 127.0.0.1,{port},{former},0,mymaster,127.0.0.1,6379,0"
        );
        run(&mut machine, &hello);
        assert_eq!(machine.config().groups["mymaster"].sentinels.len(), expected, "{port}");
    }
}

#[test]
fn replaced_sentinel_is_removed_from_all_groups() {
    let both = format!("{CONFIG}\nsentinel monitor other 127.0.0.1 7000 2");
    let known = format!("{both}\nsentinel known-sentinel other 127.0.0.1 26380 {A}");
    // Two sentinels are stored with the same address, and one of them no longer exists.
    let twin = "dddddddddddddddddddddddddddddddddddddddd";
    let mut machine =
        machine(&format!("{known}\nsentinel known-sentinel mymaster 127.0.0.1 26381 {twin}"));
    let new_id = "cccccccccccccccccccccccccccccccccccccccc";
    for (port, id) in [(26380, new_id), (26381, B)] {
        let hello =
            format!("PUBLISH __sentinel__:hello 127.0.0.1,{port},{id},0,mymaster,127.0.0.1,6379,0");
        run(&mut machine, &hello);
    }
    let config = machine.config();
    let ids = |group: &str| -> Vec<String> {
        config.groups[group].sentinels.iter().map(|(_, id)| id.to_string()).collect()
    };
    assert_eq!(ids("mymaster"), [B, new_id]);
    assert_eq!(ids("other"), [""; 0]);
}

#[test]
fn link_that_opens_after_it_was_dropped_is_closed() {
    let mut machine = machine("");
    run(&mut machine, "SENTINEL monitor g 127.0.0.1 1 1");
    machine.handle_timeout(NOW);
    let links: Vec<LinkId> = drain(&mut machine).iter().filter_map(connects).collect();
    assert_eq!(links.len(), 2);
    // The hostname was still being resolved, so the driver had no socket to close.
    run(&mut machine, "SENTINEL remove g");
    for link in links {
        machine.handle_connected(NOW, link, "127.0.0.1");
        assert_eq!(drain(&mut machine), [Action::Disconnect(link)]);
    }
}

#[test]
fn errors_match_redis() {
    let mut machine = machine(CONFIG);
    for (command, expected) in [
        ("SENTINEL", "ERR wrong number of arguments for 'sentinel' command"),
        ("SENTINEL foo", "ERR unknown subcommand 'foo'. Try SENTINEL HELP."),
        ("SENTINEL master", "ERR wrong number of arguments for 'sentinel|master' command"),
        ("SENTINEL master x", "ERR No such master with that name"),
        ("SENTINEL ckquorum x", "ERR No such master with that name"),
        ("SENTINEL failover x", "ERR No such master with that name"),
        ("SENTINEL remove x", "ERR No such master with that name"),
        ("SENTINEL sentinels x", "ERR No such master with that name"),
        ("SENTINEL replicas x", "ERR No such master with that name"),
        ("SENTINEL set x quorum 1", "ERR No such master with that name"),
        ("SENTINEL failover mymaster", "NOGOODSLAVE No suitable replica to promote"),
        ("SENTINEL monitor a 1.2.3.4 99999 2", "ERR Invalid port number"),
        ("SENTINEL monitor a 1.2.3.4 99 0", "ERR Quorum must be 1 or greater."),
        ("SENTINEL monitor a foo.invalid 99 2", "ERR Invalid IP address or hostname specified"),
        ("SENTINEL monitor mymaster 127.0.0.1 6379 2", "ERR Duplicate master name."),
        (
            "SENTINEL set mymaster foo 1",
            "ERR Unknown option or number of arguments for SENTINEL SET 'foo'",
        ),
        (
            "SENTINEL set mymaster down-after-milliseconds x",
            "ERR Invalid argument 'x' for SENTINEL SET 'down-after-milliseconds'",
        ),
        (
            "SENTINEL set mymaster quorum",
            "ERR wrong number of arguments for 'sentinel|set' command",
        ),
        ("SENTINEL set mymaster quorum 0", "ERR Invalid argument '0' for SENTINEL SET 'quorum'"),
        (
            "SENTINEL set mymaster rename-command a",
            "ERR Unknown option or number of arguments for SENTINEL SET 'rename-command'",
        ),
        (
            "SENTINEL config set loglevel loud",
            "ERR Invalid value 'loud' to SENTINEL CONFIG SET 'loglevel'",
        ),
        ("SENTINEL config set nope 1", "ERR Invalid argument 'nope' to SENTINEL CONFIG SET"),
        (
            "SENTINEL config set announce-port x",
            "ERR Invalid value 'x' to SENTINEL CONFIG SET 'announce-port'",
        ),
        ("SENTINEL is-master-down-by-addr 1 2 x y", "ERR value is not an integer or out of range"),
        ("SENTINEL simulate-failure x", "ERR Unknown failure simulation specified"),
        (
            "SENTINEL debug foo 1",
            "ERR Unknown option or number of arguments for SENTINEL DEBUG 'foo'",
        ),
        (
            "SENTINEL debug info-period x",
            "ERR Invalid argument 'x' for SENTINEL DEBUG 'info-period'",
        ),
        ("PUBLISH a b", "ERR Only HELLO messages are accepted by Sentinel instances."),
    ] {
        assert_eq!(ask(&mut machine, command), Reply::Error(expected.to_owned()), "{command}");
    }
    let denied = ask(&mut machine, "SENTINEL set mymaster notification-script /x");
    assert!(denied.as_text().unwrap().starts_with("ERR Reconfiguration of scripts path is denied"));
}

#[test]
fn commands_return_the_expected_replies() {
    let mut machine = machine(CONFIG);
    let address = Reply::Array(vec![Reply::bulk("127.0.0.1"), Reply::bulk("6379")]);
    for (command, expected) in [
        ("PING", Reply::Status("PONG".to_owned())),
        ("PING hi", Reply::bulk("hi")),
        ("SENTINEL get-master-addr-by-name mymaster", address),
        ("SENTINEL get-master-addr-by-name x", Reply::NullArray),
        ("SENTINEL reset x", Reply::Integer(0)),
        ("SENTINEL pending-scripts", Reply::Array(Vec::new())),
        ("SENTINEL info-cache x", Reply::Array(Vec::new())),
        ("SENTINEL flushconfig", Reply::ok()),
        ("SENTINEL ckauth mymaster default 00", Reply::Integer(0)),
        ("SENTINEL ckauth mymaster other 00", Reply::Integer(1)),
        (
            "SENTINEL ckquorum mymaster",
            Reply::Status(
                "OK 3 usable Sentinels. Quorum and failover authorization can be reached"
                    .to_owned(),
            ),
        ),
        (
            "ROLE",
            Reply::Array(vec![
                Reply::bulk("sentinel"),
                Reply::Array(vec![Reply::bulk("mymaster")]),
            ]),
        ),
    ] {
        assert_eq!(ask(&mut machine, command), expected, "{command}");
    }
    let info = ask(&mut machine, "INFO sentinel");
    let line = "master0:name=mymaster,status=ok,address=127.0.0.1:6379,slaves=1,sentinels=3\r\n";
    assert!(info.as_text().unwrap().ends_with(line), "{info:?}");
}

#[test]
fn primary_fields_and_their_order_match_redis() {
    let mut machine = machine(CONFIG);
    let names = |reply: &Reply| -> Vec<String> {
        let Reply::Map(rows) = reply else { panic!("no map: {reply:?}") };
        rows.iter().map(|(name, _)| name.as_text().unwrap().to_owned()).collect()
    };
    let common = "name ip port runid flags link-pending-commands link-refcount last-ping-sent \
        last-ok-ping-reply last-ping-reply down-after-milliseconds";
    let server = "info-refresh role-reported role-reported-time";
    for (command, own) in [
        (
            "SENTINEL masters",
            format!(
                "{server} config-epoch num-slaves num-other-sentinels quorum failover-timeout \
                 parallel-syncs"
            ),
        ),
        (
            "SENTINEL replicas mymaster",
            format!(
                "{server} master-link-down-time master-link-status master-host master-port \
                 slave-priority slave-repl-offset replica-announced"
            ),
        ),
        (
            "SENTINEL sentinels mymaster",
            "last-hello-message voted-leader voted-leader-epoch".to_owned(),
        ),
    ] {
        let Reply::Array(rows) = ask(&mut machine, command) else { panic!("{command}: no array") };
        let expected: Vec<String> =
            format!("{common} {own}").split_whitespace().map(str::to_owned).collect();
        assert_eq!(names(&rows[0]), expected, "{command}");
    }
}

#[test]
fn setting_changes_are_applied_and_persisted() {
    let mut machine = machine(CONFIG);
    let actions = run(
        &mut machine,
        "SENTINEL set mymaster down-after-milliseconds 1234 auth-pass secret quorum 1",
    );
    let texts: Vec<&str> = actions
        .iter()
        .filter_map(|action| match action {
            Action::Announce(event) => Some(event.text.as_str()),
            _ => None,
        })
        .collect();
    assert_eq!(
        texts,
        [
            "master mymaster 127.0.0.1 6379 down-after-milliseconds 1234",
            "master mymaster 127.0.0.1 6379 auth-pass ******",
            "master mymaster 127.0.0.1 6379 quorum 1",
        ]
    );
    assert_eq!(ask(&mut machine, "SENTINEL config set announce-port 7"), Reply::ok());
    assert_eq!(ask(&mut machine, "SENTINEL monitor other 127.0.0.1 1 1"), Reply::ok());
    let config = Config::parse(&machine.config().to_state().lines).unwrap();
    assert_eq!(config, machine.config());
    let settings = &config.groups["mymaster"].settings;
    assert_eq!((settings.down_after, settings.quorum), (Millis(1234), 1));
    assert_eq!(config.settings.announce_port, 7);
    assert_eq!(config.groups["other"].primary.port, 1);
    assert_eq!(ask(&mut machine, "SENTINEL remove other"), Reply::ok());
    assert_eq!(machine.group_names(), ["mymaster"]);
    for command in [
        "SENTINEL config set loglevel Debug",
        "SENTINEL set mymaster primary-reboot-down-after-period 5",
    ] {
        assert_eq!(ask(&mut machine, command), Reply::ok());
    }
    assert_eq!(machine.settings().log_level, "debug");
}

#[test]
fn only_a_sentinel_that_is_down_can_be_forgotten() {
    let mut net = super::converged(1, 5, 2);
    let ids: Vec<String> = net.nodes.iter().map(|node| node.machine.my_id().to_string()).collect();
    let refusal =
        Reply::Error("ERR Cannot forget a sentinel that is not down; stop it first".into());
    assert_eq!(ask(&mut net.nodes[0].machine, &format!("sentinel forget g {}", ids[4])), refusal);
    let unknown = Reply::Error("ERR No such sentinel with that run ID".into());
    assert_eq!(ask(&mut net.nodes[0].machine, "sentinel forget g x"), unknown);
    net.kill_sentinel(3);
    net.kill_sentinel(4);
    net.run(10_000);
    for index in 0..3 {
        net.order(index, &format!("sentinel forget g {}", ids[3]));
        net.order(index, &format!("sentinel forget g {}", ids[4]));
        net.order(index, "sentinel set g quorum 2");
    }
    // Two of the remaining three are a majority.
    net.kill_sentinel(0);
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.primary_seen_by(1) != 1));
}
