//! What a pod without data starts as. An emptied disk never becomes a primary.
//!
//! Whoever runs knows who the primary is, and is followed. If nobody runs, a new group begins with the pod that the
//! operator has named, as long as the lease says that there was no primary yet. A group that has lost everything
//! begins anew with its first pod; but only once each of its pods has said that it has nothing.

use crate::facts::Facts;
use base::HostPort;

/// What another pod says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Said {
    /// Its sentinel knows a primary, since the election of this epoch.
    Names(HostPort, u64),
    /// It waits as well, and has data or not.
    Waits {
        /// It has none.
        is_empty: bool,
    },
    /// It does not answer.
    Nothing,
}

/// What the lease says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Past {
    /// The group has had a primary, the last one in this epoch.
    Led(u64),
    /// It has had none.
    New,
    /// The API server does not answer, or there is none.
    Unknown,
}

/// What to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// Start as the primary, in this epoch.
    Lead(u64),
    /// Follow this one.
    Follow(HostPort),
    /// Have the others elect another primary: they still take this pod for it.
    Resign,
    /// Ask again later; for this reason.
    Wait(&'static str),
}

/// A pod that does not know what it is to be.
#[derive(Clone, Debug)]
pub(super) struct Newcomer<'a> {
    /// Its name.
    pub(super) name: &'a str,
    /// Where it is known.
    pub(super) address: HostPort,
    /// It has data, which somebody has put there.
    pub(super) is_empty: bool,
    /// It is to have none.
    pub(super) is_witness: bool,
}

/// The primary that most others should know, since it was elected last.
pub(super) fn named<'s>(others: &'s [(&str, Said)]) -> Option<&'s HostPort> {
    let named = others.iter().filter_map(|(_, said)| match said {
        Said::Names(primary, epoch) => Some((epoch, primary)),
        _ => None,
    });
    named.max_by_key(|(epoch, _)| **epoch).map(|(_, primary)| primary)
}

/// Decides for `own`, when the other pods, by their names, say this.
pub(super) fn decide(
    own: &Newcomer<'_>,
    facts: &Facts,
    past: Past,
    others: &[(&str, Said)],
) -> Decision {
    if let Some(primary) = named(others) {
        let is_own = primary.port == own.address.port
            && primary.host.eq_ignore_ascii_case(&own.address.host);
        return if is_own { Decision::Resign } else { Decision::Follow(primary.clone()) };
    }
    if own.is_witness {
        return Decision::Wait("nobody knows a primary yet");
    }
    let is_first = facts.first_primary.as_deref() == Some(own.name);
    if is_first && past == Past::New {
        return Decision::Lead(0);
    }
    let said = |name: &str| others.iter().find(|(other, _)| *other == name).map(|(_, said)| said);
    let others = || facts.servers.iter().filter(|peer| peer.name != own.name);
    let all_wait = others().all(|peer| matches!(said(&peer.name), Some(Said::Waits { .. })));
    let nobody_has_data = own.is_empty
        && others().all(|peer| said(&peer.name) == Some(&Said::Waits { is_empty: true }));
    let epoch = match past {
        Past::Led(epoch) => epoch + 1,
        Past::New | Past::Unknown => 0,
    };
    let leads = match (&facts.first_primary, past) {
        (Some(_), Past::New | Past::Unknown) => is_first && all_wait,
        (Some(_), Past::Led(_)) => is_first && nobody_has_data,
        (None, _) => {
            nobody_has_data && facts.servers.first().is_some_and(|peer| peer.name == own.name)
        }
    };
    if leads {
        Decision::Lead(epoch)
    } else {
        Decision::Wait("no other pod says who the primary is")
    }
}

