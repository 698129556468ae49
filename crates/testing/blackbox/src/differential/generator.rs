//! Generates random commands from shapes. There are few keys, so that commands interact. Most arguments are ordinary,
//! and some are edge cases.

use super::grammar::Grammar;
use base::random::Random;

/// How the replies to a command are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompareMode {
    /// Byte for byte.
    Exact,
    /// Ignoring the order of array elements.
    Unordered,
    /// Ignoring the order of pairs.
    Pairs,
    /// Ignoring integers other than negative codes, because they depend on the clock.
    Numbers,
    /// Ignoring all replies but errors.
    Failed,
}

/// A command to be sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The command name and arguments.
    pub arguments: Vec<Vec<u8>>,
    /// How the replies are compared.
    pub mark: CompareMode,
}

impl Step {
    /// Creates a command whose replies must be identical.
    pub fn new(arguments: &[&str]) -> Step {
        let arguments = arguments.iter().map(|word| word.as_bytes().to_vec()).collect();
        Step { arguments, mark: CompareMode::Exact }
    }

    /// Returns the arguments that have the form of a generated key.
    pub fn keys(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.arguments
            .iter()
            .filter(|word| matches!(word[..], [b'a'..=b'z', .., b'-', b'0'..=b'2']))
    }

    /// Formats the command as a user would type it.
    pub fn shown(&self) -> String {
        let word = |word: &Vec<u8>| {
            let plain = !word.is_empty() && word.iter().all(u8::is_ascii_graphic);
            let text = String::from_utf8_lossy(word).into_owned();
            if plain { text } else { format!("{text:?}") }
        };
        let text = self.arguments.iter().map(word).collect::<Vec<_>>().join(" ");
        text.chars().take(SHOWN_MAX).collect()
    }
}

/// The maximum number of characters of a command in a report.
const SHOWN_MAX: usize = 400;
/// The maximum number of elements that `*` generates.
const MANY_MAX: u64 = 300;

const INTEGERS: &[&str] = &[
    "0",
    "1",
    "-1",
    "2",
    "7",
    "-3",
    "100",
    "5000",
    "4102444800",
    "9223372036854775807",
    "-9223372036854775808",
    "9223372036854775808",
    "abc",
    "",
    "1.5",
    " 1",
];
const FLOATS: &[&str] = &[
    "0",
    "1.5",
    "-2.25",
    "0.1",
    "1e3",
    "5.0e-3",
    "3.14159265358979",
    "-0",
    "nan",
    "inf",
    "x",
    "10.50",
    "123456789012345678",
];
const TEXTS: &[&str] = &[
    "",
    "a",
    "hello",
    "10",
    "007",
    "3.0",
    "-5",
    "9223372036854775807",
    "0.25",
    "ohmytext",
    "mynewtext",
    "a longer text that does not fit into the forty-four bytes of a short one",
];
const ELEMENTS: &[&str] = &[
    "a",
    "b",
    "c",
    "d",
    "e",
    "1",
    "2",
    "10",
    "-1",
    "007",
    "3.5",
    "",
    "4000000000",
    "\u{1}\r\n",
    "a member that is longer than the sixty-four bytes that a packed one may have",
];
const SCORES: &[&str] = &["0", "1", "2", "2", "-1", "3.5", "0.1", "1e20", "inf", "-inf"];
const ODD_SCORES: &[&str] = &["nan", "x", ""];
const BOUNDS: &[&str] = &["-inf", "+inf", "0", "1", "(1", "(2", "2", "3.5", "(-1"];
const LEXES: &[&str] = &["-", "+", "[a", "(a", "[b", "(d", "[", "[10"];
const IDS: &[&str] = &["0-1", "1-0", "1-1", "2-0", "3", "5-5", "7-1", "0", "9-9"];
/// Unix times in the distant past and future, in seconds and in milliseconds.
const DATES: &[&str] = &["1", "4102444800", "4102444801", "5000000000"];
const INSTANTS: &[&str] = &["1", "4102444800000", "4102444800001", "5000000000000"];
const PATTERNS: &[&str] = &["*", "a", "h*o", "?", "[a-c]", "^a", "l+", "\\", ""];
/// The digests of `a` and `hello`.
const DIGESTS: &[&str] = &["e6c632b61e964e1f", "9555E8555C62DCFD"];
const ODD_NUMBERS: &[&str] = &["", "x", " 1", "+1", "01", "1.5", "18446744073709551616"];
const ODD_SPANS: &[&str] = &["0", "-1", "x", "9223372036854775807", "1.5"];
const POINTS: &[&str] =
    &["13.361389 38.115556", "15.087269 37.502669", "0 0", "-122.4 37.7", "179.9 1"];
