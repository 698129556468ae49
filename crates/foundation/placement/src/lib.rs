//! Placement rules: patterns that give a key without a hash tag an implicit one, so that an application's keys share a slot.
//!
//! | Rule | Tag of a matching key |
//! |---|---|
//! | `{TAG}REGEX` | `TAG` |
//! | A regular expression with a group `(?<tag>...)` | The text of that group |
//! | `PRESET` or `PRESET=PREFIX,...` | As in the rules that the [preset](presets) stands for |
//!
//! An expression matches at the start of the key, and the first matching rule counts. Presets are replaced by their rules
//! when they are parsed, so a later release can change a preset without moving the keys of an existing cluster.
//!
//! Source: Redis Enterprise documentation, "Database clustering", for the expressions with a group.

pub mod presets;

use regex_automata::meta::{self, Regex};
use regex_automata::util::syntax;
use regex_automata::{Anchored, Input, PatternID};
use std::fmt;
use std::sync::Arc;

/// The limits of a list, which every heartbeat of a cluster node may contain.
const RULES_MAX: usize = 32;
const RULE_BYTES_MAX: usize = 1_024;
/// The limit for the compiled expressions, which bounds the time per byte of a key.
const COMPILED_BYTES_MAX: usize = 1 << 20;
/// The name of the group that captures the tag.
const TAG_GROUP: &str = "tag";

/// The reason why a list of rules is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    /// The list is too long.
    #[error("more than {RULES_MAX} placement rules; combine some with '|'")]
    TooMany,
    /// This rule is invalid, for this reason.
    #[error("invalid placement rule '{}': {}", .0.replace(char::is_control, " "), .1)]
    Invalid(String, String),
}

/// An ordered list of rules. Clones share it. Its text, the rules separated by spaces, parses to an equal list.
#[derive(Clone, Default)]
pub struct Rules(Option<Arc<Compiled>>);

struct Compiled {
    text: String,
    /// The expressions of all rules.
    regex: Regex,
    /// The tag of each rule, or `None` if it captures one.
    tags: Vec<Option<String>>,
}

impl Rules {
    /// Parses rules and presets that are separated by whitespace.
    ///
    /// # Errors
    /// Returns the first invalid rule.
    pub fn parse(text: &str) -> Result<Rules, RuleError> {
        let mut rules: Vec<String> = Vec::new();
        for rule in text.split_whitespace().flat_map(presets::expand) {
            if !rules.contains(&rule) {
                rules.push(rule);
            }
            if rules.len() > RULES_MAX {
                return Err(RuleError::TooMany);
            }
        }
        if rules.is_empty() {
            return Ok(Rules(None));
        }
        let text = rules.join(" ");
        let parsed = rules.iter().map(|rule| parse_rule(rule));
        let (tags, expressions): (Vec<_>, Vec<_>) = parsed.collect::<Result<_, _>>()?;
        let regex = compile(&expressions).map_err(|why| RuleError::Invalid(text.clone(), why))?;
        Ok(Rules(Some(Arc::new(Compiled { text, regex, tags }))))
    }

    /// Like [`Rules::parse`], for the arguments of a command or a setting.
    ///
    /// # Errors
    /// Returns the first invalid rule.
    pub fn from_arguments(arguments: &[impl AsRef<[u8]>]) -> Result<Rules, RuleError> {
        let bytes = arguments.iter().map(AsRef::as_ref).collect::<Vec<_>>().join(&b' ');
        let text = str::from_utf8(&bytes).map_err(|_| {
            let why = r"it is not UTF-8; write a byte as \xFF".to_owned();
            RuleError::Invalid(String::from_utf8_lossy(&bytes).into_owned(), why)
        })?;
        Rules::parse(text)
    }

    /// Returns whether the list has no rule.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the rules, separated by spaces.
    pub fn as_str(&self) -> &str {
        self.0.as_ref().map_or("", |compiled| &compiled.text)
    }

    /// Returns the rules for a message: quoted, or `none`.
    pub fn quoted(&self) -> String {
        if self.is_empty() { "none".to_owned() } else { format!("'{self}'") }
    }

    /// Returns the tag that the first matching rule gives `key`. O(length of the key).
    pub fn tag<'a>(&'a self, key: &'a [u8]) -> Option<&'a [u8]> {
        let Compiled { regex, tags, .. } = self.0.as_deref()?;
        let input = Input::new(key).anchored(Anchored::Yes);
        let rule = regex.search_half(&input)?.pattern();
        if let Some(tag) = tags.get(rule.as_usize())? {
            return Some(tag.as_bytes());
        }
        let mut captures = regex.create_captures();
        regex.search_captures(&input, &mut captures);
        key.get(captures.get_group_by_name(TAG_GROUP).map_or(0..0, |span| span.range()))
    }
}

impl PartialEq for Rules {
    fn eq(&self, other: &Rules) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for Rules {}

impl fmt::Display for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Rules").field(&self.as_str()).finish()
    }
}

impl std::str::FromStr for Rules {
    type Err = RuleError;

    fn from_str(text: &str) -> Result<Rules, RuleError> {
        Rules::parse(text)
    }
}

