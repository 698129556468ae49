//! Parses, validates and formats a named setting, for configuration files, SENTINEL SET and SENTINEL CONFIG.

use crate::config::ConfigError;
use base::Millis;
use base::host_port::parse_host;

/// The maximum configurable duration: 10 years. Sums and small multiples of it do not overflow.
pub const TIME_MAX_MS: u64 = 10 * 365 * 86_400_000;

/// Where a setting may be changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// In files and by commands.
    Anywhere,
    /// Only in files.
    Files,
    /// Only by commands. Files use a different directive.
    Commands,
}

/// The value of a setting.
#[derive(Debug)]
pub(crate) enum Value<'a> {
    /// `yes` or `no`.
    Flag(&'a mut bool),
    /// A host to be announced; empty for none.
    Host(&'a mut String),
    /// A port to be announced; 0 for the listening port.
    Port(&'a mut u16),
    /// A number of instances. As in Redis, 0 is allowed in files.
    Count(&'a mut u32),
    /// A nonzero duration.
    Time(&'a mut Millis),
    /// A duration, or 0 for none.
    TimeOrNone(&'a mut Millis),
    /// One of a fixed set of keywords.
    Word(&'a mut &'static str, &'static [&'static str]),
    /// Any bytes; empty for none.
    Text(&'a mut Vec<u8>),
    /// Any bytes, masked in events; empty for none.
    Secret(&'a mut Vec<u8>),
    /// The path of a script (empty for none), which `deny-scripts-reconfig` protects from changes, and the script's
    /// purpose for error messages.
    Script(&'a mut Vec<u8>, &'static str),
}

/// A setting.
#[derive(Debug)]
pub(crate) struct Setting<'a> {
    /// The lowercase name.
    pub name: &'static str,
    /// Where the setting may be changed.
    pub scope: Scope,
    /// The value.
    pub value: Value<'a>,
}

impl<'a> Setting<'a> {
    pub(crate) fn new(name: &'static str, value: Value<'a>) -> Setting<'a> {
        Setting { name, scope: Scope::Anywhere, value }
    }

    pub(crate) fn only(self, scope: Scope) -> Setting<'a> {
        Setting { scope, ..self }
    }

    /// Parses and stores a value from a file.
    ///
    /// # Errors
    /// Returns an error if the value is invalid for this setting.
    pub(crate) fn read(&mut self, text: &[u8]) -> Result<(), ConfigError> {
        match &mut self.value {
            Value::Flag(flag) => **flag = yes_no(text).ok_or(ConfigError::YesNo(self.name))?,
            Value::Host(host) => **host = String::from_utf8_lossy(text).into_owned(),
            Value::Port(port) => **port = text_number(text).ok_or(ConfigError::Port)?,
            Value::Count(count) => **count = text_number(text).ok_or(ConfigError::Number)?,
            Value::Time(time) => **time = parse_time(text).ok_or(ConfigError::Time)?,
            Value::TimeOrNone(time) => {
                **time = Millis(text_number(text).ok_or(ConfigError::Number)?);
            }
            Value::Word(word, words) => {
                let is_match = |known: &&&str| known.as_bytes().eq_ignore_ascii_case(text);
                **word = words.iter().find(is_match).ok_or(ConfigError::Unrecognized)?;
            }
            Value::Text(bytes) | Value::Secret(bytes) | Value::Script(bytes, _) => {
                text.clone_into(bytes);
            }
        }
        Ok(())
    }

    /// Parses and stores a value from a command, with stricter validation. Returns `None` if the value is invalid.
    pub(crate) fn set(&mut self, text: &[u8]) -> Option<()> {
        let is_sound = match self.value {
            Value::Host(_) => text.is_empty() || parse_host(text, true).is_some(),
            Value::Count(_) => text_number::<u32>(text) != Some(0),
            _ => true,
        };
        self.read(text).ok().filter(|()| is_sound)
    }

    /// Returns the value in the format used in files.
    pub(crate) fn text(&self) -> Vec<u8> {
        match &self.value {
            Value::Flag(true) => b"yes".to_vec(),
            Value::Flag(false) => b"no".to_vec(),
            Value::Host(host) => host.as_bytes().to_vec(),
            Value::Port(port) => port.to_string().into_bytes(),
            Value::Count(count) => count.to_string().into_bytes(),
            Value::Time(time) | Value::TimeOrNone(time) => time.to_string().into_bytes(),
            Value::Word(word, _) => word.as_bytes().to_vec(),
            Value::Text(bytes) | Value::Secret(bytes) | Value::Script(bytes, _) => (*bytes).clone(),
        }
    }
}

/// Returns the setting called `name`, if it may be changed in `scope`.
pub(crate) fn find<'a>(
    table: impl IntoIterator<Item = Setting<'a>>,
    name: &[u8],
    scope: Scope,
) -> Option<Setting<'a>> {
    let is_match = |setting: &Setting<'_>| {
        setting.name.as_bytes() == name && [Scope::Anywhere, scope].contains(&setting.scope)
    };
    table.into_iter().find(is_match)
}

/// Parses a decimal number.
pub(crate) fn text_number<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// Parses a duration in milliseconds, from 1 to [`TIME_MAX_MS`].
pub(crate) fn parse_time(text: &[u8]) -> Option<Millis> {
    text_number(text).filter(|time| (1..=TIME_MAX_MS).contains(time)).map(Millis)
}

fn yes_no(text: &[u8]) -> Option<bool> {
    match text.to_ascii_lowercase().as_slice() {
        b"yes" => Some(true),
        b"no" => Some(false),
        _ => None,
    }
}
