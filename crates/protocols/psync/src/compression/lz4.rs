//! Splits LZ4 frames into blocks, because `lz4_flex` cannot resume after its input has ended within one.
//!
//! ```text
//! frame = magic (4), flags, block size, [content size (8)], [dictionary (4)], header checksum, block..., end
//! block = length (u32 LE; the highest bit means uncompressed), data, [checksum (4)]
//! end   = 0 (u32), [checksum (4)]
//! ```
//!
//! Source: the LZ4 frame format, version 1.6.

use lz4_flex::frame::FrameDecoder;
use std::collections::VecDeque;
use std::io::{self, BufRead};

const MAGIC: [u8; 4] = 0x184D_2204_u32.to_le_bytes();
const HEADER_BYTES_MIN: usize = 7;
/// The largest block size that the format defines.
const BLOCK_BYTES_MAX: u32 = 4 << 20;
const HAS_DICTIONARY: u8 = 0x01;
const HAS_CONTENT_CHECKSUM: u8 = 0x04;
const HAS_CONTENT_SIZE: u8 = 0x08;
const HAS_BLOCK_CHECKSUMS: u8 = 0x10;

#[derive(Debug)]
pub(super) struct Decoder {
    frames: FrameDecoder<VecDeque<u8>>,
    /// The flags of the open frame.
    flags: Option<u8>,
}

impl Default for Decoder {
    fn default() -> Decoder {
        Decoder { frames: FrameDecoder::new(VecDeque::new()), flags: None }
    }
}

impl Decoder {
    /// Decodes the header or block at the start of `input`. Returns its length, or `None` if it is incomplete.
    pub(super) fn decode_next(
        &mut self,
        input: &[u8],
        out: &mut Vec<u8>,
    ) -> io::Result<Option<usize>> {
        let Some(flags) = self.flags else { return self.open_frame(input) };
        let Some(word) = input.first_chunk().copied().map(u32::from_le_bytes) else {
            return Ok(None);
        };
        let data_len = word & (u32::MAX >> 1);
        if data_len > BLOCK_BYTES_MAX {
            return Err(io::Error::other(format!("an LZ4 block has {data_len} bytes")));
        }
        let checksum = if word == 0 { HAS_CONTENT_CHECKSUM } else { HAS_BLOCK_CHECKSUMS };
        let len = 4 + data_len as usize + 4 * usize::from(flags & checksum != 0);
        let Some(block) = input.get(..len) else { return Ok(None) };
        self.frames.get_mut().extend(block);
        let content = self.frames.fill_buf()?;
        out.extend_from_slice(content);
        let content_len = content.len();
        self.frames.consume(content_len);
        if word == 0 {
            *self = Decoder::default();
        }
        Ok(Some(len))
    }

    /// Buffers the header, which `lz4_flex` reads together with the first block.
    fn open_frame(&mut self, input: &[u8]) -> io::Result<Option<usize>> {
        let Some(&[magic @ .., flags]) = input.first_chunk::<5>() else { return Ok(None) };
        if magic != MAGIC {
            return Err(io::Error::other("wrong magic number of an LZ4 frame"));
        }
        let len = HEADER_BYTES_MIN
            + 8 * usize::from(flags & HAS_CONTENT_SIZE != 0)
            + 4 * usize::from(flags & HAS_DICTIONARY != 0);
        let Some(header) = input.get(..len) else { return Ok(None) };
        self.frames.get_mut().extend(header);
        self.flags = Some(flags);
        Ok(Some(len))
    }
}
