//! Tests of sending the log without a replicas thread.

use super::*;
use crate::identity::Identity;
use conf::Settings;
use engine::connections::client::Origin;
use oplog::{Batch, Framing};
use std::io::Read;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::thread;

fn without_threads() -> Shared {
    let all = commands::all();
    let node = Node::new(Arc::new(Settings::default()), &all, 1);
    Shared::new(Arc::new(node), Identity::generate(None)).unwrap()
}

impl Shared {
    /// Adds an up-to-date replica, and returns its end of the connection.
    fn with_replica(&self) -> UnixStream {
        self.with_replication_client(true)
    }

    fn with_replication_client(&self, is_promotable: bool) -> UnixStream {
        let (local, remote) = UnixStream::pair().unwrap();
        remote.set_nonblocking(true).unwrap();
        local.set_nonblocking(true).unwrap();
        let info = self
            .node
            .connections()
            .clients()
            .add(Origin { unix_socket: true, ..Origin::default() });
        let client = info.id;
        let socket = OwnedFd::from(local).into();
        let mut link = ReplicaLink::new(&self.node, info, socket, Vec::new());
        link.stream =
            Some(self.node.role().log().reader(self.node.role().log().end()).unwrap().into());
        link.is_promotable = is_promotable;
        self.replicas.insert(client, link);
        remote
    }

    /// Makes a write, and returns its encoding in the log.
    fn write(&self, value: &[u8]) -> Vec<u8> {
        let mut batch = Batch::new();
        batch.keyless(&[b"SET", b"k", value]);
        batch.finish(Framing::Plain);
        self.node.role().log().append(&batch);
        self.flush_log();
        batch.bytes().to_vec()
    }

    fn holds_replies(&self) -> bool {
        self.node.role().barrier().must_hold(self.node.role().log().end(), Millis(0))
    }

    fn is_send_requested(&self) -> bool {
        let is_send_requested = self.replicas.take_send_request();
        assert_eq!(
            self.outbound.wake.take(),
            is_send_requested,
            "the thread is woken only for a send request"
        );
        is_send_requested
    }

    fn send_all(&self) {
        let pumped = self.replicas.pump(&mut self.replicas.links(), &self.node, Millis(0));
        assert!(matches!(pumped, SendResult::Sent(ended) if ended.is_empty()));
    }
}

/// Makes a write while another thread holds the links and does not send it.
fn write_under_contention(shared: &Shared) -> Vec<u8> {
    let links = shared.replicas.links();
    let written = thread::scope(|scope| scope.spawn(|| shared.write(b"beside")).join().unwrap());
    drop(links);
    assert!(shared.holds_replies());
    written
}

fn received(replica: &mut UnixStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    // The socket is non-blocking, so the read ends with an error.
    let _ = replica.read_to_end(&mut bytes);
    bytes
}

#[test]
fn a_backup_neither_holds_nor_releases_replies() {
    let shared = without_threads();
    let mut backup = shared.with_replication_client(false);
    assert_eq!(shared.write(b"1"), received(&mut backup));
    assert!(
        !shared.node.role().barrier().must_hold(Offset(u64::MAX), Millis(0)),
        "no propagation limit is set"
    );

    // The replica still has part of the log to read when the backup has been sent all of it.
    let _replica = shared.with_replica();
    shared.send_all();
    write_under_contention(&shared);
    let mut links = shared.replicas.links();
    let link = links.by_client.values_mut().find(|link| !link.is_promotable).unwrap();
    link.fill(&shared.node).unwrap();
    link.write().unwrap();
    links.publish(&shared.node, &[]);
    drop(links);
    assert!(!received(&mut backup).is_empty() && shared.holds_replies());
    shared.send_all();
    assert!(!shared.holds_replies());
}

#[test]
fn the_writing_thread_sends_the_log() {
    let shared = without_threads();
    shared.write(b"no replica");
    let mut replicas = [shared.with_replica(), shared.with_replica()];
    for value in [&b"1"[..], b"2"] {
        let written = shared.write(value);
        assert!(replicas.iter_mut().all(|replica| received(replica) == written));
        assert!(!shared.is_send_requested() && !shared.holds_replies());
    }
}

#[test]
fn contention_wakes_the_replicas_thread() {
    let shared = without_threads();
    let mut replica = shared.with_replica();
    shared.write(b"1");
    received(&mut replica);
    let written = write_under_contention(&shared);
    assert!(received(&mut replica).is_empty() && shared.is_send_requested());
    shared.send_all();
    assert!(received(&mut replica) == written && !shared.holds_replies());
}

