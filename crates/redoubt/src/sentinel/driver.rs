//! The thread's loop: events in, the machine's actions out, in their order.
//!
//! One epoll instance watches the listener, a wake-up descriptor, the links to instances and the
//! clients. After everything that may have changed the machine, its actions are performed until none
//! is left, so that a client's answer precedes the answer to its next command.

mod clients;
mod links;

use super::client::Client;
use super::connection::Connection;
use super::facts::Stats;
use super::scripts::{News, Scripts};
use super::state::StateFile;
use super::users::Accounts;
use super::{Exit, Leaving, Options, Signal, StartError, encode};
use crate::resolver::Resolver;
use ::sentinel::{
    Action, ClientId, Config, Event, Handover, Level, LinkId, Reply, Sentinel, State,
};
use base::random::Random;
use base::{Millis, clock};
use net::Listener;
use resp::Decoder;
use rustix::event::{Timespec, epoll};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::atomic::Ordering;
use std::sync::mpsc::Receiver;

/// Connections the system queues for one listener.
const BACKLOG: i32 = 511;
/// Events taken from the system at once.
const EVENTS_MAX: usize = 256;
/// Between two looks for clients that are idle or too many.
const LOOK_PERIOD: Millis = Millis(1_000);
/// How long a replica that has just come back may take until it can be promoted.
const SUCCESSOR_WAIT: Millis = Millis(2_000);
/// The longest sleep.
const SLEEP_MAX_MS: u64 = 1_000;

/// What an event belongs to, in the two low bits of its token.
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

/// A connection of ours to an instance.
struct Link {
    connection: Connection,
    decoder: Decoder,
    /// Until when it must be established; `None` once it is.
    deadline: Option<Millis>,
    /// The name that was looked up for it, and which of its addresses was taken.
    name: Option<(String, IpAddr)>,
}

pub(super) struct Driver {
    machine: Sentinel,
    state: StateFile,
    epoll: OwnedFd,
    listeners: Vec<Listener>,
    links: BTreeMap<LinkId, Link>,
    clients: BTreeMap<ClientId, Client>,
    accounts: Accounts,
    resolver: Resolver<(LinkId, u16)>,
    scripts: Scripts,
    signal: Signal,
    asked: Receiver<Leaving>,
    /// The server that wants to hand its role over, and until when a successor is looked for.
    leaving: Option<(Leaving, Millis)>,
    options: Options,
    stats: Stats,
    next_client: u64,
    /// When idle clients are looked for next.
    next_look: Millis,
    started: Millis,
    /// Protected mode has refused somebody, and the log says so.
    told_of_refusal: bool,
    /// `bind-source-addr` could not be used, and the log says so.
    told_of_source: bool,
    exit: Option<Exit>,
}

