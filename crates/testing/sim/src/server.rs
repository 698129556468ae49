//! The simulated server: a key map, the production replication log and state machines, its role and its INFO reply.
//!
//! The data set is a map of numbered values. Its digest is a hash chain of every command that changed it, so two nodes
//! at the same offset of a replication history must have the same digest. The ledger compares the digests at every
//! offset of every history.

use crate::event::Event;
use crate::mutation::Mutation;
use crate::setup::{NODES, SERVER_PORT, host_name};
use crate::trace::{EMPTY_DIGEST, hash_bytes};
use crate::traffic::{Part, Party, Purpose, Side};
use crate::world::World;
use base::{HostPort, Millis, Offset, RunId};
use oplog::{Batch, Framing, Log, Mode, Reader};
use psync::primary::{PrimarySettings, SnapshotScanId};
use psync::replica::{ReplicaSettings, Resume};
use psync::{History, Identity, Primary, Replica};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

/// The number of initial keys in a group, which are never deleted.
pub(crate) const BASE_KEYS: u64 = 20;

pub(crate) type Keys = BTreeMap<Vec<u8>, Vec<u8>>;

/// A data set at an offset of a replication history, as stored on disk or sent in a full sync.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    pub(crate) replid: RunId,
    pub(crate) offset: Offset,
    pub(crate) digest: u64,
    pub(crate) keys: Keys,
}

/// A snapshot that is being received.
#[derive(Debug)]
pub(crate) struct IncomingSnapshot {
    pub(crate) replid: RunId,
    pub(crate) offset: Offset,
    pub(crate) bytes: Vec<u8>,
    pub(crate) token: u64,
}

/// A snapshot that is being sent to one replica.
#[derive(Debug)]
pub(crate) struct OutgoingSnapshot {
    pub(crate) bytes: Vec<u8>,
    pub(crate) sent: usize,
    pub(crate) piece: usize,
}

/// A connection to the server.
#[derive(Debug, Default)]
pub(crate) struct Session {
    /// Commands after MULTI.
    pub(crate) queued: Option<Vec<Vec<Vec<u8>>>>,
    pub(crate) subscribed: bool,
    /// Input from a replica that does not form a complete command yet.
    pub(crate) buffer: Vec<u8>,
    pub(crate) is_replica: bool,
}

/// The in-memory state of a node's server.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) run_id: RunId,
    pub(crate) started: Millis,
    pub(crate) keys: Keys,
    pub(crate) digest: u64,
    pub(crate) log: Arc<Log>,
    pub(crate) history: History,
    pub(crate) primary: Primary,
    pub(crate) replica: Replica,
    /// The node that this server replicates from.
    pub(crate) follows: Option<usize>,
    pub(crate) link: Option<u64>,
    /// Input from the primary that the state machine is not ready to accept.
    pub(crate) inbox: Vec<u8>,
    /// Replication stream bytes that do not form a complete command yet.
    pub(crate) unapplied: Vec<u8>,
    pub(crate) loading: Option<IncomingSnapshot>,
    pub(crate) next_token: u64,
    pub(crate) sessions: BTreeMap<u64, Session>,
    /// The log readers of online replicas, by connection.
    pub(crate) readers: BTreeMap<u64, Reader>,
    /// Log readers at the snapshot point, for replicas that are receiving a snapshot.
    pub(crate) waiting: BTreeMap<u64, Reader>,
    pub(crate) sending: BTreeMap<u64, OutgoingSnapshot>,
    pub(crate) cuts: BTreeMap<SnapshotScanId, Vec<u8>>,
    pub(crate) batch: Batch,
    pub(crate) armed: Option<Millis>,
}

