//! Mutations that deliberately break protocol rules, to verify that the checks detect them.
//!
//! The state machines are unchanged. The driver alters outgoing votes, incoming replies and hellos, replication traffic
//! or disk writes, so that a state machine behaves as if it did not implement the rule.

use crate::setup::{GROUP, host_of};
use base::RunId;
use sentinel::start::Peer;
use sentinel::{HELLO_CHANNEL, Hello, Line, Reply, Sentinel};

/// A deliberately broken rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// A sentinel adopts a configuration regardless of its epoch.
    NoEpochCheck,
    /// A sentinel votes for every candidate.
    VoteTwice,
    /// A vote is sent without being saved. It reaches the disk only with the next configuration.
    VoteNotDurable,
    /// A sentinel acts as if the others agreed and voted for it.
    PromoteWithoutQuorum,
    /// A starting server trusts the first sentinel that it queries.
    TrustFirstSentinel,
    /// A starting server ignores the data that other servers have.
    IgnorePeerData,
    /// A sentinel ignores newer configurations.
    IgnoreNewerConfig,
    /// A replaced primary does not become a replica.
    StayPrimary,
    /// A promoted server keeps the replication ID of the old primary.
    ReuseReplid,
    /// A primary accepts a partial sync for any replication ID.
    PsyncAnyReplid,
    /// A primary accepts a partial sync from an offset that is no longer in its backlog.
    PsyncAnyOffset,
    /// A replica skips some commands, as if it could not apply them.
    SkipCommands,
    /// A server replies before the write has reached its AOF and a replica.
    IgnoreBarrier,
    /// A primary accepts writes after its lease has ended.
    IgnoreLease,
}

impl Mutation {
    /// All mutations.
    pub const ALL: [Mutation; 14] = [
        Mutation::NoEpochCheck,
        Mutation::VoteTwice,
        Mutation::VoteNotDurable,
        Mutation::PromoteWithoutQuorum,
        Mutation::TrustFirstSentinel,
        Mutation::IgnorePeerData,
        Mutation::IgnoreNewerConfig,
        Mutation::StayPrimary,
        Mutation::ReuseReplid,
        Mutation::PsyncAnyReplid,
        Mutation::PsyncAnyOffset,
        Mutation::SkipCommands,
        Mutation::IgnoreBarrier,
        Mutation::IgnoreLease,
    ];

    /// Returns the mutation's name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Mutation::NoEpochCheck => "no-epoch-check",
            Mutation::VoteTwice => "vote-twice",
            Mutation::VoteNotDurable => "vote-not-durable",
            Mutation::PromoteWithoutQuorum => "promote-without-quorum",
            Mutation::TrustFirstSentinel => "trust-first-sentinel",
            Mutation::IgnorePeerData => "ignore-peer-data",
            Mutation::IgnoreNewerConfig => "ignore-newer-config",
            Mutation::StayPrimary => "stay-primary",
            Mutation::ReuseReplid => "reuse-replid",
            Mutation::PsyncAnyReplid => "psync-any-replid",
            Mutation::PsyncAnyOffset => "psync-any-offset",
            Mutation::SkipCommands => "skip-commands",
            Mutation::IgnoreBarrier => "ignore-barrier",
            Mutation::IgnoreLease => "ignore-lease",
        }
    }

    /// Returns texts of which the violation must contain one, so that a mutation is not detected by accident.
    pub fn symptoms(self) -> &'static [&'static str] {
        match self {
            Mutation::NoEpochCheck => &["was not promoted", "two primaries"],
            Mutation::VoteTwice | Mutation::VoteNotDurable => &["voted twice", "two promotions"],
            Mutation::PromoteWithoutQuorum => &["promotes node"],
            Mutation::TrustFirstSentinel => {
                &["although a sentinel reported", "although a server reported"]
            }
            Mutation::IgnorePeerData => &["starts as an empty primary"],
            Mutation::IgnoreNewerConfig => &["not converged", "no primary", "was not promoted"],
            Mutation::StayPrimary => &["not converged", "no primary"],
            Mutation::ReuseReplid | Mutation::PsyncAnyReplid => {
                &["has divergent data", "cannot apply the replication stream"]
            }
            Mutation::SkipCommands => &["has divergent data"],
            Mutation::PsyncAnyOffset => &["cannot start the stream at the agreed offset"],
            Mutation::IgnoreBarrier => &["acknowledged writes from its AOF"],
            Mutation::IgnoreLease => &["ms of isolation"],
        }
    }

    /// Returns the mutation with the given name.
    pub fn parse(name: &str) -> Option<Mutation> {
        Mutation::ALL.into_iter().find(|mutation| mutation.name() == name)
    }
}

/// Returns the state to save if votes are not durable. It retains the epochs of the last configuration.
pub(crate) fn without_vote(disk: &[Line], lines: Vec<Line>) -> Vec<Line> {
    let find = |lines: &[Line], name: &[u8]| {
        lines.iter().find(|line| line.get(1).is_some_and(|word| word == name)).cloned()
    };
    if find(disk, b"config-epoch") != find(&lines, b"config-epoch") {
        return lines;
    }
    let old = |line: Line| match line.get(1).map(Vec::as_slice) {
        Some(name @ (b"current-epoch" | b"leader-epoch")) => find(disk, name).unwrap_or(line),
        _ => line,
    };
    lines.into_iter().map(old).collect()
}

