//! The interface of the collection types, most of which use a packed encoding when small and tables when large.
//!
//! Packed bytes are stored in the entry, next to the key. They are read in place and copied out for modification, which
//! for a few kilobytes is cheaper than a second allocation. The large encoding is boxed as an
//! [`Object`](crate::Object).

use crate::{Kind, Value};
use structures::pack::Pack;

/// The size, in bytes, up to which the listpack of a packed hash, set or sorted set may grow, whatever the settings are.
pub(crate) const LISTPACK_BYTES_MAX: usize = 1 << 30;

/// Returns whether `pack` can take elements of `bytes` bytes.
pub(crate) fn has_capacity(pack: Pack<'_>, bytes: usize) -> bool {
    pack.listpack_len() + bytes < LISTPACK_BYTES_MAX
}

/// A value with elements.
pub trait Collection: Default + Value + 'static {
    /// The type of the collection.
    const KIND: Kind;
    /// A read-only view of either packed bytes or the boxed encoding.
    type Ref<'a>: Copy;
    /// Creates a view of the packed bytes in an entry. `form` is the encoding number that `packed` returned.
    fn view(form: u8, bytes: &[u8]) -> Self::Ref<'_>;
    /// Returns a view of this value.
    fn as_ref(&self) -> Self::Ref<'_>;
    /// Copies packed bytes out of an entry for modification. O(bytes).
    fn unpack(form: u8, bytes: &[u8]) -> Self;
    /// Returns the encoding number and the bytes if the value is packed.
    fn packed(&self) -> Option<(u8, &[u8])>;
}