impl Server {
    /// Returns the placeholder for a server that is not running.
    pub(crate) fn dead() -> Server {
        let history = History::new(RunId::zero());
        Server {
            run_id: RunId::zero(),
            started: Millis(0),
            keys: Keys::new(),
            digest: EMPTY_DIGEST,
            log: Log::new(Offset(0)),
            history,
            primary: Primary::new(PrimarySettings::default(), history),
            replica: Replica::new(ReplicaSettings::default()),
            follows: None,
            link: None,
            inbox: Vec::new(),
            unapplied: Vec::new(),
            loading: None,
            next_token: 0,
            sessions: BTreeMap::new(),
            readers: BTreeMap::new(),
            waiting: BTreeMap::new(),
            sending: BTreeMap::new(),
            cuts: BTreeMap::new(),
            batch: Batch::new(),
            armed: None,
        }
    }

    pub(crate) fn snapshot(&self) -> Snapshot {
        Snapshot {
            replid: self.history.replid,
            offset: self.log.end(),
            digest: self.digest,
            keys: self.keys.clone(),
        }
    }

    /// Applies a command from the replication stream. Commands that do not write leave the digest unchanged.
    pub(crate) fn apply(&mut self, args: &[&[u8]]) {
        match args {
            [b"SET", key, value] => {
                self.keys.insert(key.to_vec(), value.to_vec());
            }
            [b"DEL", keys @ ..] => {
                for &key in keys {
                    self.keys.remove(key);
                }
            }
            _ => return,
        }
        for arg in args {
            self.digest = hash_bytes(self.digest, arg);
        }
    }
}

impl Snapshot {
    /// Encodes the snapshot for a full sync.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut text = format!("{:016x}\n", self.digest);
        for (key, value) in &self.keys {
            let (key, value) = (String::from_utf8_lossy(key), String::from_utf8_lossy(value));
            let _ = writeln!(text, "{key}={value}");
        }
        text.into_bytes()
    }

    /// Decodes a snapshot. Returns `None` if it is incomplete.
    pub(crate) fn parse(replid: RunId, offset: Offset, bytes: &[u8]) -> Option<Snapshot> {
        let text = std::str::from_utf8(bytes).ok()?;
        let mut lines = text.strip_suffix('\n')?.split('\n');
        let digest = u64::from_str_radix(lines.next()?, 16).ok()?;
        let pair = |line: &str| {
            line.split_once('=').map(|(key, value)| (key.as_bytes().to_vec(), value.into()))
        };
        let keys = lines.map(pair).collect::<Option<Keys>>()?;
        Some(Snapshot { replid, offset, digest, keys })
    }
}

impl World {
    /// Creates a server that has loaded the snapshot from its disk.
    pub(crate) fn fresh_server(&mut self, node: usize) -> Server {
        let run_id = RunId::generate(&mut self.random);
        let fresh = RunId::generate(&mut self.random);
        let mut server = Server::dead();
        (server.run_id, server.started) = (run_id, self.time_at(node));
        server.history = History::new(fresh);
        if let Some(saved) = &self.nodes[node].disk.snapshot {
            server.keys = saved.keys.clone();
            server.digest = saved.digest;
            server.log = Log::new(saved.offset);
            server.history = History::new(saved.replid);
            server.history.reload(saved.offset, fresh);
        }
        server.log.retain(self.setup.backlog_bytes);
        let settings = self.primary_settings(node);
        server.primary = Primary::new(settings, server.history);
        server.replica = Replica::new(self.replica_settings(node));
        server
    }

    fn primary_settings(&self, node: usize) -> PrimarySettings {
        PrimarySettings {
            timeout: self.setup.repl_timeout,
            diskless: self.setup.diskless,
            diskless_delay: self.setup.diskless_delay,
            backlog_bytes: self.setup.backlog_bytes,
            identity: Some(self.nodes[node].disk.identity),
            ..PrimarySettings::default()
        }
    }

    fn replica_settings(&self, node: usize) -> ReplicaSettings {
        ReplicaSettings {
            listening_port: SERVER_PORT,
            announce_ip: Some(host_name(node)),
            timeout: self.setup.repl_timeout,
            identity: Some(self.nodes[node].disk.identity),
            ..ReplicaSettings::default()
        }
    }

    /// Changes the node's identity, and saves it before announcing it.
    pub(crate) fn identify(&mut self, node: usize, identity: Identity) {
        self.nodes[node].disk.identity = identity;
        let (primary, replica) = (self.primary_settings(node), self.replica_settings(node));
        self.nodes[node].server.primary.set_settings(primary);
        self.nodes[node].server.replica.set_settings(replica);
    }

