//! Servers in memory, for the unit tests and the model check. Each entry of their logs takes one byte.

use crate::change::{Change, ChangeError};
use crate::error::{JoinError, SaveError};
use crate::host::{Facts, Health, Host, Invitation, Membership};
use crate::machine::{Progress, Quorum, Role, Settings};
use crate::marker::{Marker, Position};
use crate::message::{Primary, Request, Response};
use crate::vote::VoteFile;
use crate::watermark::Watermark;
use base::{HostPort, Millis, Offset, RunId};
use std::sync::Arc;

/// The time by which [`Group::run`] advances the clocks in each step.
const STEP: Millis = Millis(5);

/// An entry of a log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Entry {
    /// A write by the primary of this term.
    Write(u64),
    /// A marker.
    Marker(Arc<Marker>),
}

/// The state of a lossless primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Tenure {
    /// The offset of its first marker.
    pub start: Offset,
    /// Its commit offset.
    pub commit: Offset,
    /// The end of its lease.
    pub confirmed: Millis,
}

/// The log, the disk and the clock of a server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct MemoryHost {
    index: usize,
    /// The number of IDs that the server has generated.
    ids: usize,
    /// The time.
    pub now: Millis,
    /// The log.
    pub log: Vec<Entry>,
    /// The last copy of the log that the server has preserved.
    pub preserved: Vec<Entry>,
    /// The vote file.
    pub file: VoteFile,
    /// The server's part in lossless mode.
    pub membership: Membership,
    /// The server is a primary, with or without a group.
    pub is_primary: bool,
    /// The state of a lossless primary.
    pub tenure: Option<Tenure>,
    /// The server that this one replicates from.
    pub source: Option<usize>,
    /// The acknowledgments of the server's replicas, ordered by ID.
    pub acks: Vec<(RunId, Offset)>,
    /// Commands wait for a switchover.
    pub is_paused: bool,
    /// The disk fails.
    pub has_disk_fault: bool,
    /// The duration of a save of the vote file.
    pub save_time: Millis,
    /// The health that the server reports.
    pub health: Health,
    /// The watermark that the server finds when it restarts.
    pub watermark: Watermark,
    /// Other servers cannot replicate from this one.
    pub refuses_replicas: bool,
    /// The network does not reach the server.
    pub is_isolated: bool,
    /// The requests that the server has sent, with their receivers.
    pub outbox: Vec<(usize, Request)>,
    /// The result of the last change, with the text of its error.
    pub change: Option<Result<(), String>>,
}

/// Returns the address of a server. Its port is its index plus 1.
pub fn address(index: usize) -> HostPort {
    HostPort::new("server", u16::try_from(index + 1).unwrap_or(0))
}

fn index_of(address: &HostPort) -> usize {
    usize::from(address.port).saturating_sub(1)
}

impl MemoryHost {
    /// Returns the last marker in the log.
    pub fn marker(&self) -> Option<&Arc<Marker>> {
        self.log.iter().rev().find_map(|entry| match entry {
            Entry::Marker(marker) => Some(marker),
            Entry::Write(_) => None,
        })
    }

    /// Returns the position of the log, whichever group it belongs to.
    pub fn position(&self) -> Position {
        Position { term: self.marker().map_or(0, |marker| marker.term), end: self.end() }
    }

    fn end(&self) -> Offset {
        Offset(self.log.len() as u64)
    }

    /// Appends a write.
    pub fn write(&mut self) {
        self.log.push(Entry::Write(self.position().term));
        self.advance_commit();
    }

    fn advance_commit(&mut self) {
        let (Membership::Member { id, .. }, Some(marker)) = (self.membership, self.marker()) else {
            return;
        };
        let marker = Arc::clone(marker);
        let end = self.end();
        if let Some(tenure) = &mut self.tenure {
            let commit = marker.commit_offset(id, tenure.start, end, &self.acks);
            tenure.commit = tenure.commit.max(commit.unwrap_or_default());
        }
    }
}

impl Host for MemoryHost {
    fn now(&self) -> Millis {
        self.now
    }

    fn unix_time(&self) -> Millis {
        self.now
    }

    fn random(&mut self) -> u64 {
        0
    }

    fn generate_id(&mut self) -> RunId {
        self.ids += 1;
        let digits = format!("{:020}{:020}", self.index, self.ids);
        RunId::parse(digits.as_bytes()).expect("an ID has 40 digits")
    }

    fn facts(&self) -> Facts {
        Facts {
            marker: self.marker().cloned(),
            end: self.end(),
            durable: Some(self.end()).filter(|_| !self.has_disk_fault),
            commit: self.tenure.as_ref().map_or(Offset(0), |tenure| tenure.commit),
            acks: self.acks.clone(),
            is_primary: self.is_primary,
            has_failed: false,
            fault: None,
            replication_group: RunId::zero(),
            epoch: 0,
        }
    }