/// Turns one in ten writes in a chunk of the replication stream into a command of the same length that has no effect.
pub(crate) fn without_write(stream: &mut [u8]) {
    let at = stream.windows(3).position(|name| name == b"SET");
    if let Some(at) = at.filter(|_| stream.ends_with(b"7\r\n")) {
        stream[at..at + 3].copy_from_slice(b"DEL");
    }
}

/// Replaces a reply to `is-master-down-by-addr` with one that agrees and votes for the requester.
pub(crate) fn forged_vote(reply: Reply, own: (RunId, Option<u64>)) -> Reply {
    let Reply::Array(items) = &reply else { return reply };
    let [Reply::Integer(_), _, Reply::Integer(_)] = items.as_slice() else { return reply };
    let (leader, epoch) = match own {
        (id, Some(epoch)) => (Reply::bulk(id.as_str()), epoch),
        (_, None) => (Reply::bulk("*"), 0),
    };
    let epoch = i64::try_from(epoch).unwrap_or(i64::MAX);
    Reply::Array(vec![Reply::Integer(1), leader, Reply::Integer(epoch)])
}

/// A function that rewrites an incoming hello, or returns `None` to leave it unchanged.
type HelloRewrite = fn(&[u8], &Sentinel) -> Option<String>;

/// Returns the function with which a mutation rewrites hellos, if any.
pub(crate) fn hello_rewrite(mutation: Option<Mutation>) -> Option<HelloRewrite> {
    match mutation {
        Some(Mutation::NoEpochCheck) => Some(raise_stale_epoch),
        Some(Mutation::IgnoreNewerConfig) => Some(suppress_update),
        _ => None,
    }
}

/// Applies the rewrite to a message from the hello channel.
pub(crate) fn rewrite_message(
    reply: Reply,
    hello_rewrite: HelloRewrite,
    sentinel: &Sentinel,
) -> Reply {
    match reply {
        Reply::Array(mut items) => {
            if let [kind, _, payload] = items.as_mut_slice()
                && kind.as_bytes() == Some(b"message")
                && let Some(text) =
                    payload.as_bytes().and_then(|text| hello_rewrite(text, sentinel))
            {
                *payload = Reply::bulk(text);
            }
            Reply::Array(items)
        }
        other => other,
    }
}

/// Applies the rewrite to a hello that is sent to a sentinel with PUBLISH.
pub(crate) fn rewrite_command(
    mut command: Vec<Vec<u8>>,
    hello_rewrite: HelloRewrite,
    sentinel: &Sentinel,
) -> Vec<Vec<u8>> {
    if let [_, channel, text] = command.as_mut_slice()
        && channel == HELLO_CHANNEL.as_bytes()
        && let Some(rewritten) = hello_rewrite(text, sentinel)
    {
        *text = rewritten.into_bytes();
    }
    command
}

/// Applies a mutation to a reply that a starting server receives.
pub(crate) fn mutate_reply(mutation: Option<Mutation>, peer: &Peer, reply: Reply) -> Reply {
    match (mutation, peer) {
        (Some(Mutation::TrustFirstSentinel), Peer::Sentinel(_)) => Reply::Null,
        (Some(Mutation::IgnorePeerData), Peer::Server(_)) => {
            Reply::bulk("role:slave\r\nslave_repl_offset:0\r\n")
        }
        _ => reply,
    }
}

/// Replaces a newer configuration in a hello with the one that the sentinel already has.
fn suppress_update(text: &[u8], sentinel: &Sentinel) -> Option<String> {
    let (known, epoch) = sentinel.primary_of(GROUP)?;
    let hello = Hello::parse(text, false)?;
    let older = Hello { primary: known, config_epoch: epoch, ..hello.clone() };
    (hello.config_epoch > epoch).then(|| older.to_text())
}

/// Raises the epoch of a stale hello above the sentinel's own.
fn raise_stale_epoch(text: &[u8], sentinel: &Sentinel) -> Option<String> {
    let (known, epoch) = sentinel.primary_of(GROUP)?;
    let mut hello = Hello::parse(text, false)?;
    if host_of(&hello.primary.host) == host_of(&known.host) || hello.config_epoch > epoch {
        return None;
    }
    hello.config_epoch = epoch + 1;
    Some(hello.to_text())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_back() {
        for mutation in Mutation::ALL {
            assert_eq!(Mutation::parse(mutation.name()), Some(mutation));
        }
        assert_eq!(Mutation::parse("vote-thrice"), None);
    }

    #[test]
    fn a_vote_that_is_not_durable_comes_to_disk_with_the_next_configuration() {
        let lines = |config: &str, leader: &str| -> Vec<Line> {
            let text = format!(
                "sentinel config-epoch g {config}\nsentinel leader-epoch g {leader}\n\
                 sentinel current-epoch {leader}"
            );
            let words = |line: &str| line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
            text.lines().map(words).collect()
        };
        let disk = lines("1", "1");
        assert_eq!(without_vote(&disk, lines("1", "2")), disk);
        assert_eq!(without_vote(&disk, lines("2", "2")), lines("2", "2"));
        assert_eq!(without_vote(&[], lines("1", "2")), lines("1", "2"));
    }

    #[test]
    fn forged_votes_replace_only_vote_replies() {
        let own = (RunId::zero(), Some(3));
        let answer = |down, leader: Reply, epoch| {
            Reply::Array(vec![Reply::Integer(down), leader, Reply::Integer(epoch)])
        };
        let forged = forged_vote(answer(0, Reply::bulk("*"), 0), own);
        assert_eq!(forged, answer(1, Reply::bulk(RunId::zero().as_str()), 3));
        assert_eq!(forged_vote(Reply::ok(), own), Reply::ok());
    }
}
