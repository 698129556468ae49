//! A string that may be held as an integer, as packs and listpacks return it.

#![deny(unsafe_code)]

/// An element of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Item<'a> {
    /// An integer, which represents its decimal form.
    Int(i64),
    /// Any other string.
    Bytes(&'a [u8]),
}

impl<'a> Item<'a> {
    /// Returns `bytes` as an integer if they are the canonical form of one.
    #[inline]
    pub fn of(bytes: &'a [u8]) -> Item<'a> {
        integer(bytes).map_or(Item::Bytes(bytes), Item::Int)
    }

    /// Returns the same string, as an integer if it is the canonical form of one.
    #[inline]
    pub fn canonical(self) -> Item<'a> {
        self.as_int().map_or(self, Item::Int)
    }

    /// Appends the string to `out`.
    pub fn write(self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.bytes(&mut itoa::Buffer::new()));
    }

    /// Returns the string, formatting an integer into `buffer`.
    #[inline]
    pub fn bytes<'b>(self, buffer: &'b mut itoa::Buffer) -> &'b [u8]
    where
        'a: 'b,
    {
        match self {
            Item::Int(value) => buffer.format(value).as_bytes(),
            Item::Bytes(bytes) => bytes,
        }
    }

    /// Returns an owned copy of the string.
    pub fn to_vec(self) -> Vec<u8> {
        self.bytes(&mut itoa::Buffer::new()).to_vec()
    }

    /// Returns whether the string equals `bytes`.
    pub fn is(self, bytes: &[u8]) -> bool {
        match self {
            Item::Int(value) => integer(bytes) == Some(value),
            Item::Bytes(own) => own == bytes,
        }
    }

    /// Returns the length of the string.
    pub fn len(self) -> usize {
        self.bytes(&mut itoa::Buffer::new()).len()
    }

    /// Returns whether the string is empty.
    pub fn is_empty(self) -> bool {
        matches!(self, Item::Bytes([]))
    }

    /// Returns the integer of which the string is the canonical form, regardless of its encoding.
    #[inline]
    pub fn as_int(self) -> Option<i64> {
        match self {
            Item::Int(value) => Some(value),
            Item::Bytes(bytes) => integer(bytes),
        }
    }
}

/// Parses an integer in canonical form: no plus sign and no leading zeros.
#[inline]
fn integer(bytes: &[u8]) -> Option<i64> {
    let (negative, digits) = match bytes {
        [b'-', digits @ ..] => (true, digits),
        digits => (false, digits),
    };
    match digits {
        [b'0'] => return (!negative).then_some(0),
        [b'1'..=b'9', ..] if digits.len() <= 19 => {}
        _ => return None,
    }
    // Nineteen digits fit u64.
    let mut value = 0_u64;
    for &byte in digits {
        let digit = byte.wrapping_sub(b'0');
        if digit > 9 {
            return None;
        }
        value = value * 10 + u64::from(digit);
    }
    if negative { 0_i64.checked_sub_unsigned(value) } else { i64::try_from(value).ok() }
}
