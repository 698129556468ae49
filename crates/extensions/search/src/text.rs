//! Text analysis: words, stems, patterns and highlighting.

pub(crate) mod highlight;
pub(crate) mod language;
pub(crate) mod pattern;
mod tagalog;
pub(crate) mod tokenizer;
