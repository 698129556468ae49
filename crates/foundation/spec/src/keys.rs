//! Key specifications, which locate the keys among a command's arguments as in Redis 7.

/// How the first key is found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BeginSearch {
    /// At this argument index. The command name has index 0.
    Index(usize),
    /// After this keyword, which is searched for from the given index (backward if it is negative).
    Keyword(&'static str, i64),
    /// At this index, unless the keyword introduces a list of keys.
    IndexUnless(usize, KeyWord),
    /// After a keyword that introduces a list of keys.
    Opened(KeyWord),
    /// At a position that a specification cannot describe, if one of these keywords is present.
    Unknown {
        /// The keywords.
        words: &'static [&'static str],
        /// If true, the key follows the last occurrence of the keyword. Otherwise, the argument after the keyword is
        /// not itself a key.
        named: bool,
    },
}

/// A keyword after which all arguments are keys. It appears among options whose values could look like it. Clients see
/// it as a keyword that is searched for from the end, which gives the wrong result if a key has the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyWord {
    /// The keyword.
    pub token: &'static str,
    /// The index of the first option.
    pub from: usize,
    /// The options that take values, each with its number of values.
    pub options: &'static [(&'static str, usize)],
}

impl KeyWord {
    /// Returns the index of the keyword in a request of `words` arguments.
    fn find<'a>(&self, words: usize, word: &impl Fn(usize) -> &'a [u8]) -> Option<usize> {
        let mut at = self.from;
        while at < words {
            let is = |token: &str| word(at).eq_ignore_ascii_case(token.as_bytes());
            if is(self.token) {
                return Some(at);
            }
            at += 1 + self.options.iter().find(|(token, _)| is(token)).map_or(0, |(_, len)| *len);
        }
        None
    }
}

/// How the remaining keys are found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FindKeys {
    /// Every `step` arguments up to `last`, which is relative to the first key. A negative `last` counts from the end,
    /// so -1 is the last argument. A `limit` of 2 considers only the first half of the arguments, and so on.
    Range {
        /// The position of the last key.
        last: i64,
        /// The distance between consecutive keys.
        step: usize,
        /// The divisor that limits the arguments to consider.
        limit: usize,
    },
    /// The argument at `count_at` is the number of keys, which start at `first`. Both are relative to the start of the
    /// search.
    Count {
        /// The offset of the key count.
        count_at: usize,
        /// The offset of the first key.
        first: usize,
        /// The distance between consecutive keys.
        step: usize,
    },
}

/// How a command accesses the keys of a specification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names come from Redis and are self-explanatory")]
pub enum KeyFlag {
    ReadOnly,
    ReadWrite,
    Overwrite,
    Remove,
    Access,
    Update,
    Insert,
    Delete,
    NotKey,
    Incomplete,
    VariableFlags,
}

impl KeyFlag {
    /// Returns the name used in `COMMAND INFO`.
    pub const fn name(self) -> &'static str {
        match self {
            KeyFlag::ReadOnly => "RO",
            KeyFlag::ReadWrite => "RW",
            KeyFlag::Overwrite => "OW",
            KeyFlag::Remove => "RM",
            KeyFlag::Access => "access",
            KeyFlag::Update => "update",
            KeyFlag::Insert => "insert",
            KeyFlag::Delete => "delete",
            KeyFlag::NotKey => "not_key",
            KeyFlag::Incomplete => "incomplete",
            KeyFlag::VariableFlags => "variable_flags",
        }
    }
}

/// A specification of key positions.
#[derive(Clone, Copy, Debug)]
pub struct KeySpec {
    /// How the first key is found.
    pub begin: BeginSearch,
    /// How the remaining keys are found.
    pub find: FindKeys,
    /// How the keys are accessed.
    pub flags: &'static [KeyFlag],
    /// Different flags for requests with certain options.
    pub unless: Option<FlagOverride>,
}

/// Overrides the flags of a specification for requests with certain options.
#[derive(Clone, Copy, Debug)]
pub struct FlagOverride {
    /// The index of the first option.
    pub from: usize,
    /// The condition that selects the requests.
    pub options: OptionWords,
    /// The flags for those requests.
    pub flags: &'static [KeyFlag],
}

/// A condition on the options of a request.
#[derive(Clone, Copy, Debug)]
pub enum OptionWords {
    /// This keyword is absent.
    Without(&'static str),
    /// Only these options are present, each followed by the given number of values.
    Only(&'static [(&'static str, usize)]),
}

impl OptionWords {
    /// Returns whether a request of `words` arguments meets the condition.
    #[inline]
    fn fit<'a>(&self, from: usize, words: usize, word: &impl Fn(usize) -> &'a [u8]) -> bool {
        let is = |at: usize, token: &str| word(at).eq_ignore_ascii_case(token.as_bytes());
        match self {
            OptionWords::Without(token) => !(from..words).any(|at| is(at, token)),
            OptionWords::Only(known) => {
                let mut at = from;
                while at < words {
                    let Some((_, len)) = known.iter().find(|(token, _)| is(at, token)) else {
                        return false;
                    };
                    at += 1 + len;
                }
                at <= words
            }
        }
    }
}