    /// Makes the server start listening in the given role.
    pub(crate) fn start_listening(&mut self, node: usize, follows: Option<usize>) {
        self.nodes[node].starting = None;
        self.nodes[node].listening = true;
        self.trace.note(self.now, format_args!("node {node} serves, follows {follows:?}"));
        if let Some(primary) = follows {
            self.follow(node, primary);
        } else {
            self.nodes[node].disk.follows = None;
        }
        self.server_turn(node);
    }

    /// Runs `REPLICAOF host port`.
    pub(crate) fn follow(&mut self, node: usize, primary: usize) {
        let now = self.time_at(node);
        let server = &mut self.nodes[node].server;
        if server.follows == Some(primary) {
            return;
        }
        let applied = server.log.end();
        let holds = applied > Offset(0) || !server.keys.is_empty();
        let resume = holds.then_some(Resume { replid: server.history.resumable(applied), applied });
        server.follows = Some(primary);
        server.log.set_mode(Mode::Proxy);
        server.replica.set_holds_data(!server.keys.is_empty());
        let at = HostPort::new(host_name(primary), SERVER_PORT);
        server.replica.follow(now, at, resume);
        self.server_turn(node);
    }

    /// Runs `REPLICAOF NO ONE`.
    pub(crate) fn promote(&mut self, node: usize) {
        let now = self.time_at(node);
        let server = &mut self.nodes[node].server;
        if server.follows.is_none() {
            return;
        }
        server.replica.unfollow();
        self.server_turn(node);
        let replid = RunId::generate(&mut self.random);
        let server = &mut self.nodes[node].server;
        server.follows = None;
        server.log.set_mode(Mode::Originate);
        if self.mutation != Some(Mutation::ReuseReplid) {
            server.history.shift(server.log.end(), replid);
        }
        server.primary.set_history(server.history);
        server.primary.disconnect_all(now, "promoted");
        let identity = self.nodes[node].disk.identity;
        self.identify(node, Identity { epoch: identity.epoch + 1, ..identity });
        self.server_turn(node);
    }

    /// Runs and logs a write command on a primary.
    pub(crate) fn originate(&mut self, node: usize, args: &[&[u8]]) {
        let server = &mut self.nodes[node].server;
        server.batch.begin();
        server.batch.command(0, args);
        server.batch.finish(Framing::Plain);
        server.log.append(&server.batch);
        server.apply(args);
        self.note_contents(node);
    }

    /// Checks that the node has the same data as other nodes had at this offset of the replication history.
    pub(crate) fn note_contents(&mut self, node: usize) {
        let server = &self.nodes[node].server;
        let (replid, offset) = (server.history.replid, server.log.end());
        if let Err(what) = self.ledger.note_contents(node, replid, offset, server.digest) {
            self.violate(what);
        }
    }

    /// Writes the initial keys of the group.
    pub(crate) fn seed_data(&mut self, node: usize) {
        for number in 0..BASE_KEYS {
            let key = format!("base:{number}");
            self.originate(node, &[b"SET", key.as_bytes(), b"0"]);
        }
        self.server_turn(node);
    }

    /// Saves the data set if the server is listening, and schedules the next save.
    pub(crate) fn save(&mut self, node: usize) {
        let here = &mut self.nodes[node];
        if here.listening {
            here.disk.snapshot = Some(here.server.snapshot());
        }
        let (life, at) = (here.life, self.now + Millis(self.setup.save_period));
        self.queue.plan(at, Event::Save { node, life });
    }

    /// Closes a connection to the server and removes its state.
    pub(crate) fn drop_session(&mut self, node: usize, connection: u64) {
        let server = &mut self.nodes[node].server;
        server.sessions.remove(&connection);
        server.readers.remove(&connection);
        server.waiting.remove(&connection);
        server.sending.remove(&connection);
        self.close(connection, Side::Callee);
    }

