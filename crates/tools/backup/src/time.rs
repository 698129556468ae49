//! Times as the command line accepts them and as messages show them.

use base::Millis;
use chrono::{DateTime, NaiveTime, Timelike, Utc};

pub(crate) const DAY: Millis = Millis(86_400_000);
/// A number from here on is a Unix time in milliseconds: as seconds it would be after the year 5000.
const MILLISECONDS_MIN: u64 = 100_000_000_000;

/// A requested point in time. One that is given in whole seconds stands for any instant of that second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Moment {
    pub(crate) first: Millis,
    pub(crate) last: Millis,
}

impl Moment {
    pub(crate) fn exactly(time: Millis) -> Moment {
        Moment { first: time, last: time }
    }

    /// Parses an RFC 3339 time, Unix seconds with an optional fraction, or Unix milliseconds.
    pub(crate) fn parse(text: &str) -> Option<Moment> {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let (time, is_exact) = match whole.parse::<u64>() {
            Ok(number) if number >= MILLISECONDS_MIN && fraction.is_empty() => (number, true),
            Ok(seconds) => {
                fraction.bytes().all(|digit| digit.is_ascii_digit()).then_some(())?;
                let millis: u64 = format!("{fraction:0<3}").get(..3)?.parse().ok()?;
                (seconds.checked_mul(1000)?.checked_add(millis)?, !fraction.is_empty())
            }
            Err(_) => {
                let time = DateTime::parse_from_rfc3339(text).ok()?.timestamp_millis();
                (u64::try_from(time).ok()?, !fraction.is_empty())
            }
        };
        let last = if is_exact { time } else { time.checked_add(999)? };
        Some(Moment { first: Millis(time), last: Millis(last) })
    }
}

/// Parses `90s`, `30m`, `24h` or `7d`.
pub(crate) fn parse_duration(text: &str) -> Option<Millis> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let unit_ms = match unit {
        "s" => 1_000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => DAY.0,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(unit_ms).map(Millis)
}

/// Parses `03:00` as the time since midnight.
pub(crate) fn parse_time_of_day(text: &str) -> Option<Millis> {
    let time = NaiveTime::parse_from_str(text, "%H:%M").ok()?;
    Some(Millis(u64::from(time.num_seconds_from_midnight()) * 1000))
}

pub(crate) fn utc(time: Millis) -> DateTime<Utc> {
    i64::try_from(time.0).ok().and_then(DateTime::from_timestamp_millis).unwrap_or_default()
}

/// Formats `time` in whole seconds.
pub(crate) fn seconds(time: Millis) -> String {
    utc(time).format("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// Formats `time` with milliseconds.
pub(crate) fn millis(time: Millis) -> String {
    utc(time).format("%Y-%m-%dT%H:%M:%S%.3fZ").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_whole_second_is_a_range_and_a_fraction_is_exact() {
        const SECOND: u64 = 1_797_638_399_000;
        for (text, expected) in [
            ("1797638399", Some((0, 999))),
            ("2026-12-18T23:59:59Z", Some((0, 999))),
            ("2026-12-19T00:59:59+01:00", Some((0, 999))),
            ("2026-12-18T23:59:59.250Z", Some((250, 250))),
            ("2026-12-18T23:59:59.000Z", Some((0, 0))),
            ("1797638399.25", Some((250, 250))),
            ("1797638399.250987", Some((250, 250))),
            ("1797638399250", Some((250, 250))),
            ("1797638399.x", None),
            ("yesterday", None),
        ] {
            let parsed =
                Moment::parse(text).map(|moment| (moment.first.0 - SECOND, moment.last.0 - SECOND));
            assert_eq!(parsed, expected, "{text}");
        }
    }

    #[test]
    fn durations_and_times_of_day_are_parsed() {
        for (text, expected) in [
            ("90s", Some(90_000)),
            ("7d", Some(604_800_000)),
            ("7", None),
            ("", None),
            ("xh", None),
        ] {
            assert_eq!(parse_duration(text), expected.map(Millis), "{text}");
        }
        for (text, expected) in
            [("03:00", Some(10_800_000)), ("0:01", Some(60_000)), ("24:00", None)]
        {
            assert_eq!(parse_time_of_day(text), expected.map(Millis), "{text}");
        }
    }
}
