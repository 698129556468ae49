//! The compressed form of the replication stream, which a standby primary requests with `capa standby`.
//!
//! ```text
//! frame = length of the payload (u32 LE), original length (u32 LE), payload
//! ```
//!
//! The payload is LZF if it is shorter than the original. Offsets count the original bytes. The handshake and a
//! snapshot are not framed.

use structures::lzf::{Compressor, decompress};

const HEADER_BYTES: usize = 8;
/// The maximum original length of a frame.
const FRAME_BYTES_MAX: usize = 256 << 10;

/// Compresses the stream of one connection.
#[derive(Debug, Default)]
pub struct FrameEncoder {
    compressor: Compressor,
}

impl FrameEncoder {
    /// Appends `bytes` to `out` as frames.
    pub fn encode(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        let word = |length: usize| u32::try_from(length).unwrap_or(u32::MAX).to_le_bytes();
        for chunk in bytes.chunks(FRAME_BYTES_MAX) {
            let start = out.len();
            out.extend([word(chunk.len()); 2].as_flattened());
            match self.compressor.compress(chunk, chunk.len() - 1, out) {
                Some(length) => {
                    out.iter_mut().skip(start).zip(word(length)).for_each(|(to, byte)| *to = byte);
                }
                None => out.extend_from_slice(chunk),
            }
        }
    }
}

/// Restores the stream of one connection.
#[derive(Debug, Default)]
pub(crate) struct FrameDecoder {
    /// The start of an incomplete frame.
    rest: Vec<u8>,
}

impl FrameDecoder {
    /// Returns the content of the frames that `input` completes, or `None` if one is invalid.
    pub(crate) fn decode(&mut self, input: &[u8]) -> Option<Vec<u8>> {
        self.rest.extend_from_slice(input);
        let mut unread = self.rest.as_slice();
        let mut out = Vec::new();
        while let Some((header, after)) = unread.split_first_chunk::<HEADER_BYTES>() {
            let lengths = u64::from_le_bytes(*header);
            let stored = usize::try_from(lengths & u64::from(u32::MAX)).ok()?;
            let original = usize::try_from(lengths >> u32::BITS).ok()?;
            if stored > original || original > FRAME_BYTES_MAX {
                return None;
            }
            let Some((payload, after)) = after.split_at_checked(stored) else { break };
            if stored == original {
                out.extend_from_slice(payload);
            } else {
                out.extend(decompress(payload, original).ok()?);
            }
            unread = after;
        }
        let consumed = self.rest.len() - unread.len();
        self.rest.drain(..consumed);
        Some(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_long_repetitive_stream_shrinks() {
        let stream = b"*1\r\n$4\r\nPING\r\n".repeat(50_000);
        let mut framed = Vec::new();
        FrameEncoder::default().encode(&stream, &mut framed);
        assert!(framed.len() < stream.len() / 10);
        assert_eq!(FrameDecoder::default().decode(&framed), Some(stream));
    }

    proptest! {
        #[test]
        fn the_stream_is_restored_however_it_is_split(
            writes in prop::collection::vec(prop::collection::vec(0..3_u8, 0..200), 0..5),
            piece in 1..50_usize,
        ) {
            let mut encoder = FrameEncoder::default();
            let mut decoder = FrameDecoder::default();
            let mut framed = Vec::new();
            for bytes in &writes {
                encoder.encode(bytes, &mut framed);
            }
            let restored: Vec<u8> = framed.chunks(piece).flat_map(|bytes| decoder.decode(bytes).unwrap()).collect();
            prop_assert_eq!(restored, writes.concat());
        }

        #[test]
        fn damaged_frames_do_not_panic(stored: u8, original: u16, payload: Vec<u8>) {
            let header = [u32::from(stored), u32::from(original)].map(u32::to_le_bytes);
            FrameDecoder::default().decode(&[header.as_flattened(), &payload].concat());
        }
    }
}
