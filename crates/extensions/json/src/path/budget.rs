//! Bounds the time and memory of evaluations, which are otherwise exponential in the length of the path.
//!
//! The steps for one document do not depend on any setting, so that all nodes index the same values. In a command, they
//! also count toward the budget of the request.
//!
//! Which names are shared differs between nodes, and the size of a document omits those names. Counting them takes a pass
//! over the document, so their steps are added only when the others are used up.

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
    /// The document, until the steps for its shared names have been added.
    root: Option<Value<'a>>,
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
    pub fn for_document(root: Value<'a>) -> Budget<'a> {
        Budget {
            steps: STEPS_MIN.saturating_add(root.size().saturating_mul(STEPS_PER_BYTE)),
            root: Some(root),
            request: None,
        }
    }

    /// Returns the budget for the document `root` in a command with the budget `request`.
    pub fn for_request(request: &'a RequestBudget<'a>, root: Value<'a>) -> Budget<'a> {
        request.allow_input(root.size());
        Budget { request: Some(request), ..Budget::for_document(root) }
    }

    /// Returns a budget without a limit, for paths that a primary has already evaluated.
    pub fn unlimited() -> Budget<'a> {
        Budget { steps: usize::MAX, root: None, request: None }
    }

    #[inline]
    pub(super) fn spend(&mut self, steps: usize) -> Result<(), BudgetExceeded> {
        if steps > self.steps {
            self.allow_shared_names();
        }
        self.steps = self.steps.checked_sub(steps).ok_or(BudgetExceeded::Document)?;
        Ok(self.request.map_or(Ok(()), |request| request.spend(steps))?)
    }

    #[cold]
    fn allow_shared_names(&mut self) {
        let bytes = self.root.take().map_or(0, Value::shared_name_bytes);
        self.steps = self.steps.saturating_add(bytes.saturating_mul(STEPS_PER_BYTE));
        self.request.inspect(|request| request.allow_input(bytes));
    }

    /// Spends the steps for reading `bytes`. A byte that is allocated costs a complete step instead.
    #[inline]
    pub(super) fn spend_bytes(&mut self, bytes: usize) -> Result<(), BudgetExceeded> {
        self.spend(1 + bytes / STEP_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::{Budget, STEPS_MIN, STEPS_PER_BYTE};
    use crate::Document;

    #[test]
    fn shared_names_count_toward_the_size_of_a_document() {
        const OBJECTS: usize = 5000;
        let name = "a_name_that_every_object_shares";
        let text = format!("[{}]", vec![format!(r#"{{"{name}":1}}"#); OBJECTS].join(","));
        let document = Document::parse(&text, None).unwrap();
        assert!(document.root().size() < OBJECTS * name.len() / 2);
        assert_eq!(document.root().to_json(), text.as_bytes());
        let mut budget = Budget::for_document(document.root());
        assert_eq!(budget.spend(STEPS_MIN + OBJECTS * name.len() * STEPS_PER_BYTE), Ok(()));
        assert!(budget.spend(OBJECTS * name.len() * STEPS_PER_BYTE).is_err());
    }
}