const UNITS: &[&str] = &["m", "km", "mi", "ft"];

/// Generates random commands from a set of shapes.
pub struct CommandGenerator {
    random: Random,
    shapes: Vec<&'static str>,
    /// The number of TTLs that have been generated.
    spans: u64,
}

impl CommandGenerator {
    /// Creates a generator for `shapes`. The output is determined by `seed`.
    pub fn new(seed: u64, shapes: Vec<&'static str>) -> CommandGenerator {
        CommandGenerator { random: Random::from_seed(seed), shapes, spans: 0 }
    }

    /// Generates a single command or, occasionally, a transaction. With a `grammar`, half of the commands are from it.
    pub fn next(&mut self, grammar: Option<&Grammar>) -> Vec<Step> {
        if !self.random.one_in(40) {
            return vec![self.step(grammar)];
        }
        let mut steps = vec![Step::new(&["MULTI"])];
        for _ in 0..=self.random.below(5) {
            // EXEC returns a single reply, so every command in it must be comparable exactly.
            let step = self.step(grammar);
            if step.mark == CompareMode::Exact {
                steps.push(step);
            }
        }
        steps.push(Step::new(&[if self.random.one_in(8) { "DISCARD" } else { "EXEC" }]));
        steps
    }

    fn step(&mut self, grammar: Option<&Grammar>) -> Step {
        let shape = match grammar {
            Some(grammar) if self.random.one_in(2) => &grammar.shape(&mut self.random),
            _ => self.pick_shape(),
        };
        let (mark, shape) = match shape.split_at(1) {
            ("=", rest) => (CompareMode::Unordered, rest),
            ("%", rest) => (CompareMode::Pairs, rest),
            ("@", rest) => (CompareMode::Numbers, rest),
            ("~", rest) => (CompareMode::Failed, rest),
            _ => (CompareMode::Exact, shape),
        };
        let mut arguments = Vec::new();
        self.sequence(&mut shape.trim_start(), &mut arguments, true);
        // An empty command has no reply.
        if arguments.len() > 1 && self.random.one_in(100) {
            arguments.pop();
        }
        // Redoubt accepts a start without an end, as Valkey does.
        if arguments.len() == 3 && arguments[0] == b"BITCOUNT" {
            arguments.pop();
        }
        Step { arguments, mark }
    }

