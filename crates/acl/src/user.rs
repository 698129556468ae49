//! A user: whether it may log in, with which passwords, and what it may do.

use crate::permits::{Access, Demand, Denial};
use crate::rule::RuleError;
use crate::selector::Selector;
use crate::users::Rulebook;
use sha2::{Digest, Sha256};

/// The SHA-256 of a password.
type Hash = [u8; 32];

/// One user.
#[allow(clippy::struct_excessive_bools, reason = "independent facts, each named")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    name: Box<[u8]>,
    is_on: bool,
    /// Any password will do.
    needs_no_password: bool,
    /// Shown for stock's sake; every payload is looked through.
    is_sanitized: bool,
    passwords: Vec<Hash>,
    /// What the rules outside of parentheses allow.
    own: Selector,
    /// What those in parentheses allow, each pair for itself.
    more: Vec<Selector>,
    is_free: bool,
}

impl User {
    /// A user who may do nothing.
    pub(crate) fn new(name: &[u8], book: &Rulebook<'_>) -> User {
        User {
            name: name.into(),
            is_on: false,
            needs_no_password: false,
            is_sanitized: true,
            passwords: Vec::new(),
            own: Selector::new(book),
            more: Vec::new(),
            is_free: false,
        }
    }

    /// The name.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Whether it may do everything.
    pub fn is_free(&self) -> bool {
        self.is_free
    }

    /// Whether it may log in.
    pub fn is_on(&self) -> bool {
        self.is_on
    }

    /// Whether any password will do.
    pub fn needs_no_password(&self) -> bool {
        self.needs_no_password
    }

    /// Whether it needs no password to log in.
    pub fn is_open(&self) -> bool {
        self.is_on && self.needs_no_password
    }

    /// Whether `password` logs it in. The time it takes tells nothing of the right one.
    pub fn lets_in(&self, password: &[u8]) -> bool {
        if !self.is_on || self.needs_no_password {
            return self.is_on;
        }
        let given = hash(password);
        let differs = |known: &Hash| {
            let differing = known.iter().zip(&given).fold(0, |sum, (a, b)| sum | (a ^ b));
            std::hint::black_box(differing) != 0
        };
        self.passwords.iter().fold(false, |found, known| found | !differs(known))
    }

    /// Applies one rule. An empty one changes nothing.
    ///
    /// # Errors
    /// What is wrong with the rule. The user may be changed in part then, and is not to be used.
    pub fn apply(&mut self, rule: &[u8], book: &Rulebook<'_>) -> Result<(), RuleError> {
        let is = |word: &str| rule.eq_ignore_ascii_case(word.as_bytes());
        if is("on") || is("off") {
            self.is_on = is("on");
        } else if is("sanitize-payload") || is("skip-sanitize-payload") {
            self.is_sanitized = is("sanitize-payload");
        } else if is("nopass") || is("resetpass") {
            self.needs_no_password = is("nopass");
            self.passwords.clear();
        } else if is("clearselectors") {
            self.more.clear();
        } else if is("reset") {
            *self = User::new(&self.name, book);
        } else {
            match rule {
                [] => {}
                [b'>', password @ ..] => self.add_password(hash(password)),
                [b'#', digits @ ..] => self.add_password(unhex(digits)?),
                [b'<', password @ ..] => self.remove_password(&hash(password))?,
                [b'!', digits @ ..] => self.remove_password(&unhex(digits)?)?,
                [b'(', .., b')'] => self.more.push(Selector::parse(rule, book)?),
                _ => self.own.apply(rule, book.commands)?,
            }
        }
        let is_free = self.selectors().any(|selector| selector.is_free(book.commands));
        self.is_free = is_free;
        Ok(())
    }

    fn add_password(&mut self, hash: Hash) {
        if !self.passwords.contains(&hash) {
            self.passwords.push(hash);
        }
        self.needs_no_password = false;
    }

    fn remove_password(&mut self, hash: &Hash) -> Result<(), RuleError> {
        let at = self.passwords.iter().position(|known| known == hash);
        self.passwords.remove(at.ok_or(RuleError::NoPassword)?);
        Ok(())
    }

    fn selectors(&self) -> impl Iterator<Item = &Selector> {
        std::iter::once(&self.own).chain(&self.more)
    }

