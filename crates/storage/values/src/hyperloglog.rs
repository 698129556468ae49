//! `HyperLogLog`: estimates the number of distinct elements in at most 12 KB.
//!
//! The low 14 bits of an element's hash select one of 16384 registers, which stores the longest run of zeros seen in
//! the other 50 bits, plus 1. The format matches Redis, so dumps and snapshots are interchangeable. Clients can write
//! any string to the key, so every function treats the bytes as untrusted.
//!
//! ```text
//! | "HYLL" | encoding | 0 0 0 | cardinality, 8 bytes little-endian | registers
//!          0 dense, 1 sparse   the highest bit marks the cached value as stale
//! ```
//! Source: Flajolet et al., "`HyperLogLog`: the analysis of a near-optimal cardinality estimation algorithm"; Ertl,
//! "New cardinality estimation algorithms for `HyperLogLog` sketches"; bytes observed with Redis 7.0.15.

mod check;
mod dense;
mod estimate;
mod sparse;

pub use check::self_test;

use crate::simd::KERNELS;

/// The seed with which Redis hashes elements.
const HASH_SEED: u64 = 0xadc8_3b19;

/// The number of registers.
pub const REGISTERS: usize = 1 << INDEX_BITS;

const INDEX_BITS: u32 = 14;
/// The bits of a hash that are not the register's index.
const RUN_BITS: u32 = 64 - INDEX_BITS;
const MAGIC: &[u8] = b"HYLL";
const HEADER_BYTES: usize = 16;
/// The byte of the header that holds the highest bits of the cardinality.
const STALE_AT: usize = 15;
const STALE: u8 = 0x80;
const DENSE_BYTES: usize = HEADER_BYTES + dense::BYTES;

/// An invalid `HyperLogLog` value. The messages match Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HyperLogLogError {
    /// The value does not have a valid `HyperLogLog` header.
    #[error("WRONGTYPE Key is not a valid HyperLogLog string value.")]
    InvalidHeader,
    /// The registers are corrupt.
    #[error("INVALIDOBJ Corrupted HLL object detected")]
    Corrupted,
}

/// The encoding of the registers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// 6 bits per register.
    Dense,
    /// Run-length encoded registers.
    Sparse,
}

/// The register that an element maps to, and the length of the run of zeros in its hash, plus 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Observation {
    register: usize,
    run: u8,
}

impl Observation {
    /// Hashes `element` and returns its register and run length.
    pub fn of(element: &[u8]) -> Observation {
        let hash = crate::murmur64(element, HASH_SEED);
        let register = usize::from(hash.to_le_bytes()[0]) | usize::from(hash.to_le_bytes()[1]) << 8;
        let run = (hash >> INDEX_BITS | 1 << RUN_BITS).trailing_zeros() + 1;
        Observation { register: register % REGISTERS, run: run.to_le_bytes()[0] }
    }
}

/// Returns an empty `HyperLogLog`.
pub fn empty() -> Vec<u8> {
    let mut bytes = [MAGIC, &[1, 0, 0, 0], &[0; 8]].concat();
    sparse::push_zeros(&mut bytes, REGISTERS);
    bytes
}

/// Validates the header of `bytes` and returns the encoding.
///
/// # Errors
/// Returns `InvalidHeader` if the bytes are not a `HyperLogLog`.
pub fn encoding(bytes: &[u8]) -> Result<Encoding, HyperLogLogError> {
    let known = bytes.len() >= HEADER_BYTES && bytes.starts_with(MAGIC);
    match bytes.get(MAGIC.len()) {
        Some(0) if known && bytes.len() == DENSE_BYTES => Ok(Encoding::Dense),
        Some(1) if known => Ok(Encoding::Sparse),
        _ => Err(HyperLogLogError::InvalidHeader),
    }
}

fn registers(bytes: &[u8]) -> &[u8] {
    bytes.get(HEADER_BYTES..).unwrap_or_default()
}

/// Returns whether adding `seen` would change a register.
///
/// # Errors
/// Returns an error if the bytes that are read are not a valid `HyperLogLog`.
pub fn would_change(bytes: &[u8], seen: Observation) -> Result<bool, HyperLogLogError> {
    let held = match encoding(bytes)? {
        Encoding::Dense => dense::get(registers(bytes), seen.register),
        Encoding::Sparse => sparse::get(registers(bytes), seen.register)?,
    };
    Ok(seen.run > held)
}

/// Adds `seen` and returns whether a register changed. Converts to the dense encoding if the value would exceed
/// `sparse_bytes_max`, including the header.
///
/// # Errors
/// Returns an error if the bytes that are read are not a valid `HyperLogLog`.
pub fn add(
    bytes: &mut Vec<u8>,
    seen: Observation,
    sparse_bytes_max: usize,
) -> Result<bool, HyperLogLogError> {
    if encoding(bytes)? == Encoding::Sparse {
        match sparse::raise(bytes, seen, sparse_bytes_max)? {
            sparse::RaiseOutcome::Done(changed) => {
                if changed {
                    set_stale(bytes);
                }
                return Ok(changed);
            }
            sparse::RaiseOutcome::DoesNotFit => become_dense(bytes)?,
        };
    }
    let changed = dense::raise(bytes.get_mut(HEADER_BYTES..).unwrap_or_default(), seen);
    if changed {
        set_stale(bytes);
    }
    Ok(changed)
}

