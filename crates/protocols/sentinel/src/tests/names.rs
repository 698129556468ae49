//! Tests hostnames: their rejection unless `resolve-hostnames` is enabled, and aliases of one server.

use super::net::{Net, lines};
use super::{CONVERGE_MS, converged};
use crate::{
    Action, ClientId, Config, ConfigError, HELLO_CHANNEL, LinkId, Options, Reply, Sentinel,
    ServerInfo,
};
use base::random::Random;
use base::{HostPort, Millis};
use std::collections::BTreeMap;

#[test]
fn a_replica_that_announces_a_name_is_not_added_unless_names_may_be_resolved() {
    for (extra, known) in [("", false), ("sentinel resolve-hostnames yes", true)] {
        let mut net = Net::new(40, 1, 1, extra);
        net.servers.get_mut(&2).unwrap().announces = Some("node2");
        net.run(CONVERGE_MS);
        let added = "+slave slave node2:2 node2 2 @ g 127.0.0.1 1";
        assert_eq!(net.has(0, added), known, "{extra}");
        // The sentinel restarts from its saved state.
        net.kill_sentinel(0);
        net.restart_sentinel(0);
        net.run(CONVERGE_MS);
        assert_eq!(net.primary_seen_by(0), 1);
    }
}

#[test]
fn saved_hostnames_do_not_prevent_startup() {
    let learned = "sentinel monitor g 127.0.0.1 1 1\nsentinel known-replica g node2 2\n\
                   sentinel known-replica g 127.0.0.1 3\n\
                   sentinel known-sentinel g node3 26379 aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";
    let group = Config::parse(&lines(learned)).unwrap().groups.remove("g").unwrap();
    assert_eq!(group.replicas, [HostPort::new("127.0.0.1", 3)]);
    assert_eq!(group.sentinels, []);
    let names = format!("sentinel resolve-hostnames yes\n{learned}");
    let group = Config::parse(&lines(&names)).unwrap().groups.remove("g").unwrap();
    assert_eq!((group.replicas.len(), group.sentinels.len()), (2, 1));
    // `resolve-hostnames` was disabled at run time. A hostname in the user's configuration is still rejected.
    let named = lines("sentinel monitor g node1 1 1");
    assert_eq!(Config::parse(&named), Err((0, ConfigError::Host)));
    let group = Config::parse_state(&named).unwrap().groups.remove("g").unwrap();
    assert_eq!(group.primary, HostPort::new("node1", 1));
}

#[test]
fn promoted_server_is_not_made_a_replica_of_its_own_alias() {
    let mut net = Net::new(41, 3, 2, "sentinel resolve-hostnames yes");
    net.servers.get_mut(&2).unwrap().announces = Some("node2");
    net.servers.get_mut(&2).unwrap().offset = 900;
    net.run(CONVERGE_MS);
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
    let itself = |net: &Net| net.servers[&2].follows == Some(2);
    assert!(!net.run_until(60_000, itself));
    assert_eq!(net.servers[&2].follows, None);
    assert_eq!(net.servers[&3].follows, Some(2));
}

#[test]
fn server_with_a_hostname_is_listed_once_and_announced_by_ip() {
    let by_name = "sentinel resolve-hostnames yes\nsentinel monitor h LocalHost 1 2\n\
                   sentinel down-after-milliseconds h 1000";
    for (setting, reported) in
        [("", "127.0.0.1"), ("\nsentinel announce-hostnames yes", "LocalHost")]
    {
        let mut net = Net::new(43, 3, 2, &format!("{by_name}{setting}"));
        net.servers.get_mut(&2).unwrap().announces = Some("vm");
        net.run(CONVERGE_MS);
        let primary = |net: &Net| net.nodes[0].machine.primary_of("h").unwrap().0;
        let replicas = |net: &Net| net.nodes[0].machine.config().groups["h"].replicas.len();
        assert_eq!((primary(&net), replicas(&net)), (HostPort::new(reported, 1), 2));
        net.kill(1);
        assert!(net.run_until(20_000, |net| primary(net).port != 1));
        net.restart(1);
        // The old primary is listed by its address, too.
        net.run(30_000);
        assert_eq!(replicas(&net), 2);
        assert_eq!(net.count("+fix-slave-config"), 0);
        let calls = net.nodes.iter().flat_map(|node| &node.events);
        let switch = format!("+switch-master h {reported} 1 ");
        assert!(calls.clone().any(|(_, event)| event.starts_with(&switch)), "{switch}");
    }
}

#[test]
fn new_ip_of_a_hostname_is_announced() {
    let text = "sentinel resolve-hostnames yes\nsentinel monitor g node1 6379 1\n\
                sentinel known-replica g 10.0.0.5 6379\nsentinel known-replica g node2 6379";
    let config = Config::parse(&lines(text)).unwrap();
    assert_eq!(Vec::from_iter(config.host_names()), ["node1", "node2"]);
    let options = Options { config, ..Options::default() };
    let mut machine = Sentinel::new(options, Random::from_seed(1), Millis(1));
    let host = |machine: &Sentinel| machine.primary_of("g").unwrap().0.host;
    assert_eq!(host(&machine), "node1", "the hostname is not resolved yet");
    for (name, number, expected, replicas) in [
        ("node1", Some([10, 0, 0, 1]), "10.0.0.1", 2),
        ("node2", Some([10, 0, 0, 5]), "10.0.0.1", 1),
        ("node1", Some([10, 0, 0, 9]), "10.0.0.9", 1),
        ("node1", None, "10.0.0.9", 1),
    ] {
        machine.handle_resolved(Millis(2), name, number.map(Into::into));
        assert_eq!(host(&machine), expected);
        assert_eq!(machine.config().groups["g"].replicas.len(), replicas);
    }
    // The user's spelling is persisted.
    assert_eq!(machine.config().groups["g"].primary.host, "node1");
}

