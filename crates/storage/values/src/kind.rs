//! Value types and their encoding in the tag of an entry.

/// The type of a value, as reported by TYPE.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    /// Bytes or an integer.
    String,
    /// Elements in insertion order.
    List,
    /// Distinct members.
    Set,
    /// Members in the order of their scores.
    SortedSet,
    /// Fields with values.
    Hash,
    /// Entries ordered by ID, and consumer groups.
    Stream,
    /// Elements at arbitrary indexes.
    Array,
    /// A value of an extension, or an opaque value of a module that is not loaded.
    Module,
}

impl Kind {
    /// The tag of entries whose value is on disk. No type may use it.
    pub const TIERED_TAG: u8 = 15;

    /// Returns the name that TYPE reports and that the TYPE option of SCAN accepts. Module values use their own type
    /// names instead.
    pub const fn name(self) -> &'static str {
        match self {
            Kind::String => "string",
            Kind::List => "list",
            Kind::Set => "set",
            Kind::SortedSet => "zset",
            Kind::Hash => "hash",
            Kind::Stream => "stream",
            Kind::Array => "array",
            Kind::Module => "module",
        }
    }

    /// Returns the type number that Redis uses in digests and in its module API.
    pub const fn number(self) -> u32 {
        match self {
            Kind::String => 0,
            Kind::List => 1,
            Kind::Set => 2,
            Kind::SortedSet => 3,
            Kind::Hash => 4,
            Kind::Module => 5,
            Kind::Stream => 6,
            Kind::Array => 7,
        }
    }

    /// Returns the entry tag for this type with packed encoding number `form` (0 for other encodings).
    pub const fn tag(self, form: u8) -> u8 {
        match (self, form) {
            (Kind::String, _) => 0,
            (Kind::List, _) => 1,
            (Kind::Set, 0) => 2,
            (Kind::SortedSet, _) => 3,
            (Kind::Hash, 0) => 4,
            (Kind::Module, _) => 5,
            (Kind::Stream, _) => 6,
            (Kind::Set, _) => 7,
            (Kind::Hash, _) => 8,
            (Kind::Array, _) => 9,
        }
    }

    /// Decodes an entry tag into the type and the packed encoding number.
    ///
    /// # Panics
    /// Panics on a value that `tag` never returns.
    #[inline]
    pub const fn of_tag(tag: u8) -> (Kind, u8) {
        match tag {
            0 => (Kind::String, 0),
            1 => (Kind::List, 0),
            2 => (Kind::Set, 0),
            3 => (Kind::SortedSet, 0),
            4 => (Kind::Hash, 0),
            5 => (Kind::Module, 0),
            6 => (Kind::Stream, 0),
            7 => (Kind::Set, 1),
            8 => (Kind::Hash, 1),
            9 => (Kind::Array, 0),
            _ => panic!("invalid entry tag"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_encode_type_and_encoding() {
        use Kind::{Array, Hash, List, Module, Set, SortedSet, Stream, String};
        for (kind, forms) in [
            (String, 1),
            (List, 1),
            (Set, 2),
            (SortedSet, 1),
            (Hash, 2),
            (Stream, 1),
            (Module, 1),
            (Array, 1),
        ] {
            for form in 0..forms {
                assert_eq!(Kind::of_tag(kind.tag(form)), (kind, form));
                assert!(kind.tag(form) < Kind::TIERED_TAG);
            }
        }
    }
}
