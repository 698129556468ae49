//! One backup on its way, and the log behind it: a replica without data, which keeps what it is sent.
//!
//! The machine is that of any replica ([`psync::Replica`]), so a lost connection is taken up where it was, at whichever
//! server of the group answers. It tells the server that it has what is kept in the store, and no more: WAIT can count on
//! it. Where the history is lost, another backup begins.
//!
//! A group is found through its servers. Those of a cluster's shard come and go, and some of them go to another one: there
//! [`crate::cluster`] says whom to read from ([`Shard`]).

use crate::archive::{self, Backup, CRC, Snapshot};
use crate::log::Log;
use crate::progress::Progress;
use crate::store::{Store, Upload};
use crate::told;
use crate::watermark::Watermark;
use base::lock::{Mutex, Rank};
use base::{HostPort, Millis, Offset, RunId, clock};
use crc::Digest;
use psync::replica::{Action, Replica, ReplicaSettings, Resume};
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;
use wireclient::{Client, ClientError, Group, Way, info};

/// Between two parts of the log: less than a second is lost with a group.
const KEEP_EVERY: Millis = Millis(500);
/// The longest time in which nothing else is looked at.
const TURN: Duration = Duration::from_millis(100);
/// How long a connection may take to come about, and a server to take what we say.
const PATIENCE: Duration = Duration::from_secs(5);
/// Bytes taken from the server at once.
const READ_BYTES: usize = 256 << 10;

/// How long a look at the cluster may take before the log is kept without.
const LOOK_MAX: Millis = Millis(2_000);

/// Where a chain reads.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    /// The group of this server or sentinel.
    Group(HostPort),
    Shard(Arc<Shard>),
}

/// What is known of a cluster's shard.
#[derive(Debug)]
pub(crate) struct Shard {
    place: Mutex<Place>,
    /// When, by the monotonic clock, somebody began to look whose slots are whose, and has noted it since: what had come by
    /// then may be kept.
    looked: AtomicU64,
}

/// Where a shard is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Place {
    /// Its servers, the primary last.
    pub(crate) servers: Vec<HostPort>,
    /// The name of its history.
    pub(crate) history: String,
}

impl Shard {
    pub(crate) fn new(place: Place) -> Shard {
        Shard { place: Mutex::new(Rank::Leaf, place), looked: AtomicU64::new(0) }
    }

    /// It is at `place`, as somebody knows who has begun to look at `time`.
    pub(crate) fn note(&self, place: Place, time: Millis) {
        *self.place.lock() = place;
        self.looked.store(time.0, Ordering::Release);
    }

    /// What had come by then may be kept.
    fn looked(&self, now: Millis) -> Millis {
        let latest = Millis(now.0.saturating_sub(LOOK_MAX.0));
        Millis(self.looked.load(Ordering::Acquire)).clamp(latest, now)
    }

    /// A connection to one of its servers. One that has gone to another shard has another history.
    fn open(&self, way: &Way) -> Result<(HostPort, Client), String> {
        let Place { servers, history } = self.place.lock().clone();
        let mut reason = "nobody has its slots".to_owned();
        for server in servers {
            let asked = way.connect(&server, PATIENCE).and_then(|mut client| {
                let told = client.call(&["INFO", "replication"])?;
                Ok((client, told))
            });
            match asked {
                Ok((client, told)) => {
                    let text = told.as_text().or(told.as_error()).unwrap_or_default();
                    if info::field(&text, "master_replid") == Some(&history) {
                        return Ok((server, client));
                    }
                    reason = format!("{server} is not in step with the shard's primary");
                }
                Err(error) => reason = format!("{server}: {error}"),
            }
        }
        Err(reason)
    }
}

/// A snapshot that is being kept.
struct Incoming {
    name: String,
    snapshot: Snapshot,
    upload: Box<dyn Upload>,
    digest: Digest<'static, u32>,
    progress: Progress,
}

/// What goes into the store.
struct Current {
    /// The backup that the log belongs to.
    name: String,
    log: Log,
}

/// A backup and its log.
pub(crate) struct Chain<'s> {
    store: &'s dyn Store,
    way: Way,
    source: Source,
    /// Servers of the group, as far as they are known.
    servers: Vec<HostPort>,
    machine: Replica,
    client: Option<Client>,
    incoming: Option<Incoming>,
    current: Option<Current>,
    next_part: Millis,
    /// When somebody had last looked at the cluster, for whom a part was kept.
    looked: Millis,
    told: told::Progress,
    /// Who asks the server of the connection how far it has come.
    watermark: Option<Watermark>,
    /// How long, in all, there was no connection.
    lacked: Millis,
    /// Why there is none.
    setback: String,
    /// Why the store did not take the last part.
    trouble: Option<String>,
}

