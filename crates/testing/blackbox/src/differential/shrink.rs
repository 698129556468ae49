//! Shrinks a failing sequence to a shorter one that still fails.

use harness::failure::Outcome;

/// The maximum number of attempts.
const TRIALS_MAX: u32 = 600;

/// Returns a short subsequence of `steps` for which `fails` still returns true, by removing ever smaller runs. `fails`
/// must return true for `steps`.
///
/// # Errors
/// Propagates errors from `fails`.
pub fn shrink<T: Clone>(
    mut steps: Vec<T>,
    mut fails: impl FnMut(&[T]) -> Outcome<bool>,
) -> Outcome<Vec<T>> {
    let mut run = steps.len() / 2;
    let mut trials = 0;
    while run > 0 {
        let mut at = 0;
        let before = steps.len();
        while at < steps.len() && trials < TRIALS_MAX {
            let end = (at + run).min(steps.len());
            let shorter: Vec<T> = steps[..at].iter().chain(&steps[end..]).cloned().collect();
            trials += 1;
            if fails(&shorter)? {
                steps = shorter;
            } else {
                at = end;
            }
        }
        if run > 1 || steps.len() == before {
            run /= 2;
        }
    }
    Ok(steps)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shrinks_to_the_failing_steps() {
        let fails = |steps: &[u32]| Ok(steps.contains(&7) && steps.contains(&93));
        assert_eq!(shrink((0..100).collect(), fails).ok().unwrap(), [7, 93]);
    }
}
