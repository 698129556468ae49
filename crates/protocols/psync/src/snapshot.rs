//! Finds the start and the end of a snapshot in the byte stream from a primary.
//!
//! ```text
//! \n \n $1234\r\n  <1234 bytes>                            a file of known length
//! \n \n $EOF:<40 bytes>\r\n  <bytes> <the same 40 bytes>   streamed while it is generated
//! ```
//!
//! Leading newlines keep the link alive. The EOF marker is random, so it does not occur in the data. It may be split
//! across reads, so the last 39 bytes are held back until more arrive.
//!
//! Source: transcripts of Redis 7.0.15.

use crate::encode::integer;
use memchr::memmem::Finder;

/// The length of the EOF marker that ends a snapshot of unknown length.
pub(crate) const MARK_LEN: usize = 40;

/// The maximum accepted snapshot length: 1 PiB.
pub(crate) const SNAPSHOT_BYTES_MAX: u64 = 1 << 50;

/// Detects the end of a snapshot.
#[derive(Debug)]
pub(crate) enum Decoder {
    /// The snapshot ends after `left` more bytes.
    Length { left: u64 },
    /// The snapshot ends with an EOF marker. `held` may contain the start of the marker.
    Mark { finder: Box<Finder<'static>>, held: Vec<u8> },
}

impl Decoder {
    /// Returns the decoder for a header line, or `None` if the line is not a valid header.
    pub(crate) fn parse(line: &[u8]) -> Option<Decoder> {
        let announced = line.strip_prefix(b"$")?;
        if let Some(mark) = announced.strip_prefix(b"EOF:") {
            let finder = Box::new(Finder::new(mark).into_owned());
            return (mark.len() == MARK_LEN).then_some(Decoder::Mark { finder, held: Vec::new() });
        }
        let left = u64::try_from(integer(announced)?).ok()?;
        (left <= SNAPSHOT_BYTES_MAX).then_some(Decoder::Length { left })
    }

    /// Returns the announced length, or `None` if the snapshot ends with an EOF marker.
    pub(crate) fn length(&self) -> Option<u64> {
        match self {
            Decoder::Length { left } => Some(*left),
            Decoder::Mark { .. } => None,
        }
    }

    /// Consumes snapshot bytes from `input`. Returns them, and whether the snapshot has ended. Bytes after the end
    /// remain in `input`.
    pub(crate) fn take(&mut self, input: &mut &[u8]) -> (Vec<u8>, bool) {
        match self {
            Decoder::Length { left } => {
                let count = usize::try_from(*left).unwrap_or(usize::MAX).min(input.len());
                let (local, rest) = input.split_at(count);
                *left -= count as u64;
                *input = rest;
                (local.to_vec(), *left == 0)
            }
            Decoder::Mark { finder, held } => {
                let held_before = held.len();
                let mut bytes = std::mem::take(held);
                bytes.extend_from_slice(input);
                if let Some(at) = finder.find(&bytes) {
                    // Had the mark ended within the held bytes, it would have been found before.
                    let consumed = (at + MARK_LEN).saturating_sub(held_before);
                    *input = input.get(consumed..).unwrap_or_default();
                    bytes.truncate(at);
                    return (bytes, true);
                }
                *input = &[];
                *held = bytes.split_off(bytes.len().saturating_sub(MARK_LEN - 1));
                (bytes, false)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn reads_headers() {
        let mark = format!("$EOF:{}", "a".repeat(40));
        let rows: &[(&str, Option<Option<u64>>)] = &[
            ("$188", Some(Some(188))),
            ("$0", Some(Some(0))),
            (&mark, Some(None)),
            ("$EOF:abc", None),
            ("$-1", None),
            ("$", None),
            ("$99999999999999999999", None),
            ("$2000000000000000", None),
            ("-ERR out of memory", None),
        ];
        for (line, expected) in rows {
            let decoder = Decoder::parse(line.as_bytes());
            assert_eq!(decoder.map(|decoder| decoder.length()), *expected, "{line}");
        }
    }

    proptest! {
        #[test]
        fn ends_where_the_mark_ends(
            data in prop::collection::vec(prop_oneof![Just(b'a'), Just(b'b'), any::<u8>()], 0..300),
            chunk_sizes in prop::collection::vec(1..50_usize, 1..20),
            by_length in any::<bool>(),
        ) {
            // Use a marker that the data almost matches in many positions.
            let mark: Vec<u8> = [&[b'a'; MARK_LEN - 1][..], b"c"].concat();
            prop_assume!(!data.windows(MARK_LEN).any(|window| window == mark));
            let (header, mut wire) = if by_length {
                (format!("${}", data.len()).into_bytes(), data.clone())
            } else {
                ([b"$EOF:", &mark[..]].concat(), [&data[..], &mark].concat())
            };
            wire.extend_from_slice(b"*1\r\n");
            let mut decoder = Decoder::parse(&header).unwrap();
            let mut got = Vec::new();
            let mut rest = &wire[..];
            let mut ended = by_length && data.is_empty();
            for cut in chunk_sizes.iter().cycle() {
                if ended || rest.is_empty() {
                    break;
                }
                let (mut part, later) = rest.split_at((*cut).min(rest.len()));
                let (bytes, end) = decoder.take(&mut part);
                got.extend(bytes);
                ended = end;
                prop_assert!(end || part.is_empty());
                rest = &rest[rest.len() - later.len() - part.len()..];
            }
            prop_assert!(ended);
            prop_assert_eq!(got, data);
            prop_assert_eq!(rest, b"*1\r\n");
        }
    }
}
