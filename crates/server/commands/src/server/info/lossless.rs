//! INFO lossless: the server's role in its lossless group, and the state of the voters.

use super::Field::{self, Lines};
use engine::Node;
use quorum::{Membership, State, VoterStatus};
use std::fmt::Write;

pub(super) const FIELDS: &[Field] = &[Lines(
    &[
        "lossless_enabled",
        "lossless_state",
        "lossless_id",
        "lossless_group",
        "lossless_term",
        "lossless_primary",
        "lossless_disabling_primary",
        "lossless_has_quorum",
        "lossless_read_only",
        "lossless_short_of_space",
        "lossless_commit_offset",
        "lossless_uncommitted_bytes",
        "lossless_voters",
        "lossless_voters_in_sync",
        "lossless_elections",
        "lossless_dropped_connections",
        "lossless_contested_slots",
        "lossless_voter<n>:id=,address=,state=,lag_bytes=",
    ],
    |info, text| text.push_str(&section(info.node)),
)];

/// Returns the lines of the section, which all describe one published status.
pub(crate) fn section(node: &Node) -> String {
    let lossless = node.role().lossless();
    let is_short_of_space = node.voter_limits().is_short_of_space;
    let status = lossless.status();
    let (id, group) = match status.membership {
        Membership::Off if !node.settings().lossless.get() => {
            return "lossless_enabled:0\r\n".to_owned();
        }
        Membership::Off | Membership::New => (String::new(), String::new()),
        Membership::Member { group, id } => (id.to_string(), group.to_string()),
    };
    // The node of a voter that is loading has not read its membership yet.
    let state = if node.data().is_loading() { "loading" } else { status.state.as_str() };
    let commit = if status.state == State::Primary { node.commit_offset() } else { status.commit };
    let cluster = node.services().cluster().into_iter();
    let contested = cluster.flat_map(|cluster| cluster.contested_slots().ranges());
    let fields = [
        ("enabled", "1".to_owned()),
        ("state", state.to_owned()),
        ("id", id),
        ("group", group),
        ("term", status.term.to_string()),
        ("primary", status.primary.as_ref().map(ToString::to_string).unwrap_or_default()),
        (
            "disabling_primary",
            lossless.disabling_primary().map(|at| at.to_string()).unwrap_or_default(),
        ),
        ("has_quorum", u8::from(status.has_quorum).to_string()),
        ("read_only", u8::from(status.is_group_read_only).to_string()),
        ("short_of_space", u8::from(is_short_of_space).to_string()),
        ("commit_offset", commit.to_string()),
        ("uncommitted_bytes", node.role().log().end().0.saturating_sub(commit.0).to_string()),
        ("voters", status.voters.len().to_string()),
        ("voters_in_sync", status.in_sync.to_string()),
        ("elections", status.elections.to_string()),
        ("dropped_connections", node.role().barrier().dropped().to_string()),
        (
            "contested_slots",
            contested.map(|(first, last)| format!("{first}-{last}")).collect::<Vec<_>>().join(","),
        ),
    ];
    // Writing to a string cannot fail.
    let mut text = String::new();
    for (name, value) in fields {
        let _ = write!(text, "lossless_{name}:{value}\r\n");
    }
    for (index, VoterStatus { voter, state, lag_bytes }) in status.voters.iter().enumerate() {
        let id = voter.id;
        let address = &voter.address;
        let state = state.as_str();
        let _ = write!(
            text,
            "lossless_voter{index}:id={id},address={address},state={state},lag_bytes={lag_bytes}\r\n"
        );
    }
    text
}