#[test]
fn large_writes_are_left_to_the_replicas_thread() {
    let shared = without_threads();
    let mut replica = shared.with_replica();
    let written = shared.write(&vec![b'v'; 50_000]);
    assert!(received(&mut replica) == written && !shared.is_send_requested());
    let size = usize::try_from(crate::outbound::link::INLINE_BYTES_MAX).unwrap();
    shared.write(&vec![b'v'; size]);
    assert!(received(&mut replica).is_empty() && shared.is_send_requested());
}

#[test]
fn a_full_socket_wakes_the_replicas_thread_once() {
    let shared = without_threads();
    let mut replica = shared.with_replica();
    let mut written = Vec::new();
    while !shared.is_send_requested() {
        written.extend(shared.write(&[b'v'; 1000]));
    }
    assert!(shared.replicas.links().by_client.values_mut().all(|link| link.watch().1));
    written.extend(shared.write(b"more"));
    assert!(!shared.is_send_requested(), "it waits already");
    let mut got = received(&mut replica);
    shared.send_all();
    got.extend(received(&mut replica));
    assert!(got == written && !shared.replicas.links().owe());
}

#[test]
fn nothing_is_sent_before_a_new_history_is_announced() {
    let shared = without_threads();
    let mut replica = shared.with_replica();
    shared.node.role().restart_history();
    let written = shared.write(b"1");
    assert!(received(&mut replica).is_empty() && shared.is_send_requested());
    let history = shared.node.role().replication().state().history();
    shared.replicas.links().announced = history;
    shared.send_all();
    assert!(received(&mut replica) == written);
}

#[test]
fn a_failed_link_wakes_the_replicas_thread() {
    let shared = without_threads();
    drop(shared.with_replica());
    shared.write(b"1");
    assert!(shared.is_send_requested(), "the peer has gone");
    let shared = without_threads();
    let mut replica = shared.with_replica();
    shared.node.role().log().reset(Offset(5000));
    shared.write(b"2");
    assert!(
        received(&mut replica).is_empty() && shared.is_send_requested(),
        "the log was replaced"
    );
}

#[test]
fn replies_do_not_wait_for_a_disconnected_replica() {
    let shared = without_threads();
    let _replicas = [shared.with_replica(), shared.with_replica()];
    shared.write(b"1");
    write_under_contention(&shared);
    let clients: Vec<u64> = shared.replicas.links().by_client.keys().copied().collect();
    assert!(shared.replicas.remove(clients[0], &shared.node).is_some());
    assert!(shared.holds_replies(), "the other keeps up");
    assert!(shared.replicas.remove(clients[1], &shared.node).is_some());
    assert!(!shared.holds_replies());
}

#[test]
fn closing_all_links_releases_replies() {
    let shared = without_threads();
    let mut replica = shared.with_replica();
    shared.write(b"1");
    received(&mut replica);
    write_under_contention(&shared);
    shared.replicas.end(&shared.node);
    assert!(!shared.holds_replies());
    assert_eq!(replica.read(&mut [0]).unwrap(), 0, "closed");
    shared.write(b"2");
    assert!(!shared.holds_replies());
}

#[test]
fn a_throttling_replica_is_not_dropped_while_it_reads() {
    let hard = ClassLimit { hard_bytes: 2 << 20, soft_bytes: 0, soft_seconds: 0 };
    let soft = ClassLimit { hard_bytes: 0, soft_bytes: 2 << 20, soft_seconds: 1 };
    for limit in [hard, soft] {
        let shared = without_threads();
        shared.node.settings().client_output_buffer_limit.set(Arc::new([limit; 3]));
        shared.node.settings().repl_throttle_writes.set(true);
        let mut remote = shared.with_replica();
        // A single write that exceeds the throttle's headroom.
        shared.write(&vec![b'v'; 20 << 20]);
        let is_dropped = |now| {
            let pumped = shared.replicas.pump(&mut shared.replicas.links(), &shared.node, now);
            matches!(pumped, SendResult::Sent(ended) if !ended.is_empty())
        };
        let holds_writes = |now| {
            let (hard, limits) = limits(&shared.node);
            let mut links = shared.replicas.links();
            links.by_client.values_mut().any(|link| link.is_near_limit(now, hard, &limits))
        };
        for now in (0..5000).step_by(200) {
            assert!(!is_dropped(Millis(now)), "{limit:?} at {now}");
            assert!(holds_writes(Millis(now)), "{limit:?} at {now}");
            // Read until no more data is available.
            remote.read_to_end(&mut Vec::new()).unwrap_err();
        }
        assert!((5000..9000).step_by(200).any(|now| is_dropped(Millis(now))), "it reads no more");
    }
}