impl KeySpec {
    /// Creates a specification from its parts.
    pub const fn new(begin: BeginSearch, find: FindKeys, flags: &'static [KeyFlag]) -> KeySpec {
        KeySpec { begin, find, flags, unless: None }
    }

    /// Specifies a single key at `index`.
    pub const fn one(index: usize, flags: &'static [KeyFlag]) -> KeySpec {
        KeySpec::range(index, 0, 1, flags)
    }

    /// Specifies a key every `step` arguments from `index` to `last` (relative to `index`, or to the end if negative).
    pub const fn range(index: usize, last: i64, step: usize, flags: &'static [KeyFlag]) -> KeySpec {
        KeySpec::new(BeginSearch::Index(index), FindKeys::Range { last, step, limit: 0 }, flags)
    }

    /// Specifies keys that the arguments alone do not determine or, with `named`, one key after a keyword at any
    /// position.
    pub const fn unknown(
        words: &'static [&'static str],
        named: bool,
        flags: &'static [KeyFlag],
    ) -> KeySpec {
        let begin = BeginSearch::Unknown { words, named };
        KeySpec::new(begin, FindKeys::Range { last: 0, step: 1, limit: 0 }, flags)
    }

    /// Overrides the flags for certain requests.
    pub const fn unless(self, unless: FlagOverride) -> KeySpec {
        KeySpec { unless: Some(unless), ..self }
    }

    /// Returns the flags for a request of `words` arguments, exactly as written in the row.
    pub fn row_flags_of<'a>(
        &self,
        words: usize,
        word: impl Fn(usize) -> &'a [u8],
    ) -> &'static [KeyFlag] {
        let unless = self.unless.filter(|_| self.is_exception(words, word));
        unless.map_or(self.flags, |unless| unless.flags)
    }

    /// Returns whether the flag override applies to a request of `words` arguments.
    #[inline]
    pub fn is_exception<'a>(&self, words: usize, word: impl Fn(usize) -> &'a [u8]) -> bool {
        self.unless.is_some_and(|unless| unless.options.fit(unless.from, words, &word))
    }

    /// Returns how a request of `words` arguments accesses these keys.
    pub fn flags_of<'a>(&self, words: usize, word: impl Fn(usize) -> &'a [u8]) -> Vec<KeyFlag> {
        let flags = self.row_flags_of(words, word);
        // `VariableFlags` describes the command, not an individual request.
        flags.iter().copied().filter(|flag| *flag != KeyFlag::VariableFlags).collect()
    }

    /// Returns whether the specification may miss some or all keys.
    pub fn is_unknown(&self) -> bool {
        matches!(self.begin, BeginSearch::Unknown { .. })
    }

    /// Returns whether a request of `words` arguments may access keys that no specification finds.
    pub fn may_reach<'a>(&self, words: usize, word: impl Fn(usize) -> &'a [u8]) -> bool {
        let BeginSearch::Unknown { words: tokens, .. } = self.begin else { return false };
        let is_token =
            |at| tokens.iter().any(|token| word(at).eq_ignore_ascii_case(token.as_bytes()));
        (2..words).any(is_token)
    }

    /// Like [`KeySpec::may_reach`], but returns false if the arguments show that [`KeySpec::positions`] finds all such keys.
    pub fn may_miss_keys<'a>(&self, words: usize, word: impl Fn(usize) -> &'a [u8]) -> bool {
        let BeginSearch::Unknown { words: tokens, named } = self.begin else { return false };
        let is_token = |at: &usize| {
            tokens.iter().any(|token| word(*at).eq_ignore_ascii_case(token.as_bytes()))
        };
        let mut keywords = (2..words.saturating_sub(1)).filter(is_token);
        if named {
            // Of several occurrences, any can be the value of another option.
            keywords.count() > 1
        } else {
            // A pattern without a wildcard names no key.
            keywords.any(|at| word(at + 1).contains(&b'*'))
        }
    }

    /// Specifies keys that follow their count, which is at `index`.
    pub const fn counted(index: usize, flags: &'static [KeyFlag]) -> KeySpec {
        KeySpec::new(
            BeginSearch::Index(index),
            FindKeys::Count { count_at: 0, first: 1, step: 1 },
            flags,
        )
    }

    /// Returns whether the argument is not a key but is hashed to a slot like one (a shard channel).
    pub fn is_no_key(&self) -> bool {
        self.flags.iter().any(|flag| matches!(flag, KeyFlag::NotKey))
    }

    /// Returns the positions of the keys in a request of `words` arguments, where the command name has index 0 and
    /// `word` returns the argument at an index. Returns `None` if the request does not fit the specification, because
    /// it is too short or a count is not a number.
    #[inline]
    pub fn positions<'a>(
        &self,
        words: usize,
        word: impl Fn(usize) -> &'a [u8],
    ) -> Option<Positions> {
        // Fast path for nearly all commands.
        if let (BeginSearch::Index(first), FindKeys::Range { last, step, limit: 0 }) =
            (self.begin, self.find)
        {
            return range(words, first, last, step);
        }
        self.search(words, word)
    }

    fn search<'a>(&self, words: usize, word: impl Fn(usize) -> &'a [u8]) -> Option<Positions> {
        let first = match self.begin {
            BeginSearch::Keyword(token, from) => find_keyword(words, &word, token, from)?,
            BeginSearch::IndexUnless(_, opener) if opener.find(words, &word).is_some() => {
                return None;
            }
            BeginSearch::Index(index) | BeginSearch::IndexUnless(index, _) => index,
            BeginSearch::Opened(opener) => opener.find(words, &word)? + 1,
            BeginSearch::Unknown { named: false, .. } => return None,
            BeginSearch::Unknown { words: tokens, .. } => {
                find_keyword(words, &word, tokens.first()?, -2)?
            }
        };
        if first >= words {
            return None;
        }
        match self.find {
            FindKeys::Range { last, step, limit } if last >= 0 || limit <= 1 => {
                range(words, first, last, step)
            }
            FindKeys::Range { last, step, limit } => {
                let last = first + (words - first) / limit - usize::try_from(-last).ok()?;
                (last < words).then_some(Positions { next: first, end: last + 1, step })
            }
            FindKeys::Count { count_at, first: offset, step } => {
                let at = first.checked_add(count_at).filter(|&at| at < words)?;
                let count: usize = std::str::from_utf8(word(at)).ok()?.parse().ok()?;
                let start = first + offset;
                let end = start.checked_add(count.checked_mul(step)?)?;
                (end <= words).then_some(Positions { next: start, end, step })
            }
        }
    }
}

