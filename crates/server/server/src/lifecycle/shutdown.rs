//! Graceful shutdown: wait for the replicas, save, and stop.

use crate::{cluster, sentinel};
use base::Millis;
use engine::Node;
use engine::changes::ChangeListener;
use engine::connections::client::{Class, ClientFlag};
use engine::connections::mailbox::Message;
use engine::connections::resubscription;
use engine::debug_switches::DebugSwitch;
use engine::role::failover::scaled;
use engine::services::ShutdownRequest;
use persist::append_only::{self, WriterError};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::RecvTimeoutError;
use std::thread;
use std::time::Duration;

/// Polling interval during shutdown, in milliseconds.
const POLL_INTERVAL_MS: u64 = 10;
/// Time allowed for clients to receive their last replies and messages.
const DRAIN_TIMEOUT: Millis = Millis(500);
/// Time for all nodes of a cluster to notice the end of a delay, and to publish its messages.
const PUBLISH_TIME: Duration = Duration::from_millis(250);

/// Tracks shutdown requests by sequence number, and which of them were aborted (SHUTDOWN ABORT).
#[derive(Debug, Default)]
pub(crate) struct ShutdownRequests {
    requested: AtomicU64,
    ended: AtomicU64,
    aborted: AtomicU64,
}

impl ShutdownRequests {
    /// Registers a request and returns its number. A forced request aborts earlier ones, so that it never waits for
    /// them.
    pub(crate) fn ask(&self, is_forced: bool) -> u64 {
        let before = self.requested.fetch_add(1, Ordering::AcqRel);
        if is_forced {
            self.aborted.fetch_max(before, Ordering::AcqRel);
        }
        before + 1
    }

    /// Returns whether a shutdown is in progress or about to start.
    pub(crate) fn are_pending(&self) -> bool {
        let over = [&self.ended, &self.aborted].map(|number| number.load(Ordering::Acquire));
        over.iter().all(|&number| number < self.requested.load(Ordering::Acquire))
    }

    /// Aborts all pending requests. Returns false if there are none.
    pub(crate) fn abort(&self) -> bool {
        let pending = self.are_pending();
        if pending {
            self.aborted.fetch_max(self.requested.load(Ordering::Acquire), Ordering::AcqRel);
        }
        pending
    }

    /// Returns whether the request `number` was aborted.
    pub(crate) fn is_aborted(&self, number: u64) -> bool {
        self.aborted.load(Ordering::Acquire) >= number
    }

    /// Records that the request `number` ended without a shutdown.
    pub(crate) fn end(&self, number: u64) {
        self.ended.fetch_max(number, Ordering::AcqRel);
    }
}

/// Performs a switchover from this primary to a replica, so that clients need not wait for failure detection. There is
/// no election; the embedded sentinel starts it like a manual failover.
fn switch_over(
    node: &Node,
    sentinel: &sentinel::Handle,
    deadline: Millis,
    is_aborted: &dyn Fn() -> bool,
) {
    let is_time_left = || base::clock::monotonic() < deadline;
    if node.role().is_local_replica() || !is_time_left() {
        return;
    }
    let over = sentinel.switch_over(node.process().run_id());
    let continues = || {
        let result = over.recv_timeout(Duration::from_millis(POLL_INTERVAL_MS));
        result == Err(RecvTimeoutError::Timeout)
    };
    // When the entire group shuts down, no replica remains to take over.
    while node.role().has_successor() && continues() && is_time_left() && !is_aborted() {}
}

/// Disconnects clients whose writes are forwarded to the new primary, each after its pending reply. That reply would
/// otherwise be lost when the process exits.
fn disconnect_forwarded_clients(node: &Node) {
    for client in
        node.connections().clients().all().iter().filter(|client| node.allows_last_request(client))
    {
        client.mark_leaving();
    }
    // The new primary delays a request that publishes.
    wait_until(scaled(node, resubscription::DELAY) + DRAIN_TIMEOUT, || have_clients_left(node));
}

/// Waits until the cluster has published the messages that it delays for an earlier shutdown. Otherwise a series of shutdowns
/// would delay them until their publishers time out.
fn await_delayed_messages(node: &Node) {
    let pubsub = node.connections().pubsub();
    if pubsub.resubscriptions().is_delaying() && pubsub.summary().encode().is_some() {
        wait_until(resubscription::DELAY + DRAIN_TIMEOUT, || {
            !pubsub.resubscriptions().is_delaying()
        });
        thread::sleep(PUBLISH_TIME);
    }
}

