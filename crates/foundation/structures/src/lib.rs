//! The two containers of the keyspace: [`Entry`], one allocation that holds a key and its value, and [`Table`], an
//! incrementally resized hash table of entries. The crate also has the compact encodings of small collections
//! ([`pack`], [`intset`] and, for files, [`listpack`]), their shared [`names`] and their compression ([`lzf`]), all in safe
//! code, and the encoding of large sets ([`PagedSet`]). A [`Mover`] defragments their allocations.
//!
//! This is one of the few crates in which `unsafe` is allowed. Every block lists its assumptions, the tests compare
//! with safe equivalents from `std`, and the public API is safe. `README.md` describes the layouts and invariants.

#![allow(unsafe_code, reason = "thin pointers and tagged slots; every block lists its assumptions")]

mod chain;
mod entry;
mod hashing;
mod integer;
pub mod intset;
mod item;
pub mod linear;
pub mod listpack;
pub mod lzf;
mod mover;
pub mod names;
pub mod pack;
mod paged_set;
mod prefetch;
pub mod score;
mod size_class;
mod sorted;
mod table;

pub use entry::{Entry, KEY_BYTES_MAX, NewValue, VALUE_BYTES_MAX, ValueMut, ValueRef};
pub use hashing::KeyHash;
pub use item::Item;
pub use mover::{Hints, Mover, RelocationStep};
pub use paged_set::{Member, PageIter, PageWatch, PagedIter, PagedSet};
pub use prefetch::{Lines, PrefetchStage, prefetch_object};
pub use size_class::size_class;
pub use sorted::{MemberHash, SortedBuilder, SortedIndex, SortedIter};
pub use table::{Iter, KeyHasher, Table};

#[cfg(not(target_pointer_width = "64"))]
compile_error!("slots keep 16 bits of hash in the unused high bits of 64-bit pointers");
