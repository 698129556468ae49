//! `--lru-test`: measures the cache hit rate under an 80/20 access distribution.
//!
//! Half of the requests are writes and half are reads, and one line is printed per second. Configure `maxmemory` and an
//! eviction policy on the server first.

use crate::console::Console;
use crate::session::{CliError, Session};
use base::clock;
use base::random::Random;

/// The number of pipelined requests.
const REQUESTS_AT_ONCE: usize = 250;
/// The period covered by one line, in milliseconds.
const LINE_MS: u64 = 1000;
/// The exponent of the power law that directs 80% of the accesses to 20% of the keys.
const POWER: f64 = 6.2;
/// The length of a value, in bytes.
const VALUE_LEN: usize = 5;

/// Prints the hit rate until interrupted.
pub(crate) fn run(session: &mut Session, console: &mut Console, keys: u64) -> Result<(), CliError> {
    session.connect(console)?;
    let mut random = Random::from_system();
    loop {
        let began = clock::monotonic();
        let mut hits = 0_u64;
        let mut misses = 0_u64;
        while clock::monotonic().since(began).0 < LINE_MS {
            let mut requests = Vec::with_capacity(REQUESTS_AT_ONCE);
            for _ in 0..REQUESTS_AT_ONCE {
                let value = (0..VALUE_LEN).map(|_| b'A' + letter(&mut random)).collect();
                requests.push(vec![b"SET".to_vec(), key(&mut random, keys), value]);
            }
            session.request_all(console, &requests)?;
            let get = |_| vec![b"GET".to_vec(), key(&mut random, keys)];
            let requests: Vec<_> = (0..REQUESTS_AT_ONCE).map(get).collect();
            for reply in session.request_all(console, &requests)? {
                if let Some(text) = reply.as_error() {
                    console.print_error(text.as_bytes());
                } else if reply.is_null() {
                    misses += 1;
                } else {
                    hits += 1;
                }
            }
        }
        console.print(line(hits, misses))?;
    }
}

fn letter(random: &mut Random) -> u8 {
    u8::try_from(random.below(u64::from(b'z' - b'A'))).unwrap_or(0)
}

fn key(random: &mut Random, keys: u64) -> Vec<u8> {
    #[allow(clippy::cast_precision_loss, reason = "any number in the range will do")]
    let part = (random.next_u64() >> 11) as f64 / (1_u64 << 53) as f64;
    format!("lru:{}", popular(part, keys)).into_bytes()
}

/// Maps `part`, which is uniform in 0 to 1, to a number in `1..=keys`, favoring low numbers.
#[allow(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "any number in the range will do"
)]
fn popular(part: f64, keys: u64) -> u64 {
    let highest = keys.max(1) as f64 + 1.0;
    let sampled = ((highest.powf(POWER + 1.0) - 1.0) * part + 1.0).powf(1.0 / (POWER + 1.0));
    (highest as u64).saturating_sub(sampled as u64).clamp(1, keys.max(1))
}

#[allow(clippy::cast_precision_loss, reason = "two decimals are shown")]
fn line(hits: u64, misses: u64) -> String {
    let percent = |part: u64| 100.0 * part as f64 / (hits + misses).max(1) as f64;
    format!(
        "{} Gets/sec | Hits: {hits} ({:.2}%) | Misses: {misses} ({:.2}%)\n",
        hits + misses,
        percent(hits),
        percent(misses)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accesses_have_an_80_20_distribution() {
        let mut random = Random::from_seed(1);
        let sampled: Vec<u64> = (0..100_000)
            .map(|_| {
                popular(
                    f64::from(u32::try_from(random.below(1 << 32)).unwrap()) / 2f64.powi(32),
                    1000,
                )
            })
            .collect();
        assert!(sampled.iter().all(|key| (1..=1000).contains(key)));
        let popular = sampled.iter().filter(|key| **key <= 200).count();
        assert!((78_000..=82_000).contains(&popular), "{popular}");
    }

    #[test]
    fn output_matches_redis_cli() {
        let expected = "111250 Gets/sec | Hits: 70703 (63.55%) | Misses: 40547 (36.45%)\n";
        assert_eq!(line(70_703, 40_547), expected);
    }
}
