//! Chooses the initial role of a pod without data. A pod whose disk was wiped never becomes the primary.
//!
//! If a running pod reports a primary, this pod replicates from it. Otherwise, a new group starts with the pod that the
//! operator has designated, provided that the lease shows no earlier primary. A group that has lost all its data
//! restarts with its first pod, but only after every pod has reported that it is empty.

use crate::facts::Facts;
use base::HostPort;

/// The state that another pod reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PeerState {
    /// The pod's sentinel reports this primary, elected in this epoch.
    ReportsPrimary(HostPort, u64),
    /// The pod is also waiting to start.
    Waiting {
        /// The pod has no data.
        is_empty: bool,
    },
    /// The pod has data, and waits for the pod that it replicated from.
    AwaitsPrimary,
    /// The pod does not respond.
    Unreachable,
}

/// The group's history according to the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GroupHistory {
    /// The group has had a primary, most recently in this epoch.
    HadPrimary(u64),
    /// The group has never had a primary.
    New,
    /// The API server does not respond, or there is none.
    Unknown,
}

/// The startup action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// Start as the primary, in this epoch.
    StartAsPrimary(u64),
    /// Replicate from this primary.
    Replicate(HostPort),
    /// Request a failover, because the other pods still regard this pod as the primary.
    RequestFailover,
    /// Retry later, for this reason.
    Wait(&'static str),
}

/// A pod whose role is not known yet.
#[derive(Clone, Debug)]
pub(super) struct JoiningPod<'a> {
    /// The name of the pod.
    pub(super) name: &'a str,
    /// The address that the pod announces.
    pub(super) address: HostPort,
    /// The pod has no data. False if data was placed on its volume externally.
    pub(super) is_empty: bool,
    /// The pod is a witness, which never has data.
    pub(super) is_witness: bool,
}

/// Returns the most recently elected primary among those that the other pods report.
pub(super) fn named<'s>(others: &'s [(&str, PeerState)]) -> Option<&'s HostPort> {
    let named = others.iter().filter_map(|(_, reply)| match reply {
        PeerState::ReportsPrimary(primary, epoch) => Some((epoch, primary)),
        _ => None,
    });
    named.max_by_key(|(epoch, _)| **epoch).map(|(_, primary)| primary)
}

/// Chooses the startup action of `own`, given the replies of the other pods by name.
pub(super) fn decide(
    own: &JoiningPod<'_>,
    facts: &Facts,
    history: GroupHistory,
    others: &[(&str, PeerState)],
) -> Decision {
    if let Some(primary) = named(others) {
        let is_own = primary.port == own.address.port
            && primary.host.eq_ignore_ascii_case(&own.address.host);
        return if is_own {
            Decision::RequestFailover
        } else {
            Decision::Replicate(primary.clone())
        };
    }
    if own.is_witness {
        return Decision::Wait("no sentinel reports a primary yet");
    }
    let is_first = facts.first_primary.as_deref() == Some(own.name);
    if is_first && history == GroupHistory::New {
        return Decision::StartAsPrimary(0);
    }
    let reply =
        |name: &str| others.iter().find(|(other, _)| *other == name).map(|(_, reply)| reply);
    let others = || facts.servers.iter().filter(|peer| peer.name != own.name);
    let all_wait = others().all(|peer| {
        matches!(reply(&peer.name), Some(PeerState::Waiting { .. } | PeerState::AwaitsPrimary))
    });
    let all_empty = own.is_empty
        && others().all(|peer| reply(&peer.name) == Some(&PeerState::Waiting { is_empty: true }));
    let epoch = match history {
        GroupHistory::HadPrimary(epoch) => epoch + 1,
        GroupHistory::New | GroupHistory::Unknown => 0,
    };
    let leads = match (&facts.first_primary, history) {
        (Some(_), GroupHistory::New | GroupHistory::Unknown) => is_first && all_wait,
        (Some(_), GroupHistory::HadPrimary(_)) => is_first && all_empty,
        (None, _) => all_empty && facts.servers.first().is_some_and(|peer| peer.name == own.name),
    };
    if leads {
        Decision::StartAsPrimary(epoch)
    } else {
        Decision::Wait("no other pod reports a primary")
    }
}

