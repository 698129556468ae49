//! Manages the connections to instances: connecting, periodic commands and replies.
//!
//! A primary or replica has a command link and a link that is subscribed to the hello channel. Another sentinel has
//! only a command link. Replies arrive in request order, so each link has a queue of its pending requests. A failed
//! link is retried at least once per ping period. An unresponsive link is closed once it has reached a minimum age.

use crate::action::{Action, Level, LinkId, Reply};
use crate::hello::{HELLO_CHANNEL, Hello};
use crate::instance::{InstanceId, Link, PENDING_MAX, Purpose, Reconf, ReplicaState};
use crate::machine::Sentinel;
use base::{HostPort, Millis};
use lineage::exit::{REFUSAL_INTERVAL, REPORT_INTERVAL};

/// The minimum number of connection attempts within `down-after-milliseconds`.
const RETRIES_PER_DOWN_AFTER: u64 = 5;
/// The lower and upper bounds of the connect timeout, which is otherwise half of `down-after-milliseconds`. The kernel
/// backs off exponentially for an unresponsive host, and would detect its recovery late.
const OPENING_MAX_MS: [u64; 2] = [500, 3_000];
/// The minimum age at which a link to an instance that is down is closed. It limits the rate of new connections to a
/// stalled process.
const DOWN_LINK_AGE_MIN: Millis = Millis(3_000);
/// INFO period of a replica whose primary is down or being replaced, or whose link is down.
pub const INFO_PERIOD_ALERT_MS: u64 = 1_000;
/// INFO period of a replica that is being reconfigured to replicate from the promoted one.
pub const INFO_PERIOD_MOVING_MS: u64 = 250;
/// INFO period of the replica that is being promoted, and of the replicas that delay a fast failover.
pub const INFO_PERIOD_PROMOTION_MS: u64 = 100;
/// The number of publish periods without a message after which a subscription is reconnected.
pub const SILENT_PUBLISH_PERIODS_MAX: u64 = 3;

impl Sentinel {
    /// Closes unresponsive links, opens missing ones and sends the periodic commands that are due.
    pub(crate) fn maintain_links(&mut self, id: InstanceId, now: Millis) {
        self.close_unresponsive_links(id, now);
        self.reconnect(id, now);
        self.send_periodic(id, now);
    }

    /// Handles a link that was closed or could not be opened. A lost link is reconnected immediately.
    pub(crate) fn link_closed(&mut self, id: InstanceId, link: LinkId, now: Millis) {
        let is_command = self.at(id).command.id == Some(link);
        let state = self.link_mut(id, is_command);
        let was_up = state.up;
        state.clear();
        let instance = self.at_mut(id);
        instance.refused |= !was_up;
        if was_up {
            instance.closed_at = now;
        }
        let text = format!("{} #connection closed", self.describe(id));
        let group = self.at(id).group.clone();
        let kind = if is_command { "-cmd-link-reconnection" } else { "-pubsub-link-reconnection" };
        self.announce(&group, Level::Debug, kind, text);
        if was_up {
            self.reconnect(id, now);
        }
    }

    pub(crate) fn reconnect(&mut self, id: InstanceId, now: Millis) {
        let instance = self.at(id);
        let wants_subscription = !instance.is_sentinel() && instance.subscription.id.is_none();
        let wants_command = instance.command.id.is_none();
        if !wants_command && !wants_subscription {
            return;
        }
        // Retry several times within `down-after`, so that a server that starts just after its sentinel is not marked
        // as down because it refused the first attempt.
        let pause = self.periods.ping.min(Millis(self.down_after(id).0 / RETRIES_PER_DOWN_AFTER));
        let is_in_doubt =
            instance.exit.has_refusal() && !instance.exit.is_port_closed() && self.is_fast(id);
        let pause = if is_in_doubt { REFUSAL_INTERVAL } else { pause };
        if instance.last_reconnect.is_some_and(|last| now.since(last) < pause) {
            return;
        }
        self.at_mut(id).last_reconnect = Some(now);
        if wants_command {
            let link = self.open_link(id);
            self.at_mut(id).command.id = Some(link);
        }
        if wants_subscription {
            let link = self.open_link(id);
            self.at_mut(id).subscription.id = Some(link);
        }
    }

    fn open_link(&mut self, id: InstanceId) -> LinkId {
        let link = LinkId(self.fresh_number());
        self.links.insert(link, id);
        let address = self.at(id).address.clone();
        self.actions.push_back(Action::Connect { link, address });
        link
    }

