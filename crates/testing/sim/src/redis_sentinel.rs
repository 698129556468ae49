//! A model of the externally visible behavior of Redis Sentinel 7.0.15, for simulating it alongside Redoubt sentinels.
//!
//! It enters TILT mode for 30 s after a clock jump or a pause, votes while it is the leader, retries only after twice
//! `failover-timeout`, selects replicas by priority first, polls replicas every 10 s, and does not share links. Scripts
//! and administrative commands are not modeled.
//!
//! Source: the behavior of Redis 7.0.15 on loopback, and its documentation ("High availability with Redis Sentinel").

mod failover;
mod receive;

use crate::setup::{GROUP, SENTINEL_PORT};
use base::random::Random;
use base::{HostPort, Millis, RunId};
use failover::Failover;
use sentinel::{
    Action, Config, Event, GroupConfig, GroupSettings, HELLO_CHANNEL, Hello, Level, LinkId,
};
use std::collections::{BTreeMap, VecDeque};

/// The timers run every 50 to 100 ms.
const TICK: (u64, u64) = (50, 50);
/// The timer delay that triggers TILT mode.
const TILT_TRIGGER: Millis = Millis(2_000);
/// The duration of TILT mode, in which no failures are detected.
const TILT_PERIOD: Millis = Millis(30_000);
const PING_PERIOD: Millis = Millis(1_000);
const INFO_PERIOD: Millis = Millis(10_000);
/// The INFO period for a replica whose primary is down or being replaced.
const INFO_PERIOD_ALERT: Millis = Millis(1_000);
const PUBLISH_PERIOD: Millis = Millis(2_000);
const ASK_PERIOD: Millis = Millis(1_000);
/// The minimum age at which an unresponsive link is closed.
const LINK_AGE_MIN: Millis = Millis(15_000);

/// Identifies a monitored instance.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum InstanceId {
    Primary,
    Replica(HostPort),
    Sentinel(RunId),
}

/// The type of request that a pending reply belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestKind {
    Ping,
    Info,
    IsDown,
    Other,
}

/// One of the two connections to an instance.
#[derive(Clone, Debug, Default)]
struct Link {
    id: Option<LinkId>,
    is_up: bool,
    since: Millis,
    last_received: Millis,
}

/// The progress of reconfiguring a replica to use the promoted node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ReconfigState {
    #[default]
    No,
    Sent(Millis),
    InProgress,
    Done,
}

/// The state of a monitored instance.
#[derive(Clone, Debug)]
struct Instance {
    address: HostPort,
    command: Link,
    channel: Link,
    pending: VecDeque<RequestKind>,
    tried: Option<Millis>,
    pinged: Millis,
    unanswered: Option<Millis>,
    ponged: Millis,
    available: Millis,
    published: Millis,
    down: Option<Millis>,
    was_down: Option<Millis>,
    informed: Option<Millis>,
    reports_primary: bool,
    role_since: Millis,
    /// A replica's primary, and since when it has reported it.
    follows: Option<(HostPort, Millis)>,
    is_linked: bool,
    unlinked_for: Millis,
    priority: u64,
    offset: u64,
    run_id: String,
    reconfig: ReconfigState,
    /// Another sentinel's last report about the primary, followed by its vote.
    reports_down: bool,
    vote: Option<(RunId, u64)>,
    answered: Millis,
}

impl Instance {
    fn new(address: HostPort, reports_primary: bool, now: Millis) -> Instance {
        Instance {
            address,
            command: Link::default(),
            channel: Link::default(),
            pending: VecDeque::new(),
            tried: None,
            pinged: Millis(0),
            unanswered: Some(now),
            ponged: now,
            available: now,
            published: now,
            down: None,
            was_down: None,
            informed: None,
            reports_primary,
            role_since: now,
            follows: None,
            is_linked: false,
            unlinked_for: Millis(0),
            priority: 100,
            offset: 0,
            run_id: String::new(),
            reconfig: ReconfigState::No,
            reports_down: false,
            vote: None,
            answered: Millis(0),
        }
    }
}

/// The model of a Redis sentinel.
#[derive(Debug)]
pub(crate) struct RedisSentinel {
    id: RunId,
    /// The host that the sentinel announces in its hellos.
    host: String,
    settings: GroupSettings,
    current_epoch: u64,
    config_epoch: u64,
    leader: Option<RunId>,
    leader_epoch: u64,
    known: BTreeMap<InstanceId, Instance>,
    links: BTreeMap<LinkId, InstanceId>,
    is_down: bool,
    /// When the sentinel last attempted a failover or voted for another sentinel.
    tried: Option<Millis>,
    failover: Option<Failover>,
    tilt: Option<Millis>,
    last_tick: Millis,
    next_tick: Millis,
    next_link: u64,
    random: Random,
    actions: VecDeque<Action>,
}

