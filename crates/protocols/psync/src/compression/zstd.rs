//! Splits Zstandard frames into blocks, because `ruzstd` cannot resume after its input has ended within one.
//!
//! ```text
//! frame = magic (4), descriptor, [window], [dictionary (1 to 4)], [content size (1 to 8)], block..., [checksum (4)]
//! block = u24 LE (last: 1 bit, type: 2 bits, size: 21 bits), data (1 byte if the type is RLE)
//! ```
//!
//! Source: RFC 8878.

use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};
use std::{fmt, io};

pub(super) const MAGIC: [u8; 4] = 0xFD2F_B528_u32.to_le_bytes();
/// The window of level 22, which is the highest. The decoder retains that much of a frame.
const WINDOW_BYTES_MAX: u64 = 128 << 20;
const HAS_CHECKSUM: u8 = 0x04;
const IS_SINGLE_SEGMENT: u8 = 0x20;
const TYPE_RLE: u32 = 1;

#[derive(Default)]
pub(super) struct Decoder {
    frame: FrameDecoder,
    has_checksum: bool,
}

impl Decoder {
    /// Decodes the header or block at the start of `input`. Returns its length, or `None` if it is incomplete.
    pub(super) fn decode_next(
        &mut self,
        input: &[u8],
        out: &mut Vec<u8>,
    ) -> io::Result<Option<usize>> {
        if self.frame.is_finished() {
            return self.open_frame(input);
        }
        let Some(&[low, middle, high]) = input.first_chunk() else { return Ok(None) };
        let header = u32::from_le_bytes([low, middle, high, 0]);
        let data_len = if (header >> 1) & 3 == TYPE_RLE { 1 } else { header >> 3 };
        let len = 3 + data_len as usize + 4 * usize::from(header & 1 == 1 && self.has_checksum);
        let Some(block) = input.get(..len) else { return Ok(None) };
        let frame = &mut self.frame;
        frame
            .decode_blocks(block, BlockDecodingStrategy::UptoBlocks(1))
            .map_err(io::Error::other)?;
        frame.collect_to_writer(out)?;
        let stored = frame.get_checksum_from_data();
        if stored.is_some() && stored != frame.get_calculated_checksum() {
            return Err(io::Error::other("wrong checksum of a zstd frame"));
        }
        Ok(Some(len))
    }

    fn open_frame(&mut self, input: &[u8]) -> io::Result<Option<usize>> {
        let Some(&[.., descriptor, window]) = input.first_chunk::<6>() else { return Ok(None) };
        let is_single_segment = descriptor & IS_SINGLE_SEGMENT != 0;
        let dictionary_len = (1 << (descriptor & 3)) / 2;
        let size_len = match descriptor >> 6 {
            0 => usize::from(is_single_segment),
            exponent => 1 << exponent,
        };
        let len = MAGIC.len() + 1 + usize::from(!is_single_segment) + dictionary_len + size_len;
        let Some(header) = input.get(..len) else { return Ok(None) };
        // A reused decoder would allocate the entire window at once, even for a frame with one command.
        *self =
            Decoder { frame: FrameDecoder::new(), has_checksum: descriptor & HAS_CHECKSUM != 0 };
        self.frame.init(header).map_err(io::Error::other)?;
        let window_bytes = if is_single_segment {
            self.frame.content_size()
        } else {
            (8 + u64::from(window & 7)) << (7 + (window >> 3))
        };
        if window_bytes > WINDOW_BYTES_MAX {
            return Err(io::Error::other(format!("a zstd window has {window_bytes} bytes")));
        }
        Ok(Some(len))
    }
}

impl fmt::Debug for Decoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decoder").finish_non_exhaustive()
    }
}
