//! Tests a ring with one connection, whose peer is the test.

use super::*;
use crate::listener::Listeners;
use crate::wake::Wake;
use base::Millis;
use conf::Settings;
use engine::Session;
use engine::connections::client::Origin;
use engine::connections::client::registry::Clients;
use std::io::{Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

/// Opens a ring. Where `io_uring` is forbidden, the tests pass trivially, or fail with `CI=true`.
fn open() -> Option<Ring> {
    open_within(u64::MAX)
}

fn open_within(buffer_bytes_max: u64) -> Option<Ring> {
    let is_ci = std::env::var_os("CI").is_some_and(|value| value == "true");
    Ring::open(buffer_bytes_max)
        .inspect_err(|error| assert!(!is_ci, "io_uring is unavailable: {error}"))
        .ok()
}

/// Returns a ring with one connection in slot 3, and its peer, or `None` if `io_uring` is forbidden.
fn connected() -> Option<(Ring, Connection, UnixStream)> {
    let mut ring = open()?;
    let (local, remote) = UnixStream::pair().unwrap();
    local.set_nonblocking(true).unwrap();
    let session = Session::new(Clients::default().add(Origin::default()));
    let connection = Connection::new(OwnedFd::from(local).into(), session);
    ring.add(3, connection.socket.as_fd(), false).unwrap();
    Some((ring, connection, remote))
}

/// Returns the next event, waiting for up to 90 s.
fn event(ring: &mut Ring) -> Option<Event> {
    let end = base::clock::monotonic() + Millis(90_000);
    while base::clock::monotonic() < end {
        if let Some(event) = ring.next_event() {
            return Some(event);
        }
        ring.wait(100).unwrap();
    }
    None
}

/// Receives `len` bytes and recycles the buffers.
fn take(ring: &mut Ring, len: usize) -> Vec<u8> {
    let mut taken = Vec::new();
    while taken.len() < len {
        match event(ring) {
            Some(Event::Received { slot: 3, buffer, len }) => {
                taken.extend_from_slice(ring.bytes(buffer, len));
                ring.recycle(buffer);
            }
            other => panic!("{other:?}"),
        }
    }
    taken
}

#[test]
fn tags_round_trip() {
    let tag = encode_tag(SEND, 0x00ab_cdef, 77);
    assert_eq!(decode_tag(tag), (SEND, 0x00ab_cdef, 77));
    assert_eq!(decode_tag(encode_tag(WAKE, 0xff00_0001, 0)), (WAKE, 1, 0));
}

#[test]
fn receive_continues_beyond_the_buffer_capacity() {
    let Some((mut ring, _connection, mut peer)) = connected() else { return };
    let bytes: Vec<u8> = (0..5 << 20).map(|n: u32| n.to_le_bytes()[1]).collect();
    let sent = bytes.clone();
    let sender = std::thread::spawn(move || {
        peer.write_all(&sent).unwrap();
        peer
    });
    assert!(take(&mut ring, bytes.len()) == bytes);
    drop(sender.join().unwrap());
    assert_eq!(event(&mut ring), Some(Event::End { slot: 3 }));
}

#[test]
fn large_send_completes_when_the_peer_has_read_it() {
    let Some((mut ring, mut connection, mut peer)) = connected() else { return };
    connection.output = vec![7; 3 << 20];
    assert_eq!(ring.send(3, &mut connection).unwrap(), 3 << 20);
    assert_eq!((connection.unsent(), connection.output.len()), (3 << 20, 0));
    // Only one send is in flight at a time.
    connection.output.push(8);
    assert_eq!(ring.send(3, &mut connection).unwrap(), 0);
    ring.wait(1).unwrap();
    assert!(ring.next_sent().is_none());
    let reader = std::thread::spawn(move || {
        let mut read = vec![0; 3 << 20];
        peer.read_exact(&mut read).unwrap();
        (read, peer)
    });
    let sent = loop {
        ring.wait(100).unwrap();
        if let Some(sent) = ring.next_sent() {
            break sent;
        }
    };
    assert!(sent.slot == 3 && sent.result.is_ok() && sent.bytes.len() == 3 << 20);
    let (read, _peer) = reader.join().unwrap();
    assert!(read.iter().all(|&byte| byte == 7));
}

#[test]
fn a_single_reply_completes_before_the_wait() {
    let Some((mut ring, mut connection, _peer)) = connected() else { return };
    connection.output.extend_from_slice(b"+OK\r\n");
    ring.send(3, &mut connection).unwrap();
    assert!(ring.has_sends());
    ring.flush().unwrap();
    assert!(ring.next_sent().unwrap().result.is_ok() && ring.is_replaceable());
}

#[test]
fn reused_slot_gets_no_stale_events() {
    let Some((mut ring, connection, mut peer)) = connected() else { return };
    peer.write_all(b"old").unwrap();
    ring.wait(1000).unwrap();
    ring.forget(3, connection.socket.as_fd());
    drop(connection);
    // The peer sees end of file once the kernel has released the receive.
    ring.wait(10).unwrap();
    assert_eq!(peer.read(&mut [0; 8]).unwrap_or(0), 0);
    let (local, mut peer) = UnixStream::pair().unwrap();
    ring.add(3, local.as_fd(), false).unwrap();
    peer.write_all(b"new").unwrap();
    assert_eq!(take(&mut ring, 3), b"new");
}

#[test]
fn released_connection_keeps_its_input_and_output() {
    let Some((mut ring, mut connection, mut peer)) = connected() else { return };
    peer.write_all(b"PSYNC").unwrap();
    ring.wait(1000).unwrap();
    connection.output = vec![7; 3 << 20];
    ring.send(3, &mut connection).unwrap();
    ring.wait(1).unwrap();
    connection.output = b"end".to_vec();
    ring.release(3, &mut connection);
    // The bytes that the socket has not accepted are returned.
    assert!(
        (4..3 << 20).contains(&connection.output.len()) && connection.output.ends_with(b"\x07end")
    );
    assert_eq!(connection.unsent(), connection.output.len());
    assert_eq!(connection.input, b"PSYNC");
    peer.write_all(b"later").unwrap();
    let mut later = Vec::with_capacity(8);
    assert_eq!(connection.socket.read(&mut later).unwrap(), transport::Read::Some(5));
    assert_eq!(later, b"later");
    assert_eq!(ring.next_event(), None);
}

#[test]
fn unwatched_input_stays_in_the_socket() {
    let Some((mut ring, connection, mut peer)) = connected() else { return };
    ring.watch(3, connection.socket.as_fd(), false, true).unwrap();
    ring.wait(1).unwrap();
    peer.write_all(b"x").unwrap();
    ring.wait(50).unwrap();
    assert_eq!(ring.next_event(), None);
    ring.watch(3, connection.socket.as_fd(), true, false).unwrap();
    assert_eq!(take(&mut ring, 1), b"x");
}

#[test]
fn an_address_is_free_once_its_listener_is_dropped() {
    let Some(mut ring) = open() else { return };
    let settings = Settings::default();
    settings.bind.set(vec![b"127.0.0.1".to_vec()].into());
    settings.port.set(ports::free(1).unwrap().into());
    for _ in 0..2 {
        let listeners = Listeners::bind(&settings).unwrap();
        listeners.listen(&settings).unwrap();
        let fd = listeners.open[0].as_fd();
        ring.listen(0, fd).unwrap();
        ring.wait(1).unwrap();
        assert!(ring.stop_listening(0, fd));
    }
}

#[test]
fn the_smallest_ring_serves_more_connections_than_it_has_buffers_or_entries() {
    let Some(mut ring) = open_within(0) else { return };
    let count = ring.io.params().sq_entries() as usize + 20;
    assert!(count < 200, "{count}");
    let pairs: Vec<_> = (0..count).map(|_| UnixStream::pair().unwrap()).collect();
    for (slot, (local, remote)) in pairs.iter().enumerate() {
        ring.add(slot, local.as_fd(), false).unwrap();
        (&mut &*remote).write_all(&slot.to_string().into_bytes()).unwrap();
    }
    let mut waiting: std::collections::BTreeSet<usize> = (0..count).collect();
    while !waiting.is_empty() {
        let Some(Event::Received { slot, buffer, len }) = event(&mut ring) else {
            panic!("{waiting:?}")
        };
        assert_eq!(ring.bytes(buffer, len), slot.to_string().as_bytes());
        assert!(buffer < 8 && waiting.remove(&slot), "{buffer} {slot}");
        ring.recycle(buffer);
    }
}

/// Makes a ring wait as it does before Linux 6.15.
fn force_old_waits(ring: &mut Ring, wake: &Wake) {
    ring.wait_flags = EnterFlags::empty();
    ring.activity = Some(Activity::default());
    ring.watch_wake(wake.as_fd()).unwrap();
}

/// Handles events like an event loop, until one is not a wake-up.
fn next_input(ring: &mut Ring, wake: &Wake) {
    loop {
        match ring.next_event() {
            Some(Event::Wake) => {
                wake.take();
            }
            Some(Event::Received { buffer, .. }) => return ring.recycle(buffer),
            Some(other) => panic!("{other:?}"),
            None => ring.wait(90_000).unwrap(),
        }
    }
}

#[test]
fn an_idle_ring_waits_outside_the_ring_on_old_kernels_and_wakes_for_input() {
    /// The number of the system call on x86-64, or on the other 64-bit architectures.
    const PPOLL: &str = if cfg!(target_arch = "x86_64") { "271 " } else { "73 " };
    let Some((mut ring, _connection, mut peer)) = connected() else { return };
    let wake = Wake::new().unwrap();
    force_old_waits(&mut ring, &wake);
    let path = std::fs::canonicalize("/proc/thread-self/syscall").unwrap();
    let began = clock::monotonic();
    for _ in 0..3 {
        // A busy phase must not hide the idle one after it.
        while ring.activity.as_ref().unwrap().is_idle() {
            peer.write_all(b"x").unwrap();
            next_input(&mut ring, &wake);
        }
        std::thread::scope(|scope| {
            scope.spawn(|| {
                base::poll::until(|| std::fs::read_to_string(&path).unwrap().starts_with(PPOLL));
                peer.write_all(b"x").unwrap();
            });
            next_input(&mut ring, &wake);
        });
    }
    assert!(clock::monotonic().since(began) < Millis(90_000), "input did not end the wait");
}
