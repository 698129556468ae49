//! Asserts the invariants of a replica's offsets.
//!
//! While the link is up, `acknowledged <= applied <= received`. The primary cannot violate this with any input, so a failed
//! assertion is a bug in this crate.

use super::{Replica, State};

impl Replica {
    /// Asserts the invariants that hold between two inputs. O(1).
    pub(super) fn assert_invariants(&self) {
        let applied = self.resume.map(|resume| resume.applied);
        let received = self.received;
        base::invariant!(applied <= Some(received), "applied {applied:?}, but received {received}");
        if let State::Online { last_ack, .. } = &self.state {
            let acked = last_ack.offset;
            base::invariant!(
                Some(acked) <= applied,
                "acknowledged {acked}, but applied {applied:?}"
            );
            base::invariant!(
                self.settings.voter.is_some() || self.pending_fack <= applied,
                "a FACK is due for unapplied bytes"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::replica::{Replica, ReplicaSettings, Resume};
    use base::{HostPort, Millis, Offset, RunId};

    /// Sets the applied offset of a replica that has resumed at offset 10, as a bug would.
    fn corrupt(applied: u64) {
        let resume = |applied| Some(Resume { replid: RunId::zero(), applied: Offset(applied) });
        let mut replica = Replica::new(ReplicaSettings::default());
        replica.follow(Millis(0), HostPort::new("127.0.0.1", 1), resume(10));
        replica.enter_online(Millis(0), None);
        replica.resume = resume(applied);
        replica.poll_action();
    }

    #[test]
    fn a_voter_can_leave_its_group_while_its_link_is_up() {
        let voter = Some(RunId::zero());
        let applied = Offset(10);
        let mut replica = Replica::new(ReplicaSettings { voter, ..ReplicaSettings::default() });
        replica.follow(
            Millis(0),
            HostPort::new("127.0.0.1", 1),
            Some(Resume { replid: RunId::zero(), applied }),
        );
        replica.enter_online(Millis(0), None);
        replica.handle_durable(Millis(0), Some(applied));
        assert!(replica.pending_fack > Some(applied));
        replica.set_settings(ReplicaSettings::default());
        replica.poll_action();
    }

    #[test]
    #[should_panic(expected = "but received 10")]
    fn applying_unreceived_bytes_is_detected() {
        corrupt(11);
    }

    #[test]
    #[should_panic(expected = "acknowledged 10")]
    fn acknowledging_unapplied_bytes_is_detected() {
        corrupt(9);
    }
}
