//! A selector: a set of commands, keys, channels and databases that go together.
//!
//! Every user has one of its own rules, and may have more in parentheses. What a request wants must be
//! allowed by one of them as a whole.

use crate::commands::{CommandSet, Commands, category};
use crate::databases::Databases;
use crate::permits::{Access, Demand, Denial, KeyPattern, KeyPatterns, Name, Pattern};
use crate::rule::{RuleError, has_blanks};
use crate::unimplemented;
use crate::users::Rulebook;
use std::collections::BTreeSet;

/// First words with which a command that is not allowed may be called all the same: `+select|0`.
type FirstWords = BTreeSet<(usize, Box<[u8]>)>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Selector {
    allowed: CommandSet,
    first_words: FirstWords,
    /// Its rules of commands begin with `+@all`.
    begins_with_all: bool,
    /// The rules behind that, without their signs, and whether each allows.
    rules: Vec<(bool, String)>,
    /// `None` is all.
    keys: Option<KeyPatterns>,
    /// `None` is all.
    channels: Option<Vec<Pattern>>,
    pub(crate) databases: Databases,
}

impl Selector {
    pub(crate) fn new(book: &Rulebook<'_>) -> Selector {
        Selector {
            allowed: CommandSet::new(book.commands, false),
            first_words: FirstWords::new(),
            begins_with_all: false,
            rules: Vec::new(),
            keys: Some(KeyPatterns::default()),
            channels: (!book.all_channels).then(Vec::new),
            databases: Databases::All,
        }
    }

    /// The selector that `rule` describes, parentheses included.
    pub(crate) fn parse(rule: &[u8], book: &Rulebook<'_>) -> Result<Selector, RuleError> {
        let inner = rule.strip_prefix(b"(").and_then(|rest| rest.strip_suffix(b")"));
        let words = inner.and_then(|inner| resp::inline::split(inner).ok());
        let mut selector = Selector::new(book);
        for word in words.ok_or(RuleError::Syntax)? {
            selector.apply(&word, book.commands)?;
        }
        Ok(selector)
    }

    pub(crate) fn apply(&mut self, rule: &[u8], commands: &Commands) -> Result<(), RuleError> {
        let is = |word: &str| rule.eq_ignore_ascii_case(word.as_bytes());
        if is("allkeys") || is("~*") {
            self.keys = None;
        } else if is("resetkeys") {
            self.keys = Some(KeyPatterns::default());
        } else if is("allchannels") || is("&*") {
            self.channels = None;
        } else if is("resetchannels") {
            self.channels = Some(Vec::new());
        } else if is("allcommands") || is("+@all") {
            self.set_all(true, commands);
        } else if is("nocommands") || is("-@all") {
            self.set_all(false, commands);
        } else if let Some(databases) = Databases::parse(rule) {
            self.databases = databases?;
        } else {
            return match rule {
                [b'~', pattern @ ..] => self.add_keys(pattern, Access::ALL),
                [b'%', rest @ ..] => {
                    let tilde = rest.iter().position(|byte| *byte == b'~');
                    let (letters, pattern) = rest.split_at(tilde.ok_or(RuleError::Syntax)?);
                    self.add_keys(pattern.get(1..).unwrap_or_default(), access(letters)?)
                }
                [b'&', pattern @ ..] => self.add_channels(pattern),
                [sign @ (b'+' | b'-'), b'@', name @ ..] => {
                    self.set_category(name, *sign == b'+', commands)
                }
                [b'+', name @ ..] => self.allow(name, commands),
                [b'-', name @ ..] => self.set_command(name, false, commands),
                _ => Err(RuleError::Syntax),
            };
        }
        Ok(())
    }

    fn add_keys(&mut self, pattern: &[u8], access: Access) -> Result<(), RuleError> {
        let keys = self.keys.as_mut().ok_or(RuleError::AllKeys)?;
        if has_blanks(pattern) {
            return Err(RuleError::Syntax);
        }
        keys.add(pattern, access);
        Ok(())
    }

