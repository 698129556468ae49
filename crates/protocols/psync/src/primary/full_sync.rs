//! Schedules the snapshots for full syncs and tracks their transfer to replicas.
//!
//! With diskless sync, a snapshot starts when the longest-waiting replica has waited for the configured delay, or when
//! enough replicas are waiting. Otherwise it starts immediately. A replica that arrives while the maximum number of
//! scans is running waits for the next snapshot. All replicas of a snapshot use the same framing: an EOF marker if the
//! sync is diskless and all of them support it. A replica that needs a different kind of snapshot (filter or dialect)
//! than the longest-waiting replica waits for a snapshot of that kind.

use super::{
    Action, Format, Link, NEWLINE_PERIOD, Primary, ReplicaId, SNAPSHOT_RETRY_PERIOD, SnapshotKind,
    SnapshotScan, SnapshotScanId, State, channels,
};
use crate::Level;
use base::{Millis, Offset, RunId};
use std::error::Error;

impl Link {
    /// Returns whether the replica is waiting for a snapshot of this kind.
    fn waits_for(&self, kind: SnapshotKind) -> bool {
        matches!(self.state, State::WaitSnapshot { .. }) && self.info.kind() == kind
    }
}

impl Primary {
    /// Handles the result of starting a snapshot: the log offset of its snapshot point, or an error. `mark` is a new
    /// random ID, which is used as the EOF marker if the snapshot is streamed.
    pub fn handle_snapshot_started(
        &mut self,
        now: Millis,
        id: SnapshotScanId,
        made: Result<Offset, Box<dyn Error>>,
        mark: RunId,
    ) {
        // The scan has been canceled if all of its replicas have disconnected in the meantime.
        let Some(scan) = self.scans.get_mut(&id) else { return };
        let offset = match made {
            Ok(offset) => offset,
            Err(error) => return self.retry_scan(now, id, &error.to_string()),
        };
        scan.offset = Some(offset);
        let format = scan.format;
        let replicas = self.replicas_of(id);
        let replid = self.history.replid;
        for &replica in &replicas {
            let Some(link) = self.links.get_mut(&replica) else { continue };
            let mut line = match (link.info.is_for_snapshot, link.legacy) {
                (true, _) => channels::announce(replica, replid, offset),
                (false, false) => format!("+FULLRESYNC {replid} {offset}\r\n").into_bytes(),
                (false, true) => Vec::new(),
            };
            if format == Format::Mark {
                line.extend_from_slice(format!("$EOF:{mark}\r\n").as_bytes());
                link.state = State::Sending { scan: id, offset, progress: now, has_acked: false };
            }
            if !line.is_empty() {
                self.actions.push_back(Action::Send(replica, line));
            }
        }
        if format == Format::Mark {
            self.actions.push_back(Action::SendSnapshot { scan: id, replicas, mark: Some(mark) });
        }
    }

    /// Handles the completion of a snapshot in `Length` format that has `length` bytes.
    pub fn handle_snapshot_length(&mut self, now: Millis, id: SnapshotScanId, length: u64) {
        let Some(SnapshotScan { format: Format::Length, offset: Some(offset) }) =
            self.scans.get(&id)
        else {
            return;
        };
        let offset = *offset;
        let replicas = self.replicas_of(id);
        for replica in &replicas {
            if let Some(link) = self.links.get_mut(replica) {
                link.state = State::Sending { scan: id, offset, progress: now, has_acked: false };
                let header = format!("${length}\r\n").into_bytes();
                self.actions.push_back(Action::Send(*replica, header));
            }
        }
        self.actions.push_back(Action::SendSnapshot { scan: id, replicas, mark: None });
    }

    /// Records that snapshot bytes were sent to a replica.
    pub fn handle_progress(&mut self, now: Millis, id: ReplicaId) {
        if let Some(link) = self.links.get_mut(&id)
            && let State::Sending { progress, .. } = &mut link.state
        {
            *progress = now;
        }
    }

    /// Records that the complete snapshot, including any EOF marker, was sent to a replica.
    pub fn handle_snapshot_sent(&mut self, now: Millis, id: ReplicaId) {
        let state = self.links.get(&id).map(|link| link.state);
        let Some(State::Sending { scan, offset, has_acked, .. }) = state else { return };
        let by_mark = self.is_by_mark(scan);
        let Some(link) = self.links.get_mut(&id) else { return };
        // The snapshot channel retains the log until the replica requests the stream on its main channel.
        if link.info.is_for_snapshot && link.main.is_none() {
            link.state = State::AwaitMain { offset, since: now };
        } else if link.info.rdb_only {
            // Leaving `Sending` first keeps `handle_closed` from logging an aborted transfer.
            link.state = State::AwaitMain { offset, since: now };
            return self.end_snapshot_link(now, id);
        } else if by_mark && !has_acked {
            // A Redis replica looks for the EOF marker only at the end of what it has read, so no stream byte may
            // follow the marker until the replica has acknowledged the snapshot.
            link.state = State::AwaitAck { offset, since: now };
            let name = link.name();
            self.notice(format!(
                "Sent the snapshot to replica {name}; the replication stream starts after its \
                 REPLCONF ACK"
            ));
        } else {
            // Without an ACK, the replica may still be loading, and must not count for WAIT.
            let acked = if has_acked { offset } else { Offset(0) };
            link.state = State::Online { acked, acked_at: now };
            self.start_stream(id, offset);
        }
        self.cancel_scans_without_replicas();
    }

