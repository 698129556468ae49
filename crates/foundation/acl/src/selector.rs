//! Selectors: sets of command, key, channel and database permissions that apply together.
//!
//! Every user has a root selector and may have additional selectors in parentheses. A single selector must allow the
//! entire request.

use crate::commands::{CommandSet, Commands};
use crate::databases::Databases;
use crate::permissions::{Access, AccessCheck, Denial, KeyPattern, KeyPatterns, Name};
use crate::rule::{RuleError, has_blanks};
use crate::unimplemented;
use crate::users::RuleContext;
use std::collections::BTreeSet;

/// First arguments with which an otherwise denied command is allowed, as in `+select|0`.
type FirstArguments = BTreeSet<(usize, Box<[u8]>)>;

/// The names and values of a selector's fields in ACL GETUSER and ACL GETROLE.
pub(crate) type SelectorFields = Vec<(&'static str, Vec<u8>)>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Selector {
    allowed: CommandSet,
    first_arguments: FirstArguments,
    /// Whether the command rules start with `+@all`.
    starts_with_all: bool,
    /// The subsequent command rules: whether each allows or denies, and its text without the sign.
    rules: Vec<(bool, String)>,
    /// `None` allows all keys.
    keys: Option<KeyPatterns>,
    /// `None` allows all channels.
    channels: Option<KeyPatterns>,
    pub(crate) databases: Databases,
}

impl Selector {
    pub(crate) fn new(context: &RuleContext<'_>) -> Selector {
        Selector {
            allowed: CommandSet::new(context.commands, false),
            first_arguments: FirstArguments::new(),
            starts_with_all: false,
            rules: Vec::new(),
            keys: Some(KeyPatterns::default()),
            channels: (!context.all_channels).then(KeyPatterns::default),
            databases: Databases::All,
        }
    }