    /// Handles an established link: authenticates, sets the client name, then queries or subscribes.
    pub(crate) fn link_opened(&mut self, id: InstanceId, link: LinkId, host: &str, now: Millis) {
        let is_command = self.at(id).command.id == Some(link);
        self.at_mut(id).refused = false;
        self.at_mut(id).exit.record_contact();
        let state = self.link_mut(id, is_command);
        state.up = true;
        host.clone_into(&mut state.local_host);
        state.connected_at = now;
        state.last_activity = now;
        self.authenticate(id, is_command);
        let suffix = if is_command { "cmd" } else { "pubsub" };
        let name = format!("sentinel-{}-{suffix}", &self.my_id.as_str()[..8]);
        let client = self.command_name(id, "CLIENT");
        self.send_on(
            id,
            is_command,
            Purpose::Ignored,
            vec![client, b"SETNAME".to_vec(), name.into()],
        );
        if is_command {
            self.send_ping(id, now);
            self.request_info(id, now);
            if self.at(id).is_sentinel() {
                // Either sentinel may have missed a failover while they were disconnected.
                self.send_hello(id, now);
                let group = self.at(id).group.clone();
                self.query_primary(&group);
            }
        } else {
            let subscribe = self.command_name(id, "SUBSCRIBE");
            let command = vec![subscribe, HELLO_CHANNEL.into()];
            self.send_on(id, false, Purpose::Ignored, command);
        }
    }

    fn authenticate(&mut self, id: InstanceId, is_command: bool) {
        let instance = self.at(id);
        let (user, password) = if instance.is_sentinel() {
            let set = !self.settings.sentinel_pass.is_empty();
            let password =
                if set { self.settings.sentinel_pass.clone() } else { self.own_password.clone() };
            (self.settings.sentinel_user.clone(), password)
        } else {
            let Some(group) = self.groups.get(&instance.group) else { return };
            (group.settings.auth_user.clone(), group.settings.auth_pass.clone())
        };
        self.send_auth(id, is_command, Purpose::Ignored, user, password);
    }

    /// Authenticates with a sentinel that requires it. An embedded sentinel accepts the users of its server, and so
    /// the credentials of the group.
    fn authenticate_on_request(&mut self, id: InstanceId) {
        let instance = self.at(id);
        if let Some(group) = self.groups.get(&instance.group)
            && instance.is_sentinel()
            && !instance.command.pending.contains(&Purpose::Login)
        {
            let user = group.settings.auth_user.clone();
            let password = group.settings.auth_pass.clone();
            self.send_auth(id, true, Purpose::Login, user, password);
        }
    }

    fn send_auth(
        &mut self,
        id: InstanceId,
        is_command: bool,
        why: Purpose,
        user: Vec<u8>,
        password: Vec<u8>,
    ) {
        if password.is_empty() {
            return;
        }
        let mut command = vec![self.command_name(id, "AUTH")];
        if !user.is_empty() {
            command.push(user);
        }
        command.push(password);
        self.send_on(id, is_command, why, command);
    }

    /// Handles a reply on one of the links.
    pub(crate) fn reply_arrived(
        &mut self,
        id: InstanceId,
        link: LinkId,
        reply: &Reply,
        now: Millis,
    ) {
        let instance = self.at_mut(id);
        if instance.command.id != Some(link) {
            instance.subscription.last_activity = now;
            if let Some(text) = hello_of(reply) {
                let text = text.to_vec();
                self.hello_arrived(&text, now);
            } else if matches!(reply, Reply::Error(text) if text.starts_with("NOAUTH")) {
                // The subscription receives nothing. Closing it shows the instance as disconnected, which alerts the
                // user.
                self.drop_link(link);
            }
            return;
        }
        instance.command.last_activity = now;
        match instance.command.pending.pop_front() {
            Some(Purpose::Ping(sent)) => {
                instance.lease_start = Some(sent);
                if matches!(reply, Reply::Error(text) if text.starts_with("NOAUTH")) {
                    self.authenticate_on_request(id);
                }
                self.pong_arrived(id, reply, now);
            }
            Some(Purpose::Info) => self.info_arrived(id, reply, now),
            Some(Purpose::AskDown) => self.down_reply_arrived(id, reply, now),
            Some(Purpose::Switchover) => self.handle_switchover_reply(id, reply, now),
            Some(Purpose::QueryPrimary) => self.primary_reply_arrived(id, reply, now),
            Some(Purpose::QueryReplicas) => self.replicas_reply_arrived(id, reply, now),
            Some(Purpose::VerifyCandidate) => self.candidate_replied(id, reply, now),
            Some(Purpose::Publish) => match reply {
                Reply::Error(text) if text.starts_with("NOAUTH") => {
                    self.authenticate_on_request(id);
                }
                Reply::Error(_) => {}
                _ => self.at_mut(id).last_publish = Some(now),
            },
            Some(Purpose::Login) => {
                if !matches!(reply, Reply::Error(_)) {
                    // The next tick repeats the rejected hello message.
                    self.at_mut(id).last_publish = None;
                }
            }
            Some(Purpose::Ignored) => {}
            // An unsolicited reply means that the connection is out of sync.
            None => self.drop_link(link),
        }
    }

