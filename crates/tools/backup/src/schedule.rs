//! When the next snapshot is due.

use crate::time::DAY;
use base::Millis;

/// `--every` and `--snapshot-time`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Schedule {
    every: Millis,
    /// The time since midnight UTC that snapshots are aligned to.
    time_of_day: Option<Millis>,
}

impl Schedule {
    /// Returns `None` if the snapshots would drift away from `time_of_day`.
    pub(crate) fn new(every: Millis, time_of_day: Option<Millis>) -> Option<Schedule> {
        let fits_day =
            every.0 > 0 && (every.0.is_multiple_of(DAY.0) || DAY.0.is_multiple_of(every.0));
        (time_of_day.is_none() || fits_day).then_some(Schedule { every, time_of_day })
    }

    /// Whether a snapshot is due at the Unix time `now`, if the last one was taken at `last`. A missed one is made up for.
    pub(crate) fn is_due(self, last: Millis, now: Millis) -> bool {
        let Some(time_of_day) = self.time_of_day else { return now.since(last) >= self.every };
        // With an interval of several days, the day is counted from the last snapshot.
        let period = self.every.min(DAY).0;
        let slot = |time: Millis| (time.0 + DAY.0 - time_of_day.0) / period;
        slot(now).saturating_sub(slot(last)) >= self.every.0 / period
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hours(count: u64) -> Millis {
        Millis(count * 3_600_000)
    }

    #[test]
    fn a_snapshot_is_first_due_at_the_expected_hour() {
        for (every, time_of_day, last, expected) in [
            (24, None, 14, 38),
            (24, Some(3), 14, 27),
            (24, Some(3), 27, 51),
            (24, Some(3), 2, 3),
            (6, Some(3), 14, 15),
            (48, Some(3), 14, 51),
        ] {
            let schedule = Schedule::new(hours(every), time_of_day.map(hours)).unwrap();
            let due = (last..100).find(|now| schedule.is_due(hours(last), hours(*now)));
            assert_eq!(due, Some(expected), "every {every} h at {time_of_day:?} after {last}");
        }
        assert_eq!(Schedule::new(hours(7), Some(hours(3))), None);
    }

    /// The only state of the schedule is the name of the newest backup, which a restarted process reads from the store.
    #[test]
    fn a_month_with_restarts_has_one_snapshot_a_day_and_makes_up_for_missed_ones_once() {
        let schedule = Schedule::new(DAY, Some(hours(3))).unwrap();
        let at = |day: u64, hour: u64, second: u64| (20_000 + day) * 86_400 + hour * 3_600 + second;
        let outages = [
            at(2, 2, 3_590)..at(2, 3, 30),
            at(4, 3, 5)..at(4, 3, 50),
            at(6, 12, 0)..at(6, 20, 0),
            at(9, 1, 0)..at(12, 9, 0),
        ];
        let mut newest = crate::naming::name(Millis(at(0, 14, 0) * 1000));
        let mut taken = Vec::new();
        for second in (at(0, 14, 0)..at(30, 0, 0)).step_by(30) {
            let last = crate::naming::time_of(&newest).unwrap();
            let now = Millis(second * 1000);
            if !outages.iter().any(|outage| outage.contains(&second)) && schedule.is_due(last, now)
            {
                newest = crate::naming::name(now);
                taken.push(second);
            }
        }
        let expected = (1..30).filter_map(|day| match day {
            2 => Some(at(2, 3, 30)),
            9..=11 => None,
            12 => Some(at(12, 9, 0)),
            _ => Some(at(day, 3, 0)),
        });
        assert_eq!(taken, expected.collect::<Vec<_>>());
    }
}