impl RedisSentinel {
    /// Creates a sentinel from its configuration. Returns `None` if that has no group.
    pub(crate) fn new(
        config: Config,
        host: String,
        mut random: Random,
        now: Millis,
    ) -> Option<RedisSentinel> {
        let id = config.my_id.unwrap_or_else(|| RunId::generate(&mut random));
        let group = config.groups.into_values().next()?;
        let mut known =
            BTreeMap::from([(InstanceId::Primary, Instance::new(group.primary, true, now))]);
        for address in group.replicas {
            known.insert(InstanceId::Replica(address.clone()), Instance::new(address, false, now));
        }
        for (address, id) in group.sentinels {
            known.insert(InstanceId::Sentinel(id), Instance::new(address, false, now));
        }
        let mut redis = RedisSentinel {
            id,
            host,
            settings: group.settings,
            current_epoch: config.current_epoch,
            config_epoch: group.config_epoch,
            leader: None,
            leader_epoch: group.leader_epoch,
            known,
            links: BTreeMap::new(),
            is_down: false,
            tried: None,
            failover: None,
            tilt: None,
            last_tick: now,
            next_tick: now,
            next_link: 0,
            random,
            actions: VecDeque::new(),
        };
        redis.save();
        Some(redis)
    }

    pub(crate) fn id(&self) -> RunId {
        self.id
    }

    /// Returns the primary that the sentinel reports, and its config epoch.
    pub(crate) fn primary(&self) -> (HostPort, u64) {
        let promoted = self.failover.as_ref().and_then(Failover::announced);
        let address = promoted.or_else(|| Some(&self.known.get(&InstanceId::Primary)?.address));
        (address.cloned().unwrap_or_else(|| HostPort::new("", 0)), self.config_epoch)
    }

    pub(crate) fn is_failing_over(&self) -> bool {
        self.failover.is_some()
    }

    pub(crate) fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    pub(crate) fn poll_timeout(&self) -> Millis {
        self.next_tick
    }

    /// Returns the configuration that the sentinel saves.
    pub(crate) fn config(&self) -> Config {
        let (primary, _) = self.primary();
        let (mut replicas, mut sentinels) = (Vec::new(), Vec::new());
        for (instance_id, known) in &self.known {
            match instance_id {
                InstanceId::Sentinel(_) if known.address.port == 0 => {}
                InstanceId::Sentinel(id) => sentinels.push((known.address.clone(), *id)),
                // During a failover, the old primary is listed instead of the promoted replica.
                _ if known.address != primary => replicas.push(known.address.clone()),
                _ => {}
            }
        }
        let group = GroupConfig {
            name: GROUP.to_owned(),
            primary,
            settings: self.settings.clone(),
            config_epoch: self.config_epoch,
            leader_epoch: self.leader_epoch,
            replicas,
            sentinels,
        };
        Config {
            my_id: Some(self.id),
            current_epoch: self.current_epoch,
            groups: BTreeMap::from([(GROUP.to_owned(), group)]),
            ..Config::default()
        }
    }

    fn save(&mut self) {
        let state = self.config().to_state();
        self.actions.push_back(Action::Persist(state));
    }

    fn event(&mut self, name: &'static str, text: String) {
        self.actions.push_back(Action::Announce(Event { level: Level::Warning, name, text }));
    }

    /// Runs every timer.
    pub(crate) fn handle_timeout(&mut self, now: Millis) {
        if now.since(self.last_tick) > TILT_TRIGGER {
            self.tilt = Some(now);
            self.event("+tilt", "#tilt mode entered".to_owned());
        }
        self.last_tick = now;
        self.next_tick = now + Millis(TICK.0 + self.random.below(TICK.1));
        let members: Vec<InstanceId> = self.known.keys().cloned().collect();
        for instance_id in &members {
            self.connect(instance_id, now);
            self.send_periodic_commands(instance_id, now);
        }
        if self.tilt.is_some_and(|since| now.since(since) < TILT_PERIOD) {
            return;
        }
        if self.tilt.take().is_some() {
            self.event("-tilt", "#tilt mode exited".to_owned());
        }
        for instance_id in &members {
            self.check_instance(instance_id, now);
        }
        self.check_group(now);
    }

    fn connect(&mut self, instance_id: &InstanceId, now: Millis) {
        let Some(known) = self.known.get_mut(instance_id) else { return };
        let wants_channel =
            !matches!(instance_id, InstanceId::Sentinel(_)) && known.channel.id.is_none();
        let is_early = known.tried.is_some_and(|at| now.since(at) < PING_PERIOD);
        if known.address.port == 0 || is_early || !(wants_channel || known.command.id.is_none()) {
            return;
        }
        known.tried = Some(now);
        let address = known.address.clone();
        for (link, is_wanted) in [(&mut known.command, true), (&mut known.channel, wants_channel)] {
            if is_wanted && link.id.is_none() {
                self.next_link += 1;
                let id = LinkId(self.next_link);
                *link = Link { id: Some(id), is_up: false, since: now, last_received: now };
                self.links.insert(id, instance_id.clone());
                self.actions.push_back(Action::Connect { link: id, address: address.clone() });
            }
        }
    }

