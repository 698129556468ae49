//! Annotations between the requests of a file: lines that start with `#`, which any reader may skip.
//!
//! ```text
//! #TS:1795867315\r\n          Unix time in seconds at which the following requests were written
//! #SUM:1a2b3c4d 9100 8800 8371b4fb1155b71f4a04d3e1bc3e18c4a990aeeb 51310\r\n
//!      |        |    |    |                                        replication offset at this point
//!      |        |    |    replication ID of the next request
//!      |        |    durable length of the file when this line was written
//!      |        start of the covered range, which ends at this line
//!      CRC-32C of the covered range and the rest of this line
//! ```
//!
//! Checksums are written periodically, and always before a range without a checksum would both extend into another page
//! ([`PAGE_BYTES`]) and be partly durable. Durable data without a checksum therefore ends in the page of the last
//! checksum, and anything that a power failure leaves in later pages was still in flight. An error before the durable
//! length recorded by any checksum is corruption of durable data. A checksum of an empty range restarts the chain when
//! a server opens the file, and marks the start of a new replication history.
//!
//! Source: `#TS:` comes from Redis 7. `#SUM:` is a Redoubt extension that Redis ignores. CRC-32C is the iSCSI checksum.

use base::{Offset, RunId};
use crc::{CRC_32_ISCSI, Crc, Table};
use std::io::Write;

/// The unit that a disk writes atomically and that a file system fills with zeros.
pub const PAGE_BYTES: u64 = 4096;

/// A parsed annotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Annotation {
    /// The Unix time in seconds at which the following requests were written.
    Time(u64),
    /// A checksum.
    Checksum(Checksum),
    /// An unrecognized annotation.
    Other,
}

/// A position in the replication stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamPosition {
    /// The replication ID of the stream.
    pub replid: RunId,
    /// The offset in that stream.
    pub offset: Offset,
}

impl StreamPosition {
    /// Returns the position `offset` in the stream `replid`.
    pub fn new(replid: RunId, offset: Offset) -> StreamPosition {
        StreamPosition { replid, offset }
    }
}

/// A checksum annotation, which also records the durable length and the replication position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checksum {
    /// The checksum.
    pub checksum: u32,
    /// The file offset of the first byte that the checksum covers.
    pub since: u64,
    /// The durable length of the file when the annotation was written.
    pub synced: u64,
    /// The replication ID and offset of the next request.
    pub place: StreamPosition,
}

impl Checksum {
    /// Formats the fields that follow the checksum.
    fn rest(&self) -> String {
        let Checksum { since, synced, place: StreamPosition { replid, offset }, .. } = self;
        format!(" {since} {synced} {replid} {offset}")
    }
}

impl Annotation {
    /// Appends the annotation to `out` as one line.
    pub fn write(&self, out: &mut Vec<u8>) {
        // Writing to memory cannot fail.
        let _ = match self {
            Annotation::Time(seconds) => write!(out, "#TS:{seconds}\r\n"),
            Annotation::Checksum(checksum) => {
                write!(out, "#SUM:{:08x}{}\r\n", checksum.checksum, checksum.rest())
            }
            Annotation::Other => Ok(()),
        };
    }
}

/// Parses an annotation, given without the `#` and the line terminator.
pub(crate) fn parse(text: &[u8]) -> Annotation {
    parse_known(text).unwrap_or(Annotation::Other)
}

fn parse_known(text: &[u8]) -> Option<Annotation> {
    let (name, rest) = std::str::from_utf8(text).ok()?.split_once(':')?;
    match name {
        "TS" => Some(Annotation::Time(rest.parse().ok()?)),
        "SUM" => {
            let mut words = rest.split(' ');
            let mut word = || words.next();
            let checksum = u32::from_str_radix(word()?, 16).ok()?;
            let since = word()?.parse().ok()?;
            let synced = word()?.parse().ok()?;
            let replid = RunId::parse(word()?.as_bytes())?;
            let place = StreamPosition::new(replid, Offset(word()?.parse().ok()?));
            Some(Annotation::Checksum(Checksum { checksum, since, synced, place }))
                .filter(|_| words.next().is_none())
        }
        _ => None,
    }
}

static CRC: Crc<u32, Table<16>> = Crc::<u32, Table<16>>::new(&CRC_32_ISCSI);

/// A running checksum.
#[derive(Clone)]
pub(crate) struct Digest(crc::Digest<'static, u32, Table<16>>);

impl std::fmt::Debug for Digest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Digest").finish_non_exhaustive()
    }
}

impl Default for Digest {
    fn default() -> Digest {
        Digest(CRC.digest())
    }
}

impl Digest {
    pub(crate) fn add(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the checksum of the added bytes and the other fields of `note`.
    fn with(&self, note: &Checksum) -> u32 {
        let mut digest = self.0.clone();
        digest.update(note.rest().as_bytes());
        digest.finalize()
    }

    /// Returns the checksum annotation for the added bytes.
    pub(crate) fn note(&self, since: u64, synced: u64, place: StreamPosition) -> Annotation {
        let mut note = Checksum { checksum: 0, since, synced, place };
        note.checksum = self.with(&note);
        Annotation::Checksum(note)
    }

    /// Returns whether `note` matches the added bytes.
    pub(crate) fn fits(&self, note: &Checksum) -> bool {
        self.with(note) == note.checksum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPLID: &str = "8371b4fb1155b71f4a04d3e1bc3e18c4a990aeeb";

    #[test]
    fn annotations_round_trip() {
        let place = StreamPosition::new(RunId::parse(REPLID.as_bytes()).unwrap(), Offset(51_310));
        let checksum = Checksum { checksum: 0x00c0_ffee, since: 9100, synced: 8800, place };
        for (note, text) in [
            (Annotation::Time(1_795_867_315), "#TS:1795867315\r\n".to_owned()),
            (Annotation::Checksum(checksum), format!("#SUM:00c0ffee 9100 8800 {REPLID} 51310\r\n")),
        ] {
            let mut line = Vec::new();
            note.write(&mut line);
            assert_eq!(line, text.as_bytes());
            assert_eq!(parse(&line[1..line.len() - 2]), note);
        }
        let long = format!("SUM:00c0ffee 9100 8800 {REPLID} 51310 1");
        for text in ["", "TS:", "TS:x", "SUM:xyz 1", "SUM:1", "SUM:1 2 3 4 5", "other", &long] {
            assert_eq!(parse(text.as_bytes()), Annotation::Other, "{text}");
        }
    }

    #[test]
    fn checksum_matches_rfc_3720() {
        // RFC 3720, B.4: 32 bytes of zeros, of ones, and of ascending values.
        for (bytes, expected) in [
            (vec![0; 32], 0x8a91_36aa),
            (vec![0xff; 32], 0x62a8_ab43),
            ((0..32).collect(), 0x46dd_794e),
        ] {
            let mut digest = Digest::default();
            digest.add(&bytes[..10]);
            digest.add(&bytes[10..]);
            assert_eq!(digest.0.finalize(), expected);
        }
    }
}
