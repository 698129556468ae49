//! What a group's volumes record about its last good revision, so that deleting the resource and applying it again does not
//! bypass the checks of an edit.

use super::risks::{NO_AUTHENTICATION, authenticates, capacity, memory_token, shards};
use crate::consent::{Consent, DATA_LOSS, Refusal};
use crate::group::Group;
use serde::{Deserialize, Serialize};

/// The properties of a revision that its data depends on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Baseline {
    capacity_bytes: u64,
    shards: u64,
    authenticates: bool,
    /// The data is not a copy of an upstream group.
    owns_data: bool,
    /// The file from which a server loads its data, if it saves any.
    data_file: Option<String>,
}

impl Baseline {
    /// Returns the baseline of a group.
    pub fn of(group: &Group) -> Baseline {
        let value = |name: &str| {
            let value = group.effective(name, 0).get(&[name]).pop().map(|(_, value)| value);
            String::from_utf8_lossy(&value.unwrap_or_default()).into_owned()
        };
        let data_file = group.loads_data_of(group).then(|| {
            if group.is_lossless || value("appendonly") == "yes" {
                format!("{}/{}", value("appenddirname"), value("appendfilename"))
            } else {
                value("dbfilename")
            }
        });
        Baseline {
            capacity_bytes: capacity(group),
            shards: shards(group),
            authenticates: authenticates(group),
            owns_data: group.follows.is_none(),
            data_file,
        }
    }

    /// Checks that `group` may start on the volumes with this baseline. The size of their data is not known.
    ///
    /// # Errors
    /// Returns the first difference to which the user has not consented.
    pub fn check(&self, group: &Group, consent: &Consent) -> Result<(), Refusal> {
        let new = Baseline::of(group);
        if self.authenticates && !new.authenticates {
            consent.require(NO_AUTHENTICATION, "the previous group required credentials")?;
        }
        if let Some(file) = self.data_file.as_ref().filter(|_| self.data_file != new.data_file) {
            consent.require(DATA_LOSS, &format!("the servers may not load the data in {file}"))?;
        }
        if self.owns_data && !new.owns_data {
            consent.require(DATA_LOSS, "replicating from another group replaces the data")?;
        }
        let total = |one: &Baseline| one.capacity_bytes.saturating_mul(one.shards);
        // An autoscaled cluster retains its shards.
        let shrinks = group.operations.autoscaling.is_none() && total(&new) < total(self);
        if new.capacity_bytes < self.capacity_bytes || shrinks {
            let token = memory_token(new.capacity_bytes, group);
            consent
                .require(&token, "the servers have less memory than before, and may evict keys")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::own;

    #[test]
    fn a_recreated_group_needs_consent_for_destructive_differences() {
        let group = |rest: &str| own(&format!("{{storage: {{size: 1Gi}}, {rest}}}")).unwrap();
        let baseline = Baseline::of(&group("settings: {maxmemory: 1gb}"));
        let check = |rest: &str| baseline.check(&group(rest), &Consent::default());
        assert_eq!(check("servers: 5"), Ok(()));
        for (rest, token) in [
            ("settings: {maxmemory: 1000}", "`memory=1000`"),
            ("settings: {appenddirname: other}", "`data-loss`"),
            ("replicaOf: {addresses: ['other:6379']}", "`data-loss`"),
            ("password: {enabled: false}", "`no-authentication`"),
        ] {
            assert!(check(rest).unwrap_err().message.contains(token), "{rest}");
        }
        let [six, three] =
            [6, 3].map(|count| group(&format!("shards: {count}, settings: {{maxmemory: 1gb}}")));
        assert!(Baseline::of(&six).check(&three, &Consent::default()).is_err());
    }
}
