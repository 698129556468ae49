//! Writes one snapshot to several replicas concurrently.
//!
//! Each chunk is sent to every replica before the next one is produced, so all proceed at the speed of the slowest. A
//! replica is dropped if it reads nothing for half of `repl-timeout`, or if its connection closes.

use crate::Shared;
use crate::outbound::Message;
use base::Millis;
use base::lock::{Mutex, Rank};
use engine::role::barrier::Hold;
use net::wake::{Watch, wait};
use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use transport::Socket;

/// Time beyond `repl-timeout` after which this writer drops a replica that reads nothing. The replicas thread detects
/// and logs the timeout first.
const TIMEOUT_MARGIN: Millis = Millis(1000);

/// How often a writer that is waiting for replicas checks for cancellation.
const POLL_INTERVAL_MS: Millis = Millis(100);

/// A replica that is receiving a snapshot.
pub(super) struct Target {
    client: u64,
    socket: Arc<Socket>,
    /// Bytes to send before the snapshot.
    before: Mutex<Vec<u8>>,
    sent: AtomicU64,
    /// The replica's socket has not accepted all of the current chunk.
    is_behind: AtomicBool,
    /// The replica is a member of a lossless group.
    is_member: AtomicBool,
    aborted: AtomicBool,
}

impl Target {
    pub(super) fn new(client: u64, socket: Arc<Socket>, before: Vec<u8>) -> Target {
        Target {
            client,
            socket,
            before: Mutex::new(Rank::Leaf, before),
            sent: AtomicU64::new(0),
            is_behind: AtomicBool::new(false),
            is_member: AtomicBool::new(false),
            aborted: AtomicBool::new(false),
        }
    }

    /// Returns the number of bytes sent.
    pub(super) fn sent(&self) -> u64 {
        self.sent.load(Ordering::Acquire)
    }

    /// Returns whether the other replicas are waiting for this one.
    pub(super) fn is_behind(&self) -> bool {
        self.is_behind.load(Ordering::Acquire)
    }

    /// Lets the replica receive a snapshot that is not committed.
    pub(super) fn mark_member(&self) {
        self.is_member.store(true, Ordering::Release);
    }

    /// Aborts the transfer because another thread is closing the connection.
    pub(super) fn abort(&self) {
        self.aborted.store(true, Ordering::Release);
    }
}

/// The sink of a snapshot.
pub(super) struct Fanout {
    shared: Arc<Shared>,
    targets: Vec<Arc<Target>>,
    cancelled: Arc<AtomicBool>,
    timeout: Millis,
    /// On a voter, the commit of the snapshot point.
    hold: Option<Hold>,
}

impl Fanout {
    /// Creates a sink that writes to `targets`.
    pub(super) fn new(
        shared: &Arc<Shared>,
        targets: Vec<Arc<Target>>,
        cancelled: Arc<AtomicBool>,
        hold: Option<Hold>,
    ) -> Fanout {
        let timeout = Millis(shared.node.settings().repl_timeout.get().unsigned_abs() * 1000);
        let timeout = timeout + TIMEOUT_MARGIN;
        Fanout { shared: Arc::clone(shared), targets, cancelled, timeout, hold }
    }

    /// Sends each replica the bytes that precede the snapshot, and waits until the snapshot may follow.
    pub(super) fn begin(&mut self) -> io::Result<()> {
        let pieces: Vec<Vec<u8>> =
            self.targets.iter().map(|target| std::mem::take(&mut *target.before.lock())).collect();
        let pieces: Vec<&[u8]> = pieces.iter().map(Vec::as_slice).collect();
        self.send(&pieces)?;
        if let Some(hold) = self.hold {
            self.await_commit(hold);
        }
        Ok(())
    }

    /// Drops the replicas outside the lossless group, unless the snapshot point is committed in time.
    fn await_commit(&mut self, hold: Hold) {
        let is_outsider = |target: &Arc<Target>| !target.is_member.load(Ordering::Acquire);
        if self.shared.node.await_snapshot_commit(hold, || self.targets.iter().any(is_outsider)) {
            return;
        }
        for target in self.targets.clone().into_iter().filter(is_outsider) {
            self.leave_out(
                target.client,
                "the lossless group has not committed its data. Check the voters",
            );
        }
    }

    /// Reports that the remaining replicas have been sent the complete snapshot.
    pub(super) fn finish(self) {
        tracing::info!(
            "The diskless snapshot is complete; {} replicas are still connected",
            self.targets.len()
        );
        for target in &self.targets {
            self.shared.outbound.send(Message::Sent(target.client));
        }
    }

    fn send_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        let pieces = vec![bytes; self.targets.len()];
        self.send(&pieces)
    }

    /// Sends each target its chunk.
    fn send(&mut self, pieces: &[&[u8]]) -> io::Result<()> {
        let mut owed: Vec<(Arc<Target>, &[u8])> =
            self.targets.iter().cloned().zip(pieces.iter().copied()).collect();
        let mut last = base::clock::monotonic();
        loop {
            let mut moved = false;
            owed.retain_mut(|(target, rest)| match push(target, rest) {
                Ok(count) => {
                    moved |= count > 0;
                    !rest.is_empty()
                }
                Err(error) => {
                    self.leave_out(target.client, &error.to_string());
                    false
                }
            });
            if self.cancelled.load(Ordering::Acquire) {
                return Err(io::Error::other("the full sync was aborted"));
            }
            if self.targets.is_empty() {
                return Err(io::Error::other("no replica is left"));
            }
            if owed.is_empty() {
                return Ok(());
            }
            let now = base::clock::monotonic();
            if moved {
                last = now;
            } else if now.since(last) > self.timeout {
                for (target, _) in std::mem::take(&mut owed) {
                    self.leave_out(target.client, "the replica read no data within repl-timeout");
                }
                continue;
            }
            let watches: Vec<_> = owed
                .iter()
                .map(|(target, _)| Watch { fd: target.socket.as_fd(), read: false, write: true })
                .collect();
            wait(None, &watches, POLL_INTERVAL_MS);
        }
    }

    fn leave_out(&mut self, client: u64, reason: &str) {
        self.targets.retain(|target| target.client != client);
        self.shared.outbound.send(Message::SendFailed(client, reason.to_owned()));
    }
}

/// Writes as much as the socket accepts.
fn push(target: &Target, rest: &mut &[u8]) -> io::Result<usize> {
    let mut count = 0;
    while !rest.is_empty() {
        if target.aborted.load(Ordering::Acquire) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        let sent = target.socket.write(rest)?;
        if sent == 0 {
            break;
        }
        count += sent;
        *rest = rest.get(sent..).unwrap_or_default();
        target.sent.fetch_add(sent as u64, Ordering::AcqRel);
    }
    target.is_behind.store(!rest.is_empty(), Ordering::Release);
    Ok(count)
}

impl io::Write for Fanout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.send_all(bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
