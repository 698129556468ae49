//! Bounds the time and memory of evaluations, which are otherwise exponential in the length of the path.

use crate::value::Value;

/// The steps that every command may take, in addition to those for the size of its document.
const STEPS_MIN: usize = 2_000_000;
const STEPS_PER_BYTE: usize = 16;
/// The number of bytes that one step compares or searches.
const STEP_BYTES: usize = 16;

/// The evaluation steps that a command has left.
#[derive(Debug)]
pub struct Budget {
    steps: usize,
}

/// An evaluation has used up its [`Budget`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("ERR path is too complex: its evaluation visits too many values")]
pub struct BudgetExceeded;

impl Budget {
    /// Returns the budget of one command for the document `root`.
    pub fn for_document(root: Value<'_>) -> Budget {
        Budget { steps: STEPS_MIN.saturating_add(root.size().saturating_mul(STEPS_PER_BYTE)) }
    }

    /// Returns a budget without a limit, for paths that a primary has already evaluated.
    pub fn unlimited() -> Budget {
        Budget { steps: usize::MAX }
    }

    #[inline]
    pub(super) fn spend(&mut self, steps: usize) -> Result<(), BudgetExceeded> {
        self.steps = self.steps.checked_sub(steps).ok_or(BudgetExceeded)?;
        Ok(())
    }

    /// Spends the steps for reading `bytes`. A byte that is allocated costs a complete step instead.
    #[inline]
    pub(super) fn spend_bytes(&mut self, bytes: usize) -> Result<(), BudgetExceeded> {
        self.spend(1 + bytes / STEP_BYTES)
    }
}
