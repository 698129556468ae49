//! Expiration time arguments: seconds or milliseconds, relative to now or to the Unix epoch.
//!
//! Only the absolute time in milliseconds is stored and replicated, so that replicas and later loads use the same
//! instant. As in Redis, values that overflow an `i64` are rejected.

use base::Millis;
use engine::CommandError;

/// Milliseconds in a second.
const SECOND_MS: i64 = 1000;

/// The unit and origin of an expiration time argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Form {
    /// Seconds rather than milliseconds.
    seconds: bool,
    /// Relative to now rather than to the Unix epoch.
    relative: bool,
}

/// `EX`: seconds from now.
pub(crate) const EX: Form = Form { seconds: true, relative: true };
/// `PX`: milliseconds from now.
pub(crate) const PX: Form = Form { seconds: false, relative: true };
/// `EXAT`: Unix seconds.
pub(crate) const EXAT: Form = Form { seconds: true, relative: false };
/// `PXAT`: Unix milliseconds.
pub(crate) const PXAT: Form = Form { seconds: false, relative: false };

impl Form {
    /// Converts `number` to a Unix time in milliseconds, which may be negative.
    ///
    /// # Errors
    /// Returns `InvalidExpire` for `command` if the result overflows an `i64`.
    pub(crate) fn instant(
        self,
        number: i64,
        now: Millis,
        command: &str,
    ) -> Result<i64, CommandError> {
        let scale = if self.seconds { SECOND_MS } else { 1 };
        let base = if self.relative { i64::try_from(now.0).unwrap_or(i64::MAX) } else { 0 };
        number
            .checked_mul(scale)
            .and_then(|number| number.checked_add(base))
            .ok_or_else(|| CommandError::InvalidExpire(command.into()))
    }

    /// Like [`Form::instant`], for commands that accept only a positive number.
    ///
    /// # Errors
    /// Also returns `InvalidExpire` for `command` if `number` is zero or negative.
    pub(crate) fn positive(
        self,
        number: i64,
        now: Millis,
        command: &str,
    ) -> Result<Millis, CommandError> {
        if number <= 0 {
            return Err(CommandError::InvalidExpire(command.into()));
        }
        self.instant(number, now, command).map(millis)
    }
}

/// Converts a time to the form stored in entries. Times before 1970 are clamped to 1970, which is also in the past.
pub(crate) fn millis(instant: i64) -> Millis {
    Millis(u64::try_from(instant).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_and_limits() {
        let now = Millis(5_000);
        let rows: &[(Form, i64, Option<i64>)] = &[
            (EX, 10, Some(15_000)),
            (PX, 10, Some(5_010)),
            (EXAT, 10, Some(10_000)),
            (PXAT, 10, Some(10)),
            (EX, -10, Some(-5_000)),
            (EX, i64::MAX / 1000, None),
            (EXAT, i64::MAX / 1000, Some(9_223_372_036_854_775_000)),
            (EXAT, i64::MAX / 1000 + 1, None),
            (EXAT, i64::MIN / 1000 - 1, None),
            (PX, i64::MAX, None),
            (PX, i64::MAX - 5_000, Some(i64::MAX)),
            (PXAT, i64::MAX, Some(i64::MAX)),
            (PX, i64::MIN, Some(i64::MIN + 5_000)),
        ];
        for &(form, number, expected) in rows {
            assert_eq!(form.instant(number, now, "x").ok(), expected, "{form:?} {number}");
        }
        assert_eq!(EX.positive(0, now, "set"), Err(CommandError::InvalidExpire("set".into())));
        assert_eq!(PXAT.positive(7, now, "set"), Ok(Millis(7)));
        assert_eq!(millis(-1), Millis(0));
    }
}
