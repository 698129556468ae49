//! Benchmark workloads: encoded request templates in which only numbers change, and the data that they need.
//!
//! A template is a line of space-separated arguments, with these placeholders:
//!
//! ```text
//! {key}     a number below the number of keys, 12 digits
//! {tenth}   such a number divided by 10, 12 digits
//! {digit}   the last digit of such a number
//! {value}   64 bytes
//! {text}    16 bytes
//! ```
//!
//! Each number is random and independent, except when populating a server, where all numbers of a request are equal.

use base::random::Random;

/// The size of `{value}`.
pub const VALUE_BYTES: usize = 64;
/// The size of `{text}`.
const TEXT_BYTES: usize = 16;
/// The number of digits in a key's number.
const DIGITS: usize = 12;

/// Data that a workload needs, created by one request for each number below a count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Data {
    /// The request template.
    pub request: &'static str,
    /// The number of requests, or `None` for the number of keys.
    pub count: Option<u64>,
}

/// A mix of commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Workload {
    /// The label in tables.
    pub name: &'static str,
    /// Request templates with their weights, which add up to 10.
    requests: &'static [(u64, &'static str)],
    /// The data that must exist.
    pub data: &'static [Data],
}

const STRINGS: Data = Data { request: "SET key:{key} {value}", count: None };

impl Workload {
    /// Creates a workload of weighted `requests` that need `data`.
    pub const fn new(
        name: &'static str,
        requests: &'static [(u64, &'static str)],
        data: &'static [Data],
    ) -> Workload {
        Workload { name, requests, data }
    }
}

/// Reads existing keys.
pub const GET: Workload = Workload::new("GET", &[(10, "GET key:{key}")], &[STRINGS]);
/// Overwrites existing keys.
pub const SET: Workload = Workload::new("SET", &[(10, "SET key:{key} {value}")], &[STRINGS]);
/// Reads from a set of 10 keys.
pub const GET_TEN: Workload = Workload::new(
    "GET",
    &[(10, "GET ten:{digit}")],
    &[Data { request: "SET ten:{digit} {value}", count: Some(10) }],
);

/// A numeric placeholder.
#[derive(Clone, Copy, Debug)]
enum Number {
    Key,
    Tenth,
    Digit,
}

impl Number {
    fn digits(self) -> usize {
        if matches!(self, Number::Digit) { 1 } else { DIGITS }
    }

    fn of(self, number: u64) -> u64 {
        match self {
            Number::Key => number,
            Number::Tenth => number / 10,
            Number::Digit => number % 10,
        }
    }
}

/// An encoded request with the offsets of its numeric placeholders.
#[derive(Clone, Debug)]
pub struct Template {
    bytes: Vec<u8>,
    places: Vec<(usize, Number)>,
}

impl Template {
    /// Parses a template line.
    pub fn new(line: &str) -> Template {
        let argv: Vec<&str> = line.split(' ').filter(|word| !word.is_empty()).collect();
        let mut template =
            Template { bytes: format!("*{}\r\n", argv.len()).into_bytes(), places: Vec::new() };
        for word in argv {
            template.add(word);
        }
        template
    }

    fn add(&mut self, word: &str) {
        let mut text = word
            .replace("{value}", &"v".repeat(VALUE_BYTES))
            .replace("{text}", &"t".repeat(TEXT_BYTES));
        let mut place = None;
        for (name, number) in
            [("{key}", Number::Key), ("{tenth}", Number::Tenth), ("{digit}", Number::Digit)]
        {
            // An argument contains at most one number.
            if let Some(at) = text.find(name) {
                text = text.replacen(name, &"0".repeat(number.digits()), 1);
                place = Some((at, number));
            }
        }
        self.bytes.extend_from_slice(format!("${}\r\n", text.len()).as_bytes());
        let start = self.bytes.len();
        self.places.extend(place.map(|(at, number)| (start + at, number)));
        self.bytes.extend_from_slice(text.as_bytes());
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// Appends the request, with numbers returned by `next`.
    pub fn append(&self, to: &mut Vec<u8>, mut next: impl FnMut() -> u64) {
        let start = to.len();
        to.extend_from_slice(&self.bytes);
        for &(at, number) in &self.places {
            let mut left = number.of(next());
            for digit in to[start + at..][..number.digits()].iter_mut().rev() {
                *digit = b'0' + u8::try_from(left % 10).unwrap_or(0);
                left /= 10;
            }
        }
    }
}

/// Generates the requests of one workload.
pub struct Requests {
    templates: Vec<(u64, Template)>,
    keys: u64,
    random: Random,
}

impl Requests {
    /// Creates a generator for `keys` keys with the random seed `seed`.
    pub fn new(workload: &Workload, keys: u64, seed: u64) -> Requests {
        let templates = workload.requests.iter().map(|(share, line)| (*share, Template::new(line)));
        Requests::random(templates.collect(), keys, seed)
    }

    /// Creates a generator of `templates` with random keys. Their weights add up to 10.
    pub fn random(templates: Vec<(u64, Template)>, keys: u64, seed: u64) -> Requests {
        Requests { templates, keys, random: Random::from_seed(seed) }
    }

    /// Appends `count` requests to `to`.
    pub fn append(&mut self, to: &mut Vec<u8>, count: usize) {
        for _ in 0..count {
            let mut sampled = if self.templates.len() > 1 { self.random.below(10) } else { 0 };
            let chosen = self.templates.iter().find(|(share, _)| {
                let here = sampled < *share;
                sampled = sampled.saturating_sub(*share);
                here
            });
            if let Some((_, template)) = chosen {
                template.append(to, || self.random.below(self.keys));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_what_a_client_would_send() {
        let value = "v".repeat(VALUE_BYTES);
        let set = format!("*3\r\n$3\r\nSET\r\n$16\r\nkey:000000000042\r\n$64\r\n{value}\r\n");
        for (line, expected) in [
            ("SET key:{key} {value}", set.as_str()),
            ("INCR cnt:{key}", "*2\r\n$4\r\nINCR\r\n$16\r\ncnt:000000000042\r\n"),
            (
                "X {key} z:{tenth} m:{digit}",
                "*4\r\n$1\r\nX\r\n$12\r\n000000000042\r\n$14\r\nz:000000000004\r\n$3\r\nm:2\r\n",
            ),
        ] {
            let mut bytes = Vec::new();
            Template::new(line).append(&mut bytes, || 42);
            assert_eq!(String::from_utf8(bytes).unwrap(), expected);
        }
    }

    #[test]
    fn requests_follow_their_weights() {
        let mut bytes = Vec::new();
        let mix = Workload::new("mix", &[(6, "GET a"), (3, "SET a b"), (1, "INCR c")], &[]);
        Requests::new(&mix, 1, 1).append(&mut bytes, 1000);
        let text = String::from_utf8(bytes).unwrap();
        for (name, range) in [("GET", 550..650), ("SET", 250..350), ("INCR", 70..130)] {
            assert!(range.contains(&text.matches(name).count()), "{name}");
        }
    }
}
