//! Mutations that deliberately break rules of the cluster protocol, to verify that the checks detect them.
//!
//! The state machine is unchanged. The driver alters its inputs and outputs instead.

/// A deliberately broken rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// State is not on disk yet when the next message is sent.
    SaveLate,
    /// A restarted node has lost its last vote epoch.
    ForgetVotes,
    /// A restarted node loads the previous version of its config file.
    OlderFile,
    /// A candidate counts one vote as a vote from every node.
    OneVoteForAll,
    /// Messages from election winners are dropped.
    DeafToWinners,
    /// A source keeps granted slots if it gets no reply from the target.
    Impatient,
    /// Clients are not blocked while their slots change owner.
    ServeHeld,
    /// A primary serves clients after a pause without renewing its leases.
    ServeAsleep,
    /// An election winner claims its slots with an old epoch.
    OldClaims,
    /// A restarted node has lost its slots.
    ForgetSlots,
}

impl Mutation {
    /// All mutations.
    pub const ALL: [Mutation; 10] = [
        Mutation::SaveLate,
        Mutation::ForgetVotes,
        Mutation::OlderFile,
        Mutation::OneVoteForAll,
        Mutation::DeafToWinners,
        Mutation::ServeAsleep,
        Mutation::OldClaims,
        Mutation::ForgetSlots,
        Mutation::Impatient,
        Mutation::ServeHeld,
    ];

    /// Returns the mutation's name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Mutation::SaveLate => "save-late",
            Mutation::ForgetVotes => "forget-votes",
            Mutation::OlderFile => "older-file",
            Mutation::OneVoteForAll => "one-vote-for-all",
            Mutation::DeafToWinners => "deaf-to-winners",
            Mutation::ServeAsleep => "serve-asleep",
            Mutation::OldClaims => "old-claims",
            Mutation::ForgetSlots => "forget-slots",
            Mutation::Impatient => "impatient",
            Mutation::ServeHeld => "serve-held",
        }
    }

    /// Returns the mutation with the given name.
    pub fn parse(name: &str) -> Option<Mutation> {
        Mutation::ALL.into_iter().find(|mutation| mutation.name() == name)
    }
}

/// Resets the last vote epoch in a config file.
pub(super) fn without_votes(text: &str) -> String {
    let line = |line: &str| match line.split_once(" lastVoteEpoch ") {
        Some((before, _)) => format!("{before} lastVoteEpoch 0\n"),
        None => format!("{line}\n"),
    };
    text.lines().map(line).collect()
}

/// Removes the node's own slots from a config file.
pub(super) fn without_slots(text: &str) -> String {
    let line = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        let kept = if line.contains("myself") { 8 } else { words.len() };
        words[..kept.min(words.len())].join(" ") + "\n"
    };
    text.lines().map(line).collect()
}