    /// Sends the periodic commands.
    fn send_periodic_commands(&mut self, instance_id: &InstanceId, now: Millis) {
        let is_alert = self.is_down || self.failover.is_some();
        let Some(known) = self.known.get(instance_id).filter(|known| known.command.is_up) else {
            return;
        };
        let is_detached =
            matches!(instance_id, InstanceId::Replica(_)) && known.unlinked_for > Millis(0);
        let is_replica = matches!(instance_id, InstanceId::Replica(_));
        let often = is_replica && (is_alert || is_detached);
        let info_period = if often { INFO_PERIOD_ALERT } else { INFO_PERIOD };
        let ping_period = PING_PERIOD.min(self.settings.down_after);
        let wants_info = !matches!(instance_id, InstanceId::Sentinel(_))
            && !known.pending.contains(&RequestKind::Info)
            && known.informed.is_none_or(|at| now.since(at) > info_period);
        let wants_ping = now.since(known.ponged) > ping_period
            && now.since(known.pinged) > Millis(ping_period.0 / 2);
        let wants_hello = now.since(known.published) > PUBLISH_PERIOD;
        if wants_info {
            self.send_request(instance_id, RequestKind::Info, &["INFO"]);
        }
        if wants_ping {
            self.ping(instance_id, now);
        }
        if wants_hello {
            self.send_hello(instance_id, now);
        }
    }

    fn ping(&mut self, instance_id: &InstanceId, now: Millis) {
        if let Some(known) = self.known.get_mut(instance_id) {
            known.pinged = now;
            known.unanswered.get_or_insert(now);
        }
        self.send_request(instance_id, RequestKind::Ping, &["PING"]);
    }

    /// Publishes a hello with the current configuration.
    fn send_hello(&mut self, instance_id: &InstanceId, now: Millis) {
        let (primary, config_epoch) = self.primary();
        let Some(known) = self.known.get_mut(instance_id) else { return };
        known.published = now;
        let hello = Hello {
            sender: HostPort::new(self.host.clone(), SENTINEL_PORT),
            id: self.id,
            current_epoch: self.current_epoch,
            group: GROUP.to_owned(),
            primary,
            config_epoch,
        };
        self.send_request(
            instance_id,
            RequestKind::Other,
            &["PUBLISH", HELLO_CHANNEL, &hello.to_text()],
        );
    }

    /// Sends a command on the command link, if that is open.
    fn send_request(
        &mut self,
        instance_id: &InstanceId,
        what: RequestKind,
        words: &[&str],
    ) -> bool {
        let Some(known) = self.known.get_mut(instance_id).filter(|known| known.command.is_up)
        else {
            return false;
        };
        let Some(link) = known.command.id else { return false };
        known.pending.push_back(what);
        let command = words.iter().map(|word| word.as_bytes().to_vec()).collect();
        self.actions.push_back(Action::Send { link, command });
        true
    }

    /// Checks whether an instance is subjectively down, and closes old, unresponsive links.
    fn check_instance(&mut self, instance_id: &InstanceId, now: Millis) {
        let (down_after, half) = (self.settings.down_after, Millis(self.settings.down_after.0 / 2));
        let Some(known) = self.known.get_mut(instance_id) else { return };
        let is_old = |link: &Link| link.is_up && now.since(link.since) > LINK_AGE_MIN;
        let is_silent = known.unanswered.is_some_and(|at| now.since(at) > half)
            && now.since(known.ponged) > half;
        let is_quiet = now.since(known.channel.last_received) > Millis(PUBLISH_PERIOD.0 * 3);
        let silent = known.command.id.filter(|_| is_old(&known.command) && is_silent);
        let quiet = known.channel.id.filter(|_| is_old(&known.channel) && is_quiet);
        let since = known.unanswered.or((!known.command.is_up).then_some(known.available));
        let timeout = down_after + Millis(INFO_PERIOD.0 * 2);
        let is_demoted = *instance_id == InstanceId::Primary
            && !known.reports_primary
            && now.since(known.role_since) > timeout;
        let is_down = is_demoted || since.is_some_and(|at| now.since(at) > down_after);
        let changes = is_down != known.down.is_some();
        if changes {
            known.was_down = known.down.take().or(known.was_down);
            known.down = is_down.then_some(now);
        }
        let text = format!("{instance_id:?}");
        for link in [silent, quiet].into_iter().flatten() {
            self.close_link(link);
        }
        if changes {
            self.event(if is_down { "+sdown" } else { "-sdown" }, text);
        }
    }

    fn close_link(&mut self, link: LinkId) {
        self.lose(link);
        self.actions.push_back(Action::Disconnect(link));
    }

    fn lose(&mut self, link: LinkId) {
        let Some(instance_id) = self.links.remove(&link) else { return };
        let Some(known) = self.known.get_mut(&instance_id) else { return };
        if known.command.id == Some(link) {
            known.command = Link::default();
            known.pending.clear();
        } else {
            known.channel = Link::default();
        }
    }
}