    /// Whether the user may do what is wanted.
    ///
    /// # Errors
    /// What the user may not do: a database if every selector denies one; else the command if no selector allows it;
    /// else the last key or channel that was denied.
    #[inline]
    pub fn check<'a>(&self, wanted: impl Demand<'a>) -> Result<(), Denial<'a>> {
        if self.is_free || self.own.allows_at_once(wanted) {
            return Ok(());
        }
        self.check_each(wanted)
    }

    #[inline(never)]
    fn check_each<'a>(&self, wanted: impl Demand<'a>) -> Result<(), Denial<'a>> {
        let rank = |(denial, at): &(Denial<'_>, usize)| match denial {
            Denial::Database(_) => (0, *at),
            Denial::Command => (1, *at),
            Denial::Key(_) => (2, *at),
            Denial::Channel(_) => (3, *at),
        };
        let Err(mut told) = self.own.check(wanted) else { return Ok(()) };
        for selector in &self.more {
            match selector.check(wanted) {
                Ok(()) => return Ok(()),
                Err(denied) if rank(&denied) > rank(&told) => told = denied,
                Err(_) => {}
            }
        }
        Err(told.0)
    }

    /// Whether the user may do what is wanted and so much to every key besides.
    pub fn may_reach_all_keys<'a>(&self, wanted: impl Demand<'a>, access: Access) -> bool {
        let allows = |one: &Selector| one.check(wanted).is_ok() && one.allows_all_keys(access);
        self.selectors().any(allows)
    }

    /// Whether the user may listen to a channel or pattern.
    pub fn may_listen(&self, name: &[u8], is_pattern: bool) -> bool {
        self.selectors().any(|selector| selector.allows_channel(name, is_pattern))
    }

    /// The words for whether it may log in and how.
    pub fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.is_on { "on" } else { "off" }];
        flags.extend(self.needs_no_password.then_some("nopass"));
        flags.push(if self.is_sanitized { "sanitize-payload" } else { "skip-sanitize-payload" });
        flags
    }

    /// The SHA-256 of its passwords, in hexadecimal digits.
    pub fn passwords(&self) -> Vec<String> {
        self.passwords.iter().map(hex).collect()
    }

    /// Returns the ACL GETUSER fields of each selector, the root selector first. Only a user with a database rule has
    /// the field `databases`, so that other replies are the same as in Redis.
    pub fn selector_rules(&self) -> Vec<Vec<(&'static str, Vec<u8>)>> {
        let has_databases = self.selectors().any(|one| !one.databases.is_all());
        let rules = |one: &Selector| {
            let mut fields = vec![
                ("commands", one.command_rules().into_bytes()),
                ("keys", one.key_rules().join(&b' ')),
                ("channels", one.channel_rules().join(&b' ')),
            ];
            fields.extend(has_databases.then(|| ("databases", one.databases.field().into_bytes())));
            fields
        };
        self.selectors().map(rules).collect()
    }

    /// Rules that make the same user again.
    pub fn rules(&self) -> Vec<u8> {
        let flags = self.flags().into_iter().map(|flag| flag.as_bytes().to_vec());
        let passwords = self.passwords.iter().map(|hash| format!("#{}", hex(hash)).into_bytes());
        let more = self.more.iter().map(|one| {
            let rules: Vec<_> = one.rules().into_iter().map(quoted).collect();
            [b"(", &rules.join(&b' ')[..], b")"].concat()
        });
        let own = self.own.rules();
        flags.chain(passwords).chain(own).chain(more).collect::<Vec<_>>().join(&b' ')
    }

    /// Its line in a file.
    pub fn line(&self) -> Vec<u8> {
        [b"user ", &*self.name, b" ", &self.rules()].concat()
    }
}

/// A rule as it is written inside of parentheses, where quotes hold words together.
fn quoted(rule: Vec<u8>) -> Vec<u8> {
    if !rule.iter().any(|byte| matches!(byte, b'"' | b'\'')) {
        return rule;
    }
    let escaped = rule.iter().flat_map(|byte| match byte {
        b'"' | b'\\' => vec![b'\\', *byte],
        _ => vec![*byte],
    });
    [b"\"", &escaped.collect::<Vec<_>>()[..], b"\""].concat()
}

fn hash(password: &[u8]) -> Hash {
    Sha256::digest(password).into()
}

fn hex(hash: &Hash) -> String {
    use std::fmt::Write;
    hash.iter().fold(String::with_capacity(64), |mut text, byte| {
        // Writing to a string cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

fn unhex(digits: &[u8]) -> Result<Hash, RuleError> {
    let value = |digit: u8| match digit {
        b'0'..=b'9' => Ok(digit - b'0'),
        b'a'..=b'f' => Ok(digit - b'a' + 10),
        _ => Err(RuleError::Hash),
    };
    let (pairs, []) = digits.as_chunks::<2>() else { return Err(RuleError::Hash) };
    let bytes: Result<Vec<u8>, RuleError> =
        pairs.iter().map(|[high, low]| Ok(value(*high)? << 4 | value(*low)?)).collect();
    bytes?.try_into().map_err(|_| RuleError::Hash)
}
