//! Why a round for a group ended early. Most of it passes: the next round plans anew.

use thiserror::Error;

/// What went wrong.
#[derive(Debug, Error)]
pub enum Failure {
    /// Somebody else leads, or nobody could be asked for too long.
    #[error("this operator does not lead")]
    NotLeading,
    /// The user has to change the manifest, or what it names.
    #[error("{0}")]
    Manifest(String),
    /// The API server refuses, or cannot be reached.
    #[error("{}", describe(.0))]
    Kubernetes(Box<kube::Error>),
    /// A server of the group refuses, or does not answer.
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
        other => format!("cannot reach the API server: {other}"),
    }
}

impl From<kube::Error> for Failure {
    fn from(error: kube::Error) -> Failure {
        Failure::Kubernetes(Box::new(error))
    }
}

impl Failure {
    /// The reason for conditions and events, if the user has to act on this failure.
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

    /// Somebody was faster: what is there now has to be looked at again, and no more.
    pub fn is_conflict(&self) -> bool {
        let Failure::Kubernetes(error) = self else { return false };
        matches!(&**error, kube::Error::Api(status) if status.is_conflict() || status.is_already_exists())
    }

    /// A disruption budget does not allow an eviction now.
    pub fn is_over_budget(&self) -> bool {
        let Failure::Kubernetes(error) = self else { return false };
        matches!(&**error, kube::Error::Api(status) if status.code == 429)
    }
}
