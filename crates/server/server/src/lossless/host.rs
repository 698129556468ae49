//! The server, as the state machine of lossless mode sees it.

use super::error::RequestError;
use super::links::Links;
use super::watermark::WatermarkFile;
use crate::state_file;
use base::random::Random;
use base::{HostPort, Millis, Offset, RunId, clock};
use conf::ServerAction;
use engine::Node;
use engine::connections::blocking::Waiter;
use engine::connections::client::Class;
use engine::connections::mailbox::{Answer, Message};
use engine::connections::maintenance::Notice;
use engine::role::replication::LinkState;
use keyspace::Exclusive;
use quorum::{
    ChangeError, Facts, Health, Host, Invitation, JoinError, Marker, Membership, Position, Primary,
    Request, SaveError, VoteFile, Watermark,
};
use resp::reply::Writer;
use std::path::PathBuf;
use std::sync::Arc;

/// The time after a switchover within which every sentinel reports the new primary.
const ANNOUNCEMENT: Millis = Millis(200);
/// How long the old primary forwards requests after that, for clients that had just been given its address.
const FORWARDING: Millis = Millis(500);
/// A link is idle after this time without input. A primary that prepares a full sync sends a newline every second.
const LINK_IDLE: Millis = Millis(1_200);
/// The interval at which a demotion checks whether a script has stopped.
const SCRIPT_POLL_INTERVAL: std::time::Duration = std::time::Duration::from_millis(2);
/// A primary that is short of disk space waits this long for voters with equal disks to report the same.
const SHORTAGE_GRACE: Millis = Millis(3_000);
/// The interval at which a voter checks that its vote file exists.
const VOTE_CHECK_INTERVAL: Millis = Millis(1_000);

/// OK, a text, or an error.
pub(super) type Reply = Result<Option<String>, RequestError>;

pub(super) struct ServerHost {
    pub(super) node: Arc<Node>,
    pub(super) links: Links,
    vote_path: PathBuf,
    /// The contents of the vote file, and when its existence is next checked.
    vote_file: VoteFile,
    check_vote_at: Millis,
    watermark: Arc<WatermarkFile>,
    random: Random,
    /// The client that waits for the change in progress, and the operation for an error message.
    pub(super) change: Option<(Option<Arc<Waiter>>, &'static str)>,
    /// Replies that are sent once the new status is published.
    pub(super) replies: Vec<(Option<Arc<Waiter>>, Reply)>,
    /// When the clients of a primary that has handed its role over are disconnected.
    pub(super) disconnect_at: Option<Millis>,
    /// The server has stepped down, and no other primary has been elected since.
    has_stepped_down: bool,
    /// During `LOSSLESS RECOVER`, the slots that the first ledger of the new group omits.
    pub(super) migrated_slots: Option<::cluster::SlotSet>,
    /// The last line logged, so that a failure that repeats with each heartbeat is logged once.
    logged: String,
}

impl ServerHost {
    pub(super) fn new(
        node: &Arc<Node>,
        links: Links,
        vote_path: PathBuf,
        vote_file: VoteFile,
        watermark: Arc<WatermarkFile>,
    ) -> ServerHost {
        let node = Arc::clone(node);
        let random = Random::from_system();
        ServerHost {
            node,
            links,
            vote_path,
            vote_file,
            check_vote_at: Millis(0),
            watermark,
            random,
            change: None,
            replies: Vec::new(),
            disconnect_at: None,
            has_stepped_down: false,
            migrated_slots: None,
            logged: String::new(),
        }
    }

    fn exclusive(&self) -> Exclusive<'_> {
        self.node.data().keyspace().global_lock.exclusive()
    }

