//! The self-test of PFSELFTEST. Checks that registers retain their values, that both encodings agree, and that
//! estimates are within the theoretical error.

use super::HyperLogLogError;
use super::{Observation, REGISTERS, add, become_dense, dense, empty, estimate};
use base::random::Random;

/// The number of times that all registers are written.
const ROUNDS: u64 = 100;
/// The maximum number of elements added.
const ELEMENTS_MAX: u64 = 100_000;
/// The number of elements up to which the sparse encoding is tested alongside the dense one.
const SPARSE_ELEMENTS_MAX: u64 = 2000;
/// The size limit of the sparse encoding in this test, which is never reached.
const SPARSE_BYTES_MAX: usize = 64 << 10;
/// The standard error of an estimate is this factor divided by the square root of the number of registers.
const ERROR_FACTOR: f64 = 1.04;

/// A failed check. The texts are those of Redis.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum SelfTestError {
    /// A register, its expected value and its actual value.
    #[error("TESTFAILED Register {0} should be {1} but is {2}")]
    Register(usize, u8, u8),
    /// A valid value was rejected.
    #[error("TESTFAILED {0}")]
    Rejected(#[from] HyperLogLogError),
    /// The two encodings give different estimates.
    #[error("TESTFAILED dense/sparse disagree")]
    Encodings,
    /// The cardinality, and the error of its estimate.
    #[error("TESTFAILED Too big error. card:{0} abserr:{1}")]
    Estimate(u64, f64),
}

/// Tests the implementation with random elements.
///
/// # Errors
/// Returns the first failed check.
pub fn self_test(random: &mut Random) -> Result<(), SelfTestError> {
    check_registers(random)?;
    check_estimates(random)
}

fn check_registers(random: &mut Random) -> Result<(), SelfTestError> {
    for _ in 0..ROUNDS {
        let mut registers = vec![0; dense::BYTES];
        let wanted: Vec<u8> = (0..REGISTERS).map(|_| random.below(64).to_le_bytes()[0]).collect();
        for (register, &run) in wanted.iter().enumerate() {
            dense::raise(&mut registers, Observation { register, run });
        }
        for (register, &run) in wanted.iter().enumerate() {
            let held = dense::get(&registers, register);
            if held != run {
                return Err(SelfTestError::Register(register, run, held));
            }
        }
    }
    Ok(())
}

#[allow(clippy::cast_precision_loss, reason = "numbers far below 2^52")]
fn check_estimates(random: &mut Random) -> Result<(), SelfTestError> {
    let seed = random.next_u64();
    let standard_error = ERROR_FACTOR / (REGISTERS as f64).sqrt();
    let mut sparse = empty();
    let mut large = empty();
    let mut checkpoint = 1;
    become_dense(&mut large)?;
    for number in 1..=ELEMENTS_MAX {
        let seen = Observation::of(&(number ^ seed).to_le_bytes());
        add(&mut large, seen, 0)?;
        if number <= SPARSE_ELEMENTS_MAX {
            add(&mut sparse, seen, SPARSE_BYTES_MAX)?;
        }
        if number != checkpoint {
            continue;
        }
        let estimated = estimate(&large)?;
        if number <= SPARSE_ELEMENTS_MAX && estimate(&sparse)? != estimated {
            return Err(SelfTestError::Encodings);
        }
        let error = (estimated as f64 - number as f64).abs();
        // Allow 6 standard errors, but at least 1 element.
        if error > (standard_error * 6.0 * number as f64).ceil().max(1.0) {
            return Err(SelfTestError::Estimate(number, error));
        }
        checkpoint *= 10;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passes() {
        for seed in 0..4 {
            assert_eq!(self_test(&mut Random::from_seed(seed)), Ok(()));
        }
    }
}