/// Returns whether a replica with data should wait for the pod `primary` before it starts, given the replies of the other servers.
///
/// When a whole group stops, the primary may acknowledge writes after its replicas have exited. If two replicas came back first,
/// they would elect one of themselves and those writes would be lost.
pub(super) fn awaits_primary(primary: &str, others: &[(&str, Said)]) -> bool {
    let has_lost_data = others.contains(&(primary, Said::Waits { is_empty: true }));
    named(others).is_none() && !has_lost_data
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::Peer;

    const EMPTY: Said = Said::Waits { is_empty: true };
    const FULL: Said = Said::Waits { is_empty: false };

    fn names(host: &str, epoch: u64) -> Said {
        Said::Names(HostPort::new(host, 6379), epoch)
    }

    /// What `a.x` does in a group of `a`, `b` and `c`.
    fn check(first: Option<&str>, past: Past, said: [Said; 2], expected: &Decision) {
        let peer = |name: &str| Peer { name: name.to_owned(), host: format!("{name}.x") };
        let facts = Facts {
            servers: ["a", "b", "c"].map(peer).into(),
            first_primary: first.map(str::to_owned),
            ..Facts::default()
        };
        let address = HostPort::new("A.x", 6379);
        let own = Newcomer { name: "a", address, is_empty: true, is_witness: false };
        let [b, c] = said;
        let others = [("b", b), ("c", c)];
        let decision = decide(&own, &facts, past, &others);
        assert_eq!(&decision, expected, "{first:?} {past:?} {others:?}");
        if let Decision::Lead(_) = decision {
            let witness = Newcomer { is_witness: true, ..own };
            assert!(matches!(decide(&witness, &facts, past, &others), Decision::Wait(_)));
        }
    }

    #[test]
    fn after_a_full_stop_replicas_wait_for_the_primary() {
        for (primary, replica, expected) in [
            (Said::Nothing, Said::Nothing, true),
            (Said::Nothing, FULL, true),
            (Said::Nothing, EMPTY, true),
            (FULL, FULL, true),
            (EMPTY, FULL, false),
            (names("b.x", 1), FULL, false),
            // The group did not stop, or the other replica's wait has timed out.
            (Said::Nothing, names("b.x", 1), false),
        ] {
            let others = [("b", primary), ("c", replica)];
            assert_eq!(awaits_primary("b", &others), expected, "{others:?}");
        }
    }

    #[test]
    fn an_emptied_disk_never_becomes_a_primary() {
        let wait = Decision::Wait("no other pod says who the primary is");
        let follow = |host: &str| Decision::Follow(HostPort::new(host, 6379));
        let nothing = || Said::Nothing;
        for (first, past, said, expected) in [
            // A new group.
            (Some("a"), Past::New, [nothing(), nothing()], Decision::Lead(0)),
            (Some("b"), Past::New, [nothing(), nothing()], wait.clone()),
            (Some("b"), Past::New, [names("b.x", 0), nothing()], follow("b.x")),
            // The operator does not know yet that there was a primary; the lease does.
            (Some("a"), Past::Led(3), [nothing(), nothing()], wait.clone()),
            (Some("a"), Past::Led(3), [EMPTY, FULL], wait.clone()),
            (Some("a"), Past::Unknown, [nothing(), EMPTY], wait.clone()),
            // Somebody knows.
            (Some("a"), Past::New, [names("c.x", 4), names("b.x", 3)], follow("c.x")),
            (None, Past::Led(4), [names("c.x", 4), EMPTY], follow("c.x")),
            // The others have not noticed yet that this disk is empty.
            (None, Past::Led(4), [names("a.x", 4), nothing()], Decision::Resign),
            (Some("a"), Past::New, [names("a.x", 0), nothing()], Decision::Resign),
            // Everything is lost, or there is no API server to ask.
            (None, Past::Led(4), [EMPTY, EMPTY], Decision::Lead(5)),
            (Some("a"), Past::Led(4), [EMPTY, EMPTY], Decision::Lead(5)),
            (None, Past::Led(4), [EMPTY, FULL], wait.clone()),
            (None, Past::Led(4), [EMPTY, nothing()], wait.clone()),
            (Some("a"), Past::Unknown, [EMPTY, FULL], Decision::Lead(0)),
            (None, Past::Unknown, [EMPTY, EMPTY], Decision::Lead(0)),
        ] {
            check(first, past, said, &expected);
        }
    }
}
