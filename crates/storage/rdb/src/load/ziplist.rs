//! Reads ziplists (before Redis 7.0) and zipmaps (before Redis 2.6). They are never written.
//!
//! ```text
//! ziplist   bytes: u32  last: u32  entries: u16 (0xffff: count them)  entry*  0xff
//! entry     back (1 byte, or 0xfe and u32)  head  body
//! head      00llllll, 01llllll llllllll, 10000000 u32 big-endian: length of the body
//!           0xc0 i16, 0xd0 i32, 0xe0 i64, 0xf0 i24, 0xfe i8 little-endian; 0xf1 to 0xfd: 0 to 12
//! zipmap    fields: u8 (0xfe or 0xff: count them)
//!           (length field length unused: u8 value unused bytes)*  0xff
//! length    1 byte below 0xfe, or 0xfe and u32 little-endian
//! ```
//!
//! Both are converted to a listpack with the same elements, which is at most slightly larger than the input.

use super::{LoadError, Loader};
use structures::listpack::ListpackBuf;

const END: u8 = 0xff;
const ZIPLIST_HEADER_LEN: usize = 10;
const LONG: u8 = 0xfe;
const COUNT_UNKNOWN: u16 = u16::MAX;

impl Loader<'_> {
    /// Reads a ziplist and converts it to a listpack, which is empty if the ziplist is corrupt.
    pub(super) fn ziplist(&mut self) -> Result<Vec<u8>, LoadError> {
        self.ziplist_of(1, "")
    }

    /// Like `ziplist`, for a ziplist whose elements form pairs.
    pub(super) fn ziplist_of_pairs(&mut self, odd: &'static str) -> Result<Vec<u8>, LoadError> {
        self.ziplist_of(2, odd)
    }

    fn ziplist_of(&mut self, size: usize, odd: &'static str) -> Result<Vec<u8>, LoadError> {
        let bytes = self.bytes()?;
        let (pack, count) = ziplist(&bytes).unwrap_or_else(|| {
            self.unreadable("ziplist integrity check failed");
            (ListpackBuf::new(), 0)
        });
        if !count.is_multiple_of(size) {
            self.unreadable(odd);
        }
        Ok(pack.into_bytes())
    }

    /// Reads a zipmap and converts it to a listpack, which is empty if the zipmap is corrupt.
    pub(super) fn zipmap(&mut self) -> Result<Vec<u8>, LoadError> {
        let bytes = self.bytes()?;
        let pack = zipmap(&bytes).unwrap_or_else(|| {
            self.unreadable("zipmap integrity check failed");
            ListpackBuf::new()
        });
        Ok(pack.into_bytes())
    }
}

fn take<'a>(rest: &mut &'a [u8], len: usize) -> Option<&'a [u8]> {
    let (taken, left) = rest.split_at_checked(len)?;
    *rest = left;
    Some(taken)
}

fn array<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    take(rest, N)?.first_chunk().copied()
}

/// Returns the elements of a ziplist and their number.
fn ziplist(bytes: &[u8]) -> Option<(ListpackBuf, usize)> {
    let total = u32::from_le_bytes(*bytes.first_chunk()?);
    let count = u16::from_le_bytes(*bytes.get(8..)?.first_chunk()?);
    if usize::try_from(total).ok()? != bytes.len() {
        return None;
    }
    let (&end, mut rest) = bytes.get(ZIPLIST_HEADER_LEN..)?.split_last()?;
    let mut pack = ListpackBuf::with_capacity(bytes.len());
    let mut found = 0;
    let last = usize::try_from(u32::from_le_bytes(*bytes.get(4..)?.first_chunk()?)).ok()?;
    let mut before = 0;
    let mut at = ZIPLIST_HEADER_LEN;
    while !rest.is_empty() {
        let len = rest.len();
        at = bytes.len() - 1 - len;
        let back = match array::<1>(&mut rest)? {
            [LONG] => u32::from_le_bytes(array(&mut rest)?),
            [END] => return None,
            [short] => u32::from(short),
        };
        if usize::try_from(back).ok()? != before {
            return None;
        }
        entry(&mut rest, &mut pack)?;
        found += 1;
        before = len - rest.len();
    }
    let counted = count == COUNT_UNKNOWN || usize::from(count) == found;
    (end == END && counted && at == last).then_some((pack, found))
}

/// Moves the first entry of `rest` to the end of `pack`.
fn entry(rest: &mut &[u8], pack: &mut ListpackBuf) -> Option<()> {
    let [head] = array(rest)?;
    let len = match head >> 6 {
        0 => usize::from(head),
        1 => usize::from(u16::from_be_bytes([head & 0x3f, array::<1>(rest)?[0]])),
        2 => usize::try_from(u32::from_be_bytes(array(rest)?)).ok()?,
        _ => return integer(head, rest).map(|value| pack.push_back_int(value)),
    };
    take(rest, len).map(|bytes| pack.push_back(bytes))
}

fn integer(head: u8, rest: &mut &[u8]) -> Option<i64> {
    Some(match head {
        0xc0 => i16::from_le_bytes(array(rest)?).into(),
        0xd0 => i32::from_le_bytes(array(rest)?).into(),
        0xe0 => i64::from_le_bytes(array(rest)?),
        0xf0 => {
            let [low, middle, high] = array(rest)?;
            (i32::from_le_bytes([0, low, middle, high]) >> 8).into()
        }
        0xfe => i8::from_le_bytes(array(rest)?).into(),
        0xf1..=0xfd => i64::from(head - 0xf1),
        _ => return None,
    })
}

fn zipmap(bytes: &[u8]) -> Option<ListpackBuf> {
    let (&count, rest) = bytes.split_first()?;
    let (&end, mut rest) = rest.split_last()?;
    let mut pack = ListpackBuf::with_capacity(bytes.len());
    let mut found = 0;
    while !rest.is_empty() {
        let len = zipmap_len(&mut rest)?;
        pack.push_back(take(&mut rest, len)?);
        let len = zipmap_len(&mut rest)?;
        let [unused] = array(&mut rest)?;
        pack.push_back(take(&mut rest, len)?);
        take(&mut rest, usize::from(unused))?;
        found += 1;
    }
    let counted = count >= LONG || usize::from(count) == found;
    (end == END && counted).then_some(pack)
}

fn zipmap_len(rest: &mut &[u8]) -> Option<usize> {
    match array(rest)? {
        [LONG] => usize::try_from(u32::from_le_bytes(array(rest)?)).ok(),
        [END] => None,
        [short] => Some(usize::from(short)),
    }
}