    /// Handles a failed snapshot scan. Its replicas are disconnected and will retry.
    pub fn handle_snapshot_failed(&mut self, now: Millis, id: SnapshotScanId, error: &str) {
        let text = format!("SYNC failed. Cannot complete the snapshot for replicas: {error}");
        self.actions.push_back(Action::Log(Level::Warning, text));
        for replica in self.replicas_of(id) {
            self.drop_link(now, replica, "the snapshot failed");
        }
        self.scans.remove(&id);
        self.scan_not_before = now + SNAPSHOT_RETRY_PERIOD;
    }

    pub(super) fn start_stream(&mut self, id: ReplicaId, from: Offset) {
        self.actions.push_back(Action::StartStream { id, from });
        let name = self.name(id);
        self.notice(format!("Synchronization with replica {name} succeeded"));
    }

    /// Returns when the next snapshot is due, if a replica is waiting and another scan may start.
    pub(super) fn next_scan_at(&self) -> Option<Millis> {
        if self.scans.len() >= self.settings.scans_max.max(1) {
            return None;
        }
        let (oldest, kind) = self.longest_waiting()?;
        let mut count = 0;
        let mut marks = true;
        for link in self.links.values().filter(|link| link.waits_for(kind)) {
            count += 1;
            marks &= link.info.eof;
        }
        let enough = self.settings.diskless_max_replicas;
        // Only a diskless snapshot waits for more replicas. One replica without support for EOF markers makes it
        // disk-based.
        let delayed = self.settings.diskless && marks && (enough == 0 || count < enough);
        let delay = if delayed { self.settings.diskless_delay } else { Millis(0) };
        Some((oldest + delay).max(self.scan_not_before))
    }

    /// Returns the time since which the longest-waiting replica has waited, and the kind of snapshot that it needs.
    fn longest_waiting(&self) -> Option<(Millis, SnapshotKind)> {
        let waiting = self.links.values().filter_map(|link| match link.state {
            State::WaitSnapshot { since, .. } => Some((since, link.info.kind())),
            _ => None,
        });
        waiting.min_by_key(|(since, _)| *since)
    }

    /// Starts the snapshots that are due, one per kind, up to the limit on concurrent scans.
    pub(super) fn start_due_scans(&mut self, now: Millis) {
        while self.next_scan_at().is_some_and(|at| at <= now) {
            self.start_scan();
        }
    }

    fn start_scan(&mut self) {
        let Some((_, kind)) = self.longest_waiting() else { return };
        let id = SnapshotScanId(self.next_scan);
        self.next_scan += 1;
        let mut replicas = Vec::new();
        let mut marks = self.settings.diskless;
        for (&replica, link) in &mut self.links {
            if let State::WaitSnapshot { next_newline, .. } = link.state
                && link.waits_for(kind)
            {
                link.state = State::StartingSnapshot { scan: id, next_newline };
                replicas.push(replica);
                marks &= link.info.eof;
            }
        }
        let (format, target) =
            if marks { (Format::Mark, "replica sockets") } else { (Format::Length, "disk") };
        self.scans.insert(id, SnapshotScan { format, offset: None });
        self.notice(format!("Starting a snapshot for a full sync (target: {target})"));
        self.actions.push_back(Action::StartSnapshot { scan: id, replicas, format, kind });
    }

    fn retry_scan(&mut self, now: Millis, id: SnapshotScanId, error: &str) {
        let text = format!("BGSAVE for replication failed: {error}");
        self.actions.push_back(Action::Log(Level::Warning, text));
        for replica in self.replicas_of(id) {
            if let Some(link) = self.links.get_mut(&replica) {
                link.state = State::WaitSnapshot { since: now, next_newline: now + NEWLINE_PERIOD };
            }
        }
        self.scans.remove(&id);
        self.scan_not_before = now + SNAPSHOT_RETRY_PERIOD;
    }

    fn replicas_of(&self, id: SnapshotScanId) -> Vec<ReplicaId> {
        let of_scan = self.links.iter().filter(|(_, link)| link.state.scan() == Some(id));
        of_scan.map(|(&replica, _)| replica).collect()
    }

    /// Returns whether the snapshot is streamed while it is generated.
    pub(super) fn is_by_mark(&self, id: SnapshotScanId) -> bool {
        self.scans.get(&id).is_some_and(|scan| scan.format == Format::Mark)
    }

    /// Handles a replica that disconnected before it received its complete snapshot.
    pub(super) fn note_loss(&mut self, id: SnapshotScanId) {
        if self.is_by_mark(id) && self.replicas_of(id).is_empty() {
            let text = "Aborting the diskless snapshot: all of its replicas have disconnected";
            self.notice(text.to_owned());
            let text = "Background RDB transfer error".to_owned();
            self.actions.push_back(Action::Log(Level::Warning, text));
        }
    }

    /// Cancels the scans whose replicas have all been served or have disconnected.
    pub(super) fn cancel_scans_without_replicas(&mut self) {
        let idle: Vec<_> =
            self.scans.keys().copied().filter(|&id| self.replicas_of(id).is_empty()).collect();
        for id in idle {
            self.scans.remove(&id);
            self.actions.push_back(Action::CancelSnapshot(id));
        }
    }
}