impl<'s> Chain<'s> {
    /// Begins with the group or shard at `source`; goes on behind `last` if that still can.
    pub(crate) fn begin(
        store: &'s dyn Store,
        way: Way,
        source: Source,
        last: Option<&Backup>,
    ) -> Chain<'s> {
        let from = match &source {
            Source::Group(from) => Some(from.clone()),
            Source::Shard(shard) => shard.place.lock().servers.last().cloned(),
        };
        let from = from.unwrap_or(HostPort::new("", 0));
        // A replica that listens nowhere: nobody is to follow it, and no sentinel to promote it.
        let settings = ReplicaSettings { listening_port: 0, ..ReplicaSettings::default() };
        let mut machine = Replica::new(settings);
        let resume = last.map(|backup| Resume { replid: backup.replid, applied: backup.end() });
        machine.follow(clock::monotonic(), from.clone(), resume);
        let name = last.map(|last| last.name.clone()).unwrap_or_default();
        Chain {
            store,
            way,
            source,
            servers: vec![from],
            machine,
            client: None,
            incoming: None,
            current: last
                .map(|last| Current { name: last.name.clone(), log: Log::new(last.end()) }),
            next_part: Millis(0),
            looked: Millis(0),
            told: told::Progress { name, ..told::Progress::default() },
            watermark: None,
            lacked: Millis(0),
            setback: String::new(),
            trouble: None,
        }
    }

    /// The backup that is whole, and how far its log is kept.
    pub(crate) fn kept(&self) -> Option<(&str, Offset)> {
        self.current.as_ref().map(|current| (current.name.as_str(), current.log.kept()))
    }

    /// Whether there was no server to read from for `patience` in all.
    pub(crate) fn lacks_servers(&self, patience: Millis) -> bool {
        self.client.is_none() && self.lacked >= patience
    }

    /// Why the last connection ended, or did not come about.
    pub(crate) fn setback(&self) -> &str {
        &self.setback
    }

    /// The same, for who asks how it is.
    pub(crate) fn progress(&self) -> &told::Progress {
        &self.told
    }

    /// Does what there is to do now; waits a moment if there is nothing.
    ///
    /// # Errors
    /// Those of the store, while a snapshot is kept. What of the log it does not take is tried again.
    pub(crate) fn turn(&mut self) -> io::Result<()> {
        let now = clock::monotonic();
        if self.machine.poll_timeout().is_some_and(|at| at <= now) {
            self.machine.handle_timeout(now);
        }
        self.perform()?;
        // What has come to a shard waits for somebody who looks at the cluster.
        let looked = match &self.source {
            Source::Group(_) => Millis(0),
            Source::Shard(shard) => Millis(shard.looked.load(Ordering::Acquire)),
        };
        let has_much = self.current.as_ref().is_some_and(|current| current.log.has_much());
        let is_released = looked > self.looked || has_much;
        if now >= self.next_part || (is_released && self.trouble.is_none()) {
            (self.next_part, self.looked) = (now + KEEP_EVERY, looked);
            self.keep_log();
            if let Some(watermark) = self.watermark.as_mut().filter(|_| self.machine.is_link_up()) {
                watermark.ask(&self.way);
            }
        }
        self.read();
        if self.client.is_none() {
            self.lacked = self.lacked + clock::monotonic().since(now);
        }
        Ok(())
    }

    /// Keeps what is whole of the log.
    pub(crate) fn keep_log(&mut self) {
        let Some(current) = &mut self.current else { return };
        let now = clock::monotonic();
        let by = match &self.source {
            Source::Group(_) => now,
            Source::Shard(shard) => shard.looked(now),
        };
        let time = Millis(clock::unix().0 - now.since(by).0);
        let Some((part, bytes)) = current.log.part(by, time) else {
            // Nothing has changed, as far as one can hear.
            if self.machine.is_link_up() && self.trouble.is_none() {
                let reach = current.log.reach();
                self.note_kept(time, reach);
            }
            return;
        };
        match self.store.put(&format!("{}/{part}", current.name), bytes) {
            Ok(()) => {
                current.log.note(&part);
                self.note_kept(time, part.to);
                self.machine.applied(part.to);
                self.trouble = None;
            }
            Err(error) => {
                let text = base::reason(&error);
                if self.trouble.as_ref() != Some(&text) {
                    crate::complain(&format!(
                        "the log cannot be kept, and will be tried again: {text}"
                    ));
                    self.trouble = Some(text);
                }
            }
        }
    }

    /// What had come by the Unix time `time` is kept, up to `reach`.
    fn note_kept(&mut self, time: Millis, reach: Offset) {
        self.told.reach = reach;
        if let Some(asked) = self.watermark.as_mut().and_then(|watermark| watermark.pass(reach)) {
            self.told.until = asked.min(time);
        }
    }

    fn perform(&mut self) -> io::Result<()> {
        while let Some(action) = self.machine.poll_action() {
            let now = clock::monotonic();
            match action {
                Action::Log(psync::Level::Warning, text) => crate::complain(&text),
                Action::Connect(_) => self.connect(now),
                Action::Send(bytes) => {
                    let sent = self.client.as_mut().map(|client| client.send_raw(&bytes));
                    if let Some(Err(error)) = sent {
                        self.lose(&error);
                    }
                }
                Action::StartSnapshot { replid, offset, length } => {
                    self.start_snapshot(replid, offset, length)?;
                }
                Action::SnapshotBytes(bytes) => {
                    if let Some(incoming) = &mut self.incoming {
                        incoming.upload.write_all(&bytes)?;
                        incoming.digest.update(&bytes);
                        incoming.snapshot.bytes += bytes.len() as u64;
                        incoming.progress.tell(incoming.snapshot.bytes);
                    }
                }
                Action::EndSnapshot => {
                    self.end_snapshot()?;
                    self.machine.handle_loaded(now, Ok(()));
                }
                Action::AbortSnapshot => self.incoming = None,
                Action::Continue { replid } => self.rename_history(replid)?,
                Action::Stream(bytes) => {
                    if let Some(current) = &mut self.current {
                        current.log.push(&bytes, clock::monotonic());
                    }
                }
                Action::Disconnect { reason } => {
                    self.setback = reason;
                    self.disconnect();
                }
                // The machine's settings ask for no second connection.
                Action::ConnectForSnapshot(_)
                | Action::SendForSnapshot(_)
                | Action::DisconnectForSnapshot
                | Action::Log(..)
                | Action::Persist { .. }
                | Action::HandOver(_) => {}
            }
        }
        Ok(())
    }

    /// Follows a replica if there is one: it has time, and no sentinel looks for replicas of its.
    fn connect(&mut self, now: Millis) {
        self.disconnect();
        match self.find() {
            Ok((server, client)) => {
                (self.client, self.watermark) = (Some(client), Some(Watermark::new(server)));
                self.machine.handle_connected(now);
            }
            Err(reason) => self.machine.handle_closed(now, &reason),
        }
    }

    /// A connection to the first of the group's servers that answers; else why the last does not.
    fn find(&mut self) -> Result<(HostPort, Client), String> {
        if let Source::Shard(shard) = &self.source {
            return shard.open(&self.way);
        }
        let mut reason = String::new();
        for server in self.servers.clone() {
            match Group::find(&self.way, &server, None) {
                Ok(group) => {
                    self.servers = group.replicas;
                    self.servers.push(group.primary);
                    return self.open();
                }
                Err(error) => reason = error,
            }
        }
        Err(reason)
    }

    fn open(&self) -> Result<(HostPort, Client), String> {
        let mut reason = String::new();
        for server in &self.servers {
            match self.way.connect(server, PATIENCE) {
                Ok(client) => return Ok((server.clone(), client)),
                Err(error) => reason = format!("{server}: {error}"),
            }
        }
        Err(reason)
    }

    fn disconnect(&mut self) {
        (self.client, self.watermark) = (None, None);
        if let Some(current) = &mut self.current {
            current.log.forget();
        }
    }

    fn lose(&mut self, error: &ClientError) {
        self.client = None;
        self.machine.handle_closed(clock::monotonic(), &error.to_string());
    }

    fn start_snapshot(
        &mut self,
        replid: RunId,
        offset: Offset,
        length: Option<u64>,
    ) -> io::Result<()> {
        // The log of the one before ends here.
        self.keep_log();
        self.current = None;
        let time = clock::unix();
        let name = archive::name(time);
        let upload = self.store.create(&format!("{name}/snapshot.rdb"))?;
        let snapshot = Snapshot { replid, offset, time, bytes: 0, sum: 0 };
        self.incoming = Some(Incoming {
            name,
            snapshot,
            upload,
            digest: CRC.digest(),
            progress: Progress::new(length),
        });
        Ok(())
    }

    fn end_snapshot(&mut self) -> io::Result<()> {
        let Some(Incoming { name, mut snapshot, upload, digest, .. }) = self.incoming.take() else {
            return Ok(());
        };
        upload.finish()?;
        snapshot.sum = digest.finalize();
        self.store.put(&format!("{name}/backup"), snapshot.to_string().as_bytes())?;
        self.told.name.clone_from(&name);
        self.current = Some(Current { name, log: Log::new(snapshot.offset) });
        Ok(())
    }

    /// The group goes on with its history under another name, since another server was promoted.
    fn rename_history(&mut self, replid: RunId) -> io::Result<()> {
        let Some(current) = &self.current else { return Ok(()) };
        let offset = current.log.kept().0;
        self.store.put(&format!("{}/history-{offset:020}-{replid}", current.name), b"")
    }

    fn read(&mut self) {
        // A request that is larger than that has to come whole.
        let has_room = self.trouble.is_none()
            || self.current.as_ref().is_none_or(|current| current.log.has_room());
        let wants = self.machine.wants_bytes() && has_room;
        let Some(client) = self.client.as_mut().filter(|_| wants) else {
            thread::sleep(TURN);
            return;
        };
        let read =
            client.set_read_timeout(Some(TURN)).and_then(|()| client.receive_raw(READ_BYTES));
        match read {
            Ok(bytes) => {
                self.told.heard = clock::monotonic();
                self.machine.handle_bytes(self.told.heard, &bytes);
            }
            Err(ClientError::TimedOut) => {}
            Err(error) => self.lose(&error),
        }
    }
}