/// Disconnects the subscribers of a cluster node, once all nodes delay the messages for them.
pub(crate) fn release_subscribers(node: &Node, cluster: &cluster::Handle) {
    // The replicas have caught up, and nothing waits for them again.
    node.pause_for_shutdown(true);
    if node.settings().shutdown_timeout.get() == 0 {
        return;
    }
    let timeout = scaled(node, DRAIN_TIMEOUT);
    wait_until(timeout, || cluster.has_sent_messages());
    if !cluster.announce_departure() {
        return;
    }
    // Earlier releases do not confirm.
    wait_until(timeout, || cluster.is_departure_confirmed());
    for client in node.connections().clients().all() {
        // The other nodes would reopen their mirrors, and disconnect their own subscribers because of the gap.
        if client.class() == Class::PubSub && !client.has(ClientFlag::Forwarder) {
            client.mark_leaving();
            node.close_subscriber(&client);
        }
    }
    wait_until(timeout, || have_clients_left(node));
}

fn have_clients_left(node: &Node) -> bool {
    !node.connections().clients().all().iter().any(|client| client.is_leaving())
}

/// Waits until `is_done` returns true, for at most `timeout`.
fn wait_until(timeout: Millis, is_done: impl Fn() -> bool) {
    let began = base::clock::monotonic();
    while !is_done() && base::clock::monotonic().since(began) < timeout {
        thread::sleep(Duration::from_millis(POLL_INTERVAL_MS));
    }
}

/// Hands over the role of an elected primary, and applies the options FAILOVER and SAFE on a cluster node. Returns whether the shutdown may continue.
pub(crate) fn release_slots(
    node: &Node,
    cluster: Option<&cluster::Handle>,
    request: &ShutdownRequest,
    is_aborted: &dyn Fn() -> bool,
) -> bool {
    if !request.now {
        node.resign_for_shutdown(is_aborted);
    }
    let Some(cluster) = cluster else { return true };
    if !request.now && node.settings().shutdown_timeout.get() > 0 {
        await_delayed_messages(node);
    }
    let has_slots = || node.data().slots().routes().owners.contains(&::cluster::Owner::Me);
    if request.failover
        && node.check_actor(engine::role::Actor::Cluster).is_ok()
        && has_slots()
        && let Some(deadline) = cluster.request_switchover()
    {
        while has_slots() && base::clock::monotonic() < deadline && !is_aborted() {
            thread::sleep(Duration::from_millis(POLL_INTERVAL_MS));
        }
        if has_slots() {
            tracing::warn!("Failed to switch over before shutdown: the replica was not promoted.");
        }
    }
    let is_refused = request.safe && !request.force && has_slots();
    if is_refused {
        tracing::warn!("Refusing SHUTDOWN SAFE: this node is a primary that serves slots.");
    }
    !is_refused
}

/// Makes the data safe before shutdown. Returns whether the server may exit.
pub(crate) fn prepare(
    node: &Arc<Node>,
    sentinel: Option<&sentinel::Handle>,
    request: &ShutdownRequest,
    is_aborted: &dyn Fn() -> bool,
) -> bool {
    tracing::warn!("User requested shutdown...");
    if request.save == Some(false) {
        // Do not wait for a script that may never finish; its changes are not saved anyway.
        node.scripts().long_scripts().halt();
    } else {
        node.scripts().long_scripts().kill_if_read_only();
    }
    // Signals count as handled by cron, so DEBUG PAUSE-CRON delays them.
    let is_signal = request.requested_by.is_none();
    while is_signal && node.debug().is_on(DebugSwitch::PauseCron) && !is_aborted() {
        thread::sleep(Duration::from_millis(POLL_INTERVAL_MS));
    }
    let failures = node.persistence().append_only().status().failures;
    let file_state = || {
        if is_signal && !request.force {
            wait_for_first_file(node, failures, is_aborted)
        } else {
            append_only_file(node)
        }
    };
    file_state();
    if is_aborted() {
        return false;
    }
    let timeout = Millis(node.settings().shutdown_timeout.get().unsigned_abs() * 1000);
    let deadline = base::clock::monotonic() + timeout;
    if !request.now {
        if let Some(sentinel) = sentinel.filter(|_| node.role().has_external_failover()) {
            switch_over(node, sentinel, deadline, is_aborted);
        }
        disconnect_forwarded_clients(node);
    }
    if !request.now && !wait_for_replicas(node, deadline, is_aborted) {
        return false;
    }
    log_replica_status(node);
    // A full sync may have replaced the file in the meantime.
    let FileState { is_open, is_incomplete, lost_to } = file_state();
    if is_incomplete && !request.force {
        tracing::warn!(
            "Writing initial AOF, can't exit. Retry when it is complete, or use SHUTDOWN FORCE"
        );
        end_pause(node);
        return false;
    }
    if is_open && !is_incomplete {
        // No write may be acknowledged that is missing from the file.
        begin_pause(node);
        tracing::info!("Syncing the AOF to disk before shutdown");
    }
    let flushed = match lost_to {
        Some(text) => Err(WriterError::Refusing(text)),
        None if is_open && !is_incomplete => append_only::flush(node),
        None => Ok(()),
    };
    if let Err(text) = flushed {
        tracing::error!("Error writing the AOF file, can't exit: {text}");
        if !request.force {
            end_pause(node);
            return false;
        }
    }
    save(node, request)
}

