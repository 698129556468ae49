//! A seeded random write load that runs during a test: strings, counters, expiry, deletions, transactions, large values
//! and two databases.

use base::random::Random;
use harness::failure::Outcome;
use harness::wire::Wire;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::{self, JoinHandle};

/// The pipeline depth.
const BATCH: u64 = 20;
/// The number of keys of each kind.
const KEYS: u64 = 3_000;
/// The maximum length of a value.
const VALUE_MAX: u64 = 20_000;

/// A running writer.
pub struct Load {
    stop: Arc<AtomicBool>,
    batches: Arc<AtomicU64>,
    thread: Option<JoinHandle<Outcome>>,
}

impl Load {
    /// Starts writing over `wire`.
    pub fn start(mut wire: Wire, seed: u64) -> Load {
        let stop = Arc::new(AtomicBool::new(false));
        let batches = Arc::new(AtomicU64::new(0));
        let stopped = Arc::clone(&stop);
        let count = Arc::clone(&batches);
        let thread = thread::spawn(move || {
            let mut random = Random::from_seed(seed);
            while !stopped.load(SeqCst) {
                write(&mut wire, &mut random)?;
                count.fetch_add(1, SeqCst);
            }
            Ok(())
        });
        Load { stop, batches, thread: Some(thread) }
    }

    /// Returns the number of acknowledged batches.
    pub fn batches(&self) -> u64 {
        self.batches.load(SeqCst)
    }

    /// Stops the load.
    ///
    /// # Errors
    /// Returns the error that stopped the load earlier, if any.
    pub fn finish(mut self) -> Outcome {
        self.stop.store(true, SeqCst);
        self.thread.take().map_or(Ok(()), |thread| thread.join().unwrap_or(Ok(())))
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop.store(true, SeqCst);
    }
}

/// Writes one batch.
///
/// # Errors
/// Returns an error if the server rejects a command.
pub fn write(wire: &mut Wire, random: &mut Random) -> Outcome {
    let commands: Vec<Vec<String>> = (0..BATCH).flat_map(|_| commands(random)).collect();
    wire.pipeline(&commands).map(drop)
}

/// Generates one operation: a command, or several related commands.
fn commands(random: &mut Random) -> Vec<Vec<String>> {
    let number = random.below(KEYS);
    let key = format!("key:{number}");
    let one = |arguments: &[&str]| vec![arguments.iter().map(ToString::to_string).collect()];
    match random.below(12) {
        0..=3 => one(&["SET", &key, &value(random, 200)]),
        4 => one(&["SET", &key, &value(random, VALUE_MAX), "EX", "1000"]),
        5 => one(&["INCRBY", &format!("count:{number}"), &random.below(1000).to_string()]),
        6 => one(&["APPEND", &format!("long:{}", number % 50), &value(random, 30)]),
        7 => one(&["DEL", &key, &format!("count:{}", random.below(KEYS))]),
        8 => one(&["PEXPIRE", &key, &(500_000 + random.below(500_000)).to_string()]),
        9 => one(&[
            "SET",
            &format!("short:{number}"),
            "x",
            "PX",
            &(1 + random.below(80)).to_string(),
        ]),
        10 => in_database(
            1,
            vec!["SETRANGE".into(), key, random.below(100).to_string(), "range".into()],
        ),
        _ => transaction(&key, random),
    }
}

fn in_database(database: u32, command: Vec<String>) -> Vec<Vec<String>> {
    let select = |number: u32| vec!["SELECT".to_owned(), number.to_string()];
    vec![select(database), command, select(0)]
}

fn transaction(key: &str, random: &mut Random) -> Vec<Vec<String>> {
    let word = |text: &str| vec![text.to_owned()];
    vec![
        word("MULTI"),
        vec!["INCR".into(), "transactions".into()],
        vec!["SET".into(), key.to_owned(), value(random, 50)],
        vec!["PERSIST".into(), key.to_owned()],
        word("EXEC"),
    ]
}

fn value(random: &mut Random, length_max: u64) -> String {
    let length = random.below(length_max);
    (0..length).map(|_| char::from(b'!' + u8::try_from(random.below(90)).unwrap_or(0))).collect()
}
