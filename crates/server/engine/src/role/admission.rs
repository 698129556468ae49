//! The admission checks that follow from the role, and the operations that change their other inputs. Each operation
//! derives the checks again, and the inputs cannot be changed in any other way.

use super::failover;
use super::pause::Extent;
use super::replication::{Link, LinkState, ReplicaRow};
use super::state::{Control, Duty, State};
use crate::connections::resubscription::Summary;
use crate::gates::{self, when};
use crate::node::Node;
use base::Millis;
use keyspace::Exclusive;

impl Node {
    /// Returns the admission checks that the role and the pauses activate.
    pub(crate) fn role_gates(&self) -> u32 {
        let role = self.role();
        let state = self.role().state();
        let now = base::clock::monotonic();
        let of_duty = match state.duty {
            Duty::Primary => self.primary_gates(now),
            Duty::Replica(_) | Duty::Detached => self.replica_gates(now),
            // Never stale: sentinels would replace a standby primary whose PING fails.
            Duty::Standby(_) => gates::MUTE | gates::READ_ONLY,
        };
        // The outcome of a switchover is open, so writes wait instead of failing.
        let undecided = gates::READ_ONLY | gates::REDIRECT | gates::FAILED | gates::RESIGNED;
        let of_pause = match role.pause.current(now) {
            None => 0,
            Some(Extent::Writes) => gates::PAUSED_WRITES,
            Some(Extent::All) => gates::PAUSED,
        };
        let awaits_subscribers = self.connections().pubsub().resubscriptions().advance(
            now,
            self.settings().debug_switchover_scale.count(),
            matches!(state.duty, Duty::Primary),
        );
        of_duty & !when(role.pause.is_failing_over(), undecided)
            | when(awaits_subscribers, gates::RESUBSCRIBING)
            | self.control_gates(&state)
            | of_pause
    }

    fn primary_gates(&self, now: Millis) -> u32 {
        let role = self.role();
        let settings = self.settings();
        let failure = self.data().failure();
        // As in Redis, a maximum lag of 0 disables `min-replicas-to-write`.
        let has_few_replicas = settings.min_replicas_max_lag.get() > 0
            && (role.replication.good_replicas() as u64) < settings.min_replicas_to_write.count();
        when(self.has_snapshot_error(), gates::DISK)
            | when(self.persistence().append_only().refuses(), gates::FILE)
            | when(has_few_replicas, gates::FEW_REPLICAS)
            | when(
                failure.has_failed(),
                gates::FAILED | when(failure.has_resigned(), gates::RESIGNED),
            )
            | when(self.is_fenced(now), gates::FENCED)
    }

    /// Returns whether this is a primary that delays writes, because it may have been replaced.
    pub fn is_fenced(&self, now: Millis) -> bool {
        self.role().needs_fence() && self.role().fence.extent(now).is_some()
    }

    fn replica_gates(&self, now: Millis) -> u32 {
        let role = self.role();
        let settings = self.settings();
        let forwards = settings.replica_forward.get()
            || settings.has_endpoint()
            || role.pause.is_forwarding(now);
        let is_stale = !role.replication.is_link_up() && !settings.replica_serve_stale_data.get();
        gates::MUTE
            | when(settings.replica_read_only.get(), gates::READ_ONLY)
            | when(forwards || role.replication.redirects_clients(), gates::REDIRECT)
            | when(is_stale, gates::STALE)
    }

    fn control_gates(&self, state: &State) -> u32 {
        match (state.control, state.is_replica()) {
            (Control::Asynchronous | Control::Converting, _) => 0,
            (Control::Ungrouped, is_replica) => {
                gates::NO_PRIMARY | when(is_replica, gates::REPLICA_READS)
            }
            (Control::Voters { is_switching: true, .. }, is_replica) => {
                gates::SWITCHING | when(!is_replica, gates::COMMIT)
            }
            (Control::Voters { is_available, .. }, true) => {
                gates::REPLICA_READS | when(!is_available, gates::NO_PRIMARY)
            }
            // The node is about to append its first marker, or to become a replica.
            (Control::Voters { .. }, false) if !self.role().lossless.has_tenure() => {
                gates::COMMIT | gates::SWITCHING
            }
            (Control::Voters { is_available, .. }, false) => {
                gates::COMMIT
                    | when(!is_available || self.data().failure().has_failed(), gates::NO_PRIMARY)
                    | when(state.is_passive, gates::READ_ONLY)
                    | when(self.voter_limits() != quorum::Limits::default(), gates::VOTER_LIMITS)
            }
        }
    }

