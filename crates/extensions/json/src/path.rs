//! Paths: the `JSONPath` dialect of Redis 8.8, and legacy paths, which are rewritten to it.

mod filter;
mod parse;
mod select;

pub use parse::PathError;
pub use select::{Budget, BudgetExceeded};

use filter::Filter;
use smallvec::SmallVec;

/// A parsed path.
#[derive(Debug)]
pub struct Path {
    segments: Vec<Segment>,
}

/// A member name, without allocation if it is short.
type Name = SmallVec<[u8; 24]>;

#[derive(Debug)]
enum Segment {
    /// `.name` or `['name']`.
    Name(Name),
    /// `[0]`.
    Index(i64),
    /// `['a','b']` or `[0,1]`.
    Union(Vec<Segment>),
    /// `[start:end:step]`.
    Slice { start: i64, end: i64, step: usize },
    /// `*`.
    Wildcard,
    /// `..`: the current value and all of its descendants.
    Descendants,
    /// `[?condition]`.
    Filter(Box<Filter>),
}

impl Path {
    /// Returns whether `text` is a legacy path, for which commands reply with one result instead of an array.
    pub fn is_legacy(text: &str) -> bool {
        !matches!(text.as_bytes(), [b'$'] | [b'$', b'.' | b'[', ..])
    }

    /// Returns whether `text` selects the root.
    pub(crate) fn is_root(text: &str) -> bool {
        matches!(text, "$" | ".")
    }

    /// Parses a `JSONPath` or a legacy path.
    ///
    /// # Errors
    /// Returns an error if the path is invalid or too complex.
    pub fn parse(text: &str) -> Result<Path, PathError> {
        let segments = if Path::is_root(text) {
            Vec::new()
        } else if Path::is_legacy(text) {
            parse::parse(&[if text.starts_with('.') { "$" } else { "$." }, text].concat())?
        } else {
            parse::parse(text)?
        };
        Ok(Path { segments })
    }

    /// Returns whether the path consists only of single names and indexes, so that it matches at most one value.
    pub fn is_static(&self) -> bool {
        self.segments.iter().all(|segment| matches!(segment, Segment::Name(_) | Segment::Index(_)))
    }

    /// Removes the last segment and returns it if it is a name.
    pub(crate) fn pop_name(&mut self) -> Option<Name> {
        match self.segments.pop_if(|last| matches!(last, Segment::Name(_)))? {
            Segment::Name(name) => Some(name),
            _ => None,
        }
    }
}
