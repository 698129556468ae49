//! Bounds the time and memory of evaluations, which are otherwise exponential in the length of the path.
//!
//! The steps for one document do not depend on any setting, so that all nodes index the same values. In a command, they
//! also count toward the budget of the request.

use crate::value::Value;
use engine::budget::{Budget as RequestBudget, Exceeded};

/// The steps that every command may take, in addition to those for the size of its document.
const STEPS_MIN: usize = 2_000_000;
const STEPS_PER_BYTE: usize = 16;
/// The number of bytes that one step compares or searches.
const STEP_BYTES: usize = 16;

/// The evaluation steps that are left for one document.
#[derive(Debug)]
pub struct Budget<'a> {
    steps: usize,
    request: Option<&'a RequestBudget<'a>>,
}

/// An evaluation has used up its [`Budget`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BudgetExceeded {
    /// The steps for the document are used up.
    #[error("ERR path is too complex: its evaluation visits too many values")]
    Document,
    /// The budget of the request is used up.
    #[error(transparent)]
    Request(#[from] Exceeded),
}

impl<'a> Budget<'a> {
    /// Returns the budget for the document `root`.
    pub fn for_document(root: Value<'_>) -> Budget<'a> {
        Budget {
            steps: STEPS_MIN.saturating_add(root.size().saturating_mul(STEPS_PER_BYTE)),
            request: None,
        }
    }

    /// Returns the budget for the document `root` in a command with the budget `request`.
    pub fn for_request(request: &'a RequestBudget<'a>, root: Value<'_>) -> Budget<'a> {
        request.allow_input(root.size());
        Budget { request: Some(request), ..Budget::for_document(root) }
    }

    /// Returns a budget without a limit, for paths that a primary has already evaluated.
    pub fn unlimited() -> Budget<'a> {
        Budget { steps: usize::MAX, request: None }
    }

    #[inline]
    pub(super) fn spend(&mut self, steps: usize) -> Result<(), BudgetExceeded> {
        self.steps = self.steps.checked_sub(steps).ok_or(BudgetExceeded::Document)?;
        Ok(self.request.map_or(Ok(()), |request| request.spend(steps))?)
    }

    /// Spends the steps for reading `bytes`. A byte that is allocated costs a complete step instead.
    #[inline]
    pub(super) fn spend_bytes(&mut self, bytes: usize) -> Result<(), BudgetExceeded> {
        self.spend(1 + bytes / STEP_BYTES)
    }
}
