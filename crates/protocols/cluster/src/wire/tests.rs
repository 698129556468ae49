//! Tests with captured Redis messages, round trips and invalid input.

use super::*;
use crate::moves::Move;
use proptest::collection::vec;
use proptest::prelude::*;

/// Messages captured from Redis 7.0.15 on loopback. See `tests/packets/README.md`.
const PACKETS: &[(&str, &[u8])] = &[
    ("ping", include_bytes!("../../tests/packets/ping.bin")),
    ("pong", include_bytes!("../../tests/packets/pong.bin")),
    ("meet", include_bytes!("../../tests/packets/meet.bin")),
    ("fail", include_bytes!("../../tests/packets/fail.bin")),
    ("publish", include_bytes!("../../tests/packets/publish.bin")),
    ("auth-req", include_bytes!("../../tests/packets/auth-req.bin")),
    ("auth-ack", include_bytes!("../../tests/packets/auth-ack.bin")),
    ("update", include_bytes!("../../tests/packets/update.bin")),
    ("mfstart", include_bytes!("../../tests/packets/mfstart.bin")),
    ("publishshard", include_bytes!("../../tests/packets/publishshard.bin")),
];

fn decode(bytes: &[u8]) -> Message {
    match frame(bytes) {
        Ok(Frame::Complete(len, message)) if len == bytes.len() => message,
        other => panic!("{other:?}"),
    }
}

#[test]
fn redis_messages_round_trip() {
    for (name, bytes) in PACKETS {
        let message = decode(bytes);
        assert_eq!(KINDS[usize::from(message.kind())], *name);
        assert!(message.to_bytes() == *bytes, "{name}: {message:?}");
    }
}

#[test]
fn partial_message_needs_more_input() {
    let (_, bytes) = PACKETS[0];
    for len in [0, 3, 4, 15, 16, HEADER_BYTES, bytes.len() - 1] {
        assert_eq!(frame(&bytes[..len]), Ok(Frame::Incomplete), "{len}");
    }
}

#[test]
fn only_framing_errors_close_the_connection() {
    let good = PACKETS[0].1;
    let with = |at: usize, byte: u8| {
        let mut bytes = good.to_vec();
        bytes[at] = byte;
        frame(&bytes)
    };
    assert_eq!(frame(b"GET / HTTP/1.1\r\n"), Err(FramingError));
    assert_eq!(frame(b"G"), Err(FramingError));
    assert_eq!(with(0, b'X'), Err(FramingError));
    // The length is smaller than a header.
    assert_eq!(with(6, 8), Err(FramingError));
    assert!(matches!(with(9, 2), Ok(Frame::Invalid(len, _)) if len == good.len()));
    assert!(matches!(with(13, 11), Ok(Frame::Invalid(len, _)) if len == good.len()));
    // The gossip count exceeds the entries in the message.
    assert!(matches!(with(14, 1), Ok(Frame::Invalid(len, _)) if len == good.len()));
}

#[test]
fn names_with_separators_are_discarded() {
    let Message::Full(mut header, body) = decode(PACKETS[0].1) else { panic!() };
    for (ip, expected) in [("10.0.0.1", "10.0.0.1"), ("::1", "::1"), ("a b", ""), ("a,b\n", "")] {
        header.address.ip = ip.to_owned();
        let Message::Full(read, _) = decode(&header.with(&body)) else { panic!() };
        assert_eq!(read.address.ip, expected);
    }
}

fn ids() -> impl Strategy<Value = NodeId> {
    any::<u64>().prop_map(|seed| NodeId::generate(&mut base::random::Random::from_seed(seed)))
}

fn addresses() -> impl Strategy<Value = Address> {
    ("[0-9.]{0,15}", any::<u16>(), any::<u16>(), any::<u16>())
        .prop_map(|(ip, port, other_port, bus_port)| Address { ip, port, other_port, bus_port })
}