    /// Opens the link to the primary.
    pub(crate) fn open_primary_link(&mut self, node: usize, host: &str) {
        let Some(primary) = crate::setup::host_of(host) else { return };
        let connection =
            self.open(Party::Server(node), Party::Server(primary), Purpose::Replication);
        if let Some(old) = self.nodes[node].server.link.replace(connection) {
            self.close(old, Side::Caller);
        }
        self.nodes[node].server.inbox.clear();
    }

    /// Formats the INFO fields that sentinels and starting nodes read.
    pub(crate) fn info(&self, node: usize) -> String {
        let server = &self.nodes[node].server;
        let (run_id, uptime) = (server.run_id, self.time_at(node).since(server.started).0 / 1000);
        let mut text = format!("run_id:{run_id}\r\nuptime_in_seconds:{uptime}\r\nloading:0\r\n");
        if let Some(primary) = server.follows {
            let facts = server.replica.facts(self.time_at(node));
            let up = server.replica.is_link_up();
            let was_up = up || facts.link_down_since_seconds >= 0;
            text += if was_up || server.log.end() > Offset(1) {
                "slave_priority:100\r\n"
            } else {
                "slave_priority:0\r\nslave_priority_once_synced:100\r\n"
            };
            let _ = write!(
                text,
                "role:slave\r\nmaster_host:{}\r\nmaster_port:{SERVER_PORT}\r\n\
                 master_link_status:{}\r\nslave_repl_offset:{}\r\n",
                host_name(primary),
                if up { "up" } else { "down" },
                facts.applied_offset,
            );
            if !up {
                let since = facts.link_down_since_seconds;
                let _ = write!(text, "master_link_down_since_seconds:{since}\r\n");
            }
        } else {
            text += "role:master\r\n";
            for (index, row) in
                server.primary.rows(self.time_at(node)).iter().enumerate().take(NODES)
            {
                let _ = write!(text, "slave{index}:{row}\r\n");
            }
        }
        let (end, keys) = (server.log.end(), server.keys.len());
        let Identity { group, epoch, .. } = self.nodes[node].disk.identity;
        let History { replid, replid2, .. } = server.history;
        let second = server.history.second_repl_offset();
        let _ = write!(
            text,
            "master_replid:{replid}\r\nmaster_replid2:{replid2}\r\nmaster_repl_offset:{end}\r\n\
             second_repl_offset:{second}\r\n\
             redoubt_group_id:{group}\r\nredoubt_epoch:{epoch}\r\n"
        );
        if keys > 0 {
            let _ = write!(text, "db0:keys={keys},expires=0,avg_ttl=0\r\n");
        }
        text
    }

    /// Performs a server's pending actions, feeds its replicas and schedules its timer. Called after every event.
    pub(crate) fn server_turn(&mut self, node: usize) {
        if !self.nodes[node].alive {
            return;
        }
        self.perform_replication(node);
        self.pump_streams(node);
        self.arm(node, Part::Server);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_round_trips_and_truncation_is_rejected() {
        let mut server = Server::dead();
        server.apply(&[b"SET", b"k", b"v"]);
        server.apply(&[b"SET", b"empty", b""]);
        let snapshot = server.snapshot();
        let bytes = snapshot.to_bytes();
        let back = Snapshot::parse(snapshot.replid, snapshot.offset, &bytes).unwrap();
        assert_eq!((back.digest, back.keys), (snapshot.digest, snapshot.keys));
        let part = &bytes[..bytes.len() - 1];
        assert!(Snapshot::parse(snapshot.replid, snapshot.offset, part).is_none());
    }

    #[test]
    fn digest_changes_only_on_writes() {
        let mut server = Server::dead();
        for (args, changes) in [
            (&[&b"SET"[..], b"k", b"v"][..], true),
            (&[b"PING"], false),
            (&[b"SELECT", b"0"], false),
            (&[b"DEL", b"k"], true),
        ] {
            let before = server.digest;
            server.apply(args);
            assert_eq!(server.digest != before, changes, "{args:?}");
        }
        assert!(server.keys.is_empty());
    }
}
