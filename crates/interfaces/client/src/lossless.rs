//! Parses `INFO lossless`, and derives the health of a lossless group from it.
//!
//! ```text
//! lossless_enabled:1
//! lossless_state:primary
//! lossless_voter0:id=ID,address=HOST:PORT,state=in-sync,lag_bytes=0
//! ```
//!
//! Only the primary reports the states of the other voters. A state from a later version is read as `Unknown`, which
//! never counts as healthy.

use crate::info::field;
use crate::{ConnectionConfig, QueryError};
use base::HostPort;

/// The supported numbers of voters in a group or shard.
pub const SIZES: [usize; 2] = [3, 5];

/// The state of a server in lossless mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// The server is loading its data, and may or may not be a voter.
    Loading,
    /// The server belongs to no lossless group yet, and rejects data commands.
    New,
    /// The server is being added, or has been removed.
    Learner,
    /// A voter whose log was damaged, and that abstains from elections until it has caught up.
    Recovering,
    /// A voter that is not the primary.
    Replica,
    /// A voter that has started an election.
    Candidate,
    /// The elected primary.
    Primary,
    /// Any other state.
    #[default]
    Unknown,
}

/// The state of a voter according to the queried server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterState {
    /// The elected primary.
    Primary,
    /// The voter acknowledges writes.
    InSync,
    /// The voter is catching up.
    Syncing,
    /// The voter does not respond to the primary.
    Unreachable,
    /// The server at the voter's address has lost its data.
    Replaced,
    /// The queried server is not the primary.
    Unknown,
}

const STATES: [(State, &str); 7] = [
    (State::Loading, "loading"),
    (State::New, "new"),
    (State::Learner, "learner"),
    (State::Recovering, "recovering"),
    (State::Replica, "replica"),
    (State::Candidate, "candidate"),
    (State::Primary, "primary"),
];

const VOTER_STATES: [(VoterState, &str); 5] = [
    (VoterState::Primary, "primary"),
    (VoterState::InSync, "in-sync"),
    (VoterState::Syncing, "syncing"),
    (VoterState::Unreachable, "unreachable"),
    (VoterState::Replaced, "replaced"),
];

impl State {
    /// Returns the name that INFO uses.
    pub fn name(self) -> &'static str {
        STATES.iter().find(|row| row.0 == self).map_or("unknown", |row| row.1)
    }
}

impl VoterState {
    /// Returns the name that INFO uses.
    pub fn name(self) -> &'static str {
        VOTER_STATES.iter().find(|row| row.0 == self).map_or("unknown", |row| row.1)
    }
}

/// A voter of a lossless group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    /// The ID, which changes when the server loses its data.
    pub id: String,
    /// The address at which the other voters connect to it.
    pub address: HostPort,
    /// The state according to the queried server.
    pub state: VoterState,
    /// How far the voter is behind the primary.
    pub lag_bytes: u64,
}

impl Voter {
    /// Returns whether the voter is the primary or acknowledges its writes.
    pub fn is_in_sync(&self) -> bool {
        matches!(self.state, VoterState::Primary | VoterState::InSync)
    }

    /// Describes the voter's state, as in `voter 10.0.0.2:6379 is unreachable`.
    pub fn describe(&self) -> String {
        let state = match self.state {
            VoterState::Primary => "is the primary",
            VoterState::InSync => "is in sync",
            VoterState::Syncing => "is not in sync",
            VoterState::Unreachable => "is unreachable",
            VoterState::Replaced => "has lost its data",
            VoterState::Unknown => "is in an unknown state",
        };
        format!("voter {} {state}", self.address)
    }
}

/// The lossless section of one server's INFO.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The state of the server.
    pub state: State,
    /// The server's ID; empty if it is new.
    pub id: String,
    /// The ID of its group; empty if it is new.
    pub group: String,
    /// The current term.
    pub term: u64,
    /// The address of the primary, if it is known.
    pub primary: Option<HostPort>,
    /// The primary whose `LOSSLESS DISABLE` is incomplete. No election succeeds without it.
    pub disabling_primary: Option<HostPort>,
    /// A primary can commit writes; a replica has a live primary.
    pub has_quorum: bool,
    /// The server needs its free disk space for AOF rewrites, or is the primary of a majority that does.
    pub is_short_of_space: bool,
    /// The replication offset up to which a majority has the log on disk.
    pub commit_offset: u64,
    /// The size of the log after that offset.
    pub uncommitted_bytes: u64,
    /// The voters, including the server itself if it is one.
    pub voters: Vec<Voter>,
    /// The number of voters that are in sync, including the primary.
    pub voters_in_sync: u64,
    /// The number of elections that the server has started.
    pub elections: u64,
    /// The number of connections that were closed because the outcome of a command was unknown.
    pub dropped_connections: u64,
}

impl Status {
    /// Parses a reply to INFO or LOSSLESS STATUS. Returns `None` if the server is not in lossless mode.
    pub fn parse(info: &str) -> Option<Status> {
        if field(info, "lossless_enabled") != Some("1") {
            return None;
        }
        let text = |name| field(info, name).unwrap_or_default();
        let number = |name| text(name).parse().unwrap_or(0);
        let state = STATES.iter().find(|row| row.1 == text("lossless_state"));
        Some(Status {
            state: state.map_or(State::Unknown, |row| row.0),
            id: text("lossless_id").to_owned(),
            group: text("lossless_group").to_owned(),
            term: number("lossless_term"),
            primary: address(text("lossless_primary")),
            disabling_primary: address(text("lossless_disabling_primary")),
            has_quorum: number("lossless_has_quorum") == 1,
            is_short_of_space: number("lossless_short_of_space") == 1,
            commit_offset: number("lossless_commit_offset"),
            uncommitted_bytes: number("lossless_uncommitted_bytes"),
            voters: info.lines().filter_map(voter).collect(),
            voters_in_sync: number("lossless_voters_in_sync"),
            elections: number("lossless_elections"),
            dropped_connections: number("lossless_dropped_connections"),
        })
    }

