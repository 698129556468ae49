//! The clients. Each uses one hash tag in one region, and has a connection for writes and one that watches their order.

use super::ledger::{Change, Key};
use super::order::Chain;
use super::workload::{COLLECTIONS, Kind, UNCHECKED_WRITES, expand};
use super::world::{ActiveWorld, Risk};
use crate::deployment::clients::is_rejection;
use crate::deployment::connection::{Connection, text};
use crate::deployment::mutation::Mutation;
use crate::deployment::setup::PORT;
use crate::deployment::world::Checked;
use crate::kernel::HostId;
use futures_util::future::try_join;
use resp::Value;
use std::time::Duration;

/// The longest pause between the requests of a client.
const PAUSE_MS: u64 = 150;
/// The time for which a client waits for a reply. It exceeds the wait of a primary that is catching up.
const TIMEOUT: Duration = Duration::from_secs(4);
/// One in this many steps starts a new chain.
const NEW_CHAIN_ODDS: u64 = 12;
/// The longest part of a command that is traced.
const TRACED_CHARACTERS: usize = 200;
/// The longest pause between the reads of a watcher, which mostly waits in the server.
const WATCH_PAUSE_MS: u64 = 20;

/// The connection on which a client writes. It ends with the first failure, so it has only one primary.
struct Session<'a> {
    connection: Connection<'a>,
    host: HostId,
    tag: &'static str,
    risk: Risk,
    chain: Option<Chain>,
    /// The acknowledged writes since the last successful `REGION WAIT`.
    unconfirmed: Vec<(Key, Change)>,
}

/// The outcome of a write.
enum Reply {
    /// The write was acknowledged, and has returned these tokens.
    Tokens(Vec<usize>),
    Rejected,
    Unknown,
}