    fn pong_arrived(&mut self, id: InstanceId, reply: &Reply, now: Millis) {
        let text = reply.as_text().unwrap_or_default().to_owned();
        let is_tolerated = text.starts_with("MISCONF") && self.is_disk_fault_shared(id);
        let instance = self.at_mut(id);
        instance.last_pong = now;
        let serves = matches!(reply, Reply::Status(status) if status == "PONG");
        if serves {
            instance.reloads_since = None;
        }
        // As in Redis, a server that is loading or has lost its primary is alive. So is a primary whose replicas cannot
        // save either. Any other error counts as no reply.
        let valid = serves
            || is_tolerated
            || matches!(reply, Reply::Error(error)
                if error.starts_with("LOADING") || error.starts_with("MASTERDOWN"));
        if valid {
            instance.last_available = now;
            instance.unanswered_ping = None;
        } else if text.starts_with("BUSY")
            && instance.down_since.is_some()
            && !instance.script_kill_sent
        {
            instance.script_kill_sent = true;
            let script = self.command_name(id, "SCRIPT");
            self.send(id, Purpose::Ignored, vec![script, b"KILL".to_vec()]);
        }
    }

    fn send_periodic(&mut self, id: InstanceId, now: Millis) {
        let instance = self.at(id);
        if !instance.command.up || instance.command.pending.len() >= PENDING_MAX {
            return;
        }
        let info_period = self.info_period(id);
        let instance = self.at(id);
        let info_due = instance.info_at.is_none_or(|at| now.since(at) > info_period)
            && instance.info_sent.is_none_or(|at| now.since(at) >= info_period);
        let down_after = self.down_after(id);
        let ping_period = self.periods.ping.min(down_after);
        // As in Redis, a ping is due one period after the last reply, and repeated every half period while none
        // arrives.
        let ping_due = now.since(instance.last_pong) > ping_period
            && now.since(instance.last_ping) > Millis(ping_period.0 / 2)
            || self.needs_lease_renewal(id, now);
        let hello_due = instance.last_publish.is_none_or(|at| now.since(at) > self.periods.publish);
        if info_due {
            self.request_info(id, now);
        }
        if ping_due {
            self.send_ping(id, now);
        }
        if hello_due {
            self.send_hello(id, now);
        }
    }

    fn info_period(&self, id: InstanceId) -> Millis {
        let instance = self.at(id);
        let Some(group) = self.groups.get(&instance.group) else { return self.periods.info };
        if group.is_promoted(id) || self.awaits_replicas(group) {
            return Millis(INFO_PERIOD_PROMOTION_MS);
        }
        let moving =
            |state: &ReplicaState| matches!(state.reconf, Reconf::Sent(_) | Reconf::InProgress);
        if instance.replica().is_some_and(moving) {
            return Millis(INFO_PERIOD_MOVING_MS);
        }
        if self.is_fast(id) {
            return REPORT_INTERVAL.min(self.periods.info);
        }
        let alert = group.objectively_down.is_some()
            || group.failover.is_some()
            || group.reboot.is_some()
            || self.at(group.primary).down_since.is_some();
        let detached =
            instance.replica().is_some_and(|state| state.link_down_for != Some(Millis(0)));
        // Always poll a primary frequently: a replica cannot be promoted unless the primary has listed it, and the
        // primary may start a switchover. Redis detects both up to 10 s late.
        if instance.is_primary() || alert || detached {
            Millis(INFO_PERIOD_ALERT_MS).min(self.periods.info)
        } else {
            self.periods.info
        }
    }

    /// Returns how long an instance may be unresponsive before it is down, as set for its group.
    pub(crate) fn down_after(&self, id: InstanceId) -> Millis {
        let group = self.groups.get(&self.at(id).group);
        group.map_or(self.periods.default_down_after, |group| group.settings.down_after)
    }

    fn send_ping(&mut self, id: InstanceId, now: Millis) {
        let ping = self.command_name(id, "PING");
        if self.send(id, Purpose::Ping(now), vec![ping]) {
            let instance = self.at_mut(id);
            instance.last_ping = now;
            instance.unanswered_ping.get_or_insert(now);
        }
    }

    /// Requests INFO from a primary or replica, unless a request is already pending.
    pub(crate) fn request_info(&mut self, id: InstanceId, now: Millis) {
        let instance = self.at(id);
        if instance.is_sentinel() || instance.command.pending.contains(&Purpose::Info) {
            return;
        }
        let info = self.command_name(id, "INFO");
        if self.send(id, Purpose::Info, vec![info]) {
            self.at_mut(id).info_sent = Some(now);
        }
    }

