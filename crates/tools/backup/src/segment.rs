//! A log segment: a range of the replication stream, with the time at which each chunk of it was received.
//!
//! ```text
//! name:      log-FROM-TO-TIME.aof     stream offsets (20 digits), and the time of the last chunk
//! contents:  #LOG:FROM\r\n
//!            #AT:TIME LEN\r\n         one per chunk, followed by LEN bytes of complete commands and transactions
//!            #CRC:xxxxxxxx\r\n        CRC-32C of everything before this line
//! ```
//!
//! Times are Unix milliseconds. Redis skips lines that start with `#`, so a segment is a valid part of an append-only file.
//! Format version 2 has segments named `log-FROM-TO-TIME-CRC.aof`, which hold a single chunk and no such lines.

use aof::{Record, Records};
use base::{Millis, Offset};
use crc::{CRC_32_ISCSI, Crc, Digest, Table};
use std::fmt;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};

/// The checksum of snapshots and segments.
pub(crate) static CRC: Crc<u32, Table<16>> = Crc::<u32, Table<16>>::new(&CRC_32_ISCSI);
/// The length limit of an annotation line.
const LINE_BYTES_MAX: u64 = 64;
/// Commands that keep the replication link alive and do not change data.
const LINK_COMMANDS: [&[u8]; 2] = [b"PING", b"REPLCONF"];

/// A running checksum.
pub(crate) type Checksum = Digest<'static, u32, Table<16>>;

/// The name of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Segment {
    pub(crate) from: Offset,
    pub(crate) to: Offset,
    pub(crate) time: Millis,
    /// The checksum in the name of a segment of format version 2.
    pub(crate) legacy_crc: Option<u32>,
}

/// Complete commands and transactions that were received at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Chunk<'a> {
    pub(crate) offset: Offset,
    pub(crate) time: Millis,
    pub(crate) bytes: &'a [u8],
}

/// A command of the stream.
pub(crate) struct Command<'a> {
    /// The offset of the command, or of the MULTI before it: the last point before it where the log can be cut.
    pub(crate) boundary: Offset,
    pub(crate) arguments: &'a [Vec<u8>],
    pub(crate) bytes: &'a [u8],
}

/// Whether a command of the stream affects the data set.
pub(crate) fn is_change(arguments: &[Vec<u8>]) -> bool {
    let name = arguments.first().map_or(&[][..], Vec::as_slice);
    !LINK_COMMANDS.iter().any(|link| name.eq_ignore_ascii_case(link))
}

fn damaged(cause: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("the segment is damaged: {cause}"))
}

impl fmt::Display for Segment {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "log-{:020}-{:020}-{}", self.from.0, self.to.0, self.time.0)?;
        self.legacy_crc.iter().try_for_each(|crc| write!(out, "-{crc:08x}"))?;
        out.write_str(".aof")
    }
}

impl Segment {
    pub(crate) fn new(from: Offset, to: Offset, time: Millis) -> Segment {
        Segment { from, to, time, legacy_crc: None }
    }

    pub(crate) fn parse(name: &str) -> Option<Segment> {
        let mut fields = name.strip_prefix("log-")?.strip_suffix(".aof")?.split('-');
        let mut number = || fields.next()?.parse::<u64>().ok();
        let from = Offset(number()?);
        let to = Offset(number()?);
        let time = Millis(number()?);
        let legacy_crc = fields.next().map(|crc| u32::from_str_radix(crc, 16)).transpose().ok()?;
        (fields.next().is_none() && from < to).then_some(Segment { from, to, time, legacy_crc })
    }

    /// The number of stream bytes in the segment.
    pub(crate) fn len(&self) -> u64 {
        self.to - self.from
    }

    /// Reads the segment's contents from `input`. The chunks are known to be intact only once this has returned `Ok`.
    pub(crate) fn read(
        &self,
        input: impl Read,
        mut visit: impl FnMut(Chunk<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut input = BufReader::new(input);
        let mut bytes = Vec::new();
        if let Some(crc) = self.legacy_crc {
            input.take(self.len() + 1).read_to_end(&mut bytes)?;
            if CRC.checksum(&bytes) != crc || bytes.len() as u64 != self.len() {
                return Err(damaged("its checksum does not match"));
            }
            return visit(Chunk { offset: self.from, time: self.time, bytes: &bytes });
        }
        let mut checksum = CRC.digest();
        if annotation(&mut input, "#LOG:", &mut checksum)? != self.from.0.to_string() {
            return Err(damaged("its offset differs from its name"));
        }
        let mut offset = self.from;
        while offset < self.to {
            let header = annotation(&mut input, "#AT:", &mut checksum)?;
            let parse =
                |(time, len): (&str, &str)| Some((time.parse().ok()?, len.parse::<u64>().ok()?));
            let header =
                header.split_once(' ').and_then(parse).filter(|(_, len)| *len <= self.to - offset);
            let (time, len) = header.ok_or_else(|| damaged("a chunk header is invalid"))?;
            bytes.clear();
            if (&mut input).take(len).read_to_end(&mut bytes)? as u64 != len {
                return Err(damaged("it is truncated"));
            }
            checksum.update(&bytes);
            visit(Chunk { offset, time: Millis(time), bytes: &bytes })?;
            offset = offset + len;
        }
        let expected = format!("{:08x}", checksum.finalize());
        if annotation(&mut input, "#CRC:", &mut CRC.digest())? != expected
            || !input.fill_buf()?.is_empty()
        {
            return Err(damaged("its checksum does not match"));
        }
        Ok(())
    }
}

/// Reads a line that must start with `prefix`, and returns the rest of it.
fn annotation(
    input: &mut impl BufRead,
    prefix: &str,
    checksum: &mut Checksum,
) -> io::Result<String> {
    let mut line = Vec::new();
    input.take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
    checksum.update(&line);
    let value =
        str::from_utf8(&line).ok().and_then(|line| line.strip_prefix(prefix)?.strip_suffix("\r\n"));
    value.map(str::to_owned).ok_or_else(|| damaged(&format!("expected a line with {prefix}")))
}

impl Chunk<'_> {
    pub(crate) fn end(&self) -> Offset {
        self.offset + self.bytes.len() as u64
    }

