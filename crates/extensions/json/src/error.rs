//! The error replies. Redis sends some of them without an error code.

use crate::{BudgetExceeded, PathError, SyntaxError};
use engine::CommandError;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum JsonError {
    #[error("Existing key has wrong Redis type")]
    KeyType,
    #[error("ERR could not perform this operation on a key that doesn't exist")]
    NoKey,
    #[error("ERR new objects must be created at the root")]
    NotRoot,
    #[error("ERR Path does not exist")]
    NoPath,
    #[error("ERR Path does not exist or {0}")]
    NoPathOr(&'static str),
    #[error("WRONGTYPE wrong type of path value - expected {0}")]
    ValueType(&'static str),
    #[error("Err wrong static path")]
    NotStatic,
    #[error("ERR array index out of range")]
    PathIndex,
    #[error("ERR index out of bounds")]
    InsertIndex,
    #[error("ERR recursion limit exceeded")]
    Depth,
    #[error("ERR numeric overflow")]
    Overflow,
    #[error("ERR result is not a number")]
    NotFinite,
    #[error("bad input number")]
    Operand,
    #[error("ERR {0}")]
    Argument(SyntaxError),
    #[error("Couldn't parse as UTF-8 string")]
    Utf8,
    #[error("Couldn't parse as integer")]
    Integer,
    #[error("ERR invalid FPHA type")]
    Precision,
    #[error("ERR wrong format")]
    InputFormat,
    #[error("ERR invalid BSON document, or one with a type that JSON does not have")]
    Bson,
    #[error("ERR wrong reply format")]
    ReplyFormat,
    #[error("ERR FORMAT argument is not supported on RESP2")]
    FormatInResp2,
    #[error("Legacy paths are supported only with FORMAT STRINGS")]
    LegacyFormat,
    #[error("ERR unknown subcommand - try `JSON.DEBUG HELP`")]
    Subcommand,
    #[error("ERR the command adds more than proto-max-bulk-len bytes to the document")]
    Growth,
    #[error(transparent)]
    Budget(#[from] engine::budget::Exceeded),
}

macro_rules! into_command_error {
    ($($error:ty),*) => {$(
        impl From<$error> for CommandError {
            fn from(error: $error) -> CommandError {
                CommandError::text(error.to_string())
            }
        }
    )*};
}

into_command_error!(JsonError, SyntaxError, PathError, BudgetExceeded);
