//! The sentinel's event loop: passes events to the state machine and performs its actions in order.
//!
//! One epoll instance watches the listener, a wake-up descriptor, the links to instances and the clients. After each
//! event that may have changed the state machine, all pending actions are performed, so a client receives its replies
//! in order.

mod clients;
mod links;

use super::client::Client;
use super::connection::Connection;
use super::facts::Stats;
use super::scripts::{ScriptEvent, Scripts};
use super::state::StateFile;
use super::users::Accounts;
use super::{Exit, Options, Signal, StartError, SwitchoverRequest, encode};
use ::sentinel::{
    Action, ClientId, Config, Event, Level, LinkId, OwnReplica, Reply, Sentinel, State,
    SwitchoverStatus,
};
use base::random::Random;
use base::{HostPort, Millis, clock};
use engine::role::pause::Extent;
use net::Listener;
use net::peer::{Lookup, PeerLink};
use resp::Decoder;
use rustix::event::{Timespec, epoll};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::atomic::Ordering;
use std::sync::mpsc::Receiver;

/// Listen backlog of each listener.
const BACKLOG: i32 = 511;
/// Maximum events per epoll call.
const EVENTS_MAX: usize = 256;
/// Interval between checks for idle and excess clients.
const IDLE_CHECK_INTERVAL: Millis = Millis(1_000);
/// How long a switchover waits for a reconnected replica to become promotable.
const SUCCESSOR_WAIT: Millis = Millis(2_000);
/// Maximum sleep time.
const SLEEP_MAX_MS: u64 = 1_000;

/// The source of an event. Its kind is encoded in the two low bits.
#[derive(Clone, Copy, Debug)]
enum Token {
    Wake,
    Listener(u64),
    Link(LinkId),
    Client(ClientId),
}

impl Token {
    fn data(self) -> epoll::EventData {
        let (kind, number) = match self {
            Token::Wake => (0, 0),
            Token::Listener(index) => (1, index),
            Token::Link(link) => (2, link.0),
            Token::Client(client) => (3, client.0),
        };
        epoll::EventData::new_u64(number << 2 | kind)
    }

    fn from_data(data: u64) -> Token {
        match (data & 3, data >> 2) {
            (0, _) => Token::Wake,
            (1, index) => Token::Listener(index),
            (2, link) => Token::Link(LinkId(link)),
            (_, client) => Token::Client(ClientId(client)),
        }
    }
}

/// An outgoing connection to an instance.
struct Link {
    connection: PeerLink,
    decoder: Decoder,
    /// The host name, until its address has been reported to the state machine.
    name: Option<String>,
}

pub(super) struct Driver {
    machine: Sentinel,
    state: StateFile,
    epoll: OwnedFd,
    listeners: Vec<Listener>,
    links: BTreeMap<LinkId, Link>,
    clients: BTreeMap<ClientId, Client>,
    accounts: Accounts,
    /// The lookups that the state machine has requested.
    lookups: Vec<(String, Lookup)>,
    scripts: Scripts,
    signal: Signal,
    requests: Receiver<SwitchoverRequest>,
    /// The pending switchover request, and the deadline for finding a failover target.
    switchover: Option<(SwitchoverRequest, Millis)>,
    options: Options,
    stats: Stats,
    next_client: u64,
    /// The end and the extent of CLIENT PAUSE.
    pause: Option<(Millis, Extent)>,
    /// The time of the next check for idle clients.
    next_idle_check: Millis,
    started: Millis,
    /// A rejection by protected mode has been logged.
    has_logged_refusal: bool,
    exit: Option<Exit>,
}

