//! The rule that decides how long a primary cannot have been replaced.
//!
//! A voter that replies to a ping does not consider the sender failed until a timeout after the ping was *sent*. The
//! reply is therefore a *lease* that starts at that time. While a primary has leases from so many voters that the rest
//! are no majority, no successor can be elected.

use base::Millis;

/// Returns the end of a primary's lease, given the start of its latest lease from each other voter. `needed` of them
/// must be valid, and each lasts for `duration`. Returns `None` if none is needed.
pub fn end(
    starts: impl Iterator<Item = Option<Millis>>,
    needed: usize,
    duration: Millis,
) -> Option<Millis> {
    let index = needed.checked_sub(1)?;
    let mut starts: Vec<Millis> = starts.flatten().collect();
    // Too few voters have ever granted a lease, so it counts as expired.
    if index >= starts.len() {
        return Some(Millis(0));
    }
    // The primary's lease ends with the oldest of the `needed` most recent ones.
    let (_, start, _) = starts.select_nth_unstable_by(index, |one, other| other.cmp(one));
    Some(*start + duration)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lease_ends_with_the_oldest_one_that_is_needed() {
        for (starts, needed, expected) in [
            (&[][..], 0, None),
            (&[None], 0, None),
            (&[None, None], 1, Some(0)),
            (&[Some(40), None], 1, Some(1040)),
            (&[Some(40), Some(90)], 1, Some(1090)),
            (&[Some(40), None, None, Some(90)], 2, Some(1040)),
            (&[None, None, None, Some(90)], 2, Some(0)),
        ] {
            let found = end(starts.iter().map(|at| at.map(Millis)), needed, Millis(1000));
            assert_eq!(found, expected.map(Millis), "{starts:?}");
        }
    }
}
