//! Client handling: accepting connections, parsing requests, replying and disconnecting.

use super::{Driver, Token, flush};
use crate::logging;
use crate::sentinel::Exit;
use crate::sentinel::client::{
    Client, OUTPUT_BYTES_MAX, QUERY_BYTES_MAX, Session, UNAUTHENTICATED_BYTES_MAX,
};
use crate::sentinel::connection::Connection;
use crate::sentinel::facts::{ProcessInfo, collect};
use crate::sentinel::session::{Target, Verdict, run, under_usual_name, unknown};
use crate::sentinel::table::resolve;
use ::sentinel::ClientId;
use base::{Millis, clock};
use engine::Args;
use engine::args::OwnedRequest;
use engine::role::pause::Extent;
use engine::users::accounts::names_in_certificate;
use resp::{Arguments, Limits, Parser, Progress, Writer};
use rustix::event::epoll;
use std::io;
use std::net::SocketAddr;
use transport::tls::HANDSHAKE_TIMEOUT_MS;
use transport::{Read, Socket};

/// Maximum connections accepted per iteration.
const ACCEPTS_MAX: usize = 64;

const DENIED: &[u8] = b"-DENIED Redis is running in protected mode because protected mode is \
enabled and no password is set for the default user. In this mode connections are only accepted \
from the loopback interface.\r\n";

impl Driver {
    pub(super) fn accept(&mut self, index: u64) {
        for _ in 0..ACCEPTS_MAX {
            let listener = usize::try_from(index).ok().and_then(|at| self.listeners.get(at));
            let Some(listener) = listener else { return };
            let Ok(socket) = Socket::accept(listener) else { return };
            if net::reserve::check(&socket).is_err() {
                // Best effort: the peer may be gone.
                let _ = socket.write(b"-ERR max number of clients reached\r\n");
                continue;
            }
            let path = listener.path().map(|path| path.display().to_string());
            let is_encrypted = listener.is_encrypted();
            let socket = if is_encrypted { self.options.tls.accept(socket) } else { Ok(socket) };
            self.stats.connections += 1;
            if let Err(error) = socket.and_then(|socket| self.register_client(socket, path)) {
                tracing::debug!("Failed to accept a Sentinel client: {error}");
            }
        }
    }

    /// Registers a client that connected over TCP, or through the Unix socket at `path`.
    fn register_client(&mut self, socket: Socket, path: Option<String>) -> io::Result<()> {
        socket.set_keepalive(self.options.keepalive_s);
        let is_unix = path.is_some();
        let (address, local, rejected_peer) = if let Some(path) = path {
            (format!("{path}:0"), format!("{path}:0"), None)
        } else {
            let peer = socket.peer()?;
            let own = socket.local()?;
            let rejected_peer = Some(peer).filter(|peer| self.options.refuses(peer.ip()));
            (peer.to_string(), own.to_string(), rejected_peer)
        };
        let mut connection = Connection::new(socket);
        let refusal = if let Some(rejected_peer) = rejected_peer {
            self.log_refusal(rejected_peer);
            Some(DENIED)
        } else if self.clients.len() >= self.clients_max() {
            Some(&b"-ERR max number of clients reached\r\n"[..])
        } else {
            None
        };
        if let Some(refusal) = refusal {
            self.stats.rejected += 1;
            connection.link.output().extend_from_slice(refusal);
            return connection.link.flush().map(drop);
        }
        self.next_client += 1;
        let id = ClientId(self.next_client);
        let flags = epoll::EventFlags::IN;
        epoll::add(&self.epoll, connection.link.socket(), Token::Client(id).data(), flags)?;
        let now = clock::monotonic().0;
        let mut session = Session {
            id: id.0,
            address,
            local,
            is_unix,
            created_ms: now,
            active_ms: now,
            last_command: "NULL".to_owned(),
            ..Session::default()
        };
        self.accounts.admit(&mut session);
        let parser = Parser::new();
        let arguments = Arguments::new();
        self.clients.insert(id, Client { connection, parser, arguments, session });
        Ok(())
    }

    /// Returns the current client limit, after reserving a descriptor for each of the sentinel's links.
    fn clients_max(&self) -> usize {
        let left = self.options.descriptors.saturating_sub(self.machine.links_needed());
        self.options.clients_max.min(left)
    }

    /// Disconnects clients that have been idle for `timeout`. Also disconnects the longest-idle clients if the sentinel
    /// needs their descriptors for its links.
    pub(super) fn close_idle_clients(&mut self) {
        let now = clock::monotonic().0;
        let timeout = self.options.timeout_s.saturating_mul(1_000);
        if timeout > 0 && self.pause.is_none() {
            let is_idle = |session: &Session| {
                !session.is_subscribed() && now.saturating_sub(session.active_ms) > timeout
            };
            self.clients.retain(|_, client| !is_idle(&client.session));
        }
        let has_handshake_timed_out = |client: &Client| {
            client.connection.link.socket().is_handshaking()
                && now.saturating_sub(client.session.created_ms) > HANDSHAKE_TIMEOUT_MS
        };
        self.clients.retain(|_, client| !has_handshake_timed_out(client));
        let surplus = self.clients.len().saturating_sub(self.clients_max());
        if surplus > 0 {
            let mut idle: Vec<(u64, ClientId)> =
                self.clients.iter().map(|(&id, client)| (client.session.active_ms, id)).collect();
            idle.sort_unstable();
            for (_, id) in idle.into_iter().take(surplus) {
                self.clients.remove(&id);
                self.stats.evicted += 1;
            }
        }
    }