impl Driver {
    /// Opens the listeners and makes the identity durable, without starting the event loop.
    pub(super) fn new(
        mut options: Options,
        config: Config,
        state: StateFile,
        signal: Signal,
        requests: Receiver<SwitchoverRequest>,
    ) -> Result<Driver, StartError> {
        let mut listeners = open_listeners(&options)?;
        listeners.append(&mut options.others);
        let port = listeners.first().and_then(Listener::address).map_or(0, |a| a.port());
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC).map_err(io::Error::from)?;
        let watch = |fd: BorrowedFd<'_>, token: Token| {
            epoll::add(&epoll, fd, token.data(), epoll::EventFlags::IN).map_err(io::Error::from)
        };
        watch(signal.wake.as_fd(), Token::Wake)?;
        for (index, listener) in (0..).zip(&listeners) {
            watch(listener.as_fd(), Token::Listener(index))?;
        }
        // Resolve names now, so that the first client and the first script receive IP addresses.
        let lookups = links::resolve_at_startup(config.host_names(), &signal);
        let names = lookups
            .iter()
            .filter_map(|(host, lookup)| Some((host.clone(), links::first_ip(lookup)?)))
            .collect();
        let own_password = options.users.password.clone();
        let accounts = Accounts::new(options.users.clone()).map_err(StartError::Users)?;
        let can_run: Option<fn(&[u8]) -> bool> = Some(super::scripts::can_run);
        let machine_options = ::sentinel::Options {
            config,
            names,
            port,
            own_password,
            can_run,
            keeps_lease: options.keeps_lease,
        };
        let now = clock::monotonic();
        let machine = Sentinel::new(machine_options, Random::from_system(), now);
        let driver = Driver {
            machine,
            state,
            epoll,
            listeners,
            links: BTreeMap::new(),
            clients: BTreeMap::new(),
            accounts,
            lookups,
            scripts: Scripts::new(signal.clone()),
            signal,
            requests,
            switchover: None,
            options,
            stats: Stats::default(),
            next_client: 0,
            pause: None,
            next_idle_check: now,
            started: now,
            has_logged_refusal: false,
            exit: None,
        };
        let state = driver.machine.config().to_state();
        let path = driver.state.path().to_owned();
        match driver.state.write(&state) {
            // The first actions retry the write. A full disk prevents voting, but not service discovery.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {}
            written => written.map_err(|error| StartError::File { path, error })?,
        }
        Ok(driver)
    }

    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.listeners.iter().filter_map(Listener::address).collect()
    }

    /// Runs the event loop until it is stopped.
    pub(super) fn run(mut self) -> Exit {
        loop {
            base::thread::panic_if_requested();
            self.perform();
            if self.signal.stop.load(Ordering::Acquire) {
                break Exit::Stopped;
            }
            if let Some(exit) = self.exit {
                break exit;
            }
            if let Err(error) = self.run_once() {
                base::thread::fail(&format!("epoll_wait failed: {error}"));
            }
        }
    }

    /// Waits for events or the next timer, and handles them.
    fn run_once(&mut self) -> io::Result<()> {
        let mut events: Vec<epoll::Event> = Vec::with_capacity(EVENTS_MAX);
        let sleep = self.sleep();
        match epoll::wait(&self.epoll, rustix::buffer::spare_capacity(&mut events), Some(&sleep)) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let began = clock::monotonic();
        self.machine.check_for_pause(began);
        self.machine.set_own_replica(own_replica(&self.options));
        for event in events {
            let flags = event.flags;
            match Token::from_data(event.data.u64()) {
                Token::Wake => self.woken(),
                Token::Listener(index) => self.accept(index),
                Token::Link(link) => self.link_event(link, flags.into()),
                Token::Client(client) => self.client_event(client, flags),
            }
            if let Some(fence) = &self.options.fence
                && self.machine.is_superseded(began)
            {
                // The following actions may block on the disk.
                fence.extend_block(began);
            }
            self.perform();
        }
        self.advance_late_links();
        self.resume_clients();
        let now = clock::monotonic();
        if now >= self.next_idle_check {
            self.next_idle_check = now + IDLE_CHECK_INTERVAL;
            self.close_idle_clients();
        }
        if let Some(fence) = &self.options.fence {
            let election = fence.exchange_election(self.machine.current_epoch());
            self.machine.handle_election(now, election.as_ref());
        }
        if self.machine.poll_timeout().is_some_and(|at| now >= at) {
            self.stats.sample(now);
            self.poll_scripts();
            self.machine.handle_timeout(now);
        }
        if let Some(fence) = &self.options.fence {
            fence.set_lease(now, self.machine.renew_lease(now));
            let server = self.options.users.server.as_ref();
            let primary = server.and_then(|server| server.settings.replicaof.get());
            fence.set_primary_suspected(
                primary.is_some_and(|primary| self.machine.suspects_primary(now, &primary)),
            );
            if fence.take_recheck_request() {
                self.machine.reconfirm_primaries(now);
            }
            if self.machine.is_primary_confirmed(now) {
                // Use the start of the iteration, because the process may have been paused since then.
                fence.confirm(began);
            }
            if let Some((server, successor)) = fence.take_successor() {
                self.machine.handle_switchover(server, successor, now);
            }
        }
        self.drive_switchover(now);
        Ok(())
    }

    fn sleep(&self) -> Timespec {
        let now = clock::monotonic();
        let timer = self.machine.poll_timeout().into_iter().chain(self.pause.map(|(end, _)| end));
        let deadlines = self.links.values().filter_map(|link| link.connection.deadline());
        let next = timer.chain(deadlines).min().unwrap_or(now + Millis(SLEEP_MAX_MS));
        let span = next.since(now).0.min(SLEEP_MAX_MS);
        let nanoseconds = i64::try_from(span % 1000 * 1_000_000).unwrap_or(0);
        Timespec { tv_sec: i64::try_from(span / 1000).unwrap_or(1), tv_nsec: nanoseconds }
    }

    /// Performs all pending actions of the state machine, in order.
    fn perform(&mut self) {
        while let Some(action) = self.machine.poll_action() {
            match action {
                Action::Persist(state) => self.persist(&state),
                Action::Connect { link, address } => self.connect(link, &address),
                Action::Resolve(host) => self.resolve(host),
                Action::Send { link, command } => self.send(link, &command),
                Action::Disconnect(link) => self.forget_link(link),
                Action::Reply { client, reply, .. } => {
                    self.stats.errors += u64::from(matches!(reply, Reply::Error(_)));
                    if let Some(client) = self.clients.get_mut(&client)
                        && !client.session.is_muted()
                    {
                        let protocol = client.session.protocol;
                        encode::write(client.connection.link.output(), protocol, &reply);
                    }
                    self.flush_client(client);
                }
                Action::Announce(event) => self.announce(&event),
                Action::Log(level, text) => log(level, &text),
                Action::RunScript(script, arguments) => self.scripts.run(script, arguments),
                Action::KillScript(script) => self.scripts.kill(script),
                Action::Crash => {
                    self.exit = Some(Exit::Crash);
                    return;
                }
            }
        }
    }

    fn persist(&mut self, state: &State) {
        if let Err(error) = self.state.write(state) {
            let path = self.state.path().display();
            let reason = base::reason(&error);
            tracing::warn!(
                "Cannot save the Sentinel state in {path}: {reason}. This sentinel cannot vote \
                 until the file is writable"
            );
            self.machine.handle_persist_failed(clock::monotonic());
        }
    }

    fn announce(&mut self, event: &Event) {
        log(event.level, &format!("{} {}", event.name, event.text));
        if event.level == Level::Debug {
            return;
        }
        let subscribed = self.clients.iter_mut().filter(|(_, c)| c.session.is_subscribed());
        let mut notified = Vec::new();
        for (&id, client) in subscribed {
            client.publish(event.name, &event.text);
            notified.push(id);
        }
        for id in notified {
            self.flush_client(id);
        }
    }

    fn poll_scripts(&mut self) {
        for event in self.scripts.events() {
            match event {
                ScriptEvent::Started(script, process) => {
                    self.machine.handle_script_started(script, process);
                }
                ScriptEvent::Ended(script, end) => {
                    self.machine.handle_script_ended(clock::monotonic(), script, end);
                }
            }
        }
    }

    /// Drives the switchover of the embedding server, and releases the server when it is done or no replica can be
    /// promoted.
    fn drive_switchover(&mut self, now: Millis) {
        if let Ok(switchover) = self.requests.try_recv() {
            self.switchover = Some((switchover, now + SUCCESSOR_WAIT));
        }
        if let Some((switchover, until)) = &self.switchover {
            let continues = match self.machine.switch_over(switchover.server, now) {
                SwitchoverStatus::InProgress => true,
                SwitchoverStatus::NoEligibleReplica => now < *until,
                SwitchoverStatus::Done => false,
            };
            self.perform();
            if !continues {
                self.switchover = None;
            }
        }
    }

    fn woken(&mut self) {
        let mut counter = [0; 8];
        // The counter only wakes the thread; its value is irrelevant.
        let _ = rustix::io::read(&self.signal.wake, &mut counter);
        self.report_lookups();
    }
}