    /// Publishes this sentinel's hello message on an instance. The time is recorded now and again on confirmation.
    pub(crate) fn send_hello(&mut self, id: InstanceId, now: Millis) {
        let instance = self.at(id);
        let (Some(group), Some(primary)) =
            (self.groups.get(&instance.group), self.current_address(&instance.group))
        else {
            return;
        };
        let announced = &self.settings.announce_ip;
        let local = &instance.command.local_host;
        let host = if announced.is_empty() { local } else { announced };
        let primary = self.announced_address(&primary);
        let hello = Hello {
            sender: HostPort::new(host.clone(), self.announced_port()),
            id: self.my_id,
            current_epoch: self.current_epoch,
            group: instance.group.clone(),
            primary,
            config_epoch: group.config_epoch,
        };
        let publish = self.command_name(id, "PUBLISH");
        let command = vec![publish, HELLO_CHANNEL.into(), hello.to_text().into()];
        if self.send(id, Purpose::Publish, command) {
            self.at_mut(id).last_publish = Some(now);
        }
    }

    /// Returns the port that is announced in hello messages.
    pub(crate) fn announced_port(&self) -> u16 {
        if self.settings.announce_port == 0 { self.port } else { self.settings.announce_port }
    }

    /// Publishes a hello message on all members of a group immediately, after a configuration change.
    pub(crate) fn send_hello_to_all(&mut self, name: &str, now: Millis) {
        let members = self.groups.get(name).map(crate::group::Group::members).unwrap_or_default();
        for id in members {
            self.send_hello(id, now);
        }
    }

    fn close_unresponsive_links(&mut self, id: InstanceId, now: Millis) {
        let instance = self.at(id);
        let half = Millis(self.down_after(id).0 / 2);
        let [least, most] = OPENING_MAX_MS;
        let opening_max = Millis(half.0.clamp(least, most));
        let is_late = instance.last_reconnect.is_some_and(|at| now.since(at) > opening_max);
        // An instance that is down may be partitioned, and TCP retransmissions on its link back off exponentially.
        let is_down = instance.down_since.is_some();
        let age_min = if is_down { DOWN_LINK_AGE_MIN } else { Millis(u64::MAX) };
        let age_min = age_min.min(self.periods.min_link_reconnect);
        let old = |link: &Link| link.up && now.since(link.connected_at) > age_min;
        let unanswered = instance.unanswered_ping.is_some_and(|since| now.since(since) > half)
            && now.since(instance.last_pong) > half;
        let quiet_max = Millis(self.periods.publish.0 * SILENT_PUBLISH_PERIODS_MAX);
        let quiet =
            is_down && unanswered || now.since(instance.subscription.last_activity) > quiet_max;
        let hangs = |link: &Link| !link.up && is_late;
        let should_close = |link: &Link, is_silent: bool| hangs(link) || old(link) && is_silent;
        let command = instance.command.id.filter(|_| should_close(&instance.command, unanswered));
        let subscription =
            instance.subscription.id.filter(|_| should_close(&instance.subscription, quiet));
        for link in [command, subscription].into_iter().flatten() {
            self.drop_link(link);
        }
    }

    /// Sends a command on the command link. Returns false if the link is not open.
    pub(crate) fn send(&mut self, id: InstanceId, why: Purpose, command: Vec<Vec<u8>>) -> bool {
        self.send_on(id, true, why, command)
    }

    fn send_on(
        &mut self,
        id: InstanceId,
        is_command: bool,
        why: Purpose,
        command: Vec<Vec<u8>>,
    ) -> bool {
        let state = self.link_mut(id, is_command);
        let Some(link) = state.id.filter(|_| state.up) else { return false };
        if is_command {
            state.pending.push_back(why);
        }
        self.actions.push_back(Action::Send { link, command });
        true
    }

    fn link_mut(&mut self, id: InstanceId, is_command: bool) -> &mut Link {
        let instance = self.at_mut(id);
        if is_command { &mut instance.command } else { &mut instance.subscription }
    }

    /// Returns the instance's name for a command. Servers may have renamed commands; sentinels never do.
    pub(crate) fn command_name(&self, id: InstanceId, command: &str) -> Vec<u8> {
        let instance = self.at(id);
        let group = self.groups.get(&instance.group).filter(|_| !instance.is_sentinel());
        group.map_or_else(|| command.into(), |group| group.settings.command_name(command))
    }
}

/// Returns the payload of a message on the hello channel.
fn hello_of(reply: &Reply) -> Option<&[u8]> {
    let Reply::Array(items) = reply else { return None };
    let [kind, channel, payload] = items.as_slice() else { return None };
    let is_hello =
        kind.as_bytes()? == b"message" && channel.as_bytes()? == HELLO_CHANNEL.as_bytes();
    payload.as_bytes().filter(|_| is_hello)
}