/// Saves the final snapshot, if one is required. Returns false if a failure prevents the exit.
fn save(node: &Arc<Node>, request: &ShutdownRequest) -> bool {
    let wanted = request.save.unwrap_or_else(|| !node.settings().save.get().is_empty());
    if wanted {
        tracing::info!("Saving a snapshot before shutdown");
        // No write may be acknowledged that is missing from the snapshot.
        begin_pause(node);
        if let Err(text) = persist::snapshot::save_at_exit(node) {
            tracing::error!("Cannot save the snapshot for the shutdown: {text}");
            if !request.force {
                end_pause(node);
                return false;
            }
        }
    }
    true
}

/// Waits while the initial append-only file is written, because the sender of a signal, such as systemd, does not
/// retry. Clients are served in the meantime. Gives up once the file has failed more than `failures` times. Returns the
/// last state that it has seen.
fn wait_for_first_file(node: &Node, failures: u64, is_aborted: &dyn Fn() -> bool) -> FileState {
    let has_failed = || node.persistence().append_only().status().failures != failures;
    let mut state = append_only_file(node);
    if state.is_incomplete && !has_failed() {
        tracing::info!("Writing initial AOF, can't exit until it is complete.");
    }
    while state.is_incomplete && !has_failed() && !is_aborted() {
        thread::sleep(Duration::from_millis(POLL_INTERVAL_MS));
        state = append_only_file(node);
    }
    state
}

/// What a shutdown must know about the append-only file.
struct FileState {
    is_open: bool,
    /// Its initial version is still being written.
    is_incomplete: bool,
    /// The error that has closed it.
    lost_to: Option<String>,
}

fn append_only_file(node: &Node) -> FileState {
    let facts = node.persistence().append_only().status();
    // A file that is waiting for a save to finish is also incomplete.
    let waits = facts.scheduled.is_some() && facts.error.is_none();
    let waits = waits && !facts.is_open && node.settings().appendonly.get();
    // After such an error, the existing file does not contain all data in memory.
    let lost_to = facts.error.clone().filter(|_| !facts.is_open);
    let is_incomplete = waits || facts.is_open && !facts.is_listed;
    FileState { is_open: facts.is_open, is_incomplete, lost_to }
}

/// Logs the lagging replicas, and the number of replicas that are in sync.
fn log_replica_status(node: &Node) {
    let end = node.role().log().end();
    let state = node.role().replication().state();
    let lagging = state.replicas.iter().filter(|row| row.offset < end);
    for row in lagging.clone() {
        tracing::info!(
            "Lagging replica {}:{} is {} bytes behind at shutdown (lag={}, state={})",
            row.host,
            row.port,
            end - row.offset,
            row.lag_seconds(base::clock::monotonic()),
            row.state.as_str()
        );
    }
    let count = state.replicas.len();
    if count > 0 {
        let synced = count - lagging.count();
        tracing::info!("Shutting down: {synced} of {count} replicas are in sync");
    }
}

/// Reports a failed shutdown to the client that requested it.
pub(crate) fn report_failure(node: &Node, request: &ShutdownRequest) {
    tracing::warn!(
        "Errors trying to shut down; the server keeps running. The preceding messages give the \
         cause"
    );
    if let Some((client, home)) = request.requested_by
        && let Some(mailbox) = node.connections().loops().mailboxes().get(home)
    {
        mailbox.send(Message::ShutdownFailed(client));
    }
}

