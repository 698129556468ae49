//! Why rules are refused, in stock's words; and how rules are put together from words.

use std::fmt;
use thiserror::Error;

/// What is wrong with a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum RuleError {
    /// It is none, or a pattern has blanks.
    #[error("Syntax error")]
    Syntax,
    /// There is no such command or category.
    #[error("Unknown command or category name in ACL")]
    Unknown,
    /// A pattern of keys behind one that allows all.
    #[error(
        "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any \
         effect. Try 'resetkeys' to start with an empty list of patterns"
    )]
    AllKeys,
    /// A pattern of channels behind one that allows all.
    #[error(
        "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have \
         any effect. Try 'resetchannels' to start with an empty list of channels"
    )]
    AllChannels,
    /// A password that is to go and is not there.
    #[error("The password you are trying to remove from the user does not exist")]
    NoPassword,
    /// No SHA-256 in hexadecimal digits.
    #[error(
        "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
    )]
    Hash,
    /// A first word is to be allowed for a subcommand.
    #[error("Allowing first-arg of a subcommand is not supported")]
    OfSubcommand,
    /// A database ID in `db=` is negative or too large.
    #[error("The provided database ID is out of range")]
    DatabaseRange,
}

/// Why a user cannot be made or changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SetError {
    /// The name has blanks.
    Name,
    /// A parenthesis without its partner; the word that begins so.
    Parenthesis(Vec<u8>),
    /// A rule.
    Rule(Vec<u8>, RuleError),
}

impl fmt::Display for SetError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SetError::Name => f.write_str("Usernames can't contain spaces or null characters"),
            SetError::Parenthesis(word) => {
                let word = String::from_utf8_lossy(word);
                write!(f, "Unmatched parenthesis in acl selector starting at '{word}'.")
            }
            SetError::Rule(rule, error) => {
                let rule = String::from_utf8_lossy(rule);
                write!(f, "Error in ACL SETUSER modifier '{rule}': {error}")
            }
        }
    }
}

impl std::error::Error for SetError {}

/// Whether a name or pattern has blanks or zeros, which would read as something else in a line.
pub(crate) fn has_blanks(text: &[u8]) -> bool {
    text.iter().any(|byte| *byte == 0 || *byte == 0x0b || byte.is_ascii_whitespace())
}

/// Whether `word`, which ends with a parenthesis, is a key or channel pattern that does not close its selector. That is so
/// if a later rule that is not a pattern closes a selector before another one opens, which would otherwise be an error.
fn is_pattern_in_selector<'w>(word: &[u8], later: impl Iterator<Item = &'w [u8]>) -> bool {
    let is_pattern = |word: &[u8]| matches!(word.first(), Some(b'~' | b'%' | b'&'));
    let closes = |word: &[u8]| matches!(word.first(), Some(b'+' | b'-')) && word.ends_with(b")");
    is_pattern(word.strip_prefix(b"(").unwrap_or(word))
        && later.take_while(|word| !word.starts_with(b"(")).any(closes)
}

/// Puts selectors together that are spread over several words.
///
/// # Errors
/// [`SetError::Parenthesis`] if one is not closed.
pub(crate) fn merged<W: AsRef<[u8]>>(words: &[W]) -> Result<Vec<Vec<u8>>, SetError> {
    let mut rules = Vec::with_capacity(words.len());
    let mut open: Option<Vec<u8>> = None;
    let mut first = &[][..];
    for (index, word) in words.iter().map(AsRef::as_ref).enumerate() {
        let rule = if let Some(begun) = open.take() {
            [&begun, &b" "[..], word].concat()
        } else {
            first = word;
            word.to_vec()
        };
        let later = words.iter().skip(index + 1).map(AsRef::as_ref);
        if rule.starts_with(b"(") && (!word.ends_with(b")") || is_pattern_in_selector(word, later))
        {
            open = Some(rule);
        } else {
            rules.push(rule);
        }
    }
    if open.is_some() { Err(SetError::Parenthesis(first.to_vec())) } else { Ok(rules) }
}