    fn health(&self) -> Health {
        self.health
    }

    fn watermark(&self) -> Watermark {
        self.watermark
    }

    fn save(&mut self, file: &VoteFile) -> Result<(), SaveError> {
        if self.has_disk_fault {
            return Err(SaveError {
                path: "redoubt.vote".into(),
                reason: "the disk is full".to_owned(),
            });
        }
        self.now = self.now + self.save_time;
        self.file = file.clone();
        Ok(())
    }

    fn prepare(&mut self, _invitation: Option<Invitation>) -> Result<(), JoinError> {
        Ok(())
    }

    fn set_membership(&mut self, membership: Membership) {
        self.membership = membership;
        self.tenure = None;
    }

    fn follow(&mut self, primary: Option<&Primary>) {
        (self.is_primary, self.tenure) = (false, None);
        self.source = primary.map(|primary| index_of(&primary.address));
        self.acks.clear();
    }

    fn truncate(&mut self, _from: Position, end: Offset) {
        self.log.truncate(usize::try_from(end.0).unwrap_or(usize::MAX));
    }

    fn preserve_log(&mut self) {
        self.preserved.clone_from(&self.log);
    }

    fn lead(&mut self, marker: Marker) {
        let at = self.end();
        (self.is_primary, self.source) = (true, None);
        self.tenure.get_or_insert(Tenure { start: at, ..Tenure::default() });
        self.log.push(Entry::Marker(Arc::new(Marker { at, ..marker })));
        self.advance_commit();
    }

    fn confirm(&mut self, until: Millis) {
        if let Some(tenure) = &mut self.tenure {
            tenure.confirmed = until;
        }
    }

    fn pause(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    fn resign(&mut self, _is_switchover: bool) {
        self.follow(None);
    }

    fn send(&mut self, to: &HostPort, request: Request) {
        self.outbox.push((index_of(to), request));
    }

    fn finish_change(&mut self, result: Result<(), ChangeError>) {
        self.change = Some(result.map_err(|error| error.to_string()));
    }

    fn log(&mut self, _text: String) {}
}

/// A server and its state machine.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Server {
    /// The state machine.
    pub machine: Quorum,
    /// Its host.
    pub host: MemoryHost,
}

impl Server {
    /// Restarts the server with its log and its vote file.
    ///
    /// # Panics
    /// Panics if the vote file must change and the disk fails.
    pub fn restart(&mut self) {
        let file = self.host.file.clone();
        let host = &mut self.host;
        host.follow(None);
        (host.is_primary, host.is_paused, host.membership) = (true, false, Membership::Off);
        self.machine =
            Quorum::start(host, self.machine.settings, &file, true).expect("the disk works");
    }

    /// Makes the election timeout of a follower expire, without advancing the clock.
    pub fn time_out(&mut self) {
        self.machine.follower.election_at = Millis(0);
        self.machine.handle_timeout(&mut self.host);
    }

    /// Resets the timers and statistics, so that states which differ only in them are equal. The server then never
    /// starts an election by itself, and never refuses a pre-vote because it has a primary.
    pub fn forget_time(&mut self) {
        let machine = &mut self.machine;
        let now = self.host.now;
        let follower = &mut machine.follower;
        (follower.election_at, follower.promised_until) = (Millis(u64::MAX), Millis(0));
        (follower.heard_at, follower.reported) =
            (Some(now.since(machine.settings.election_timeout)), (Offset(0), 0));
        (follower.resigned, follower.deferred_since, follower.polled_since) = (None, None, None);
        (machine.disk, machine.checked_at, machine.elections) = (Progress::starting(now), now, 0);
        machine.follower.is_primary_read_only = false;
        machine.peer_logs.clear();
        if let Role::Leader(leader) = &mut machine.role {
            leader.stream = Progress::starting(now);
        }
    }

    /// Returns the server's term.
    pub fn term(&self) -> u64 {
        self.machine.term()
    }

    /// Returns whether the server is requesting votes or pre-votes.
    pub fn is_candidate(&self) -> bool {
        matches!(self.machine.role, Role::Candidate(_))
    }

    /// Returns whether the server is changing the voters.
    pub fn is_changing(&self) -> bool {
        self.machine.change.is_some()
    }
}

/// Several servers. A clone shares those that neither copy has changed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Group(pub Vec<Arc<Server>>);

