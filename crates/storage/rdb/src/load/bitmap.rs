//! Compressed bitmaps from Redis 8.12, which Redoubt loads as strings. They consist of a length in bytes and the set
//! bits in the portable 64-bit Roaring format. A bit's number is its SETBIT offset.
//!
//! ```text
//! bitmap      buckets: u64   (high half of the numbers: u32   bucket)*
//! bucket      12346: u32  containers: u32                       or, with runs
//!             12347: u16  containers - 1: u16  has_runs: bits
//!             (next 16 bits: u16  members - 1: u16)*
//!             offset: u32 of each container, unless there are runs and fewer than 4
//! container   has runs: count: u16  (first: u16  members - 1: u16)*
//!             up to 4096 members: their low 16 bits: u16 each
//!             above: 1024 words: u64, a bit for each
//! ```
//!
//! All integers are little-endian. A bitmap that would be much larger as a string is retained as an opaque value.
//!
//! Source: "Roaring Bitmap: format specification", with its extension to 64 bits; documentation of Redis 8.12.

use super::{LoadError, LoadedValue, Loader};
use crate::format::value_type;
use structures::lzf::EXPANSION_MAX;
use values::Opaque;

const WITHOUT_RUNS: u32 = 12346;
const WITH_RUNS: u16 = 12347;
/// A bucket with runs has offsets if it has at least this many containers.
const OFFSETS_MIN: usize = 4;
/// A container with more members than this is stored as a bitset.
const LISTED_MAX: usize = 4096;
const CONTAINER_WORDS: usize = 1024;

/// A bitmap up to this length in bytes is always converted to a string.
const ALWAYS_UNPACKED: u64 = 64 << 10;

impl Loader<'_> {
    pub(super) fn bitmap(&mut self) -> Result<LoadedValue, LoadError> {
        self.source.capture(Vec::new());
        let read = self.source.length().and_then(|len| Ok((len, self.bytes()?)));
        let raw = self.source.captured();
        let (len, packed) = read?;
        let unpacked_max = (packed.len() as u64).saturating_mul(EXPANSION_MAX as u64);
        let Some(len) = usize::try_from(len)
            .ok()
            .filter(|&len| len as u64 <= unpacked_max.max(ALWAYS_UNPACKED))
        else {
            return Ok(LoadedValue::Opaque(Opaque::of_type(value_type::BITMAP, raw)));
        };
        let mut bits = vec![0; len];
        Ok(match unpack(&packed, &mut bits) {
            Some(()) => super::string::value_of(bits),
            None => self.unreadable("bitmap integrity check failed"),
        })
    }
}

fn array<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (array, left) = rest.split_first_chunk()?;
    *rest = left;
    Some(*array)
}

fn short(rest: &mut &[u8]) -> Option<u16> {
    array(rest).map(u16::from_le_bytes)
}

/// Sets the bits `first..=last`. Bit 0 is the most significant bit of a byte.
fn set(bits: &mut [u8], first: u64, last: u64) -> Option<()> {
    let byte = |bit: u64| usize::try_from(bit / 8).ok();
    let begin = byte(first)?;
    let end = byte(last)?;
    // `first % 8` and `last % 8` are below 8.
    let head = 0xff_u8 >> (first % 8);
    let tail = !(0x7f_u8 >> (last % 8));
    let bytes = bits.get_mut(begin..=end)?;
    match bytes {
        [one] => *one |= head & tail,
        [front, inner @ .., back] => {
            *front |= head;
            inner.fill(0xff);
            *back |= tail;
        }
        [] => {}
    }
    Some(())
}

/// Sets the bits listed in `packed`. Returns `None` if it is malformed or lists bits that are out of range.
fn unpack(packed: &[u8], bits: &mut [u8]) -> Option<()> {
    let mut rest = packed;
    let buckets = u64::from_le_bytes(array(&mut rest)?);
    for _ in 0..buckets {
        let high = u64::from(u32::from_le_bytes(array(&mut rest)?)) << 32;
        bucket(&mut rest, high, bits)?;
    }
    rest.is_empty().then_some(())
}