#[test]
fn primary_does_not_change_while_its_hostname_is_being_resolved() {
    let id = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";
    for (known, reported, number, moves) in [
        ("10.0.0.1", "node1", [10, 0, 0, 1], false),
        ("node1", "10.0.0.1", [10, 0, 0, 1], false),
        ("10.0.0.1", "node1", [10, 0, 0, 2], true),
    ] {
        let text = format!(
            "sentinel resolve-hostnames yes\nsentinel monitor g {known} 6379 1\n\
             sentinel known-sentinel g 10.0.0.9 26379 {id}"
        );
        let config = Config::parse(&lines(&text)).unwrap();
        let mut machine = Sentinel::new(
            Options { config, ..Options::default() },
            Random::from_seed(1),
            Millis(1),
        );
        let hello = format!("10.0.0.9,26379,{id},5,g,{reported},6379,5");
        let hello = ["PUBLISH", HELLO_CHANNEL, &hello].map(|word| word.as_bytes().to_vec());
        let switches = |machine: &mut Sentinel| {
            machine.handle_command(Millis(2), ClientId(1), &hello, &ServerInfo::default());
            let is_switch = |action: &Action| matches!(action, Action::Announce(event) if event.name == "+switch-master");
            std::iter::from_fn(|| machine.poll_action()).filter(is_switch).count()
        };
        assert_eq!(switches(&mut machine), 0, "{known} {reported}: the lookup is pending");
        machine.handle_resolved(Millis(2), "node1", Some(number.into()));
        assert_eq!(switches(&mut machine), usize::from(moves), "{known} {reported}");
        assert_eq!(machine.primary_of("g").unwrap().1, 5);
    }
}

#[test]
fn server_without_aliases_is_reconfigured_normally() {
    let mut net = converged(42, 3, 2);
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
    let primary = net.primary_seen_by(0);
    assert!(net.run_until(2_000, |net| net.servers[&(5 - primary)].follows == Some(primary)));
}

/// Advances the time by 1 s, during which only the servers in `infos` reply.
fn serve(
    machine: &mut Sentinel,
    links: &mut BTreeMap<LinkId, String>,
    now: &mut Millis,
    infos: &[(&str, &str)],
) {
    *now = *now + Millis(1_000);
    machine.handle_timeout(*now);
    while let Some(action) = machine.poll_action() {
        match action {
            Action::Connect { link, address } => {
                if infos.iter().any(|(host, _)| *host == address.host) {
                    links.insert(link, address.host);
                    machine.handle_connected(*now, link, "10.0.0.9");
                } else {
                    machine.handle_closed(*now, link);
                }
            }
            Action::Send { link, command } => {
                let info = infos.iter().find(|(host, _)| links[&link] == *host);
                let reply = match command[0].as_slice() {
                    b"INFO" => Reply::bulk(info.unwrap().1),
                    b"PING" => Reply::Status("PONG".to_owned()),
                    _ => Reply::ok(),
                };
                machine.handle_reply(*now, link, &reply);
            }
            _ => {}
        }
    }
}

#[test]
fn promoted_replica_is_retained_when_the_primary_hostname_resolves_to_it() {
    let text = "sentinel resolve-hostnames yes\nsentinel monitor g node1 6379 1\n\
                sentinel known-replica g 10.0.0.5 6379\nsentinel known-replica g 10.0.0.6 6379";
    let config = Config::parse(&lines(text)).unwrap();
    let options = Options { config, ..Options::default() };
    let mut links = BTreeMap::new();
    let mut now = Millis(1);
    let mut machine = Sentinel::new(options, Random::from_seed(1), now);
    let ahead = "role:slave\r\nmaster_link_status:up\r\nslave_repl_offset:9";
    let behind = "role:slave\r\nmaster_link_status:up\r\nslave_repl_offset:8";
    serve(&mut machine, &mut links, &mut now, &[("10.0.0.5", ahead), ("10.0.0.6", behind)]);
    let order = ["SENTINEL", "failover", "g"].map(|word| word.as_bytes().to_vec());
    machine.handle_command(now, ClientId(1), &order, &ServerInfo::default());
    serve(&mut machine, &mut links, &mut now, &[("10.0.0.5", ahead), ("10.0.0.6", behind)]);
    assert!(machine.failover_in_progress("g"));
    machine.handle_resolved(now, "node1", Some([10, 0, 0, 5].into()));
    let moved = "role:slave\r\nmaster_link_status:up\r\nslave_repl_offset:9\r\n\
                 master_host:10.0.0.5\r\nmaster_port:6379";
    for _ in 0..3 {
        serve(
            &mut machine,
            &mut links,
            &mut now,
            &[("10.0.0.5", "role:master"), ("10.0.0.6", moved)],
        );
    }
    assert!(!machine.failover_in_progress("g"));
    assert_eq!(machine.primary_of("g").unwrap().0, HostPort::new("10.0.0.5", 6379));
    let replicas = &machine.config().groups["g"].replicas;
    assert_eq!(replicas, &[HostPort::new("10.0.0.6", 6379)], "the primary is not its own replica");
}
