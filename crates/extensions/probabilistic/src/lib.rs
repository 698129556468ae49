//! Bloom and cuckoo filters, count-min sketches, Top-K and t-digests.

use engine::Extension;

/// The extension.
pub static EXTENSION: Extension = Extension { name: "bf", version: 80_800, ..Extension::EMPTY };
