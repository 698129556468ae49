//! A maintenance window: a period in UTC that recurs every week or every day.

const DAY_MINUTES: i64 = 24 * 60;
/// The days of the week, starting with that of the Unix epoch.
const DAYS: [&str; 7] = ["thu", "fri", "sat", "sun", "mon", "tue", "wed"];

/// A recurring period, in minutes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// The first start after the Unix epoch.
    start: i64,
    length: i64,
    period: i64,
}

/// Parses `HH:MM`.
pub(crate) fn minute_of_day(text: &str) -> Option<i64> {
    let (hour, minute) = text.split_once(':')?;
    let number = |digits: &str, limit| {
        digits.parse::<u8>().ok().filter(|number| digits.len() == 2 && *number < limit)
    };
    Some(i64::from(number(hour, 24)?) * 60 + i64::from(number(minute, 60)?))
}

impl Window {
    /// Parses `sun:05:00-sun:07:00` or `03:00-05:00`. The end may be on the next day or in the next week.
    pub fn parse(text: &str) -> Option<Window> {
        // Returns the minute within the period, and the period.
        let bound = |text: &str| {
            let (name, time) = text.split_once(':')?;
            match (0..).zip(DAYS).find(|(_, day)| day.eq_ignore_ascii_case(name)) {
                Some((day, _)) => Some((day * DAY_MINUTES + minute_of_day(time)?, 7 * DAY_MINUTES)),
                None => Some((minute_of_day(text)?, DAY_MINUTES)),
            }
        };
        let (start, end) = text.split_once('-')?;
        let (start, period) = bound(start)?;
        let (end, end_period) = bound(end)?;
        (period == end_period && start != end).then(|| Window {
            start,
            length: (end - start).rem_euclid(period),
            period,
        })
    }

    /// Returns the Unix second at which the window opens next, or `None` if it is open at `now_s`.
    pub fn closed_until(self, now_s: i64) -> Option<i64> {
        let now = now_s.div_euclid(60);
        let elapsed = (now - self.start).rem_euclid(self.period);
        (elapsed >= self.length).then_some((now - elapsed + self.period) * 60)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::jiff::Timestamp;

    #[test]
    fn a_window_is_open_from_its_start_until_its_end() {
        let second =
            |time: &str| format!("2026-04-{time}Z").parse::<Timestamp>().unwrap().as_second();
        // 12 April 2026 is a Sunday.
        for (window, now, opens) in [
            ("sun:05:00-sun:07:00", "12T04:59:59", Some("12T05:00:00")),
            ("sun:05:00-sun:07:00", "12T05:00:00", None),
            ("Sun:05:00-Sun:07:00", "12T06:59:59", None),
            ("sun:05:00-sun:07:00", "12T07:00:00", Some("19T05:00:00")),
            ("wed:23:00-thu:01:00", "16T00:30:00", None),
            ("23:00-01:00", "14T00:30:00", None),
            ("23:00-01:00", "14T01:00:00", Some("14T23:00:00")),
        ] {
            assert_eq!(
                Window::parse(window).unwrap().closed_until(second(now)),
                opens.map(second),
                "{window} {now}"
            );
        }
        for invalid in [
            "",
            "05:00",
            "05:00-05:00",
            "sun:05:00-07:00",
            "24:00-01:00",
            "5:00-6:00",
            "xyz:05:00-xyz:06:00",
        ] {
            assert_eq!(Window::parse(invalid), None, "{invalid}");
        }
    }
}