    /// Like [`ServerHost::exclusive`], for a primary that gives up its role. An endless script cannot prevent that.
    fn exclusive_for_demotion(node: &Node) -> Exclusive<'_> {
        loop {
            if let Some(exclusive) = node.data().keyspace().global_lock.try_exclusive() {
                return exclusive;
            }
            node.scripts().long_scripts().abandon();
            std::thread::sleep(SCRIPT_POLL_INTERVAL);
        }
    }

    /// Sends a reply, or logs an error that no client waits for.
    pub(super) fn reply(&self, waiter: Option<Arc<Waiter>>, result: Reply) {
        let Some(waiter) = waiter.filter(|waiter| waiter.claim()) else {
            if let Err(error) = result {
                tracing::warn!("{error}");
            }
            return;
        };
        let mut bytes = Vec::new();
        let mut writer = Writer::new(&mut bytes, waiter.protocol);
        match result {
            Ok(None) => writer.ok(),
            Ok(Some(text)) => writer.bulk(&text),
            Err(error) => writer.error(format!("{} {error}", error.code())),
        }
        self.node.connections().loops().answer(waiter, Answer::Served(bytes), Offset(0));
    }

    /// Closes the connections of a former primary, so that its clients query a sentinel again. Cluster clients are
    /// redirected instead.
    pub(super) fn disconnect_clients(&self) {
        if self.node.data().slots().is_on() {
            return;
        }
        for client in self.node.connections().clients().all() {
            match client.class() {
                Class::Normal if self.node.allows_last_request(&client) => {
                    client.mark_leaving();
                }
                Class::Normal => {
                    self.node.connections().loops().send(&client, Message::Close(client.id, true));
                }
                Class::PubSub => self.node.close_subscriber(&client),
                Class::Replica | Class::Primary => {}
            }
        }
    }

    /// Saves the vote file again if it was deleted. A restart would otherwise end the membership.
    pub(super) fn restore_vote_file(&mut self, now: Millis) {
        if now < self.check_vote_at || !matches!(self.vote_file, VoteFile::Voter(_)) {
            return;
        }
        self.check_vote_at = now + VOTE_CHECK_INTERVAL;
        if matches!(self.vote_path.try_exists(), Ok(false)) {
            let text = match self.save(&self.vote_file.clone()) {
                Ok(()) => format!("Restored {}, which was deleted", self.vote_path.display()),
                Err(error) => error.to_string(),
            };
            self.log(text);
        }
    }

    /// Writes the mode and the role to the configuration file, if there is one. Returns whether it has done so.
    fn rewrite_config(&self) -> bool {
        self.node.process().config_path().is_some()
            && commands::server::rewrite_config(&self.node, false).is_ok()
    }

    /// Checks that the data and the cluster role of this server allow it to accept an invitation.
    fn check_invitation(&self, invitation: Invitation) -> Result<(), JoinError> {
        let node = &self.node;
        if !node.is_copy_of(invitation.replication_group) && node.data().key_count() > 0 {
            return Err(JoinError::OtherData);
        }
        match node.services().cluster() {
            None if invitation.node != RunId::zero() => Err(JoinError::NoCluster),
            Some(cluster) if !cluster.is_shard_primary(invitation.node) => {
                Err(JoinError::OtherShard)
            }
            _ => Ok(()),
        }
    }
}

/// Makes a former primary forward requests until its clients can find the new one. Returns the time from which they can, or
/// `None` in a cluster, which redirects them.
fn forward_briefly(node: &Node) -> Option<Millis> {
    let announced_at = (!node.data().slots().is_on()).then(|| clock::monotonic() + ANNOUNCEMENT)?;
    node.forward_writes_until(announced_at + FORWARDING);
    Some(announced_at)
}

impl Host for ServerHost {
    fn now(&self) -> Millis {
        clock::monotonic()
    }

    fn unix_time(&self) -> Millis {
        clock::unix()
    }

    fn random(&mut self) -> u64 {
        self.random.next_u64()
    }

    fn generate_id(&mut self) -> RunId {
        RunId::generate(&mut self.random)
    }