fn headers() -> impl Strategy<Value = Header> {
    let sets = vec(0..crate::SLOTS, 0..20).prop_map(|slots| slots.into_iter().collect());
    (
        ids(),
        proptest::option::of(ids()),
        any::<[u64; 3]>(),
        sets,
        addresses(),
        any::<(u16, bool, u8)>(),
    )
        .prop_map(|(sender, primary, [current_epoch, epoch, offset], slots, address, rest)| {
            let (flags, finds_down, marks) = rest;
            let flags = Flags(flags);
            let marks = MessageFlags(u32::from(marks));
            Header {
                sender,
                primary,
                current_epoch,
                epoch,
                offset,
                slots,
                address,
                flags,
                finds_down,
                marks,
            }
        })
}

fn bodies() -> impl Strategy<Value = Body> {
    let gossip = (ids(), any::<(u32, u32, u16)>(), addresses()).prop_map(|(id, rest, address)| {
        let (ping_s, pong_s, flags) = rest;
        Gossip { id, ping_s, pong_s, address, flags: Flags(flags) }
    });
    let moves = (0..crate::SLOTS, any::<bool>(), ids())
        .prop_map(|(slot, leaves, id)| (slot, if leaves { Move::To(id) } else { Move::From(id) }));
    let extensions = prop_oneof![
        vec(moves, 0..4).prop_map(Extension::Moves),
        "[a-z.]{0,40}".prop_map(Extension::HostName),
        "[a-z]{0,40}".prop_map(Extension::HumanName),
        (ids(), any::<u64>()).prop_map(|(id, seconds)| Extension::Forgotten { id, seconds }),
        ids().prop_map(Extension::Shard),
        any::<std::net::Ipv4Addr>().prop_map(Extension::ClientIpv4),
        any::<std::net::Ipv6Addr>().prop_map(Extension::ClientIpv6),
        any::<u16>().prop_map(Extension::ClientPort),
        "[a-z -]{0,40}".prop_map(Extension::Zone),
        (9u16..0x5000).prop_map(Extension::Unknown),
    ];
    let kinds = prop_oneof![Just(Heartbeat::Ping), Just(Heartbeat::Pong), Just(Heartbeat::Meet)];
    let bytes = || vec(any::<u8>(), 0..50);
    prop_oneof![
        (kinds, vec(gossip, 0..4), vec(extensions, 0..4))
            .prop_map(|(kind, gossip, extensions)| Body::Heartbeat { kind, gossip, extensions }),
        ids().prop_map(Body::Fail),
        (any::<bool>(), bytes(), bytes()).prop_map(|(is_sharded, channel, message)| {
            Body::Publish(Publication { is_sharded, channel, message })
        }),
        Just(Body::VoteRequest),
        Just(Body::Vote),
        (ids(), any::<u64>()).prop_map(|(node, epoch)| Body::Update {
            node,
            epoch,
            slots: SlotSet::all()
        }),
        Just(Body::ManualFailoverStart),
        prop_oneof![
            any::<Vec<u8>>().prop_map(SubscriberMove::Leaving),
            Just(SubscriberMove::Delaying),
        ]
        .prop_map(Body::Subscribers),
    ]
}

proptest! {
    #[test]
    fn full_messages_round_trip(header in headers(), body in bodies()) {
        let header = Header { flags: header.flags | Flags::LIGHT, ..header };
        let message = Message::Full(Box::new(header), body);
        prop_assert_eq!(decode(&message.to_bytes()), message);
    }

    #[test]
    fn light_messages_round_trip(is_sharded: bool, channel: Vec<u8>, message: Vec<u8>) {
        let message = Message::Light(Publication { is_sharded, channel, message });
        prop_assert_eq!(decode(&message.to_bytes()), message);
    }

    #[test]
    fn arbitrary_input_does_not_panic(head in vec(any::<u8>(), 0..40), at in 0..3000usize, byte: u8) {
        let _ = frame(&head);
        let _ = frame(&[b"RCmb", head.as_slice()].concat());
        let mut packet = PACKETS[0].1.to_vec();
        if let Some(place) = packet.get_mut(at) {
            *place = byte;
        }
        let _ = frame(&packet);
    }
}