/// Returns whether a replica with data should wait for the pod `primary` before it starts, given the replies of the other servers.
///
/// When a whole group stops, the primary may acknowledge writes after its replicas have exited. If two replicas came back first,
/// they would elect one of themselves and those writes would be lost. If the group stopped during a switchover, all
/// servers can be replicas, and would wait for each other.
pub(super) fn awaits_primary(primary: &str, others: &[(&str, PeerState)]) -> bool {
    let empty = PeerState::Waiting { is_empty: true };
    let none_was_primary =
        others.iter().all(|(_, state)| *state == PeerState::AwaitsPrimary || *state == empty);
    let has_lost_data = others.contains(&(primary, empty));
    named(others).is_none() && !has_lost_data && !none_was_primary
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::Peer;

    const EMPTY: PeerState = PeerState::Waiting { is_empty: true };
    const FULL: PeerState = PeerState::Waiting { is_empty: false };

    fn names(host: &str, epoch: u64) -> PeerState {
        PeerState::ReportsPrimary(HostPort::new(host, 6379), epoch)
    }

    /// Checks the decision of `a.x` in a group of `a`, `b` and `c`.
    fn check(
        first: Option<&str>,
        history: GroupHistory,
        reply: [PeerState; 2],
        expected: &Decision,
    ) {
        let peer = |name: &str| Peer { name: name.to_owned(), host: format!("{name}.x") };
        let facts = Facts {
            servers: ["a", "b", "c"].map(peer).into(),
            first_primary: first.map(str::to_owned),
            ..Facts::default()
        };
        let address = HostPort::new("A.x", 6379);
        let own = JoiningPod { name: "a", address, is_empty: true, is_witness: false };
        let [b, c] = reply;
        let others = [("b", b), ("c", c)];
        let decision = decide(&own, &facts, history, &others);
        assert_eq!(&decision, expected, "{first:?} {history:?} {others:?}");
        if let Decision::StartAsPrimary(_) = decision {
            let witness = JoiningPod { is_witness: true, ..own };
            assert!(matches!(decide(&witness, &facts, history, &others), Decision::Wait(_)));
        }
    }

    #[test]
    fn after_a_full_stop_replicas_wait_for_the_primary() {
        for (primary, replica, expected) in [
            (PeerState::Unreachable, PeerState::Unreachable, true),
            (PeerState::Unreachable, FULL, true),
            (PeerState::Unreachable, EMPTY, true),
            (FULL, FULL, true),
            (EMPTY, FULL, false),
            // The group stopped during a switchover.
            (PeerState::AwaitsPrimary, PeerState::AwaitsPrimary, false),
            (PeerState::AwaitsPrimary, EMPTY, false),
            (PeerState::AwaitsPrimary, PeerState::Unreachable, true),
            (FULL, PeerState::AwaitsPrimary, true),
            (names("b.x", 1), FULL, false),
            // The group did not stop, or the other replica's wait has timed out.
            (PeerState::Unreachable, names("b.x", 1), false),
        ] {
            let others = [("b", primary), ("c", replica)];
            assert_eq!(awaits_primary("b", &others), expected, "{others:?}");
        }
    }

    #[test]
    fn an_emptied_disk_never_becomes_a_primary() {
        let wait = Decision::Wait("no other pod reports a primary");
        let follow = |host: &str| Decision::Replicate(HostPort::new(host, 6379));
        let nothing = || PeerState::Unreachable;
        for (first, history, reply, expected) in [
            // A new group.
            (Some("a"), GroupHistory::New, [nothing(), nothing()], Decision::StartAsPrimary(0)),
            (Some("b"), GroupHistory::New, [nothing(), nothing()], wait.clone()),
            (Some("b"), GroupHistory::New, [names("b.x", 0), nothing()], follow("b.x")),
            // The lease records an earlier primary that the operator has not observed yet.
            (Some("a"), GroupHistory::HadPrimary(3), [nothing(), nothing()], wait.clone()),
            (Some("a"), GroupHistory::HadPrimary(3), [EMPTY, FULL], wait.clone()),
            (Some("a"), GroupHistory::Unknown, [nothing(), EMPTY], wait.clone()),
            // Another pod reports a primary.
            (Some("a"), GroupHistory::New, [names("c.x", 4), names("b.x", 3)], follow("c.x")),
            (None, GroupHistory::HadPrimary(4), [names("c.x", 4), EMPTY], follow("c.x")),
            // The other pods have not detected yet that this disk is empty.
            (
                None,
                GroupHistory::HadPrimary(4),
                [names("a.x", 4), nothing()],
                Decision::RequestFailover,
            ),
            (Some("a"), GroupHistory::New, [names("a.x", 0), nothing()], Decision::RequestFailover),
            // All data is lost, or the API server is unavailable.
            (None, GroupHistory::HadPrimary(4), [EMPTY, EMPTY], Decision::StartAsPrimary(5)),
            (Some("a"), GroupHistory::HadPrimary(4), [EMPTY, EMPTY], Decision::StartAsPrimary(5)),
            (None, GroupHistory::HadPrimary(4), [EMPTY, FULL], wait.clone()),
            (None, GroupHistory::HadPrimary(4), [EMPTY, nothing()], wait.clone()),
            (Some("a"), GroupHistory::Unknown, [EMPTY, FULL], Decision::StartAsPrimary(0)),
            (None, GroupHistory::Unknown, [EMPTY, EMPTY], Decision::StartAsPrimary(0)),
        ] {
            check(first, history, reply, &expected);
        }
    }
}