    /// Queries the server at `at`. Returns `None` if it is not in lossless mode.
    ///
    /// # Errors
    /// Returns an error if the server cannot be queried.
    pub fn query(config: &ConnectionConfig, at: &HostPort) -> Result<Option<Status>, QueryError> {
        let reply = config.query(at, &["INFO", "lossless"])?;
        Ok(Status::parse(&reply.as_text().unwrap_or_default()))
    }

    /// Returns whether the server is a voter, according to its own log.
    pub fn is_voter(&self) -> bool {
        matches!(self.state, State::Recovering | State::Replica | State::Candidate | State::Primary)
    }

    /// Returns whether the server is the primary and can commit writes.
    pub fn is_serving_primary(&self) -> bool {
        self.state == State::Primary && self.has_quorum
    }

    /// Returns whether the server that reports `other` is among this server's voters. `None` stands for a server that
    /// is not in lossless mode.
    pub fn has_voter(&self, other: Option<&Status>) -> bool {
        other.is_some_and(|other| {
            other.group == self.group && self.voters.iter().any(|voter| voter.id == other.id)
        })
    }

    /// Returns the reason why the server cannot take part in serving clients, if any.
    pub fn outage(&self) -> Option<&'static str> {
        match self.state {
            State::Loading => Some("the server is loading its data"),
            State::New => Some("the server has not joined a lossless group yet"),
            State::Recovering => Some("the voter is recovering from a damaged append-only file"),
            State::Learner | State::Unknown => Some("the server is not a voter"),
            _ if !self.has_quorum => Some("the server has no quorum"),
            _ => None,
        }
    }

    /// Returns the reason why it is unsafe to stop a voter now, as far as this server can report it.
    pub fn problem(&self) -> Option<String> {
        let lagging = self.voters.iter().find(|voter| !voter.is_in_sync());
        let lagging = lagging.filter(|_| self.state == State::Primary).map(Voter::describe);
        self.outage().map(str::to_owned).or(lagging)
    }

    /// Formats the term and the voters for a status line.
    pub fn summary(&self) -> String {
        let term = self.term;
        let count = self.voters.len();
        match self.outage() {
            None => format!("term {term}, {} of {count} voters in sync", self.voters_in_sync),
            Some(_) if self.is_voter() => format!("term {term}, {count} voters, no quorum"),
            Some(outage) => outage.to_owned(),
        }
    }
}

fn voter(line: &str) -> Option<Voter> {
    let (number, row) = line.strip_prefix("lossless_voter")?.split_once(':')?;
    number.parse::<u32>().ok()?;
    let part = |name| crate::info::column(row, name);
    let state = VOTER_STATES.iter().find(|row| Some(row.1) == part("state"));
    Some(Voter {
        id: part("id")?.to_owned(),
        address: address(part("address")?)?,
        state: state.map_or(VoterState::Unknown, |row| row.0),
        lag_bytes: part("lag_bytes").and_then(|lag| lag.parse().ok()).unwrap_or(0),
    })
}

fn address(text: &str) -> Option<HostPort> {
    let (host, port) = text.rsplit_once(':')?;
    Some(HostPort::new(host.trim_matches(['[', ']']), port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRIMARY: &str = "# Lossless\r\nlossless_enabled:1\r\nlossless_state:primary\r\nlossless_id:a\r\n\
        lossless_group:g\r\nlossless_term:7\r\nlossless_primary:[::1]:6379\r\nlossless_has_quorum:1\r\n\
        lossless_voters:3\r\nlossless_voters_in_sync:2\r\nlossless_elections:4\r\n\
        lossless_voter0:id=a,address=[::1]:6379,state=primary,lag_bytes=0\r\n\
        lossless_voter1:id=b,address=db-1.db:6380,state=in-sync,lag_bytes=0\r\n\
        lossless_voter2:id=c,address=10.0.0.3:6381,state=syncing,lag_bytes=99\r\n";

    #[test]
    fn a_server_without_the_mode_has_no_status() {
        assert_eq!(Status::parse("lossless_enabled:0\r\n"), None);
        assert_eq!(Status::parse("role:master\r\n"), None);
    }

    #[test]
    fn fields_and_voters_are_parsed() {
        let status = Status::parse(PRIMARY).unwrap();
        assert!(status.is_serving_primary());
        assert_eq!((status.term, status.elections), (7, 4));
        assert_eq!(status.primary, Some(HostPort::new("::1", 6379)));
        let hosts: Vec<&str> = status.voters.iter().map(|voter| &*voter.address.host).collect();
        assert_eq!(hosts, ["::1", "db-1.db", "10.0.0.3"]);
        assert_eq!(status.voters[2].lag_bytes, 99);
        assert_eq!(status.summary(), "term 7, 2 of 3 voters in sync");
    }

    #[test]
    fn only_a_complete_group_has_no_problem() {
        for (from, to, expected) in [
            ("=syncing", "=in-sync", None),
            ("=syncing", "=replaced", Some("voter 10.0.0.3:6381 has lost its data")),
            ("=syncing", "=future", Some("voter 10.0.0.3:6381 is in an unknown state")),
            ("state:primary", "state:replica", None),
            ("state:primary", "state:learner", Some("the server is not a voter")),
            ("quorum:1", "quorum:0", Some("the server has no quorum")),
        ] {
            let status = Status::parse(&PRIMARY.replace(from, to)).unwrap();
            assert_eq!(status.problem().as_deref(), expected, "{to}");
        }
    }
}
