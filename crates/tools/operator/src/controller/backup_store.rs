//! Consent to write to a backup store that has the backups of another dataset.
//!
//! Only the backup pod can access the store, so it compares the owners and reports a conflict. The token names the
//! previous owner: an annotation that stays in the manifest does not cover the next loss of the volumes.

use crate::consent::{Consent, Refusal};
use crate::facts::BackupReport;
use crate::group::Group;
use crate::plan::PlannerState;

/// The start of the token, which ends with the ID of a dataset.
const TOKEN: &str = "backup-store=";
/// The owner that `redoubt backup` reports for the backups of earlier releases.
const UNKNOWN: &str = "unknown";

/// Returns the datasets whose backups the group may supersede.
pub(super) fn superseded(group: &Group, memory: &PlannerState, consent: &Consent) -> Vec<String> {
    let store = group.backups.as_ref().map(|backups| backups.store.location());
    let is_inherited = store.is_some() && store == memory.volumes.inherited_store;
    consent.values(TOKEN).chain(is_inherited.then_some(UNKNOWN)).map(str::to_owned).collect()
}

/// Returns the refusal that a backup pod reports, unless that pod is outdated.
pub(super) fn refusal(group: &Group, report: &BackupReport) -> Option<Refusal> {
    let owner = report.other_owner.as_ref()?;
    let topology = &group.topology;
    if *owner == topology.dataset || topology.superseded.contains(owner) {
        return None;
    }
    let consequence = format!(
        "no backups are made, because {} has the backups of another group, which new ones would supersede. Restore them \
         or use another location",
        group.backups.as_ref()?.store.location()
    );
    Consent::default().require(&format!("{TOKEN}{owner}"), &consequence).err()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{object, own};

    #[test]
    fn consent_covers_only_the_named_owner() {
        for (allowed, inherited, owner, is_refused) in [
            ("", "", "a", true),
            ("backup-store=a", "", "a", false),
            ("backup-store=a", "", "b", true),
            ("", "s3://b/shop", UNKNOWN, false),
            ("", "s3://b/shop", "a", true),
            ("", "s3://b/other", UNKNOWN, true),
        ] {
            let mut group = own("{backup: {store: 's3://b/shop'}}").unwrap();
            let mut memory = PlannerState::default();
            memory.volumes.inherited_store = Some(inherited.to_owned());
            let object =
                object(&format!("metadata: {{annotations: {{redoubt.io/allow: '{allowed}'}}}}"));
            group.topology.superseded = superseded(&group, &memory, &Consent::of(&object));
            let report =
                BackupReport { other_owner: Some(owner.to_owned()), ..BackupReport::default() };
            assert_eq!(
                refusal(&group, &report).is_some(),
                is_refused,
                "{allowed} {inherited} {owner}"
            );
        }
    }
}