    /// Returns the writes that this node rejects as a lossless primary, because of any voter.
    pub fn voter_limits(&self) -> quorum::Limits {
        let mut limits = self.role().lossless.status.lock().limits;
        limits.is_short_of_space |= self.persistence().append_only().status().short_since.is_some();
        limits
    }

    /// Sets since when the dataset must not grow, because a rewrite needs the free disk space.
    pub fn set_short_of_space(&self, since: Option<Millis>) {
        self.persistence().append_only().set_short_since(since);
        self.derive_gates();
    }

    /// Starts or extends the client pause until the monotonic time `until`. A pause is never shortened, or reduced from
    /// all commands to writes.
    pub fn pause_clients(&self, until: Millis, extent: Extent) {
        self.role().pause.begin(until, extent);
        self.derive_gates();
    }

    /// Ends the client pause.
    pub fn unpause_clients(&self) {
        self.role().pause.end();
        self.derive_gates();
    }

    /// Starts the write pause of a shutdown, or ends it because the shutdown was aborted.
    pub fn pause_for_shutdown(&self, is_paused: bool) {
        self.role().pause.set_stopping(is_paused);
        self.derive_gates();
    }

    /// Stops the log from growing until a replica has taken over, or ends that.
    pub fn pause_for_failover(&self, exclusive: &Exclusive<'_>, is_paused: bool) {
        // The announcement precedes the pause, which lets nothing more into the log.
        if is_paused {
            failover::announce_subscriptions(self, exclusive);
        }
        self.role().pause.set_failing_over(is_paused);
        // The log of a standby primary grows through its link, which the pause alone does not stop.
        if is_paused {
            self.link_standby(exclusive, None);
        }
        self.derive_gates();
    }

    /// Delays the messages for subscribers that are about to be disconnected. Commands that are running may still publish one.
    pub fn await_subscribers(&self, summary: Summary) {
        self.connections().pubsub().resubscriptions().expect(summary, base::clock::monotonic());
        self.derive_gates();
    }

    /// Pauses the writes of a failed primary until it is clear whether a replica can take over.
    pub(crate) fn pause_for_failure(&self) {
        self.role().pause.set_failing_over(true);
        self.derive_gates();
    }

    /// Forwards writes until the monotonic time `until`, by which clients can discover the new primary.
    pub fn forward_writes_until(&self, until: Millis) {
        self.role().pause.forward_writes_until(until);
        // A client that is disconnected just before that time may be sent back to this node.
        self.role().pause.set_advertised_until(until + failover::forwarding_grace(self));
        self.derive_gates();
    }

    /// Records that a client has requested redirection to the primary if this node is a replica.
    pub fn enable_redirects(&self) {
        self.role().replication.enable_redirects();
        self.derive_gates();
    }

    /// Publishes the status of the link to the primary.
    pub fn publish_link(&self, link: Link) {
        let is_up = link.state == LinkState::Connected;
        if self.role().replication.set_link(link) {
            if is_up && let Some(primary) = self.settings().replicaof.get() {
                self.role().fence().report_sync(&primary);
            }
            self.derive_gates();
        }
    }

    /// Publishes the replicas, and the number within `min-replicas-max-lag`.
    pub fn publish_replicas(&self, rows: Vec<ReplicaRow>, good: usize) {
        self.role().replication.state().replicas = rows;
        if self.role().replication.set_good_replicas(good) {
            self.derive_gates();
        }
    }
}