    /// Parses a selector, including its parentheses.
    pub(crate) fn parse(rule: &[u8], context: &RuleContext<'_>) -> Result<Selector, RuleError> {
        let inner = rule.strip_prefix(b"(").and_then(|rest| rest.strip_suffix(b")"));
        let words = inner.and_then(|inner| resp::inline::split(inner).ok());
        let mut selector = Selector::new(context);
        for word in words.ok_or(RuleError::Syntax)? {
            selector.apply(&word, context.commands)?;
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
            self.channels = Some(KeyPatterns::default());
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
                    let (flags, pattern) = rest.split_at(tilde.unwrap_or(rest.len()));
                    self.add_keys(pattern.get(1..).unwrap_or_default(), access(flags)?)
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
        channels.add(pattern, Access::ALL);
        Ok(())
    }

    fn set_all(&mut self, allows: bool, commands: &Commands) {
        self.allowed = CommandSet::new(commands, allows);
        self.starts_with_all = allows;
        self.rules.clear();
        self.first_arguments.clear();
    }

    /// Allows or denies a command, its subcommands and its variants.
    fn set(&mut self, at: usize, allows: bool, commands: &Commands) {
        self.allowed.set(at, allows);
        self.first_arguments.retain(|(command, _)| *command != at);
        for sub in commands.subcommands(at) {
            self.allowed.set(*sub, allows);
        }
        for variant in commands.variants(at) {
            self.set(*variant, allows, commands);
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
        let name = if let Some(category) = commands.category(name) {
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

    /// Applies `+command`, `+command|subcommand`, or `+command|argument` for a command without subcommands.
    fn allow(&mut self, name: &[u8], commands: &Commands) -> Result<(), RuleError> {
        let Some(bar) = name.iter().rposition(|byte| *byte == b'|') else {
            return self.set_command(name, true, commands);
        };
        let container = &name[..bar];
        let word = &name[bar + 1..];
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
            self.first_arguments.insert((at, word.to_ascii_lowercase().into()));
        }
        self.retain(true, &text);
        Ok(())
    }

    /// Records a command rule for serialization, and removes the rules that it overrides.
    fn retain(&mut self, allows: bool, name: &str) {
        let is_part = |rule: &str| {
            rule.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('|'))
        };
        self.rules.retain(|(_, rule)| !is_part(rule));
        self.rules.push((allows, name.to_owned()));
    }

    /// Returns whether the selector allows everything.
    pub(crate) fn is_free(&self, commands: &Commands) -> bool {
        self.keys.is_none()
            && self.channels.is_none()
            && self.databases.is_all()
            && self.allowed.is_full(commands)
    }

    /// Fast path: returns whether the selector allows a single-key request, which is the common case. If this returns
    /// false, [`Selector::check`] may still allow the request.
    #[inline]
    pub(crate) fn allows_fast_path<'a>(&self, request: impl AccessCheck<'a>) -> bool {
        let Some((key, access)) = request.sole_key() else { return false };
        self.databases.is_all()
            && self.allowed.has(request.command())
            && self.allows_key(Name::new(key), access)
    }

    /// Checks a request. On denial, returns the reason and the index of the denied key or channel.
    pub(crate) fn check<'a>(
        &self,
        request: impl AccessCheck<'a>,
    ) -> Result<(), (Denial<'a>, usize)> {
        self.databases.check(request).map_err(|denial| (denial, 0))?;
        let at = request.command();
        if !self.allowed.has(at) && !request.is_allowed_without_auth() {
            let is_that = |first: &[u8]| {
                let mut words = self.first_arguments.iter().filter(|(command, _)| *command == at);
                words.any(|(_, word)| word.eq_ignore_ascii_case(first))
            };
            if !request.first_argument().is_some_and(is_that) {
                return Err((Denial::Command, 0));
            }
        }
        if self.keys.is_some() {
            for (at, (key, access)) in (0..).zip(request.keys()) {
                if !self.allows_key(Name::new(key), access) {
                    return Err((Denial::Key(key), at));
                }
            }
        }
        if self.channels.is_some() {
            for (at, (channel, is_pattern)) in (0..).zip(request.channels()) {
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

    /// Returns whether the selector grants `access` to every key.
    pub(crate) fn allows_all_keys(&self, access: Access) -> bool {
        let keys = self.keys.as_ref();
        keys.is_none_or(|patterns| patterns.iter().any(|pattern| pattern.allows_all(access)))
    }

    /// Returns whether the selector grants `access` to every key that starts with `prefix`.
    pub(crate) fn allows_prefix(&self, prefix: &[u8], access: Access) -> bool {
        let keys = self.keys.as_ref();
        keys.is_none_or(|patterns| patterns.iter().any(|one| one.allows_prefix(prefix, access)))
    }

    /// Returns whether the selector allows a channel. A channel pattern is allowed only if it equals a rule byte for
    /// byte.
    pub(crate) fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        let Some(channels) = &self.channels else { return true };
        if is_pattern {
            return channels.contains(name);
        }
        channels.allow(Name::new(name), Access::ALL)
    }

    /// Returns the command rules.
    pub(crate) fn command_rules(&self) -> String {
        let mut text = String::from(if self.starts_with_all { "+@all" } else { "-@all" });
        for (allows, rule) in &self.rules {
            text.push_str(if *allows { " +" } else { " -" });
            text.push_str(rule);
        }
        text
    }

    /// Returns the key rules.
    pub(crate) fn key_rules(&self) -> Vec<Vec<u8>> {
        let keys = self.keys.as_ref();
        keys.map_or_else(
            || vec![b"~*".to_vec()],
            |keys| keys.iter().map(KeyPattern::rule).collect(),
        )
    }

    /// Returns the channel rules.
    pub(crate) fn channel_rules(&self) -> Vec<Vec<u8>> {
        let rule = |channel: &KeyPattern| [b"&", channel.pattern.text()].concat();
        let channels = self.channels.as_ref();
        channels.map_or_else(|| vec![b"&*".to_vec()], |all| all.iter().map(rule).collect())
    }

    /// Returns the rules that recreate the selector.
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

    /// Returns the rule that adds this selector to a user or role.
    pub(crate) fn parenthesized(&self) -> Vec<u8> {
        let rules: Vec<_> = self.rules().into_iter().map(quoted).collect();
        [b"(", &rules.join(&b' ')[..], b")"].concat()
    }

    /// Returns the fields for a reply. `databases` is included if `has_databases` is true.
    pub(crate) fn fields(&self, has_databases: bool) -> SelectorFields {
        let mut fields = vec![
            ("commands", self.command_rules().into_bytes()),
            ("keys", self.key_rules().join(&b' ')),
            ("channels", self.channel_rules().join(&b' ')),
        ];
        fields.extend(has_databases.then(|| ("databases", self.databases.field().into_bytes())));
        fields
    }
}

/// Quotes a rule, if necessary, for use inside parentheses, where quotes group arguments.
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

/// Parses the permissions after `%`: `R`, `W` or both.
fn access(flags: &[u8]) -> Result<Access, RuleError> {
    let mut access = Access::default();
    for flag in flags {
        let granted = match flag.to_ascii_uppercase() {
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
