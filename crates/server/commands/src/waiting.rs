//! Blocking on keys: parses the timeout (fractional seconds, 0 for none), and replies immediately if the command may
//! not block.

use base::Millis;
use engine::args::Request;
use engine::connections::blocking::{TimeoutReply, Wait};
use engine::{CommandError, Context};
use values::Kind;

/// Blocks until one of `keys` holds a value of `kind`. If the command may not block, as in a transaction, replies with
/// `at_once`.
pub(crate) fn wait(
    cx: &mut Context<'_>,
    request: Request<'_>,
    kind: Kind,
    keys: &[&[u8]],
    timeout: Option<Millis>,
    at_once: TimeoutReply,
) {
    if cx.may_block() {
        let on_timeout = TimeoutReply::NullArray;
        let wakes_on_delete = false;
        let again_in = None;
        let kind = Some(kind);
        let request_then = None;
        let wait = Wait {
            keys,
            kind,
            timeout,
            on_timeout,
            request: request_then,
            wakes_on_delete,
            again_in,
        };
        return cx.block(request, wait);
    }
    match at_once {
        TimeoutReply::NullArray => cx.reply.null_array(),
        TimeoutReply::Null => cx.reply.null(),
        TimeoutReply::EmptyArray => cx.reply.array(0),
    }
}

/// Parses a timeout in seconds. `None` means no timeout.
pub(crate) fn wait_time(word: &[u8], now: Millis) -> Result<Option<Millis>, CommandError> {
    let seconds = values::string::parse_double(word)
        .ok_or_else(|| CommandError::text("ERR timeout is not a float or out of range"))?;
    let millis = (seconds * 1000.0).ceil();
    if millis < 0.0 {
        return Err(CommandError::text("ERR timeout is negative"));
    }
    // The resulting deadline must fit in an `i64`.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
    let millis = millis as u64;
    if millis > i64::MAX.unsigned_abs().saturating_sub(now.0) {
        return Err(CommandError::text("ERR timeout is out of range"));
    }
    Ok((millis > 0).then_some(Millis(millis)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(word: &str, expected: Result<Option<u64>, &str>) {
        let found = wait_time(word.as_bytes(), Millis(1 << 40));
        let expected = expected.map(|wait| wait.map(Millis));
        assert_eq!(found.map_err(|error| error.wire()), expected.map_err(str::to_owned), "{word}");
    }

    #[test]
    fn seconds_and_their_fractions() {
        check("0", Ok(None));
        check("-0.0", Ok(None));
        check("1", Ok(Some(1000)));
        check("0.001", Ok(Some(1)));
        check("0.000001", Ok(Some(1)));
        check("1.5e1", Ok(Some(15_000)));
        check("-1", Err("ERR timeout is negative"));
        check("-inf", Err("ERR timeout is negative"));
        check("inf", Err("ERR timeout is out of range"));
        check("0x7FFFFFFFFFFFFF", Err("ERR timeout is out of range"));
        check("9223372036854775", Err("ERR timeout is out of range"));
        for word in ["", "x", "nan", "1 ", " 1"] {
            check(word, Err("ERR timeout is not a float or out of range"));
        }
    }
}