/// Writes as much as the socket accepts, and watches for writability if output remains.
fn flush(queue: &OwnedFd, connection: &mut Connection, token: Token) -> io::Result<()> {
    connection.link.flush()?;
    let wants = connection.link.unsent() > 0;
    if wants != connection.watches_write {
        let write = if wants { epoll::EventFlags::OUT } else { epoll::EventFlags::empty() };
        let interest = epoll::EventFlags::IN | write;
        epoll::modify(queue, connection.link.socket(), token.data(), interest)?;
        connection.watches_write = wants;
    }
    Ok(())
}

fn open_listeners(options: &Options) -> Result<Vec<Listener>, StartError> {
    let everywhere = ["*".to_owned(), "-::*".to_owned()];
    let bind = if options.bind.is_empty() { &everywhere[..] } else { &options.bind };
    let failed = |address, error| StartError::Listen { address, port: options.port, error };
    let listeners = net::listen(bind, options.port, options.is_encrypted, BACKLOG)
        .map_err(|error| failed(error.address, error.source))?;
    if listeners.is_empty() {
        return Err(failed("any address".to_owned(), io::ErrorKind::AddrNotAvailable.into()));
    }
    Ok(listeners)
}

/// Logs at the Redis levels: warning, notice, verbose and debug.
fn log(level: Level, text: &str) {
    match level {
        Level::Warning => tracing::warn!("{text}"),
        Level::Notice => tracing::info!("{text}"),
        Level::Verbose => tracing::debug!("{text}"),
        Level::Debug => tracing::trace!("{text}"),
    }
}

/// Describes the embedding server, if it is a replica that has synced with its primary.
fn own_replica(options: &Options) -> Option<OwnReplica> {
    let settings = &options.users.server.as_ref()?.settings;
    let fence = options.fence.as_ref()?;
    let primary = settings.replicaof.get().filter(|primary| fence.has_synced_with(primary))?;
    let announced = u16::try_from(settings.replica_announce_port.get()).ok();
    Some(OwnReplica {
        primary: HostPort::clone(&primary),
        announced_host: Some(settings.replica_announce_ip.string()).filter(|host| !host.is_empty()),
        port: announced.filter(|port| *port > 0).unwrap_or_else(|| settings.group_port()),
    })
}