    fn pick_shape(&mut self) -> &'static str {
        let at = self.index(self.shapes.len());
        self.shapes[at]
    }

    /// Parses tokens up to the end of the group or shape, and generates their arguments if `wanted`.
    fn sequence(&mut self, rest: &mut &str, arguments: &mut Vec<Vec<u8>>, wanted: bool) {
        loop {
            *rest = rest.trim_start();
            match rest.as_bytes().first() {
                None | Some(b'|' | b')' | b']') => return,
                Some(b'(') => self.group(rest, arguments, wanted, false),
                Some(b'[') => self.group(rest, arguments, wanted, true),
                Some(_) => {
                    let end = rest.find([' ', '|', ')', ']', '[', '(']).unwrap_or(rest.len());
                    let word = &rest[..end];
                    *rest = &rest[end..];
                    if wanted {
                        self.word(word, arguments);
                    }
                }
            }
        }
    }

    fn group(
        &mut self,
        rest: &mut &str,
        arguments: &mut Vec<Vec<u8>>,
        wanted: bool,
        optional: bool,
    ) {
        let choices = choices(rest);
        let sampled = self.index(choices + usize::from(optional));
        for choice in 0..choices {
            // Skip the opening bracket or the `|`.
            *rest = &rest[1..];
            self.sequence(rest, arguments, wanted && choice == sampled);
        }
        *rest = rest.get(1..).unwrap_or_default();
    }

    fn word(&mut self, word: &str, arguments: &mut Vec<Vec<u8>>) {
        let Some((before, name)) = word.split_once('$').filter(|(head, _)| !head.ends_with('\\'))
        else {
            arguments.push(word.trim_start_matches('\\').as_bytes().to_vec());
            return;
        };
        // In "$count-*", the suffix is literal and not a repetition.
        let (name, tail) = name.strip_suffix("-*").map_or((name, ""), |name| (name, "-*"));
        let (name, count) = match name.as_bytes().last() {
            Some(b'+') => (&name[..name.len() - 1], 1 + self.random.below(4)),
            Some(b'*') => (&name[..name.len() - 1], self.many()),
            _ => (name, 1),
        };
        for _ in 0..count {
            let first = arguments.len();
            self.value(name, count > 20, arguments);
            if let Some(word) = arguments.get_mut(first) {
                word.splice(0..0, before.bytes());
                word.extend_from_slice(tail.as_bytes());
            }
        }
    }

    fn many(&mut self) -> u64 {
        let most = if self.random.one_in(30) { MANY_MAX } else { 5 };
        1 + self.random.below(most)
    }

    fn value(&mut self, name: &str, many: bool, arguments: &mut Vec<Vec<u8>>) {
        let odd = self.random.one_in(25);
        match name {
            "pair" => {
                self.value("field", many, arguments);
                self.value("element", many, arguments);
            }
            "scored" => {
                self.value("score", many, arguments);
                self.value("element", many, arguments);
            }
            // Lexicographic ranges are defined only for members with equal scores.
            "level" => {
                arguments.push(b"0".to_vec());
                self.value("element", many, arguments);
            }
            // The position is derived from the member's name, so that no two members are at the same distance from a
            // point.
            "place" => {
                self.value("element", many, arguments);
                let element = arguments.last().cloned().unwrap_or_default();
                let at =
                    element.iter().fold(7_u32, |sum, &byte| sum.wrapping_mul(31) + u32::from(byte));
                let east = at % 36_000;
                let north = at / 36_000 % 16_000;
                let degrees = |hundredths: u32, middle: u32| {
                    let sign = if hundredths < middle { "-" } else { "" };
                    let off = hundredths.abs_diff(middle);
                    format!("{sign}{}.{:02}", off / 100, off % 100).into_bytes()
                };
                let place = [degrees(east, 18_000), degrees(north, 8_000)];
                let before = arguments.len() - 1;
                arguments.splice(before..before, place);
            }
            "point" => {
                let point = self.pick(POINTS);
                arguments.extend(point.split(' ').map(|word| word.as_bytes().to_vec()));
            }
            _ => {
                let word = self.scalar(name, odd, many);
                arguments.push(word);
            }
        }
    }

    fn scalar(&mut self, name: &str, odd: bool, many: bool) -> Vec<u8> {
        let text: &str = match name {
            "element" | "field" if many => {
                return format!("e{}", self.random.below(2 * MANY_MAX)).into_bytes();
            }
            "number" => return self.random.below(2 * MANY_MAX).to_string().into_bytes(),
            "index" if !odd => return self.between(-6, 12),
            "offset" => return self.between(-6, 12),
            "count" if !odd => return self.between(0, 6),
            "bit" if !odd => return self.between(0, 70),
            // Redis wraps around instead of saturating at the minimum integer.
            "addend" => self.pick(&["0", "1", "-3", "100", "5000", "4102444800", "abc", ""]),
            "seq" => return self.between(0, 9),
            "slot" => return self.between(0, 2),
            "bit" => self.pick(&["-1", "abc", "", "4294967296", "1.5", "5000"]),
            "radius" => return self.between(0, 3000),
            "weight" => self.pick(&["1", "2", "-1", "0.5"]),
            "integer" | "index" | "count" => self.pick(INTEGERS),
            "float" => self.pick(FLOATS),
            "text" => self.pick(TEXTS),
            "element" => self.pick(ELEMENTS),
            "field" => self.pick(&["a", "b", "c", "d", "10", "n"]),
            "score" if odd => self.pick(ODD_SCORES),
            "score" => self.pick(SCORES),
            "bound" if odd => self.pick(&["x", "(", "(nan"]),
            "bound" => self.pick(BOUNDS),
            "lex" if odd => self.pick(&["a", "", "(+"]),
            "lex" => self.pick(LEXES),
            "id" if odd => self.pick(&["x", "1-x", "-1"]),
            "id" => self.pick(IDS),
            "range" if odd => self.pick(&["(1-1", "x", "(0"]),
            "range" => self.pick(&["-", "+", "1", "2-0", "5-5", "0", "7"]),
            "span" | "date" | "instant" if odd => self.pick(ODD_SPANS),
            "span" => return self.span(),
            "date" => self.pick(DATES),
            "instant" => self.pick(INSTANTS),
            "pattern" => self.pick(PATTERNS),
            "digest" => self.pick(DIGESTS),
            "small" if !odd => return self.between(0, 9),
            "small" => self.pick(&["-1", "x", "", "5000"]),
            "degrees" if !odd => return self.between(-80, 80),
            "degrees" => self.pick(&["200", "x", "nan", "-86"]),
            "odd" => self.pick(ODD_NUMBERS),
            "unit" => self.pick(UNITS),
            "group" => self.pick(&["g", "h"]),
            "consumer" => self.pick(&["alice", "bob"]),
            _ => return self.key(name),
        };
        text.as_bytes().to_vec()
    }

    /// Returns a TTL in seconds or milliseconds. None elapses during a run, because two servers would not expire a key
    /// at the same instant. Any two in a round differ by at least 50 s, so that `GT` and `LT` do not depend on the clock.
    fn span(&mut self) -> Vec<u8> {
        self.spans += 1;
        (150_000 + self.spans * 7_919 % 10_007 * 100_000).to_string().into_bytes()
    }

    fn key(&mut self, name: &str) -> Vec<u8> {
        const TYPES: [&str; 8] =
            ["string", "list", "set", "hash", "zset", "stream", "log", "array"];
        let stray = name == "any"
            || self.random.one_in(30)
                && !name.ends_with("full")
                && name != "flat"
                && name != "queue";
        let name = if stray { self.pick(&TYPES) } else { name };
        format!("{name}-{}", self.random.below(3)).into_bytes()
    }

    fn between(&mut self, least: i64, most: i64) -> Vec<u8> {
        let span = u64::try_from(most - least + 1).unwrap_or(1);
        let above = i64::try_from(self.random.below(span)).unwrap_or(0);
        (least + above).to_string().into_bytes()
    }

    fn pick<'a>(&mut self, from: &[&'a str]) -> &'a str {
        from[self.index(from.len())]
    }

    fn index(&mut self, len: usize) -> usize {
        usize::try_from(self.random.below(len as u64)).unwrap_or(0)
    }
}