    fn facts(&self) -> Facts {
        let facts = self.node.quorum_facts();
        Facts { epoch: facts.epoch.max(self.node.role().fence().sentinel_epoch()), ..facts }
    }

    fn health(&self) -> Health {
        let node = &self.node;
        let now = clock::monotonic();
        // Any other primary would wait for the same command, or the same rewrite.
        let is_busy = node.connections().loops().slow_commands().stream.is_slow() || node.is_full();
        let short_since = node.persistence().append_only().status().short_since;
        let rejects_writes = node.has_snapshot_error()
            || short_since.is_some_and(|since| now.since(since) > SHORTAGE_GRACE);
        let is_disk_full = node.persistence().append_only().refuses();
        let link = &node.role().replication().state().link;
        let is_receiving = match link.state {
            LinkState::Connect | LinkState::Connecting => false,
            LinkState::Handshake | LinkState::Connected => {
                is_busy || link.last_io.is_some_and(|at| now.since(at) < LINK_IDLE)
            }
            LinkState::Sync => true,
        };
        Health {
            unresponsive_for: if node.is_hung(now) {
                node.unresponsive_for(now)
            } else {
                Millis(0)
            },
            rejects_writes,
            is_disk_full,
            is_short_of_space: short_since.is_some(),
            is_receiving,
        }
    }

    fn watermark(&self) -> Watermark {
        self.watermark.initial()
    }

    fn save(&mut self, file: &VoteFile) -> Result<(), SaveError> {
        if *file == VoteFile::Absent && !self.node.settings().lossless.get() {
            // The vote file may have overridden the configuration at startup.
            self.rewrite_config();
        }
        let saved = match file {
            VoteFile::Absent => {
                self.watermark.remove().and_then(|()| state_file::remove(&self.vote_path))
            }
            file => state_file::replace(&self.vote_path, &file.to_string()),
        };
        saved.map_err(|error| SaveError {
            path: self.vote_path.clone(),
            reason: base::reason(&error),
        })?;
        self.watermark.record_vote(file);
        self.vote_file.clone_from(file);
        Ok(())
    }

    fn prepare(&mut self, invitation: Option<Invitation>) -> Result<(), JoinError> {
        let node = &self.node;
        let settings = self.node.settings();
        let exclusive = self.exclusive();
        settings.check_lossless().map_err(|cause| JoinError::Settings(cause.to_owned()))?;
        node.check_mode(conf::Mode::Lossless)
            .map_err(|conflict| JoinError::Settings(conflict.to_string()))?;
        if node.role().pause().is_failing_over() {
            return Err(JoinError::FailingOver);
        }
        if node
            .services()
            .cluster()
            .is_some_and(|cluster| invitation.is_none() && cluster.is_migrating())
        {
            return Err(JoinError::Migrating);
        }
        invitation.map_or(Ok(()), |invitation| self.check_invitation(invitation))?;
        let before = (settings.appendonly.get(), settings.appendfsync.get());
        settings.imply_lossless();
        if let Some(Err(error)) =
            node.services().process().map(|one| one.apply_setting(ServerAction::Files))
        {
            settings.appendonly.set(before.0);
            settings.appendfsync.set(before.1);
            return Err(JoinError::Settings(error.to_string()));
        }
        persist::append_only::toggled(node, &exclusive);
        if invitation.is_none() {
            // Records from a restored backup describe another group.
            node.role().lossless().set_records(engine::role::lossless::Records::default());
            node.set_converting(true);
            node.services().settings_changed(Some(&exclusive));
        }
        Ok(())
    }

    fn set_membership(&mut self, membership: Membership) {
        let node = &self.node;
        let exclusive = self.exclusive();
        let was_on = node.settings().lossless.get();
        node.set_membership(&exclusive, membership);
        // A server that loses its disk must not start in asynchronous mode, while its sentinel still names it as the
        // primary.
        if was_on != node.settings().lossless.get() && !self.rewrite_config() {
            let value = if was_on { "no" } else { "yes" };
            tracing::warn!(
                "Set 'lossless {value}' in the options of this server, which has no writable configuration file"
            );
        }
    }