/// Converts to the dense encoding. Returns false if the value was already dense.
///
/// # Errors
/// Returns an error if the bytes are not a valid `HyperLogLog`.
pub fn become_dense(bytes: &mut Vec<u8>) -> Result<bool, HyperLogLogError> {
    if encoding(bytes)? == Encoding::Dense {
        return Ok(false);
    }
    let mut union = Union::default();
    union.add(bytes)?;
    *bytes = union.to_dense(bytes);
    Ok(true)
}

/// Returns the cardinality cached in the header, unless it is stale.
pub fn cached_cardinality(bytes: &[u8]) -> Option<u64> {
    let field = bytes.get(HEADER_BYTES - 8..)?.first_chunk::<8>()?;
    (bytes.get(STALE_AT)? & STALE == 0).then(|| u64::from_le_bytes(*field))
}

/// Caches the cardinality in the header.
pub fn cache_cardinality(bytes: &mut [u8], cardinality: u64) {
    if let Some(field) = bytes.get_mut(HEADER_BYTES - 8..HEADER_BYTES) {
        field.copy_from_slice(&cardinality.to_le_bytes());
    }
}

/// Marks the cached cardinality as stale.
pub fn set_stale(bytes: &mut [u8]) {
    if let Some(byte) = bytes.get_mut(STALE_AT) {
        *byte |= STALE;
    }
}

/// Estimates the cardinality from the registers.
///
/// # Errors
/// Returns an error if the bytes are not a valid `HyperLogLog`.
pub fn estimate(bytes: &[u8]) -> Result<u64, HyperLogLogError> {
    let mut histogram = estimate::Histogram::default();
    match encoding(bytes)? {
        Encoding::Dense => {
            let mut union = Union::default();
            union.add(bytes)?;
            return Ok(union.estimate());
        }
        Encoding::Sparse => {
            for run in sparse::runs(registers(bytes)) {
                let (run, len) = run?;
                histogram.count(run, len);
            }
        }
    }
    Ok(histogram.cardinality())
}

/// Formats the opcodes of a sparse value for PFDEBUG DECODE. Returns `None` for a dense value.
///
/// # Errors
/// Returns an error if the bytes are not a `HyperLogLog`.
pub fn decoded(bytes: &[u8]) -> Result<Option<String>, HyperLogLogError> {
    let sparse = encoding(bytes)? == Encoding::Sparse;
    Ok(sparse.then(|| sparse::decoded(registers(bytes))))
}

/// The union of several `HyperLogLog` values: the maximum of each register.
#[derive(Clone, Debug)]
pub struct Union {
    runs: Box<[u8]>,
}

impl Default for Union {
    fn default() -> Union {
        Union { runs: vec![0; REGISTERS].into() }
    }
}

impl Union {
    /// Merges another `HyperLogLog` into the union.
    ///
    /// # Errors
    /// Returns an error if the bytes are not a valid `HyperLogLog`.
    pub fn add(&mut self, bytes: &[u8]) -> Result<(), HyperLogLogError> {
        match encoding(bytes)? {
            Encoding::Dense => KERNELS.raise_to_registers(&mut self.runs, registers(bytes)),
            Encoding::Sparse => {
                let mut start = 0;
                for run in sparse::runs(registers(bytes)) {
                    let (run, len) = run?;
                    if run > 0 {
                        let mine = self.runs.iter_mut().skip(start).take(len);
                        mine.for_each(|mine| *mine = run.max(*mine));
                    }
                    start += len;
                }
            }
        }
        Ok(())
    }

    /// Returns the registers in order.
    pub fn registers(&self) -> &[u8] {
        &self.runs
    }

    /// Returns the union in the dense encoding, with the rest of its header copied from `template`.
    pub fn to_dense(&self, template: &[u8]) -> Vec<u8> {
        let mut bytes = vec![0; DENSE_BYTES];
        let (header, registers) = bytes.split_at_mut(HEADER_BYTES);
        header.iter_mut().zip(template).for_each(|(to, from)| *to = *from);
        header[MAGIC.len()] = 0;
        dense::pack(registers, &self.runs);
        bytes
    }

    fn runs(&self) -> impl Iterator<Item = (usize, u8)> {
        self.runs.iter().copied().enumerate().filter(|(_, run)| *run > 0)
    }

    /// Returns the observations that merge this union into another `HyperLogLog`.
    pub fn observations(&self) -> impl Iterator<Item = Observation> {
        self.runs().map(|(register, run)| Observation { register, run })
    }

    /// Estimates the cardinality.
    pub fn estimate(&self) -> u64 {
        estimate::Histogram::of_runs(&self.runs).cardinality()
    }
}

#[cfg(test)]
mod tests;
