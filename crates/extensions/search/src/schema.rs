//! Index definitions: which keys are documents, and which of their fields are indexed.

pub(crate) mod definition;
pub(crate) mod field;
pub(crate) mod format;
pub(crate) mod locator;
pub(crate) mod synonyms;
pub(crate) mod vector;