/// Returns the fixed tag of `rule`, if it has one, and its expression.
fn parse_rule(rule: &str) -> Result<(Option<String>, String), RuleError> {
    let invalid = |why: String| RuleError::Invalid(rule.chars().take(200).collect(), why);
    if rule.len() > RULE_BYTES_MAX {
        return Err(invalid(format!("it is longer than {RULE_BYTES_MAX} bytes")));
    }
    if rule.contains(char::is_control) {
        return Err(invalid(r"it has a control character; write that as \x06".to_owned()));
    }
    let expression = escape_braces(rule);
    let regex = compile(&[&expression]).map_err(invalid)?;
    if regex.group_info().to_index(PatternID::ZERO, TAG_GROUP).is_some() {
        return Ok((None, expression));
    }
    match rule.strip_prefix('{').and_then(|rest| rest.split_once('}')) {
        Some((tag, rest)) if !tag.is_empty() && !rest.is_empty() => {
            Ok((Some(tag.to_owned()), escape_braces(rest)))
        }
        _ => Err(invalid(format!(
            "expected {{TAG}}REGEX, a regular expression with (?<tag>...), or one of the presets {}",
            presets::names().collect::<Vec<_>>().join(", ")
        ))),
    }
}

/// Escapes each `{` that starts no repetition. PCRE takes it literally, as in the rule `.*{(?<tag>.*)}.*`.
fn escape_braces(expression: &str) -> String {
    let mut escaped = String::with_capacity(expression.len());
    let mut is_after_backslash = false;
    for (at, character) in expression.char_indices() {
        if character == '{' && !is_after_backslash {
            let (before, rest) = expression.split_at(at);
            let bounds = rest[1..].split_once('}').map_or("", |(bounds, _)| bounds);
            let is_repetition = at > 0
                && bounds.starts_with(|first: char| first.is_ascii_digit())
                && bounds.chars().all(|one| one.is_ascii_digit() || one == ',');
            if !is_repetition && !before.ends_with(r"\x") {
                escaped.push('\\');
            }
        }
        is_after_backslash = character == '\\' && !is_after_backslash;
        escaped.push(character);
    }
    escaped
}

/// Compiles expressions that match bytes. The error is one line.
fn compile(expressions: &[impl AsRef<str>]) -> Result<Regex, String> {
    meta::Builder::new()
        .syntax(syntax::Config::new().unicode(false).utf8(false))
        .configure(meta::Config::new().utf8_empty(false).nfa_size_limit(Some(COMPILED_BYTES_MAX)))
        .build_many(expressions)
        .map_err(|error| {
            // The text of a syntax error draws the expression, and ends with the cause.
            let text = error.syntax_error().map(ToString::to_string);
            let cause = text.as_deref().and_then(|text| text.lines().last());
            cause.unwrap_or("it is too complex").trim_start_matches("error: ").to_owned()
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_rule_gives_the_tag() {
        let standard = ".*{(?<tag>.*)}.* (?<tag>.*)";
        for (rules, key, expected) in [
            ("{a}x|y", &b"y1"[..], Some("a")),
            ("{a}x|y", b"1y", None),
            ("{a}x.*z {b}x", b"x1z", Some("a")),
            ("{a}x.*z {b}x", b"x1", Some("b")),
            ("{a}x {b}x.*z", b"x1z", Some("a")),
            (r"{1}\d{2}$", b"12", Some("1")),
            (r"{1}\d{2}$", b"123", None),
            (r"{a}\xFF\x{20}", b"\xff ", Some("a")),
            ("{a}é", "é".as_bytes(), Some("a")),
            ("{a}q bull:(?<tag>[^:]+)", b"bull:mail:1", Some("mail")),
            ("(?P<tag>a)?b", b"b", Some("")),
            (".*(?<tag>)", b"any", Some("")),
            (standard, b"a{b}c", Some("b")),
            (standard, b"abc", Some("abc")),
            (r".*\{(?<tag>.*)\}.*", b"a{b}c", Some("b")),
            ("", b"a", None),
        ] {
            let parsed = Rules::parse(rules).unwrap();
            assert_eq!(parsed.tag(key), expected.map(str::as_bytes), "{rules} {key:?}");
            assert_eq!(Rules::parse(parsed.as_str()), Ok(parsed));
        }
    }

    #[test]
    fn an_invalid_rule_is_named_with_the_cause() {
        let many: Vec<String> = (0..=RULES_MAX).map(|at| format!("{{a}}{at}")).collect();
        for (rules, expected) in [
            ("celry", "'celry': expected {TAG}REGEX"),
            ("queue:*", "one of the presets arq, bullmq"),
            ("{a}", "expected {TAG}REGEX"),
            ("{}a", "expected {TAG}REGEX"),
            ("{a}(", "'{a}(': unclosed group"),
            ("{a}*", "repetition operator"),
            ("(?<tag>a)(?=b)", "look-around"),
            ("{a}\0", "control character"),
            ("{a}(x{999}){999}", "too complex"),
            (&format!("{{a}}{}", "x".repeat(RULE_BYTES_MAX)), "longer than"),
            (&many.join(" "), "more than 32"),
        ] {
            let error = Rules::parse(rules).unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains(['\n', '\0']), "{rules}: {error}");
        }
    }
}
