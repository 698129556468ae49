//! The compressed replication streams of Valkey 9.2 and Redis 8.10, as a replica receives them.
//!
//! ```text
//! Valkey, after REPLCONF capa lz4       "VCS"  version: 1  codec: 1  reserved: 0  kind: 2  LZ4 frames
//! Redis, after REPLCONF compression N   zstd frames
//! ```
//!
//! The stream starts after `+CONTINUE` or after the snapshot, on every connection again. A primary that declines the request
//! sends the ordinary stream, which starts with `*`, so the first byte identifies the format. Offsets count decompressed bytes,
//! and the replica's own commands are never compressed. The `rdb` crate decodes Valkey's compressed snapshot.
//!
//! The replica does not send `capa zstd`. Valkey flushes its zstd stream without ending the frame, and `ruzstd` withholds the
//! last window of a frame until it ends. A Valkey primary that prefers zstd then uses LZ4. Redis ends the frame at each flush.
//!
//! Source: Valkey's design document on replication, and its pull requests 3853, 4075 and 3798; `src/client_comp.c` of Redis,
//! and its pull request 15366. Neither server was run.

mod lz4;
mod zstd;

use std::{io, mem};

const ENVELOPE: &[u8] = b"VCS\x01\x01\x00\x02";
/// One call stops decompressing after the block that reaches this size.
const BATCH_BYTES: usize = 256 << 10;

/// The compression that a replica requests (`repl-compression`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// LZ4 for the snapshot and the stream, from Valkey.
    Lz4,
    /// Zstandard for the stream, from Redis. The primary declines unless it has the same level.
    ZstdLevel(u8),
}

/// Decompresses the stream of one connection.
#[derive(Debug, Default)]
pub struct StreamDecoder {
    /// Received bytes, of which the first `consumed` are decoded.
    input: Vec<u8>,
    consumed: usize,
    format: Format,
    has_backlog: bool,
}

#[derive(Debug, Default)]
enum Format {
    #[default]
    Unknown,
    Plain,
    Lz4(Box<lz4::Decoder>),
    Zstd(Box<zstd::Decoder>),
}

impl StreamDecoder {
    /// Adds received bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.input.drain(..mem::take(&mut self.consumed));
        self.input.extend_from_slice(bytes);
    }

    /// Returns whether the last [`StreamDecoder::decode`] has left input that may be complete.
    pub fn has_backlog(&self) -> bool {
        self.has_backlog
    }

    /// Returns the next bytes of the stream, which are empty if more input is required.
    ///
    /// # Errors
    /// Returns an error if the input is damaged or has an unsupported format. The decoder is then unusable.
    pub fn decode(&mut self) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        self.has_backlog = false;
        while let Some(input) = self.input.get(self.consumed..).filter(|input| !input.is_empty()) {
            if out.len() >= BATCH_BYTES {
                self.has_backlog = true;
                break;
            }
            let Some(len) = self.format.decode_next(input, &mut out)? else { break };
            self.consumed += len;
        }
        Ok(out)
    }
}

impl Format {
    /// Decodes the header or block at the start of `input`. Returns its length, or `None` if it is incomplete.
    fn decode_next(&mut self, input: &[u8], out: &mut Vec<u8>) -> io::Result<Option<usize>> {
        match self {
            Format::Unknown => self.detect(input),
            Format::Plain => {
                out.extend_from_slice(input);
                Ok(Some(input.len()))
            }
            Format::Lz4(decoder) => decoder.decode_next(input, out),
            Format::Zstd(decoder) => decoder.decode_next(input, out),
        }
    }

    fn detect(&mut self, input: &[u8]) -> io::Result<Option<usize>> {
        if input.first() != ENVELOPE.first() {
            let is_zstd = input.first() == zstd::MAGIC.first();
            *self = if is_zstd { Format::Zstd(Box::default()) } else { Format::Plain };
            return Ok(Some(0));
        }
        let Some(envelope) = input.get(..ENVELOPE.len()) else { return Ok(None) };
        if envelope != ENVELOPE {
            let envelope = envelope.escape_ascii();
            return Err(io::Error::other(format!("unsupported envelope \"{envelope}\"")));
        }
        *self = Format::Lz4(Box::default());
        Ok(Some(ENVELOPE.len()))
    }
}