#[allow(clippy::indexing_slicing, reason = "the indexes come from tests")]
impl Group {
    /// Creates `count` empty primaries with `lossless yes`.
    ///
    /// # Panics
    /// Never, because a new server writes no file.
    pub fn new(count: usize, lease: Millis) -> Group {
        let settings = Settings {
            lease,
            election_timeout: Millis(1_000),
            node: RunId::zero(),
            log: crate::LogSettings::default(),
        };
        let server = |index| {
            let mut host = MemoryHost {
                index,
                ids: 0,
                now: Millis(10_000),
                log: Vec::new(),
                preserved: Vec::new(),
                file: VoteFile::Absent,
                membership: Membership::Off,
                is_primary: true,
                tenure: None,
                source: None,
                acks: Vec::new(),
                is_paused: false,
                has_disk_fault: false,
                save_time: Millis(0),
                health: Health::default(),
                watermark: Watermark::default(),
                refuses_replicas: false,
                is_isolated: false,
                outbox: Vec::new(),
                change: None,
            };
            let machine = Quorum::start(&mut host, settings, &VoteFile::Absent, true);
            Arc::new(Server { machine: machine.expect("a new server writes no file"), host })
        };
        Group((0..count).map(server).collect())
    }

    /// Returns a server for a change.
    pub fn server(&mut self, index: usize) -> &mut Server {
        Arc::make_mut(&mut self.0[index])
    }

    /// Creates a group of the first `voters` servers, with the first as its primary.
    ///
    /// # Errors
    /// Returns the text of the error.
    pub fn bootstrap(&mut self, voters: usize) -> Result<(), String> {
        let others = (1..voters).map(address).collect();
        self.change(0, Change::Bootstrap { own: address(0), others })
    }

    /// Runs a change to its end.
    ///
    /// # Errors
    /// Returns the text of the error.
    pub fn change(&mut self, index: usize, change: Change) -> Result<(), String> {
        let Server { machine, host } = self.server(index);
        host.change = None;
        machine.begin_change(host, change).map_err(|error| error.to_string())?;
        loop {
            self.run(STEP);
            if let Some(result) = self.server(index).host.change.take() {
                return result;
            }
        }
    }

    /// Advances time. Requests and logs arrive immediately, unless a server is isolated.
    pub fn run(&mut self, span: Millis) {
        for _ in 0..span.0 / STEP.0 {
            for index in 0..self.0.len() {
                let Server { machine, host } = self.server(index);
                host.now = host.now + STEP;
                if machine.poll_timeout().is_some_and(|at| at <= host.now) {
                    machine.handle_timeout(host);
                }
            }
            for from in 0..self.0.len() {
                for (to, request) in std::mem::take(&mut self.server(from).host.outbox) {
                    if self.is_connected(from, to) {
                        let response = self.request(to, &request);
                        self.respond(from, to, &response);
                    }
                }
            }
            (0..self.0.len()).for_each(|index| while self.replicate(index) {});
        }
    }

    fn is_connected(&self, one: usize, other: usize) -> bool {
        !self.0[one].host.is_isolated && self.0.get(other).is_some_and(|to| !to.host.is_isolated)
    }

    /// Delivers a request to the server `to`.
    pub fn request(&mut self, to: usize, request: &Request) -> Response {
        let Server { machine, host } = self.server(to);
        machine.handle_request(host, request)
    }

    /// Delivers the response of the server `from` to the server `to`.
    pub fn respond(&mut self, to: usize, from: usize, response: &Response) {
        let Server { machine, host } = self.server(to);
        machine.handle_response(host, &address(from), response);
    }

    /// Copies one entry to a replica, or the entire log if the replica's has diverged, and acknowledges it. As in the
    /// server, the source need not be a primary, and a member refuses an older log. Returns whether the log has changed.
    pub fn replicate(&mut self, index: usize) -> bool {
        let source = self.0[index].host.source.filter(|&source| self.is_connected(index, source));
        let Some(source) = source.filter(|&source| !self.0[source].host.refuses_replicas) else {
            return false;
        };
        let theirs = &self.0[source].host;
        let own = &self.0[index].host;
        let Membership::Member { group, id } = own.membership else { return false };
        let position =
            |host: &MemoryHost| Position::of(group, host.marker().map(Arc::as_ref), host.end());
        let len = if theirs.log.starts_with(&own.log) {
            theirs.log.len().min(own.log.len() + 1)
        } else if position(own).term == 0 || position(theirs) >= position(own) {
            theirs.log.len()
        } else {
            return false;
        };
        let log = theirs.log[..len].to_vec();
        let has_changed = theirs.log[..len] != own.log;
        self.server(index).host.log = log;
        let primary = &mut self.server(source).host;
        if primary.is_primary {
            primary.acks.retain(|ack| ack.0 != id);
            primary.acks.push((id, Offset(len as u64)));
            primary.acks.sort_unstable();
            primary.advance_commit();
        }
        has_changed
    }
}
