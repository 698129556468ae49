//! Bus extensions of Redis 8 and Valkey, which give the same types different meanings.

use super::bus_input::{Receiver, check, ping_from};
use crate::wire::{Body, Frame, Heartbeat, Message, frame};
use crate::{Action, Endpoint};
use base::random::Random;
use base::{Millis, NodeId};

/// See `tests/packets/README.md`.
const REDIS: &[u8] = include_bytes!("../../tests/packets/ping-redis-8.8.bin");
const VALKEY: &[u8] = include_bytes!("../../tests/packets/ping-valkey-9.1.bin");

fn parse(bytes: &[u8]) -> (NodeId, Message) {
    let Ok(Frame::Complete(_, Message::Full(header, body))) = frame(bytes) else {
        panic!("damaged")
    };
    (header.sender, Message::Full(header, body))
}

fn endpoint(receiver: &Receiver) -> Endpoint {
    receiver.machine.desired_role().routes.nodes[0].clone()
}

/// The Valkey ping without extensions, as the first ping on a connection can be.
fn bare(kind: Heartbeat) -> Message {
    let (_, Message::Full(header, _)) = parse(VALKEY) else { panic!("no header") };
    Message::Full(header, Body::Heartbeat { kind, gossip: Vec::new(), extensions: Vec::new() })
}

#[test]
fn only_an_announced_secret_is_accepted() {
    let (sender, message) = parse(REDIS);
    let (_, secret) = REDIS.split_at(REDIS.len() - 40);
    let mut receiver = Receiver::new(sender);
    assert!(!receiver.machine.is_internal_secret(secret));
    receiver.deliver(message);
    assert!(receiver.machine.is_internal_secret(secret));
    for other in [&secret[1..], &[&secret[..39], b"x"].concat(), &[0; 40], b""] {
        assert!(!receiver.machine.is_internal_secret(other));
    }
}

#[test]
fn the_internal_secret_of_redis_reaches_no_reply_and_no_file() {
    let (head, captured) = REDIS.split_at(REDIS.len() - 40);
    let like_an_address = format!("{:\0<40}", "10.1.2.3");
    // The last case is a future Redis that sets the flag by which Valkey is recognized.
    for (secret, flags) in [(captured, 0), (like_an_address.as_bytes(), 0), (captured, 0x08)] {
        let mut bytes = [head, secret].concat();
        bytes[2250] |= flags;
        let (sender, message) = parse(&bytes);
        let mut receiver = Receiver::new(sender);
        receiver.deliver(message);
        assert_eq!(endpoint(&receiver).host, "127.0.0.1");
        let secret = std::str::from_utf8(secret).unwrap().trim_end_matches('\0');
        let nodes = receiver.reply("nodes").as_text().unwrap().into_owned();
        assert!(nodes.contains(",a.example master") && !nodes.contains(secret), "{nodes}");
        assert!(!receiver.file().contains(secret));
        assert!(!format!("{:?}", parse(&bytes).1).contains(secret));
    }
}

#[test]
fn the_client_endpoint_is_exchanged_with_valkey_and_never_sent_to_redis() {
    let (sender, message) = parse(VALKEY);
    let mut receiver = Receiver::new(sender);
    assert!(receiver.deliver(message));
    let expected = Endpoint { host: "192.0.2.7".to_owned(), port: 6380, tls_port: 6381 };
    assert_eq!(endpoint(&receiver), expected);
    assert_eq!(receiver.machine.desired_role().routes.ipv6_hosts[&0], "2001:db8::7");
    for bytes in [REDIS, include_bytes!("../../tests/packets/ping.bin")] {
        let (sender, message) = parse(bytes);
        assert!(!Receiver::new(sender).deliver(message));
    }
}

/// Valkey 9.1 has this field last in each node of both replies.
#[test]
fn availability_zones_are_reported_to_clients() {
    let (sender, message) = parse(VALKEY);
    let mut receiver = Receiver::new(sender);
    receiver.deliver(message);
    let bulk = |text: &str| resp::Value::Bulk(text.into());
    let last_field = |zone| format!("{:?}])", (bulk("availability-zone"), bulk(zone)));
    for (subcommand, zone) in [("slots", "zone-a"), ("shards", "zone-a"), ("shards", "own-zone")] {
        let reply = format!("{:?}", receiver.reply(subcommand));
        assert!(reply.contains(&last_field(zone)), "{subcommand} {zone}");
    }
    receiver.deliver(bare(Heartbeat::Ping));
    assert!(!format!("{:?}", receiver.reply("shards")).contains(&last_field("zone-a")));
}

#[test]
fn a_new_connection_waits_for_the_dialect_because_the_node_may_have_restarted_as_redis() {
    let (sender, message) = parse(VALKEY);
    let mut receiver = Receiver::new(sender);
    assert!(receiver.deliver(message));
    receiver.machine.handle_timeout(Millis(1));
    let mut actions = std::iter::from_fn(|| receiver.machine.poll_action());
    let link = actions.find_map(|action| match action {
        Action::Connect(link, _) => Some(link),
        _ => None,
    });
    receiver.link = link.unwrap();
    receiver.machine.handle_connected(Millis(1), receiver.link, "127.0.0.1");
    assert!(!receiver.sends_valkey_extension());
    assert!(receiver.deliver(bare(Heartbeat::Pong)), "the endpoint follows at once");
}

#[test]
fn a_client_endpoint_survives_a_reconnect_and_can_be_withdrawn() {
    let (sender, message) = parse(VALKEY);
    let mut receiver = Receiver::new(sender);
    receiver.deliver(message);
    receiver.link = receiver.machine.handle_accepted(Millis(1), "127.0.0.1", "127.0.0.1");
    for expected in ["192.0.2.7", "127.0.0.1"] {
        receiver.deliver(bare(Heartbeat::Ping));
        assert_eq!(endpoint(&receiver).host, expected);
    }
}

/// The checks of the fuzz target `bus`, on generated extensions and on damaged copies of real pings.
#[test]
fn random_extensions_and_damaged_pings_break_no_invariant() {
    const SAMPLES: usize = 1_000;
    let id = "b".repeat(40);
    let forgotten = format!("{id}~~~~~~~~");
    let moved = format!("\0\x07\0\x01{id}");
    let data = ["", "10.0.0.1\0", "::1\0", "a b,c=d\n", "host\0", &id, &forgotten, &moved];
    let mut random = Random::from_seed(36);
    let mut below = |bound: usize| usize::try_from(random.below(bound as u64)).unwrap();
    let mut parsed = 0;
    for sample in 0..SAMPLES {
        let mut input = vec![[0x00, 0x04, 0x1c][sample % 3]];
        for _ in 0..below(5) {
            let data = data[below(data.len())];
            input.extend([below(11), data.len()].map(|byte| u8::try_from(byte).unwrap()));
            input.extend(data.as_bytes());
        }
        parsed += usize::from(check(&ping_from(&input)));
        let mut damaged = [REDIS, VALKEY][sample % 2].to_vec();
        for _ in 0..=below(3) {
            // After the slot bitmap are the address, the flags and the extensions.
            let at = 2128 + below(damaged.len() - 2128);
            damaged[at] = u8::try_from(below(256)).unwrap();
        }
        parsed += usize::from(check(&damaged));
    }
    assert!(parsed > SAMPLES, "only {parsed} messages reached the node");
}