    /// Logs the first rejection by protected mode. Other sentinels that are rejected cannot report it themselves.
    fn log_refusal(&mut self, address: SocketAddr) {
        if !std::mem::replace(&mut self.has_logged_refusal, true) {
            tracing::warn!(
                "Sentinel rejected {address}: protected mode accepts only loopback connections \
                 while no password is set. Rejected sentinels cannot vote with this one: set \
                 a password, or 'protected-mode no'. Further rejections are not logged."
            );
        }
    }

    pub(super) fn client_event(&mut self, id: ClientId, flags: epoll::EventFlags) {
        let readable = epoll::EventFlags::IN | epoll::EventFlags::HUP | epoll::EventFlags::ERR;
        if flags.intersects(readable) {
            let Some(client) = self.clients.get_mut(&id) else { return };
            let was_in_handshake = client.connection.link.socket().is_handshaking();
            let arrived = client.connection.read().unwrap_or(Read::End);
            let socket = client.connection.link.socket();
            if was_in_handshake && !socket.is_handshaking() {
                let read = || socket.peer_certificate();
                let names = names_in_certificate(self.options.users_by, read);
                self.accounts.recognise(&mut client.session, &names);
            }
            if let Read::Some(count) = arrived {
                self.stats.bytes_in.total += count as u64;
            }
            self.stats.reads += 1;
            while self.next_command(id) {}
            if arrived == Read::End {
                self.clients.remove(&id);
                return;
            }
        }
        self.flush_client(id);
    }

    /// Runs the client's next complete command. Returns false if there is none.
    pub(super) fn next_command(&mut self, id: ClientId) -> bool {
        let Some(client) = self.clients.get_mut(&id) else { return false };
        if client.session.closing {
            return false;
        }
        let authenticated = !self.accounts.is_locked_out(&client.session);
        // A discovery client may exceed the parser's limits before AUTH, for example by subscribing to many channels.
        let is_guest = authenticated && !self.accounts.is_authenticated(&client.session);
        let query_bytes_max = if is_guest { UNAUTHENTICATED_BYTES_MAX } else { QUERY_BYTES_MAX };
        let limits = Limits { authenticated, bulk_bytes_max: query_bytes_max };
        let input = &client.connection.input;
        match client.parser.parse(input, &limits, &mut client.arguments) {
            Ok(Progress::Complete { consumed }) => {
                let args: Vec<Vec<u8>> = client.arguments.iter(input).map(<[u8]>::to_vec).collect();
                let is_write = || resolve(&args).is_some_and(|entry| entry.full_name == "publish");
                if self.pause.is_some_and(|(_, extent)| extent == Extent::All || is_write()) {
                    // The request is parsed again after the pause.
                    client.session.closing = input.len() > query_bytes_max;
                    return false;
                }
                client.connection.consume(consumed);
                self.stats.commands.total += 1;
                self.command(id, &args);
                // Enforces the output limit before the rest of a pipeline adds to the replies.
                let unsent = self.clients.get(&id).map_or(0, |it| it.connection.link.unsent());
                if unsent > UNAUTHENTICATED_BYTES_MAX {
                    self.flush_client(id);
                }
                true
            }
            Ok(Progress::Empty { consumed }) => {
                client.connection.consume(consumed);
                true
            }
            Ok(Progress::Incomplete { .. }) => {
                if input.len() > query_bytes_max {
                    client.session.closing = true;
                }
                false
            }
            Err(error) => {
                let mut text = b"ERR ".to_vec();
                text.extend(error.message());
                Writer::new(client.connection.link.output(), client.session.protocol).error(text);
                self.stats.errors += 1;
                client.session.closing = true;
                false
            }
        }
    }

