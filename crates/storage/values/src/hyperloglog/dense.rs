//! Dense registers: six bits each, the first in the lowest bits of the first byte.

use super::{Observation, REGISTERS};

const BITS: usize = 6;
const MASK: u16 = (1 << BITS) - 1;

/// The total size of the registers, in bytes.
pub(super) const BYTES: usize = REGISTERS * BITS / 8;

/// Returns the 2 bytes that contain register `at`, and its bit offset in them.
fn window(registers: &[u8], at: usize) -> (u16, usize) {
    let byte = at * BITS / 8;
    let shift = at * BITS % 8;
    let of = |at: usize| u16::from(registers.get(at).copied().unwrap_or(0));
    (of(byte) | of(byte + 1) << 8, shift)
}

/// Returns the value of register `at`.
pub(super) fn get(registers: &[u8], at: usize) -> u8 {
    let (window, shift) = window(registers, at);
    (window >> shift & MASK).to_le_bytes()[0]
}

/// Raises a register to the observed value. Returns false if it was already at least that high.
pub(super) fn raise(registers: &mut [u8], seen: Observation) -> bool {
    let at = seen.register;
    let run = seen.run;
    if get(registers, at) >= run {
        return false;
    }
    let (window, shift) = window(registers, at);
    let window = window & !(MASK << shift) | u16::from(run) << shift;
    for (byte, new) in registers.iter_mut().skip(at * BITS / 8).zip(window.to_le_bytes()) {
        *byte = new;
    }
    true
}

/// Sets all registers to `runs`, which has one byte per register.
pub(super) fn pack(registers: &mut [u8], runs: &[u8]) {
    for (group, eight) in registers.as_chunks_mut::<6>().0.iter_mut().zip(runs.as_chunks().0) {
        // Each step closes the gap between neighboring fields: of 6, 12 and 24 bits.
        let mut word = u64::from_le_bytes(*eight);
        word = word & 0x003f_003f_003f_003f | word >> 2 & 0x0fc0_0fc0_0fc0_0fc0;
        word = word & 0x0000_0fff_0000_0fff | word >> 4 & 0x00ff_f000_00ff_f000;
        word = word & 0x0000_0000_00ff_ffff | word >> 8 & 0x0000_ffff_ff00_0000;
        group.copy_from_slice(&word.to_le_bytes()[..6]);
    }
}
