//! The connection by which slots go to another node: requests are sent ahead of their answers.

use super::Shared;
use base::RunId;
use engine::slots::Parcel;
use resp::Value;
use std::collections::BTreeSet;
use std::time::Duration;
use wireclient::{Address, Client, ClientError};

/// Requests that may lack their answers.
const AHEAD_MAX: usize = 1_024;
/// So many while keys are copied, which is in no hurry: the target's clients wait behind what it gets at once.
const COPIED_AHEAD_MAX: usize = 128;

/// What the target says to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// It is done.
    Done,
    /// It is not, for this reason.
    Refused(String),
}

pub(super) struct Target {
    client: Client,
    /// Requests without an answer.
    awaited: usize,
    /// The database of the next request, and all in which there were any.
    db: u32,
    dbs: BTreeSet<u32>,
}

impl Target {
    /// Connects to the other node of a transfer.
    pub(super) fn connect(shared: &Shared, name: RunId) -> Result<Target, String> {
        let (settings, tls) = (&shared.node.settings, &shared.node.tls);
        let at = shared.machine.lock().other_end(name);
        let at = at.ok_or("Nobody knows where the target node is")?;
        let failed = |error: ClientError| format!("Target node {at}: {error}");
        let connector = settings.tls_cluster.get().then(|| tls.connector()).transpose();
        let connector = connector.map_err(|error| base::reason(&error))?;
        let timeout = Duration::from_secs(settings.repl_timeout.get().unsigned_abs());
        let address = Address::tcp(&*at.host, at.port);
        let encryption = connector.as_ref().map(|connector| (connector, None));
        let mut client = Client::connect_over(&address, timeout, encryption).map_err(failed)?;
        let (user, password) = (settings.masteruser.string(), settings.masterauth.string());
        if !password.is_empty() {
            let user = (!user.is_empty()).then_some(user.as_str());
            client.log_in(user, &password).map_err(failed)?;
        }
        Ok(Target { client, awaited: 0, db: 0, dbs: BTreeSet::new() })
    }

    /// Sends a request for database `db` whose answer says nothing but whether it went well.
    pub(super) fn send<A: AsRef<[u8]>>(&mut self, db: u32, words: &[A]) -> Result<(), String> {
        self.dbs.insert(db);
        if std::mem::replace(&mut self.db, db) != db {
            // If the target has no such database, the move fails with that answer, and what has come is dropped.
            self.client.send(&["SELECT", &db.to_string()]).map_err(lost)?;
            self.awaited += 1;
        }
        self.client.send(words).map_err(lost)?;
        self.awaited += 1;
        self.stay_within(AHEAD_MAX)
    }

    /// Waits, between two portions of keys, until the target has taken in most of them.
    pub(super) fn let_catch_up(&mut self) -> Result<(), String> {
        self.stay_within(COPIED_AHEAD_MAX)
    }

    fn stay_within(&mut self, ahead: usize) -> Result<(), String> {
        if self.awaited >= ahead { self.await_until(ahead / 2) } else { Ok(()) }
    }

    /// Sends a key.
    pub(super) fn restore(&mut self, parcel: &Parcel) -> Result<(), String> {
        let at = parcel.expire_at.map_or(0, |at| at.0).to_string();
        let (key, payload) = (&*parcel.key, parcel.payload.as_slice());
        self.send(parcel.db, &[&b"RESTORE"[..], key, at.as_bytes(), payload, b"REPLACE", b"ABSTTL"])
    }

    /// Makes `parcels` all that the target has under the name `key`.
    pub(super) fn replace(&mut self, key: &[u8], parcels: &[Parcel]) -> Result<(), String> {
        let is_gone = |db: &u32| parcels.iter().all(|parcel| parcel.db != *db);
        for db in self.dbs.iter().copied().filter(is_gone).collect::<Vec<_>>() {
            self.send(db, &[&b"UNLINK"[..], key])?;
        }
        parcels.iter().try_for_each(|parcel| self.restore(parcel))
    }

    /// Waits until everything has gone well that was sent.
    pub(super) fn settle(&mut self) -> Result<(), String> {
        self.await_until(0)
    }

    fn await_until(&mut self, rest: usize) -> Result<(), String> {
        while self.awaited > rest {
            let reply = self.client.receive().map_err(lost)?;
            self.awaited -= 1;
            if let Some(text) = reply.as_error() {
                return Err(format!("Target node refused: {text}"));
            }
        }
        Ok(())
    }

    /// Asks for something, when everything before has gone well.
    pub(super) fn call(&mut self, words: &[String]) -> Result<Reply, String> {
        self.settle()?;
        let reply = self.client.call(words).map_err(lost)?;
        let refusal = reply.as_error().map(|text| Reply::Refused(text.into_owned()));
        Ok(refusal.unwrap_or(Reply::Done))
    }

    /// Waits until the target's replicas have everything, too.
    pub(super) fn wait_for_replicas(&mut self, longest: Duration) -> Result<(), String> {
        let info = self.client.call(&["INFO", "replication"]).map_err(lost)?;
        if let Some(text) = info.as_error() {
            return Err(format!("Cannot list the target node's replicas: {text}"));
        }
        let text = String::from_utf8_lossy(info.as_bytes().unwrap_or_default()).into_owned();
        // Those that have yet to copy everything will have this, too. One that listens nowhere, such as a backup, never takes
        // the target's place.
        let is_successor =
            |line: &&str| line.contains(",state=online,") && !line.contains(",port=0,");
        let replicas = text.lines().filter(is_successor);
        let count = i64::try_from(replicas.count()).unwrap_or(0);
        if count == 0 {
            return Ok(());
        }
        let words = ["WAIT".to_owned(), count.to_string(), longest.as_millis().to_string()];
        match self.client.call(&words).map_err(lost)? {
            Value::Integer(held) if held >= count => Ok(()),
            _ => Err("The target node's replicas lag behind".to_owned()),
        }
    }
}

#[expect(clippy::needless_pass_by_value, reason = "what it is given by map_err")]
fn lost(error: ClientError) -> String {
    format!("Connection lost to target: {error}")
}
