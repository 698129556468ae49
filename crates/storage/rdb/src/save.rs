//! Writes a snapshot: header, auxiliary fields, databases, records and trailer.
//!
//! The work can be spread over threads. An [`Encoder`] appends the record of a key and its value to any `Vec`, and the
//! single [`Writer`] only copies and checksums records. The version written is the oldest that can hold the data.

pub mod array;
mod collection;
mod draft;
mod extension;
mod fragments;
mod stream;
pub mod string;

use crate::checksum::Checksum;
use crate::format::{Attributes, Dialect, length, opcode};
use base::{Millis, Offset, RunId};
use std::io;

pub use collection::{ListNode, SavedField, SavedValue};
pub use draft::{Draft, LongText};
pub use string::StringRef;

/// Options for writing a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// The RDB dialect.
    pub dialect: Dialect,
    /// Compress strings of more than 20 bytes if that makes them shorter (`rdbcompression`).
    pub compression: bool,
    /// End with a checksum instead of zeros (`rdbchecksum`).
    pub checksum: bool,
    /// Sync the file while it is written, so that the final sync is short (`rdb-save-incremental-fsync`).
    pub incremental_sync: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            dialect: Dialect::default(),
            compression: true,
            checksum: true,
            incremental_sync: false,
        }
    }
}

/// The position of a snapshot in the replication stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replication {
    /// The database selected in the stream.
    pub stream_db: u32,
    /// The replication ID.
    pub id: RunId,
    /// The first byte of the stream that is not in the snapshot.
    pub offset: Offset,
}

/// The auxiliary fields that Redis writes and reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Info<'a> {
    /// A version that Redis clients understand, such as `7.2.4`.
    pub redis_version: &'a str,
    /// The Unix time of the snapshot point.
    pub created: Millis,
    /// Bytes of memory in use.
    pub used_memory: u64,
    /// The replication position, if the server has one.
    pub replication: Option<Replication>,
    /// Whether the snapshot is the base of an AOF.
    pub aof_base: bool,
}

/// Encodes records.
#[derive(Debug, Default)]
pub struct Encoder {
    packing: Compression,
    dialect: Dialect,
    reduced_streams: u64,
}

/// The compression mode for long strings.
#[derive(Debug, Default)]
enum Compression {
    /// Strings are not compressed.
    #[default]
    Never,
    /// Strings are compressed if that makes them shorter.
    Immediate,
    /// Another encoder compresses the strings later. Contains their start and end positions.
    Deferred(Vec<(usize, usize)>),
}

impl Encoder {
    /// Creates an encoder that compresses long strings if `compression` is set.
    pub fn new(compression: bool) -> Encoder {
        let packing = if compression { Compression::Immediate } else { Compression::Never };
        Encoder { packing, ..Encoder::default() }
    }

    /// Creates an encoder for drafts, whose long strings are compressed later if `compression` is set.
    pub fn deferring_compression(compression: bool) -> Encoder {
        let packing =
            if compression { Compression::Deferred(Vec::new()) } else { Compression::Never };
        Encoder { packing, ..Encoder::default() }
    }

    /// Returns the RDB dialect that the encoder writes.
    pub fn dialect(&self) -> Dialect {
        self.dialect
    }

    /// Returns the number of streams that were encoded without their idempotent producers or the released state of
    /// their entries, because the dialect cannot represent those.
    pub fn reduced_streams(&self) -> u64 {
        self.reduced_streams
    }

    /// Sets the RDB dialect.
    pub fn with_dialect(self, dialect: Dialect) -> Encoder {
        Encoder { dialect, ..self }
    }

    /// Appends everything that comes before the value: attributes, type and key.
    fn begin_key(&mut self, out: &mut Vec<u8>, kind: u8, key: &[u8], attributes: &Attributes) {
        if let Some(Millis(at)) = attributes.expire_at {
            out.push(opcode::EXPIRE_MS);
            out.extend_from_slice(&i64::try_from(at).unwrap_or(i64::MAX).to_le_bytes());
        }
        if let Some(seconds) = attributes.lru_idle_s {
            out.push(opcode::IDLE);
            push_length(out, seconds);
        }
        if let Some(frequency) = attributes.lfu_frequency {
            out.extend_from_slice(&[opcode::FREQUENCY, frequency]);
        }
        out.push(kind);
        self.push_bytes(out, key);
    }
}

/// Appends a length in the fewest bytes.
pub(crate) fn push_length(out: &mut Vec<u8>, len: u64) {
    if let Ok(short @ 0..0x40) = u8::try_from(len) {
        out.push(short);
    } else if let Ok(medium @ 0..0x4000) = u16::try_from(len) {
        let [high, low] = medium.to_be_bytes();
        out.extend_from_slice(&[length::BITS_14 | high, low]);
    } else if let Ok(long) = u32::try_from(len) {
        out.push(length::BITS_32);
        out.extend_from_slice(&long.to_be_bytes());
    } else {
        out.push(length::BITS_64);
        out.extend_from_slice(&len.to_be_bytes());
    }
}

