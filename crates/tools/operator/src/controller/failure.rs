//! Errors that end a reconciliation round early. Most are transient, and the next round plans again.

use crate::deadline;
use thiserror::Error;

/// The cause of a failed reconciliation round.
#[derive(Debug, Error)]
pub enum Failure {
    /// Another operator is the leader, or the lease could not be renewed in time.
    #[error("this operator is not the leader")]
    NotLeader,
    /// The user must fix the manifest or an object that it references.
    #[error("{0}")]
    Manifest(String),
    /// The API server rejected a request or is unreachable.
    #[error("{}", describe(.0))]
    Kubernetes(Box<kube::Error>),
    /// A server of the group rejected a command or did not respond.
    #[error("{0}")]
    Server(String),
    /// An object that the group needs belongs to something else.
    #[error("{0}")]
    NameConflict(String),
    /// A failure that is already in the status.
    #[error("{0}")]
    Reported(String),
}

fn describe(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => {
            format!("the API server rejected a request: {}", status.message)
        }
        other => format!("cannot reach the API server: {}", deadline::with_cause(other)),
    }
}

impl From<kube::Error> for Failure {
    fn from(error: kube::Error) -> Failure {
        Failure::Kubernetes(Box::new(error))
    }
}

impl Failure {
    /// Returns the reason for conditions and events, if the user has to act on this failure.
    pub fn reason(&self) -> Option<&'static str> {
        match self {
            Failure::Manifest(_) => Some("NotServed"),
            Failure::NameConflict(_) => Some("NameConflict"),
            Failure::Kubernetes(error) => {
                // Validation, admission, quota and authorization; 500 is also a webhook that cannot be reached.
                let is_rejected = |code| [400, 403, 422, 500].contains(code);
                matches!(&**error, kube::Error::Api(status) if is_rejected(&status.code))
                    .then_some("RequestRejected")
            }
            _ => None,
        }
    }

    /// Marks a failure whose reason is already in the status.
    pub fn reported(self) -> Failure {
        if self.reason().is_some() { Failure::Reported(self.to_string()) } else { self }
    }

    /// Returns whether the object was modified concurrently, in which case the round only needs to be retried.
    pub fn is_conflict(&self) -> bool {
        let Failure::Kubernetes(error) = self else { return false };
        matches!(&**error, kube::Error::Api(status) if status.is_conflict() || status.is_already_exists())
    }

    /// Returns whether a disruption budget currently blocks an eviction.
    pub fn is_over_budget(&self) -> bool {
        let Failure::Kubernetes(error) = self else { return false };
        matches!(&**error, kube::Error::Api(status) if status.code == 429)
    }
}