    /// Visits the commands that affect the data set.
    pub(crate) fn commands(
        &self,
        mut visit: impl FnMut(Command<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut records = Records::new(self.bytes, 0);
        loop {
            let start = records.offset();
            let boundary = self.offset + records.valid_until();
            let record = records.next_record().map_err(|error| damaged(&error.to_string()))?;
            let [start, end] =
                [start, records.offset()].map(|at| usize::try_from(at).unwrap_or(usize::MAX));
            match record {
                Some(Record::Request(arguments)) if is_change(&arguments) => {
                    let bytes = self.bytes.get(start..end).unwrap_or_default();
                    visit(Command { boundary, arguments: &arguments, bytes })?;
                }
                Some(_) => {}
                None => return Ok(()),
            }
        }
    }
}

/// Writes the contents of a segment.
pub(crate) struct SegmentWriter<W> {
    output: W,
    checksum: Checksum,
}

impl<W: Write> SegmentWriter<W> {
    pub(crate) fn new(output: W, from: Offset) -> io::Result<SegmentWriter<W>> {
        let mut writer = SegmentWriter { output, checksum: CRC.digest() };
        writer.write(format!("#LOG:{}\r\n", from.0).as_bytes())?;
        Ok(writer)
    }

    pub(crate) fn chunk(&mut self, time: Millis, bytes: &[u8]) -> io::Result<()> {
        self.write(format!("#AT:{} {}\r\n", time.0, bytes.len()).as_bytes())?;
        self.write(bytes)
    }

    pub(crate) fn finish(mut self) -> io::Result<W> {
        write!(self.output, "#CRC:{:08x}\r\n", self.checksum.finalize())?;
        Ok(self.output)
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.checksum.update(bytes);
        self.output.write_all(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SET: &[u8] = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";

    fn sample() -> (Segment, Vec<u8>) {
        let mut writer = SegmentWriter::new(Vec::new(), Offset(100)).unwrap();
        writer.chunk(Millis(5), SET).unwrap();
        writer.chunk(Millis(7), SET).unwrap();
        (Segment::new(Offset(100), Offset(154), Millis(7)), writer.finish().unwrap())
    }

    fn read(segment: Segment, bytes: &[u8]) -> io::Result<Vec<(u64, u64)>> {
        let mut chunks = Vec::new();
        segment.read(bytes, |chunk| {
            chunks.push((chunk.offset.0, chunk.time.0));
            chunk.commands(|_| Ok(()))
        })?;
        Ok(chunks)
    }

    #[test]
    fn chunks_keep_their_offsets_and_times_in_a_valid_append_only_file() {
        let (segment, bytes) = sample();
        assert_eq!(read(segment, &bytes).unwrap(), [(100, 5), (127, 7)]);
        let mut records = Records::new(&bytes[..], 0);
        let records = std::iter::from_fn(|| records.next_record().unwrap());
        assert_eq!(records.filter(|record| matches!(record, Record::Request(_))).count(), 2);
    }

    #[test]
    fn any_damage_is_detected() {
        let (segment, bytes) = sample();
        for at in 0..bytes.len() {
            assert!(read(segment, &bytes[..at]).is_err(), "truncated to {at}");
            for bit in 0..8 {
                let mut flipped = bytes.clone();
                flipped[at] ^= 1 << bit;
                assert!(read(segment, &flipped).is_err(), "bit {bit} of byte {at}");
            }
        }
        assert!(read(segment, &[&bytes[..], SET].concat()).is_err());
        assert!(read(Segment::new(Offset(0), Offset(54), Millis(7)), &bytes).is_err(), "renamed");
    }

    #[test]
    fn names_of_both_formats_are_parsed_and_others_are_not() {
        for name in [
            "log-00000000000000000001-00000000000000000002-3.aof",
            "log-00000000000000000001-00000000000000000002-3-000000ab.aof",
        ] {
            assert_eq!(Segment::parse(name).unwrap().to_string(), name);
        }
        for name in ["log-1-2.aof", "log-2-1-3.aof", "log-1-2-3-xy.aof", "log-1-2-3-ab-4.aof", "x"]
        {
            assert_eq!(Segment::parse(name), None, "{name}");
        }
    }
}