/// Pauses writes until the replicas and the change listener have caught up or the deadline passes. Returns false if
/// the shutdown was aborted.
fn wait_for_replicas(node: &Node, deadline: Millis, is_aborted: &dyn Fn() -> bool) -> bool {
    let lagging = || {
        let end = node.export_limit().unwrap_or_else(|| node.role().log().end());
        let has_unsent_writes =
            node.services().change_listener().is_some_and(ChangeListener::is_delivering);
        has_unsent_writes || node.role().replication().state().is_any_behind(end)
    };
    if node.role().is_replica() || !lagging() {
        return true;
    }
    tracing::info!("Delaying the shutdown until the replicas have caught up (shutdown-timeout)");
    begin_pause(node);
    // Set this before the replicas thread checks whether it may still request acknowledgements.
    node.role().pause().set_stop_deadline(Some(deadline));
    node.role().replication().note_waiting(true);
    let mut go_on = true;
    while lagging() && base::clock::monotonic() < deadline {
        if is_aborted() {
            go_on = false;
            break;
        }
        // Polling is sufficient, because this thread has nothing else to do.
        thread::sleep(Duration::from_millis(POLL_INTERVAL_MS));
    }
    node.role().replication().note_waiting(false);
    node.role().pause().set_stop_deadline(None);
    if !go_on {
        end_pause(node);
    }
    go_on
}

/// Pauses writes, and waits for the writes in progress to finish.
fn begin_pause(node: &Node) {
    node.pause_for_shutdown(true);
    // A command that has already passed the admission checks holds its reader slot until it finishes.
    if node.scripts().long_scripts().is_halted() {
        node.data().keyspace().global_lock.wait_for_readers();
    } else {
        drop(node.data().keyspace().global_lock.exclusive());
    }
}

/// Resumes writes after a failed or aborted shutdown. A CLIENT PAUSE stays in effect.
fn end_pause(node: &Node) {
    node.pause_for_shutdown(false);
}

#[cfg(test)]
mod tests {
    use super::*;
    use conf::Settings;

    #[test]
    fn shutdown_waits_for_running_commands() {
        let settings = Arc::new(Settings::default());
        let node = Node::new(settings, &commands::all(), 1);
        let writer =
            node.data().keyspace().global_lock.reader_slot().expect("a reader slot is free");
        writer.enter();
        thread::scope(|scope| {
            let stopping = scope.spawn(|| begin_pause(&node));
            base::poll::until(|| {
                node.data().keyspace().global_lock.is_closed() || stopping.is_finished()
            });
            let is_early = stopping.is_finished();
            writer.leave();
            assert!(!is_early && node.role().pause().is_running(base::clock::monotonic()));
        });
    }

    #[test]
    fn a_failed_append_only_file_prevents_shutdown() {
        let settings = Arc::new(Settings::default());
        settings.appendonly.set(true);
        settings.save.set(Arc::default());
        let node = Arc::new(Node::new(settings, &commands::all(), 1));
        let prepared = |force| {
            let request = ShutdownRequest { force, now: true, ..ShutdownRequest::default() };
            prepare(&node, None, &request, &|| false)
        };
        assert!(prepared(false));
        node.set_append_error(Some("Input/output error".to_owned()));
        // The file is about to be rewritten.
        node.persistence().append_only().schedule(base::clock::monotonic() + Millis(1000));
        assert!(!prepared(false));
        assert!(!node.role().pause().is_running(base::clock::monotonic()), "writes continue");
        assert!(prepared(true));
    }

    #[test]
    fn a_signal_waits_for_the_first_file_no_longer_than_it_can_be_written() {
        let settings = Arc::new(Settings::default());
        settings.appendonly.set(true);
        let node = Arc::new(Node::new(settings, &commands::all(), 1));
        node.persistence().append_only().schedule(base::clock::monotonic() + Millis(1000));
        let looks = AtomicU64::new(0);
        let fails_meanwhile = || {
            assert!(
                !node.role().pause().is_running(base::clock::monotonic()),
                "clients are served"
            );
            if looks.fetch_add(1, Ordering::Relaxed) == 2 {
                node.persistence().append_only().fail_rewrite(0, false, None);
            }
            false
        };
        assert!(!prepare(&node, None, &ShutdownRequest::default(), &fails_meanwhile));
        assert!(looks.into_inner() > 2);
    }

    #[test]
    fn an_abort_cancels_all_pending_requests() {
        let stops = ShutdownRequests::default();
        assert!(!stops.abort());
        let first = stops.ask(false);
        let second = stops.ask(false);
        assert!(stops.abort() && !stops.abort());
        let third = stops.ask(false);
        assert!(stops.is_aborted(first) && stops.is_aborted(second));
        assert!(!stops.is_aborted(third) && stops.are_pending());
        stops.end(first);
        assert!(stops.are_pending());
        stops.end(third);
        assert!(!stops.are_pending() && !stops.abort());
    }

    #[test]
    fn a_forced_shutdown_does_not_wait_for_earlier_requests() {
        let stops = ShutdownRequests::default();
        let waiting = stops.ask(false);
        let forced = stops.ask(true);
        assert!(stops.is_aborted(waiting) && !stops.is_aborted(forced));
        assert!(stops.are_pending());
    }
}