impl ActiveWorld<'_> {
    /// Runs the client on a host.
    pub(super) async fn run_client(&self, host: HostId) -> Checked {
        if self.options.no_order_check {
            return self.run_writer(host).await;
        }
        try_join(self.run_writer(host), self.run_watcher(host)).await.map(drop)
    }

    /// Sends commands, and adds them to the trace with their replies.
    pub(super) async fn call_traced(
        &self,
        connection: &mut Connection<'_>,
        request: &[String],
    ) -> Option<Vec<Value>> {
        let began = self.now();
        let replies = connection.call(request).await;
        let commands = request.iter().map(|command| format!("{command:.TRACED_CHARACTERS$}"));
        self.note(format_args!(
            "node {}, sent at {}: {} -> {}",
            connection.node,
            began.as_millis(),
            commands.collect::<Vec<_>>().join("; "),
            replies.as_deref().map_or_else(|| "no reply".to_owned(), text)
        ));
        replies
    }

    async fn run_writer(&self, host: HostId) -> Checked {
        let (region, tag) = self.setup.assignment(host);
        loop {
            let connection = self.connect_under_load(host).await;
            let risk = self.risks.borrow()[region];
            let mut session =
                Session { connection, host, tag, risk, chain: None, unconfirmed: Vec::new() };
            self.writers.update(|count| count + 1);
            while self.has_load.get() && self.send_request(&mut session).await? {
                self.sleep(self.pick(&[0, self.between(1, PAUSE_MS)])).await;
            }
            self.writers.update(|count| count - 1);
        }
    }

    async fn run_watcher(&self, host: HostId) -> Checked {
        loop {
            let mut connection = self.connect_under_load(host).await;
            while self.has_load.get() && self.watch(&mut connection, host).await? {
                self.sleep(self.between(1, WATCH_PAUSE_MS)).await;
            }
        }
    }

    /// Waits for a round, and connects to the node that a random node of the client's region names as the primary.
    async fn connect_under_load(&self, host: HostId) -> Connection<'_> {
        let (region, tag) = self.setup.assignment(host);
        let region = &self.setup.regions[region];
        loop {
            self.sleep(self.between(1, PAUSE_MS)).await;
            let contact = self.pick_node(region);
            let node = match region.nodes.len() {
                _ if !self.has_load.get() => None,
                1 => Some(contact),
                _ => self.discover(host, contact, tag).await,
            };
            if let Some(node) = node {
                let mut connection = self.connect(host, node, PORT);
                connection.timeout = TIMEOUT;
                return connection;
            }
        }
    }

    /// Sends a random request, and returns whether the session can continue.
    async fn send_request(&self, session: &mut Session<'_>) -> Checked<bool> {
        let key = self.ledger.borrow().current_key(session.tag, self.pick(&COLLECTIONS));
        let generation = key.generation.saturating_sub(self.one_in(4).into());
        Ok(match self.between(0, 15) {
            0..=4 => self.add_token(session, key).await?,
            5 => self.remove_tokens(session, Key { generation, ..key }).await,
            6..=7 => self.read_tokens(session, Key { generation, ..key }).await?,
            8 => self.wait_for_regions(session).await,
            9..=11 => {
                let chain = session.chain.filter(|_| !self.one_in(NEW_CHAIN_ODDS));
                let chain = chain.unwrap_or_else(|| self.start_chain(session.host));
                self.advance(&mut session.connection, session.chain.insert(chain)).await
            }
            _ => {
                let command =
                    expand(self.pick(&UNCHECKED_WRITES), session.tag, self.between(1, 2_000));
                let replies = self.call_traced(&mut session.connection, &[command]).await;
                replies.is_some_and(|replies| !is_rejection(&replies[0]))
            }
        })
    }

    async fn add_token(&self, session: &mut Session<'_>, key: Key) -> Checked<bool> {
        let ledger = &self.ledger;
        let kind = key.collection.kind;
        let earlier = self.expected(session, key);
        let token = ledger.borrow_mut().begin_write(key);
        let returned = match self.write_token(session, key, token).await {
            Reply::Tokens(tokens) => tokens,
            Reply::Rejected => {
                ledger.borrow_mut().reject_write(key, token);
                return Ok(false);
            }
            Reply::Unknown => return Ok(false),
        };
        if kind == Kind::Register {
            ledger.borrow_mut().check(key, session.connection.node, &returned, earlier)?;
            if !session.risk.may_be_stale {
                ledger.borrow_mut().note_overwrite(key, token, &returned, earlier);
            }
        }
        let change = ledger.borrow_mut().end_write(key, token);
        self.acknowledge(session, key, change);
        let extra = match (self.options.mutation, kind) {
            (Some(Mutation::RepeatedIncrement), Kind::Counter) => Some(token),
            (Some(Mutation::RevertedOverwrite), Kind::Register) => returned.first().copied(),
            _ => None,
        };
        if let Some(token) = extra {
            self.write_token(session, key, token).await;
        }
        Ok(true)
    }

    async fn remove_tokens(&self, session: &mut Session<'_>, key: Key) -> bool {
        let Some(command) = key.collection.remove else { return true };
        let ledger = &self.ledger;
        ledger.borrow_mut().begin_removal(key);
        let tokens = match self.send_write(session, key, &[command], "").await {
            Reply::Tokens(tokens) => tokens,
            Reply::Rejected => {
                ledger.borrow_mut().end_removal(key, &[]);
                return false;
            }
            Reply::Unknown => return false,
        };
        let change = ledger.borrow_mut().end_removal(key, &tokens);
        if !session.risk.may_undo_removals {
            self.acknowledge(session, key, change);
        }
        if let (Some(Mutation::RevertedRemoval), Some(&token)) =
            (self.options.mutation, tokens.first())
        {
            self.write_token(session, key, token).await;
        }
        true
    }

    async fn read_tokens(&self, session: &mut Session<'_>, key: Key) -> Checked<bool> {
        let earlier = self.expected(session, key);
        let connection = &mut session.connection;
        let request = [expand(key.collection.read, &key.to_string(), "")];
        let replies = self.call_traced(connection, &request).await;
        let Some(replies) = replies.filter(|replies| !replies[0].is_error()) else {
            return Ok(false);
        };
        let tokens = key.collection.kind.decode(&text(&replies));
        self.ledger.borrow_mut().check(key, connection.node, &tokens, earlier)?;
        self.count("checked reads", 1);
        Ok(true)
    }

    async fn wait_for_regions(&self, session: &mut Session<'_>) -> bool {
        let is_false = self.options.mutation == Some(Mutation::FalseConfirmation);
        let others = self.setup.regions.len() - 1;
        let request = [format!("REGION WAIT {others} {}", self.pick(&[100, 700]))];
        let replies = self.call_traced(&mut session.connection, &request).await;
        let Some([Value::Integer(count)]) = replies.as_deref() else { return false };
        if usize::try_from(*count) == Ok(others) || is_false {
            for (key, change) in session.unconfirmed.drain(..) {
                self.ledger.borrow_mut().confirm(key, change);
                self.count("confirmed writes", 1);
            }
        }
        true
    }

    async fn write_token(&self, session: &mut Session<'_>, key: Key, token: usize) -> Reply {
        let value = key.collection.kind.encode(token);
        self.send_write(session, key, key.collection.write, &value).await
    }

    async fn send_write(
        &self,
        session: &mut Session<'_>,
        key: Key,
        commands: &[&str],
        value: &str,
    ) -> Reply {
        let request: Vec<_> =
            commands.iter().map(|command| expand(command, &key.to_string(), value)).collect();
        match self.call_traced(&mut session.connection, &request).await.as_deref() {
            Some([.., last]) if is_rejection(last) => Reply::Rejected,
            Some(replies) if !replies.iter().any(Value::is_error) => {
                Reply::Tokens(key.collection.kind.decode(&text(replies)))
            }
            _ => Reply::Unknown,
        }
    }

    /// Returns the changes of a key that the session's primary must have now.
    fn expected(&self, session: &Session<'_>, key: Key) -> Change {
        if session.risk.may_be_stale {
            return Change::default();
        }
        self.ledger.borrow_mut().confirmed(key)
    }

    fn acknowledge(&self, session: &mut Session<'_>, key: Key, change: Change) {
        self.count("acknowledged writes", 1);
        session.unconfirmed.push((key, change));
        if !session.risk.may_lose_writes {
            self.ledger.borrow_mut().expect_delivery(key, change);
        }
    }
}