    fn add_channels(&mut self, pattern: &[u8]) -> Result<(), RuleError> {
        let channels = self.channels.as_mut().ok_or(RuleError::AllChannels)?;
        if has_blanks(pattern) {
            return Err(RuleError::Syntax);
        }
        if !channels.iter().any(|known| known.text() == pattern) {
            channels.push(Pattern::new(pattern));
        }
        Ok(())
    }

    fn set_all(&mut self, allows: bool, commands: &Commands) {
        self.allowed = CommandSet::new(commands, allows);
        self.begins_with_all = allows;
        self.rules.clear();
        self.first_words.clear();
    }

    /// Allows a command or not, with its subcommands.
    fn set(&mut self, at: usize, allows: bool, commands: &Commands) {
        self.allowed.set(at, allows);
        self.first_words.retain(|(command, _)| *command != at);
        for sub in commands.subcommands(at) {
            self.allowed.set(*sub, allows);
        }
    }

    /// Applies `+name` or `-name` for a command or subcommand.
    fn set_command(
        &mut self,
        name: &[u8],
        allows: bool,
        commands: &Commands,
    ) -> Result<(), RuleError> {
        if let Some(at) = commands.find(name) {
            self.set(at, allows, commands);
            self.retain(allows, commands.name(at));
        } else {
            self.retain(allows, &unimplemented::command(name).ok_or(RuleError::Unknown)?);
        }
        Ok(())
    }

    fn set_category(
        &mut self,
        name: &[u8],
        allows: bool,
        commands: &Commands,
    ) -> Result<(), RuleError> {
        let name = if let Some(category) = category(name) {
            for at in commands.of_category(category) {
                self.set(at, allows, commands);
            }
            category.name()
        } else {
            unimplemented::category(name).ok_or(RuleError::Unknown)?
        };
        self.retain(allows, &format!("@{name}"));
        Ok(())
    }

    /// `+command`, `+command|subcommand`, or `+command|word` of a command without subcommands.
    fn allow(&mut self, name: &[u8], commands: &Commands) -> Result<(), RuleError> {
        let Some(bar) = name.iter().rposition(|byte| *byte == b'|') else {
            return self.set_command(name, true, commands);
        };
        let (container, word) = (&name[..bar], &name[bar + 1..]);
        let at = commands.find(container);
        if at.is_none() && unimplemented::command(container).is_none() {
            return Err(RuleError::Unknown);
        }
        if container.contains(&b'|') {
            return Err(RuleError::OfSubcommand);
        }
        let text = std::str::from_utf8(name).map_err(|_| RuleError::Syntax)?.to_ascii_lowercase();
        if word.is_empty() || has_blanks(word) {
            return Err(RuleError::Syntax);
        }
        if let Some(at) = at {
            if !commands.subcommands(at).is_empty() {
                return self.set_command(name, true, commands);
            }
            self.first_words.insert((at, word.to_ascii_lowercase().into()));
        }
        self.retain(true, &text);
        Ok(())
    }