    fn follow(&mut self, primary: Option<&Primary>) {
        if primary.is_some() || !self.node.role().is_detached() {
            self.node.scripts().long_scripts().kill_if_read_only();
            let exclusive = self.node.data().keyspace().global_lock.exclusive();
            self.node.follow_voter(&exclusive, primary);
            // Clients have reconnected during the election, because the sentinels still named this server.
            if primary.is_some() && std::mem::take(&mut self.has_stepped_down) {
                self.disconnect_at = forward_briefly(&self.node);
            }
        }
    }

    fn truncate(&mut self, from: Position, end: Offset) {
        // Otherwise a damaged voter has been elected, and the full sync preserves the log.
        if self.watermark.commit() <= end {
            self.node.role().lossless().request_truncation(from, end);
        }
    }

    fn preserve_log(&mut self) {
        match super::preserve_log(&self.node) {
            Ok(copy) => tracing::warn!(
                "This server leaves its group, and may have writes that no other group has. Its append-only file is preserved as {}",
                copy.display()
            ),
            Err(error) => tracing::error!(
                "Cannot preserve the append-only file, which may have writes that no other group has: {error}. Copy it \
                 before LOSSLESS ADD"
            ),
        }
    }

    fn lead(&mut self, marker: Marker) {
        (self.disconnect_at, self.has_stepped_down) = (None, false);
        if self.migrated_slots.as_ref().is_some_and(|slots| !slots.is_empty()) {
            self.preserve_log();
        }
        let lossless = self.node.role().lossless();
        let exclusive = self.exclusive();
        let mut records = lossless.records();
        if let (Some(migrated), Some(ledger)) = (&self.migrated_slots, &mut records.ledger) {
            *ledger = Arc::new(ledger.recovered(migrated));
            lossless.set_records(records);
        }
        self.node.append_marker(&exclusive, marker);
        drop(exclusive);
        self.node.flush_log();
    }

    fn confirm(&mut self, until: Millis) {
        self.node.confirm_lease(until);
    }

    fn pause(&mut self, is_paused: bool) {
        let node = &self.node;
        let exclusive =
            if is_paused { Self::exclusive_for_demotion(node) } else { self.exclusive() };
        let successor = node.role().local_primary().filter(|_| !node.data().slots().is_on());
        let announced_at = successor.as_ref().and_then(|_| forward_briefly(node));
        node.pause_for_switchover(&exclusive, is_paused);
        drop(exclusive);
        node.notify_clients(if is_paused { Notice::FailingOver } else { Notice::FailedOver });
        if let Some(successor) = &successor {
            node.notify_clients(Notice::Moving(successor));
        } else if !is_paused && node.role().is_replica() {
            self.disconnect_clients();
        }
        self.disconnect_at = announced_at;
    }

    fn resign(&mut self, is_switchover: bool) {
        self.has_stepped_down = !is_switchover;
        if !is_switchover {
            self.node.end_tenure();
            self.node.scripts().long_scripts().kill_if_read_only();
            self.disconnect_clients();
        }
        self.node.resign(&Self::exclusive_for_demotion(&self.node), is_switchover);
    }

    fn send(&mut self, to: &HostPort, request: Request) {
        self.links.send(to, &request);
    }

    fn finish_change(&mut self, result: Result<(), ChangeError>) {
        self.node.set_converting(false);
        if let Some((waiter, operation)) = self.change.take() {
            self.replies.push((
                waiter,
                result.map(|()| None).map_err(|error| RequestError::of(operation, error)),
            ));
        }
    }

    fn log(&mut self, text: String) {
        if self.logged != text {
            tracing::warn!("{text}");
            self.logged = text;
        }
    }
}