impl Driver {
    /// Listens, and makes the identity durable; nothing runs yet.
    pub(super) fn new(
        mut options: Options,
        config: Config,
        state: StateFile,
        (signal, asked): (Signal, Receiver<Leaving>),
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
        let of_resolver = signal.clone();
        let mut resolver = Resolver::new("sentinel-dns", move || of_resolver.wake());
        // The first client, and the first script, are to be told addresses.
        let names = resolver.look_up(&config.host_names());
        let own_password = options.users.password.clone();
        let accounts = Accounts::new(options.users.clone()).map_err(StartError::Users)?;
        let can_run: Option<fn(&[u8]) -> bool> = Some(super::scripts::can_run);
        let machine_options = ::sentinel::Options { config, names, port, own_password, can_run };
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
            resolver,
            scripts: Scripts::new(signal.clone()),
            signal,
            asked,
            leaving: None,
            options,
            stats: Stats::default(),
            next_client: 0,
            next_look: now,
            started: now,
            told_of_refusal: false,
            told_of_source: false,
            exit: None,
        };
        let state = driver.machine.config().to_state();
        let path = driver.state.path().to_owned();
        match driver.state.write(&state) {
            // Tried again with the first actions: a full disk costs votes, not service discovery.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {}
            written => written.map_err(|error| StartError::File { path, error })?,
        }
        Ok(driver)
    }

    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.listeners.iter().filter_map(Listener::address).collect()
    }

    /// Runs until told to end.
    pub(super) fn run(mut self) -> Exit {
        let exit = loop {
            self.perform();
            if self.signal.stop.load(Ordering::Acquire) {
                break Exit::Stopped;
            }
            if let Some(exit) = self.exit {
                break exit;
            }
            if let Err(error) = self.turn() {
                tracing::error!("The sentinel's event queue failed: {error}");
                break Exit::Failed;
            }
        };
        if let Some(on_exit) = self.options.on_exit.take() {
            on_exit(exit);
        }
        exit
    }

    /// Waits for events or the next timer, and handles them.
    fn turn(&mut self) -> io::Result<()> {
        let mut events: Vec<epoll::Event> = Vec::with_capacity(EVENTS_MAX);
        let sleep = self.sleep();
        match epoll::wait(&self.epoll, rustix::buffer::spare_capacity(&mut events), Some(&sleep)) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let began = clock::monotonic();
        self.machine.handle_turn(began);
        for event in events {
            let flags = event.flags;
            match Token::from_data(event.data.u64()) {
                Token::Wake => self.woken(),
                Token::Listener(index) => self.accept(index),
                Token::Link(link) => self.link_event(link, flags),
                Token::Client(client) => self.client_event(client, flags),
            }
            if let Some(vigil) = &self.options.vigil
                && self.machine.is_overtaken(began)
            {
                // What follows may wait for the disk.
                vigil.go_on(began);
            }
            self.perform();
        }
        self.close_late_links();
        let now = clock::monotonic();
        if now >= self.next_look {
            self.next_look = now + LOOK_PERIOD;
            self.close_idle_clients();
        }
        if self.machine.poll_timeout().is_some_and(|at| now >= at) {
            self.stats.sample(now);
            self.hear_of_scripts();
            self.machine.handle_timeout(now);
        }
        if let Some(vigil) = &self.options.vigil {
            if vigil.take_doubt() {
                self.machine.doubt(now);
            }
            if self.machine.knows_the_primary(now) {
                // It may have slept since, and not know it.
                vigil.know(began);
            }
            if let Some((server, successor)) = vigil.take_successor() {
                self.machine.handle_handover(server, successor, now);
            }
        }
        self.hand_over(now);
        Ok(())
    }

    fn sleep(&self) -> Timespec {
        let now = clock::monotonic();
        let timer = self.machine.poll_timeout().into_iter();
        let deadlines = self.links.values().filter_map(|link| link.deadline);
        let next = timer.chain(deadlines).min().unwrap_or(now + Millis(SLEEP_MAX_MS));
        let span = next.since(now).0.min(SLEEP_MAX_MS);
        let nanoseconds = i64::try_from(span % 1000 * 1_000_000).unwrap_or(0);
        Timespec { tv_sec: i64::try_from(span / 1000).unwrap_or(1), tv_nsec: nanoseconds }
    }

    /// Performs the machine's actions, in order, until there are none.
    fn perform(&mut self) {
        while let Some(action) = self.machine.poll_action() {
            match action {
                Action::Persist(state) => self.persist(&state),
                Action::Connect { link, address } => self.connect(link, &address),
                Action::Resolve(host) => {
                    if !self.resolver.ask(&host, None) {
                        self.machine.handle_resolved(clock::monotonic(), &host, None);
                    }
                }
                Action::Send { link, command } => self.send(link, &command),
                Action::Disconnect(link) => self.forget_link(link),
                Action::Reply { client, reply, .. } => {
                    self.stats.errors += u64::from(matches!(reply, Reply::Error(_)));
                    if let Some(client) = self.clients.get_mut(&client) {
                        let protocol = client.session.protocol;
                        encode::write(client.connection.link.output(), protocol, &reply);
                    }
                    self.flush_client(client);
                }
                Action::Announce(event) => self.announce(&event),
                Action::Log(level, text) => log(level, &text),
                Action::RunScript(script, words) => self.scripts.run(script, words),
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
            let (path, reason) = (self.state.path().display(), base::reason(&error));
            tracing::warn!(
                "WARNING: Sentinel was not able to save the new configuration on disk!!!: {path}: {reason}"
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
        let mut told = Vec::new();
        for (&id, client) in subscribed {
            client.publish(event.name, &event.text);
            told.push(id);
        }
        for id in told {
            self.flush_client(id);
        }
    }

    fn hear_of_scripts(&mut self) {
        for news in self.scripts.news() {
            match news {
                News::Started(script, process) => {
                    self.machine.handle_script_started(script, process);
                }
                News::Ended(script, end) => {
                    self.machine.handle_script_ended(clock::monotonic(), script, end);
                }
            }
        }
    }

    /// Has the server beside this sentinel hand its role over, and lets it go on when that is done or nobody can take it.
    fn hand_over(&mut self, now: Millis) {
        if let Ok(leaving) = self.asked.try_recv() {
            self.leaving = Some((leaving, now + SUCCESSOR_WAIT));
        }
        if let Some((leaving, until)) = &self.leaving {
            let goes_on = match self.machine.hand_over(leaving.server, now) {
                Handover::UnderWay => true,
                Handover::Lacking => now < *until,
                Handover::Done => false,
            };
            self.perform();
            if !goes_on {
                self.leaving = None;
            }
        }
    }

    fn woken(&mut self) {
        let mut counter = [0; 8];
        // The counter is only there to wake; what it was does not matter.
        let _ = rustix::io::read(&self.signal.wake, &mut counter);
        while let Some(answer) = self.resolver.answer() {
            self.resolved(answer);
        }
    }
}

/// Writes what the socket takes, and watches for room if something is left.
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

/// At stock's levels: warning, notice, verbose, debug.
fn log(level: Level, text: &str) {
    match level {
        Level::Warning => tracing::warn!("{text}"),
        Level::Notice => tracing::info!("{text}"),
        Level::Verbose => tracing::debug!("{text}"),
        Level::Debug => tracing::trace!("{text}"),
    }
}
