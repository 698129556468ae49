//! Argument parsing that the commands of all types share. Each type has its own error messages, so numbers are
//! returned as options.

use engine::{Args, CommandError};
use values::string::{parse_double, parse_i64};

/// Consumes the next argument as an integer.
pub(crate) fn integer(args: &mut Args<'_>) -> Option<i64> {
    args.next().and_then(parse_i64)
}

/// Consumes the next argument as an integer of at least 1 that fits `T`.
pub(crate) fn positive<T: TryFrom<i64>>(args: &mut Args<'_>) -> Option<T> {
    integer(args).filter(|&number| number > 0)?.try_into().ok()
}

/// Consumes the next argument as a floating-point number, which is never NaN.
pub(crate) fn double(args: &mut Args<'_>) -> Option<f64> {
    args.next().and_then(parse_double)
}

/// Returns the arguments after the first occurrence of `token`. Redis finds options this way, and ignores the rest.
pub(crate) fn after<'a>(args: &Args<'a>, token: &str) -> Option<Args<'a>> {
    let mut rest = *args;
    while !rest.take_token(token) {
        rest.next()?;
    }
    Some(rest)
}

/// Returns the error for a number of arguments that the arity of the row does not rule out.
pub(crate) fn arity_error(args: &Args<'_>) -> CommandError {
    CommandError::Arity(String::from_utf8_lossy(args.request().argument(0)).to_ascii_lowercase())
}
