//! The argument tree of a command, from which its arity and `COMMAND DOCS` are computed.

/// The type of an argument.
#[derive(Clone, Copy, Debug)]
pub enum ArgKind {
    /// A key.
    Key,
    /// A byte string.
    Bytes,
    /// A 64-bit integer.
    Integer,
    /// A floating point number.
    Double,
    /// A glob pattern.
    Pattern,
    /// A Unix time.
    UnixTime,
    /// A literal keyword.
    Word,
    /// One of several alternatives.
    OneOf(&'static [Arg]),
    /// A sequence of arguments.
    Block(&'static [Arg]),
}

/// One argument, built with the `const` functions below.
#[derive(Clone, Copy, Debug)]
pub struct Arg {
    /// The name in the documentation.
    pub name: &'static str,
    /// The type of the argument.
    pub kind: ArgKind,
    /// The keyword that precedes the argument, or the keyword itself.
    pub token: Option<&'static str>,
    /// Whether the argument may be omitted.
    pub optional: bool,
    /// Whether the argument may be repeated.
    pub multiple: bool,
    /// Whether the keyword is repeated with the argument.
    pub multiple_token: bool,
}

impl Arg {
    const fn new(name: &'static str, kind: ArgKind) -> Arg {
        Arg { name, kind, token: None, optional: false, multiple: false, multiple_token: false }
    }
    /// Creates a key argument.
    pub const fn key(name: &'static str) -> Arg {
        Arg::new(name, ArgKind::Key)
    }
    /// Creates a byte string argument.
    pub const fn bytes(name: &'static str) -> Arg {
        Arg::new(name, ArgKind::Bytes)
    }
    /// Creates an integer argument.
    pub const fn integer(name: &'static str) -> Arg {
        Arg::new(name, ArgKind::Integer)
    }
    /// Creates a floating-point argument.
    pub const fn double(name: &'static str) -> Arg {
        Arg::new(name, ArgKind::Double)
    }
    /// Creates a glob pattern argument.
    pub const fn pattern(name: &'static str) -> Arg {
        Arg::new(name, ArgKind::Pattern)
    }
    /// Creates a Unix time argument, in seconds or milliseconds.
    pub const fn unix_time(name: &'static str) -> Arg {
        Arg::new(name, ArgKind::UnixTime)
    }
    /// Creates a literal keyword, such as `NX`.
    pub const fn word(name: &'static str, token: &'static str) -> Arg {
        Arg { token: Some(token), ..Arg::new(name, ArgKind::Word) }
    }
    /// Creates a choice between several arguments.
    pub const fn one_of(name: &'static str, args: &'static [Arg]) -> Arg {
        Arg::new(name, ArgKind::OneOf(args))
    }
    /// Creates a sequence of arguments.
    pub const fn block(name: &'static str, args: &'static [Arg]) -> Arg {
        Arg::new(name, ArgKind::Block(args))
    }
    /// Requires the keyword `token` before the argument.
    pub const fn token(self, token: &'static str) -> Arg {
        Arg { token: Some(token), ..self }
    }
    /// Makes the argument optional.
    pub const fn optional(self) -> Arg {
        Arg { optional: true, ..self }
    }
    /// Allows the argument one or more times.
    pub const fn multiple(self) -> Arg {
        Arg { multiple: true, ..self }
    }

    /// Allows the argument one or more times, each time preceded by its keyword.
    pub const fn multiple_token(self) -> Arg {
        Arg { multiple: true, multiple_token: true, ..self }
    }

    /// Returns the type name used in `COMMAND DOCS`.
    pub const fn type_name(&self) -> &'static str {
        match self.kind {
            ArgKind::Key => "key",
            ArgKind::Bytes => "string",
            ArgKind::Integer => "integer",
            ArgKind::Double => "double",
            ArgKind::Pattern => "pattern",
            ArgKind::UnixTime => "unix-time",
            ArgKind::Word => "pure-token",
            ArgKind::OneOf(_) => "oneof",
            ArgKind::Block(_) => "block",
        }
    }
}

/// Returns the minimum number of request arguments that `args` consume, and whether more are possible.
pub(crate) const fn width(args: &[Arg]) -> (i64, bool) {
    let mut words = 0;
    let mut open = false;
    let mut at = 0;
    while at < args.len() {
        let arg = &args[at];
        at += 1;
        if arg.optional {
            open = true;
            continue;
        }
        if arg.multiple {
            open = true;
        }
        let (inner, inner_open) = match arg.kind {
            ArgKind::Block(parts) => width(parts),
            ArgKind::OneOf(choices) => narrowest(choices),
            ArgKind::Word => (0, false),
            _ => (1, false),
        };
        words += inner + if arg.token.is_some() { 1 } else { 0 };
        open = open || inner_open;
    }
    (words, open)
}

const fn narrowest(choices: &[Arg]) -> (i64, bool) {
    let mut least = i64::MAX;
    let mut most = 0;
    let mut open = false;
    let mut at = 0;
    while at < choices.len() {
        let (words, inner_open) = width(&[choices[at]]);
        least = if words < least { words } else { least };
        most = if words > most { words } else { most };
        open = open || inner_open;
        at += 1;
    }
    (least, open || least != most)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn widths() {
        const PAIR: &[Arg] = &[Arg::key("key"), Arg::bytes("value")];
        const SET: &[Arg] = &[
            Arg::key("key"),
            Arg::bytes("value"),
            Arg::one_of("condition", &[Arg::word("nx", "NX"), Arg::word("xx", "XX")]).optional(),
        ];
        assert_eq!(width(SET), (2, true));
        assert_eq!(width(&[Arg::key("key"), Arg::integer("by")]), (2, false));
        assert_eq!(width(&[Arg::key("key").multiple()]), (1, true));
        assert_eq!(width(&[Arg::block("data", PAIR).multiple()]), (2, true));
        assert_eq!(width(&[Arg::word("on", "ON")]), (1, false));
    }
}