/// Assembles a snapshot. Call [`Writer::finish`] at the end; otherwise the output is incomplete and no loader accepts
/// it.
#[derive(Debug)]
pub struct Writer<W> {
    out: W,
    encoder: Encoder,
    record: Vec<u8>,
    checksum: Option<Checksum>,
    written: u64,
}

impl<W: io::Write> Writer<W> {
    /// Writes the header. `out` should be buffered, because there are many small writes.
    ///
    /// # Errors
    /// Returns any error from `out`.
    pub fn begin(out: W, options: Options) -> io::Result<Writer<W>> {
        let mut writer = Writer {
            out,
            encoder: Encoder::new(options.compression).with_dialect(options.dialect),
            record: Vec::new(),
            checksum: options.checksum.then(Checksum::new),
            written: 0,
        };
        let version = options.dialect.version();
        let header = match options.dialect {
            Dialect::Redis => format!("REDIS{version:04}"),
            Dialect::Valkey => format!("VALKEY{version:03}"),
        };
        writer.records(header.as_bytes())?;
        Ok(writer)
    }

    /// Returns the number of bytes written so far.
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Writes the fields of `info` in the same order as Redis.
    ///
    /// # Errors
    /// Returns any error from the output.
    pub fn info(&mut self, info: &Info<'_>) -> io::Result<()> {
        self.aux(b"redis-ver", StringRef::Bytes(info.redis_version.as_bytes()))?;
        self.aux(b"redis-bits", StringRef::Int(64))?;
        self.aux(b"ctime", integer(info.created.0 / 1000))?;
        self.aux(b"used-mem", integer(info.used_memory))?;
        if let Some(replication) = info.replication {
            self.aux(b"repl-stream-db", integer(u64::from(replication.stream_db)))?;
            self.aux(b"repl-id", StringRef::Bytes(replication.id.as_str().as_bytes()))?;
            self.aux(b"repl-offset", integer(replication.offset.0))?;
        }
        self.aux(b"aof-base", integer(u64::from(info.aof_base)))
    }

    /// Writes one auxiliary field.
    ///
    /// # Errors
    /// Returns any error from the output.
    pub fn aux(&mut self, key: &[u8], value: StringRef<'_>) -> io::Result<()> {
        self.record(|encoder, record| {
            record.push(opcode::AUX);
            encoder.push_bytes(record, key);
            encoder.push_string(record, value);
        })
    }

    /// Selects database `db` for the following records. It has about `keys` keys, of which `expires` have an expiry.
    ///
    /// # Errors
    /// Returns any error from the output.
    pub fn select(&mut self, db: u32, keys: u64, expires: u64) -> io::Result<()> {
        self.record(|_, record| {
            record.push(opcode::SELECT_DB);
            push_length(record, u64::from(db));
            record.push(opcode::RESIZE_DB);
            push_length(record, keys);
            push_length(record, expires);
        })
    }

    /// Writes one function library, with `code` as for FUNCTION LOAD. Requires RDB version 10 or later.
    ///
    /// # Errors
    /// Returns any error from the output.
    pub fn function(&mut self, code: &[u8]) -> io::Result<()> {
        self.record(|encoder, record| {
            record.push(opcode::FUNCTION);
            encoder.push_bytes(record, code);
        })
    }

    /// Writes one string key.
    ///
    /// # Errors
    /// Returns any error from the output.
    pub fn string(
        &mut self,
        key: &[u8],
        value: StringRef<'_>,
        attributes: &Attributes,
    ) -> io::Result<()> {
        self.record(|encoder, record| encoder.encode_string_key(record, key, value, attributes))
    }

    /// Writes any number of complete records produced by an [`Encoder`].
    ///
    /// # Errors
    /// Returns any error from the output.
    pub fn records(&mut self, encoded: &[u8]) -> io::Result<()> {
        self.out.write_all(encoded)?;
        if let Some(checksum) = &mut self.checksum {
            checksum.update(encoded);
        }
        self.written += encoded.len() as u64;
        Ok(())
    }

    /// Flushes the output, for a receiver that is waiting.
    ///
    /// # Errors
    /// Returns any error from the output.
    pub fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }

    /// Writes the end marker and the checksum, and flushes.
    ///
    /// # Errors
    /// Returns any error from the output.
    pub fn finish(mut self) -> io::Result<W> {
        self.records(&[opcode::END])?;
        let sum = self.checksum.take().map_or(0, |checksum| checksum.value());
        self.out.write_all(&sum.to_le_bytes())?;
        self.out.flush()?;
        Ok(self.out)
    }

    fn record(&mut self, encode: impl FnOnce(&mut Encoder, &mut Vec<u8>)) -> io::Result<()> {
        let mut record = std::mem::take(&mut self.record);
        record.clear();
        encode(&mut self.encoder, &mut record);
        let result = self.records(&record);
        self.record = record;
        result
    }
}

fn integer(value: u64) -> StringRef<'static> {
    StringRef::Int(i64::try_from(value).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests;