/// Returns the number of alternatives in the group at the start of `text`.
fn choices(text: &str) -> usize {
    let mut depth = 0;
    let mut count = 1;
    for character in text.chars() {
        match character {
            '(' | '[' => depth += 1,
            ')' | ']' if depth == 1 => break,
            ')' | ']' => depth -= 1,
            '|' if depth == 1 => count += 1,
            _ => {}
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_alternative_is_generated() {
        let mut draw = CommandGenerator::new(1, vec!["= (A|B [C|D E]) F"]);
        let sampled: BTreeSet<String> = (0..200)
            .map(|_| draw.step(None))
            .filter(|step| step.arguments.len() > 1 || step.arguments.last().unwrap() == b"F")
            .map(|step| step.shown())
            .collect();
        let expected = ["A F", "B C F", "B D E F", "B F"];
        assert!(expected.iter().all(|line| sampled.contains(*line)), "{sampled:?}");
    }

    #[test]
    fn pools_and_repetitions() {
        let mut draw = CommandGenerator::new(2, vec!["X $pair+ $count-* #$count \\$"]);
        let step = draw.step(None);
        let arguments: Vec<String> =
            step.arguments.iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect();
        assert_eq!(arguments.last().unwrap(), "$");
        assert!(arguments[arguments.len() - 2].starts_with('#'));
        assert!(arguments[arguments.len() - 3].ends_with("-*"));
        assert_eq!(arguments.len() % 2, 0);
    }
}
