//! A seeded random write load that runs during a test: strings, counters, expiry, deletions, transactions, large values
//! and two databases.

use base::random::Random;
use harness::failure::Outcome;
use harness::wire::Wire;
use harness::writer::{Attempt, Pace, Writer};

/// The pipeline depth.
const BATCH: u64 = 20;
/// The number of keys of each kind.
const KEYS: u64 = 3_000;
/// The maximum length of a value.
const VALUE_MAX: u64 = 20_000;

/// Starts writing batches over `wire`. Any error reply ends the writer with a failure.
pub fn start(mut wire: Wire, seed: u64) -> Writer {
    let mut random = Random::from_seed(seed);
    Writer::start(Pace::default(), move |_| {
        write(&mut wire, &mut random).map(|()| Attempt::Acknowledged)
    })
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