/// Returns every `step`-th position from `first` to `last`, as defined by [`FindKeys::Range`].
#[inline]
fn range(words: usize, first: usize, last: i64, step: usize) -> Option<Positions> {
    let distance = usize::try_from(last.unsigned_abs()).ok()?;
    let last = if last >= 0 { first + distance } else { words.checked_sub(distance)? };
    (first < words && last < words).then_some(Positions { next: first, end: last + 1, step })
}

fn find_keyword<'a>(
    words: usize,
    word: &impl Fn(usize) -> &'a [u8],
    token: &str,
    from: i64,
) -> Option<usize> {
    let matches = |at: &usize| word(*at).eq_ignore_ascii_case(token.as_bytes());
    if from >= 0 {
        (usize::try_from(from).ok()?..words).find(matches).map(|at| at + 1)
    } else {
        let start = words.checked_sub(usize::try_from(-from).ok()?)?;
        (1..=start).rev().find(matches).map(|at| at + 1)
    }
}

/// An iterator over key positions.
#[derive(Clone, Debug)]
pub struct Positions {
    next: usize,
    end: usize,
    step: usize,
}

impl Positions {
    /// No positions.
    pub const NONE: Positions = Positions { next: 0, end: 0, step: 1 };
}

impl Iterator for Positions {
    type Item = usize;

    #[inline]
    fn next(&mut self) -> Option<usize> {
        let at = self.next;
        if at >= self.end {
            return None;
        }
        self.next = at + self.step.max(1);
        Some(at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(spec: KeySpec, line: &str, expected: Option<&[usize]>) {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let found = spec.positions(words.len(), |at| words[at]).map(Iterator::collect::<Vec<_>>);
        assert_eq!(found.as_deref(), expected, "{line}");
    }

    #[test]
    fn positions_of_common_shapes() {
        check(KeySpec::one(1, &[]), "get k", Some(&[1]));
        check(KeySpec::one(1, &[]), "get", None);
        check(KeySpec::range(1, -1, 1, &[]), "del a b c", Some(&[1, 2, 3]));
        check(KeySpec::range(1, -1, 2, &[]), "mset a 1 b 2", Some(&[1, 3]));
        check(KeySpec::range(1, 1, 1, &[]), "rename a b", Some(&[1, 2]));
        check(KeySpec::counted(1, &[]), "zunion 2 a b", Some(&[2, 3]));
        check(KeySpec::counted(1, &[]), "zunion 3 a b", None);
        check(KeySpec::counted(1, &[]), "zunion x a b", None);
    }

    #[test]
    fn keyword_introduces_a_key_list() {
        let opener = KeyWord { token: "KEYS", from: 3, options: &[("AUTH", 1)] };
        let find = FindKeys::Range { last: -1, step: 1, limit: 0 };
        let opened = KeySpec::new(BeginSearch::Opened(opener), find, &[]);
        let begin = BeginSearch::IndexUnless(1, opener);
        let single = KeySpec { begin, ..KeySpec::one(1, &[]) };
        for (line, keys, key) in [
            ("move k 0", None, Some(&[1][..])),
            ("move  0 keys keys a", Some(&[4, 5][..]), None),
            ("move  0 auth keys keys keys keys", Some(&[6, 7]), None),
            ("move k 0 auth keys", None, Some(&[1])),
            ("move k 0 keys", None, None),
        ] {
            check(opened, line, keys);
            check(single, line, key);
        }
    }
}
