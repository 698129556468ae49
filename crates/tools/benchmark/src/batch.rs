//! A batch of requests, encoded once, with placeholders that are overwritten with random numbers.

use crate::cluster::Tag;
use base::random::Random;

/// The placeholder for a 12-digit random number.
const RANDOM: &[u8] = b"__rand_int__";
/// The placeholder for a hash tag. Only the bytes between the braces are replaced.
const TAG: &[u8] = b"{tag}";
/// The placeholder for the value of `-d` bytes.
const DATA: &[u8] = b"__data__";
/// The seed used to generate that value.
const DATA_SEED: u64 = 1;

/// The two ASCII digits of each number below 100.
const PAIRS: [[u8; 2]; 100] = {
    let mut pairs = [[b'0'; 2]; 100];
    let mut number = 0_u8;
    while number < 100 {
        pairs[number as usize] = [b'0' + number / 10, b'0' + number % 10];
        number += 1;
    }
    pairs
};

/// A request in either wire format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// The arguments of a RESP request.
    Resp(Vec<Vec<u8>>),
    /// An inline command, sent verbatim.
    Inline(&'static [u8]),
}

/// Generates a value of `len` printable bytes that does not compress well.
pub(crate) fn value(len: usize) -> Vec<u8> {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-.";
    let mut random = Random::from_seed(DATA_SEED);
    (0..len).map(|_| ALPHABET[usize::try_from(random.below(64)).unwrap_or(0)]).collect()
}

/// Returns `word` with each `__data__` placeholder replaced by `value`.
pub(crate) fn with_value(word: &[u8], value: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut rest = word;
    while let Some(at) = rest.windows(DATA.len()).position(|window| window == DATA) {
        out.extend_from_slice(&rest[..at]);
        out.extend_from_slice(value);
        rest = &rest[at + DATA.len()..];
    }
    out.extend_from_slice(rest);
    out
}

/// Requests that are sent together.
#[derive(Clone, Debug)]
pub(crate) struct Batch {
    bytes: Vec<u8>,
    /// The offsets of the random number placeholders.
    number_offsets: Vec<usize>,
    /// The offsets of the hash tag placeholders, and the length of one request. All keys of a request get the same tag.
    tags: Vec<usize>,
    request_bytes: usize,
}

impl Batch {
    /// Repeats `request` `count` times. Number placeholders are left unchanged unless `randomizes` is set.
    pub(crate) fn new(request: &Request, count: usize, randomizes: bool) -> Batch {
        let mut one = Vec::new();
        match request {
            Request::Resp(args) => resp::command_into(&mut one, args),
            Request::Inline(line) => one.extend_from_slice(line),
        }
        let bytes = one.repeat(count);
        let find = |what: &[u8]| -> Vec<usize> {
            let windows = bytes.windows(what.len()).enumerate();
            windows.filter(|(_, window)| *window == what).map(|(at, _)| at).collect()
        };
        let number_offsets = if randomizes { find(RANDOM) } else { Vec::new() };
        let tags = find(TAG);
        let request_bytes = one.len();
        Batch { bytes, number_offsets, tags, request_bytes }
    }

    /// Returns whether the requests contain hash tag placeholders.
    pub(crate) fn has_tags(&self) -> bool {
        !self.tags.is_empty()
    }

    /// Gives each request a hash tag chosen at random from `tags`.
    pub(crate) fn assign_tags(&mut self, random: &mut Random, tags: &[Tag]) {
        let mut request = usize::MAX;
        let mut word = Tag::default();
        for &offset in &self.tags {
            if request != offset / self.request_bytes {
                request = offset / self.request_bytes;
                let at = usize::try_from(random.below(tags.len() as u64)).unwrap_or(0);
                word = tags.get(at).copied().unwrap_or_default();
            }
            self.bytes[offset + 1..=offset + word.len()].copy_from_slice(&word);
        }
    }

    /// Returns the encoded requests.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Overwrites each number placeholder with a random number below `bound`.
    #[inline]
    pub(crate) fn randomize(&mut self, random: &mut Random, bound: u64) {
        for &offset in &self.number_offsets {
            let mut left = random.below(bound);
            let digits = self.bytes[offset..offset + RANDOM.len()].chunks_exact_mut(2).rev();
            for pair in digits {
                pair.copy_from_slice(&PAIRS[usize::try_from(left % 100).unwrap_or(0)]);
                left /= 100;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders() {
        let args = [&b"set"[..], b"k:__rand_int__", b"<__data__>"];
        let args = args.map(|word| with_value(word, b"xyz")).to_vec();
        let request = Request::Resp(args);
        let mut batch = Batch::new(&request, 2, true);
        batch.randomize(&mut Random::from_seed(7), 1);
        let one = b"*3\r\n$3\r\nset\r\n$14\r\nk:000000000000\r\n$5\r\n<xyz>\r\n";
        assert_eq!(batch.bytes(), one.repeat(2));
        batch.randomize(&mut Random::from_seed(7), 999_999_999_999);
        let (first, second) = batch.bytes().split_at(one.len());
        let number = |bytes: &[u8]| String::from_utf8_lossy(&bytes[20..32]).parse::<u64>().unwrap();
        let mut random = Random::from_seed(7);
        let drawn = [random.below(999_999_999_999), random.below(999_999_999_999)];
        assert_eq!([number(first), number(second)], drawn);
        let mut untouched = Batch::new(&request, 1, false);
        untouched.randomize(&mut random, 5);
        assert!(untouched.bytes().windows(12).any(|window| window == RANDOM));
        assert_eq!(value(3).len(), 3);
    }

    #[test]
    fn all_keys_of_a_request_get_the_same_hash_tag() {
        let args = ["mset", "a:{tag}", "1", "b:{tag}", "2"].map(|word| word.as_bytes().to_vec());
        let mut batch = Batch::new(&Request::Resp(args.to_vec()), 50, false);
        assert!(batch.has_tags());
        let mut random = Random::from_seed(7);
        for _ in 0..2 {
            batch.assign_tags(&mut random, &[*b"abc", *b"xyz"]);
            let text = String::from_utf8(batch.bytes().to_vec()).unwrap();
            let requests: Vec<&str> = text.split("mset").skip(1).collect();
            let with = |word| requests.iter().filter(|one| one.matches(word).count() == 2).count();
            let one = with("{abc}");
            let other = with("{xyz}");
            assert!(one > 10 && other > 10 && one + other == 50, "{one} {other}");
        }
    }
}
