//! Consent to destructive changes.
//!
//! The operator does not apply a change that would destroy data or remove a protection. The previous state keeps
//! running, and the condition `ChangeRefused` names a token. The user consents by listing that token in the annotation
//! [`ALLOW`]. A token includes the new value where there is one, so that an annotation that stays in a manifest does not
//! cover a later mistake.

use crate::annotations::ALLOW;
use crate::plan::Condition;
use kube::ResourceExt;
use kube::api::DynamicObject;
use std::collections::BTreeSet;

/// The token that lets the operator discard data that no volume or other pod has, or that would not be loaded again.
pub const DATA_LOSS: &str = "data-loss";

/// The tokens of the destructive changes that the user allows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Consent(BTreeSet<String>);

/// A requested change that the operator does not apply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The reason of the condition.
    pub reason: &'static str,
    /// The change, its consequence and the remedy.
    pub message: String,
}

impl Consent {
    /// Reads the annotation of a group's custom resource.
    pub fn of(object: &DynamicObject) -> Consent {
        let tokens = object.annotations().get(ALLOW).into_iter().flat_map(|all| all.split(','));
        Consent(tokens.map(|token| token.trim().to_owned()).collect())
    }

    /// Returns the rest of each token that starts with `prefix`.
    pub fn values(&self, prefix: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(move |token| token.strip_prefix(prefix))
    }

    /// Returns whether the user allows the change that `token` identifies.
    pub fn allows(&self, token: &str) -> bool {
        self.0.contains(token)
    }

    /// Checks that the user allows the change that `token` identifies.
    ///
    /// # Errors
    /// Returns a refusal that states `consequence` and how to consent.
    pub fn require(&self, token: &str, consequence: &str) -> Result<(), Refusal> {
        if self.allows(token) {
            return Ok(());
        }
        let message = format!("{consequence}; to proceed, add `{token}` to the annotation {ALLOW}");
        Err(Refusal { reason: "ConsentRequired", message })
    }
}

/// Returns the `ChangeRefused` condition.
pub fn condition(refusals: &[Refusal]) -> Condition {
    let messages: Vec<&str> = refusals.iter().map(|refusal| refusal.message.as_str()).collect();
    Condition {
        kind: "ChangeRefused",
        holds: !refusals.is_empty(),
        reason: refusals.first().map_or("AsItShouldBe", |refusal| refusal.reason),
        message: messages.join(". "),
    }
}
