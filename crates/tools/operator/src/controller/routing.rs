//! Admits pods to the Services where their agents do not: those of earlier releases do not set [`IN_SERVICE_LABEL`].

use super::observe::Pods;
use super::{Failure, Operator};
use crate::facts::{IN_SERVICE_LABEL, Role};
use crate::group::Group;
use crate::plan::Pod;

impl Operator {
    /// Labels the pods that have no such label, and those that have recovered. Must precede the update of the Services.
    pub(super) async fn admit_pods(&self, group: &Group, pods: &Pods) -> Result<(), Failure> {
        let recovered = pods.observed.iter().filter(|(_, pod)| has_recovered(pod));
        for pod in pods.unlabelled.iter().chain(recovered.map(|(name, _)| name)) {
            self.writer.label_pod(&group.owner.namespace, pod, IN_SERVICE_LABEL, "true").await?;
        }
        Ok(())
    }
}

/// Returns whether a pod that is out of service has its labelled role, and all data.
fn has_recovered(pod: &Pod) -> bool {
    let role = if pod.is_missing_primary_label { Role::Replica } else { Role::Primary };
    pod.is_out_of_service
        && pod.report.as_ref().is_some_and(|report| report.role == role && report.is_in_sync)
}
