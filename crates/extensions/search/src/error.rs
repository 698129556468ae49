//! The errors of search commands. Client libraries match on the codes and texts, which are those of Redis 8.8.

use crate::arguments::Bytes;
use engine::CommandError;
use engine::budget::Exceeded;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt::Display;

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// The text of the warning and of the error for a query that ran out of time.
pub(crate) const TIMEOUT: &str = "Timeout limit was reached";

/// The reason why a command has no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Error {
    /// An error reply, with its code.
    Reply(String),
    /// The query would delay an event loop, and must run on a worker thread.
    Busy,
    /// The database was replaced while the query ran, which must start again.
    Restart,
    /// The reply needs the contents of these keys, which the shards have not sent.
    NeedsContents(BTreeSet<Bytes>),
    /// The query ran out of time.
    TimedOut,
    /// The request has exceeded its budget.
    Exceeded(Exceeded),
}

/// The first word of an error reply.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Code {
    AddArguments,
    AliasConflict,
    Argument,
    BadQuery,
    BadValue,
    Dropped,
    DuplicateField,
    Expression,
    Generic,
    Geo,
    IndexExists,
    JsonType,
    Limit,
    NoIndex,
    NoParameter,
    NoProperty,
    NoReducer,
    NoValue,
    Number,
    Option,
    Path,
    Syntax,
    Timeout,
    Unrecognized,
    VectorNotAllowed,
    VectorSize,
}

impl Code {
    /// Returns the error reply with this code.
    pub(crate) fn error(self, message: impl Display) -> Error {
        let code = match self {
            Code::AddArguments => "ADD_ARGS",
            Code::AliasConflict => "ALIAS_CONFLICT",
            Code::Argument => "PARSE_ARGS",
            Code::BadQuery => "QUERY_BAD",
            Code::BadValue => "VALUE_BAD",
            Code::Dropped => "INDEX_DROPPED_BG",
            Code::DuplicateField => "FIELD_DUP",
            Code::Expression => "EXPR",
            Code::Generic => "GENERIC",
            Code::Geo => "GEO_COORDINATES_INVALID",
            Code::IndexExists => "INDEX_EXISTS",
            Code::JsonType => "JSON_TYPE_INVALID",
            Code::Limit => "LIMIT_OVER",
            Code::NoIndex => "INDEX_NOT_FOUND",
            Code::NoParameter => "PARAM_NOT_FOUND",
            Code::NoProperty => "PROP_NOT_FOUND",
            Code::NoReducer => "REDUCER_NOT_FOUND",
            Code::NoValue => "VALUE_NOT_FOUND",
            Code::Number => "NUMERIC_VALUE_INVALID",
            Code::Option => "OPTION_INVALID",
            Code::Path => "PATH_BAD",
            Code::Syntax => "SYNTAX",
            Code::Timeout => "TIMEOUT",
            Code::Unrecognized => "ARG_UNRECOGNIZED",
            Code::VectorNotAllowed => "VECTOR_NOT_ALLOWED",
            Code::VectorSize => "VECTOR_BLOB_SIZE_MISMATCH",
        };
        Error::Reply(format!("SEARCH_{code} {message}"))
    }

    /// Returns a failed result with this code.
    pub(crate) fn fail<T>(self, message: impl Display) -> Result<T> {
        Err(self.error(message))
    }
}

impl Error {
    pub(crate) fn no_index(name: &[u8]) -> Error {
        Code::NoIndex.error(format_args!("Index not found: {}", show(name)))
    }

    pub(crate) fn no_cursor(id: u64) -> Error {
        Error::Reply(format!("Cursor not found, id: {id}"))
    }

    pub(crate) fn unknown_argument(word: &[u8]) -> Error {
        Code::Unrecognized.error(format_args!("Unknown argument `{}`", show(word)))
    }

    /// Returns the text of the error reply.
    pub(crate) fn text(&self) -> String {
        match self {
            Error::Reply(text) => text.clone(),
            Error::TimedOut => Code::Timeout.error(TIMEOUT).text(),
            Error::Exceeded(exceeded) => CommandError::from(*exceeded).wire(),
            Error::Busy | Error::Restart | Error::NeedsContents(_) => CommandError::Internal.wire(),
        }
    }
}

impl From<Error> for CommandError {
    fn from(error: Error) -> CommandError {
        CommandError::Text(error.text())
    }
}

impl From<Exceeded> for Error {
    fn from(exceeded: Exceeded) -> Error {
        Error::Exceeded(exceeded)
    }
}

impl From<CommandError> for Error {
    fn from(error: CommandError) -> Error {
        Error::Reply(error.wire())
    }
}

/// Returns the start of a client's text, for a message.
pub(crate) fn show(text: &[u8]) -> Cow<'_, str> {
    const BYTES_MAX: usize = 256;
    String::from_utf8_lossy(&text[..text.len().min(BYTES_MAX)])
}
