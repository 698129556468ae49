//! The status condition, which several rules report.

/// A status condition of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The condition type, such as `Ready`.
    pub kind: &'static str,
    /// Whether the condition is true.
    pub holds: bool,
    /// The machine-readable reason.
    pub reason: &'static str,
    /// The human-readable message.
    pub message: String,
}

impl Condition {
    /// Negates the condition. `reason` applies if the result is false.
    pub(super) fn inverted(self, reason: &'static str) -> Condition {
        let reason = if self.holds { reason } else { self.reason };
        Condition { holds: !self.holds, reason, ..self }
    }
}

/// Returns a condition that is true if there is a message.
pub(super) fn condition_if(
    kind: &'static str,
    reason: &'static str,
    message: Option<String>,
) -> Condition {
    let holds = message.is_some();
    let reason = if message.is_some() { reason } else { "AsItShouldBe" };
    Condition { kind, holds, reason, message: message.unwrap_or_default() }
}