fn bucket(rest: &mut &[u8], high: u64, bits: &mut [u8]) -> Option<()> {
    let cookie: [u8; 4] = array(rest)?;
    let [low, next] = [[cookie[0], cookie[1]], [cookie[2], cookie[3]]].map(u16::from_le_bytes);
    let (count, runs) = if low == WITH_RUNS {
        let count = usize::from(next) + 1;
        let (runs, left) = rest.split_at_checked(count.div_ceil(8))?;
        *rest = left;
        (count, runs)
    } else {
        (u32::from_le_bytes(cookie) == WITHOUT_RUNS).then_some(())?;
        (usize::try_from(u32::from_le_bytes(array(rest)?)).ok()?, &[][..])
    };
    let (mut heads, left) = rest.split_at_checked(count.checked_mul(4)?)?;
    let offsets = if runs.is_empty() || count >= OFFSETS_MIN { count * 4 } else { 0 };
    *rest = left.get(offsets..)?;
    for at in 0..count {
        let base = high | u64::from(short(&mut heads)?) << 16;
        let members = usize::from(short(&mut heads)?) + 1;
        let has_runs = runs.get(at / 8).is_some_and(|byte| byte >> (at % 8) & 1 == 1);
        container(rest, base, members, has_runs, bits)?;
    }
    Some(())
}

fn container(
    rest: &mut &[u8],
    base: u64,
    members: usize,
    has_runs: bool,
    bits: &mut [u8],
) -> Option<()> {
    if has_runs {
        for _ in 0..short(rest)? {
            let first = u64::from(short(rest)?);
            let more = u64::from(short(rest)?);
            set(bits, base + first, base + first + more)?;
        }
    } else if members <= LISTED_MAX {
        for _ in 0..members {
            let bit = base + u64::from(short(rest)?);
            set(bits, bit, bit)?;
        }
    } else {
        for word in 0..CONTAINER_WORDS {
            let mut ones = u64::from_le_bytes(array(rest)?);
            while ones != 0 {
                let bit = base + word as u64 * 64 + u64::from(ones.trailing_zeros());
                set(bits, bit, bit)?;
                ones &= ones - 1;
            }
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unpacked(packed: &[u8], len: usize) -> Option<Vec<u8>> {
        let mut bits = vec![0; len];
        unpack(packed, &mut bits).map(|()| bits)
    }

    /// The inputs are constructed from the specification.
    #[test]
    fn every_container_is_read() {
        let head = b"\x01\0\0\0\0\0\0\0\0\0\0\0";
        // The members 0, 9 and 15.
        let listed =
            [&head[..], b"\x3a\x30\0\0\x01\0\0\0\0\0\x02\0\x10\0\0\0\0\0\x09\0\x0f\0"].concat();
        assert_eq!(unpacked(&listed, 2), Some(vec![0x80, 0x41]));
        assert_eq!(unpacked(&listed, 1), None);
        assert_eq!(unpacked(&listed[..listed.len() - 1], 2), None);
        // The run from 3 to 20.
        let runs = [&head[..], b"\x3b\x30\0\0\x01\0\0\x11\0\x01\0\x03\0\x11\0"].concat();
        assert_eq!(unpacked(&runs, 3), Some(vec![0x1f, 0xff, 0xf8]));
        // Every second bit of the second container.
        let mut bits = [&head[..], b"\x3a\x30\0\0\x01\0\0\0\x01\0\xff\x7f\x10\0\0\0"].concat();
        bits.resize(bits.len() + 8192, 0x55);
        let found = unpacked(&bits, 16384).unwrap();
        assert!(found[..8192].iter().all(|&byte| byte == 0));
        assert!(found[8192..].iter().all(|&byte| byte == 0xaa));
        // An empty bitmap, and one with trailing bytes.
        assert_eq!(unpacked(&[0; 8], 1), Some(vec![0]));
        assert_eq!(unpacked(&[0; 9], 1), None);
    }
}