    pub(super) fn command(&mut self, id: ClientId, args: &[Vec<u8>]) {
        let Some(client) = self.clients.get_mut(&id) else { return };
        let usual = under_usual_name(args, &self.options.renamed);
        let name = usual.as_deref().and_then(resolve).map_or("NULL", |entry| &entry.full_name);
        client.session.begin_request(clock::monotonic().0, name);
        let Some(args) = usual.as_deref() else {
            self.stats.errors += 1;
            return client.reply(|writer| writer.error(unknown(args)));
        };
        let out = client.connection.link.output();
        let answered = out.len();
        let verdict = run(&mut client.session, out, args, &mut self.accounts);
        let is_error = out.get(answered) == Some(&b'-');
        self.stats.errors += u64::from(is_error);
        // The confirmation of a subscription is a push message, not a reply.
        if client.session.is_muted() && (is_error || !name.ends_with("subscribe")) {
            out.truncate(answered);
        }
        match verdict {
            Verdict::Done => {}
            Verdict::Machine => {
                let origin = ProcessInfo {
                    run_id: self.machine.my_id(),
                    port: self.addresses().first().map_or(0, SocketAddr::port),
                    config_file: self.state.path(),
                    started: self.started,
                    clients_max: self.clients_max(),
                    supervised_by: self.options.supervised_by,
                };
                let is_info = args.first().is_some_and(|name| name.eq_ignore_ascii_case(b"info"));
                let facts = is_info.then(|| collect(&origin, &self.stats, self.clients.values()));
                let facts = facts.unwrap_or_default();
                self.machine.set_log_level(logging::level());
                self.machine.handle_command(clock::monotonic(), id, args, &facts);
                logging::set_level(self.machine.settings().log_level);
                self.perform();
            }
            Verdict::UnverifiedVote => {
                if let Some(args) = args.last_chunk() {
                    self.machine.handle_unverified_vote(id, args);
                    self.perform();
                }
            }
            Verdict::List(target) => self.list_clients(id, &target),
            Verdict::Tracking => self.set_tracking(id, args),
            Verdict::Pause(span, extent) => {
                let (end, before) = self.pause.unwrap_or((Millis(0), extent));
                self.pause = Some((end.max(clock::monotonic() + span), extent.max(before)));
            }
            Verdict::Unpause => self.pause = Some((Millis(0), Extent::Writes)),
            Verdict::Kill(target) => self.kill(id, &target),
            Verdict::Users => {
                // The caller receives its reply before it is disconnected.
                client.session.closing |= !self.accounts.keeps(&client.session);
                self.clients
                    .retain(|&other, client| other == id || self.accounts.keeps(&client.session));
            }
            Verdict::Shutdown => self.exit = Some(Exit::Shutdown),
        }
    }

    /// Runs the delayed requests if a pause has ended.
    pub(super) fn resume_clients(&mut self) {
        if self.pause.take_if(|(end, _)| *end <= clock::monotonic()).is_some() {
            for id in self.clients.keys().copied().collect::<Vec<_>>() {
                while self.next_command(id) {}
                self.flush_client(id);
            }
        }
    }

    fn set_tracking(&mut self, id: ClientId, request: &[Vec<u8>]) {
        let Some(client) = self.clients.get(&id) else { return };
        let owned = OwnedRequest::from_arguments(request.iter().map(Vec::as_slice));
        let exists = |other| self.clients.contains_key(&ClientId(other));
        let options =
            client.session.tracking.mode().parse(&mut Args::new(owned.request(), 2), exists);
        let Some(client) = self.clients.get_mut(&id) else { return };
        let result = options.and_then(|options| client.session.tracking.set(options));
        self.stats.errors += u64::from(result.is_err());
        client.reply(|writer| match result {
            Ok(()) => writer.ok(),
            Err(error) => writer.error(error.wire()),
        });
    }

    fn list_clients(&mut self, id: ClientId, target: &Target) {
        let now = clock::monotonic().0;
        let sessions = self.clients.values().map(|client| &client.session);
        let lines: String = sessions
            .filter(|session| target.matches(session, now))
            .map(|session| session.line(now))
            .collect();
        if let Some(client) = self.clients.get_mut(&id) {
            client.reply(|writer| writer.verbatim(*b"txt", lines));
        }
    }

    pub(super) fn kill(&mut self, id: ClientId, target: &Target) {
        let now = clock::monotonic().0;
        let mut killed: Vec<ClientId> = self
            .clients
            .iter()
            .filter(|&(&other, _)| other != id || !target.spares_caller)
            .filter(|(_, client)| target.matches(&client.session, now))
            .map(|(&id, _)| id)
            .collect();
        let count = i64::try_from(killed.len()).unwrap_or(i64::MAX);
        if let Some(client) = self.clients.get_mut(&id) {
            client.reply(|writer| match (target.is_old, count) {
                (true, 0) => writer.error("ERR No such client"),
                (true, _) => writer.ok(),
                (false, _) => writer.integer(count),
            });
            client.session.closing |= killed.contains(&id);
        }
        killed.retain(|&other| other != id);
        for other in killed {
            self.clients.remove(&other);
        }
    }

    pub(super) fn flush_client(&mut self, id: ClientId) {
        let Some(client) = self.clients.get_mut(&id) else { return };
        let token = Token::Client(id);
        let due = client.connection.link.unsent();
        let failed = flush(&self.epoll, &mut client.connection, token).is_err();
        let unsent = client.connection.link.unsent();
        self.stats.bytes_out.total += u64::try_from(due - unsent).unwrap_or(0);
        self.stats.writes += u64::from(due > unsent);
        let finished = client.session.closing && unsent == 0;
        let is_over_limit = unsent > OUTPUT_BYTES_MAX
            || unsent > UNAUTHENTICATED_BYTES_MAX
                && !self.accounts.is_authenticated(&client.session);
        if failed || finished || is_over_limit {
            self.clients.remove(&id);
        }
    }
}
