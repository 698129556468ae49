//! Checks what the sentinels of a group report.

use super::Topology;
use crate::failure::{Failure, Outcome, ensure};
use crate::wait::retry;
use crate::wire::ValueExt;
use resp::Value;

impl Topology {
    /// Waits until every sentinel has discovered all members. The replicas may still be in their first sync.
    ///
    /// # Errors
    /// Returns an error on timeout.
    pub fn discover(&self) -> Outcome {
        retry("the sentinels to discover the group", || {
            self.sentinels
                .iter()
                .try_for_each(|port| self.check_members(*port, self.shards[0][0]).map(drop))
        })
    }

    /// Checks that a sentinel reports `primary`, and all other members as healthy.
    pub(super) fn check_sentinel(&self, port: u16, primary: u16) -> Outcome {
        let name = self.check_members(port, primary)?;
        for replica in self.query(port, &["SENTINEL", "REPLICAS", &name])?.items() {
            expect(port, replica, "flags", "slave")?;
            expect(port, replica, "master-link-status", "ok")?;
            expect(port, replica, "master-port", &primary.to_string())?;
        }
        for other in self.query(port, &["SENTINEL", "SENTINELS", &name])?.items() {
            // Valkey 9.1 keeps another sentinel's last `master_down` reply until the primary fails again.
            expect(port, other, "flags", "sentinel,master_down")
                .or_else(|_| expect(port, other, "flags", "sentinel"))?;
        }
        Ok(())
    }

    /// Checks the primary and the numbers of members that a sentinel reports. Returns the name of the group.
    fn check_members(&self, port: u16, primary: u16) -> Outcome<String> {
        let groups = self.query(port, &["SENTINEL", "MASTERS"])?;
        let group = groups.items().first().ok_or_else(|| Failure::new("no group is monitored"))?;
        expect(port, group, "port", &primary.to_string())?;
        expect(port, group, "flags", "master")?;
        expect(port, group, "num-slaves", &(self.shards[0].len() - 1).to_string())?;
        expect(port, group, "num-other-sentinels", &(self.sentinels.len() - 1).to_string())?;
        Ok(group.field("name"))
    }
}

fn expect(sentinel: u16, member: &Value, name: &str, expected: &str) -> Outcome {
    let found = member.field(name);
    let port = member.field("port");
    ensure(found == expected, || {
        format!("sentinel {sentinel}: {name} of {port} is {found}, not {expected}")
    })
}