    /// Keeps a rule of commands for the text, in place of those that it makes void.
    fn retain(&mut self, allows: bool, name: &str) {
        let is_part = |rule: &str| {
            rule.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('|'))
        };
        self.rules.retain(|(_, rule)| !is_part(rule));
        self.rules.push((allows, name.to_owned()));
    }

    /// Whether it allows everything.
    pub(crate) fn is_free(&self, commands: &Commands) -> bool {
        self.keys.is_none()
            && self.channels.is_none()
            && self.databases.is_all()
            && self.allowed.is_full(commands)
    }

    /// Whether it allows what is wanted by its one key, as it is with nearly all requests. What is not allowed so may
    /// still be ([`Selector::check`]).
    #[inline]
    pub(crate) fn allows_at_once<'a>(&self, wanted: impl Demand<'a>) -> bool {
        let Some((key, access)) = wanted.sole_key() else { return false };
        self.databases.is_all()
            && self.allowed.has(wanted.command())
            && self.allows_key(Name::new(key), access)
    }

    /// Whether it allows what is wanted; if not, why, and the how many-th key or channel that was.
    pub(crate) fn check<'a>(&self, wanted: impl Demand<'a>) -> Result<(), (Denial<'a>, usize)> {
        self.databases.check(wanted).map_err(|denial| (denial, 0))?;
        let at = wanted.command();
        if !self.allowed.has(at) && !wanted.is_for_everybody() {
            let is_that = |first: &[u8]| {
                let mut words = self.first_words.iter().filter(|(command, _)| *command == at);
                words.any(|(_, word)| word.eq_ignore_ascii_case(first))
            };
            if !wanted.first_argument().is_some_and(is_that) {
                return Err((Denial::Command, 0));
            }
        }
        if self.keys.is_some() {
            for (at, (key, access)) in (0..).zip(wanted.keys()) {
                if !self.allows_key(Name::new(key), access) {
                    return Err((Denial::Key(key), at));
                }
            }
        }
        if self.channels.is_some() {
            for (at, (channel, is_pattern)) in (0..).zip(wanted.channels()) {
                if !self.allows_channel(channel, is_pattern) {
                    return Err((Denial::Channel(channel), at));
                }
            }
        }
        Ok(())
    }

    #[inline]
    fn allows_key(&self, key: Name<'_>, access: Access) -> bool {
        self.keys.as_ref().is_none_or(|patterns| patterns.allow(key, access))
    }

    /// Whether every key may be accessed so.
    pub(crate) fn allows_all_keys(&self, access: Access) -> bool {
        let keys = self.keys.as_ref();
        keys.is_none_or(|patterns| patterns.iter().any(|pattern| pattern.allows_all(access)))
    }

    /// Whether a channel may be used; a pattern of channels only if it stands among the rules to the byte.
    pub(crate) fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        let Some(channels) = &self.channels else { return true };
        if is_pattern {
            return channels.iter().any(|known| known.text() == name);
        }
        let name = Name::new(name);
        channels.iter().any(|known| known.matches(name))
    }

    /// Its rules of commands.
    pub(crate) fn command_rules(&self) -> String {
        let mut text = String::from(if self.begins_with_all { "+@all" } else { "-@all" });
        for (allows, rule) in &self.rules {
            text.push_str(if *allows { " +" } else { " -" });
            text.push_str(rule);
        }
        text
    }

    /// Its rules of keys.
    pub(crate) fn key_rules(&self) -> Vec<Vec<u8>> {
        let keys = self.keys.as_ref();
        keys.map_or_else(
            || vec![b"~*".to_vec()],
            |keys| keys.iter().map(KeyPattern::rule).collect(),
        )
    }

    /// Its rules of channels.
    pub(crate) fn channel_rules(&self) -> Vec<Vec<u8>> {
        let rule = |channel: &Pattern| [b"&", channel.text()].concat();
        let channels = self.channels.as_ref();
        channels.map_or_else(|| vec![b"&*".to_vec()], |all| all.iter().map(rule).collect())
    }

    /// All of its rules, which make it again.
    pub(crate) fn rules(&self) -> Vec<Vec<u8>> {
        let reset = self.channels.as_ref().map(|_| b"resetchannels".to_vec());
        let commands = self.command_rules().into_bytes();
        let mut rules = self.key_rules();
        rules.extend(reset);
        rules.extend(self.channel_rules());
        rules.extend(self.databases.rule().map(String::into_bytes));
        rules.push(commands);
        rules
    }
}

/// What `%` allows: `R`, `W` or both.
fn access(letters: &[u8]) -> Result<Access, RuleError> {
    let mut access = Access::default();
    for letter in letters {
        let granted = match letter.to_ascii_uppercase() {
            b'R' => &mut access.reads,
            b'W' => &mut access.writes,
            _ => return Err(RuleError::Syntax),
        };
        if std::mem::replace(granted, true) {
            return Err(RuleError::Syntax);
        }
    }
    if access == Access::default() { Err(RuleError::Syntax) } else { Ok(access) }
}
