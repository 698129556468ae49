//! Replaces the vDSO of a process, through which it would read the real clocks without a system call.
//!
//! Clock readings outnumber all other calls, so stopping for each would make a run several times slower. Instead,
//! `clock_gettime` becomes a stub that copies the time from a table, which the scheduler fills in. After a number of
//! readings it makes the system call, so that time passes for a thread that does nothing else.
//!
//! ```text
//! table:  remaining readings: u64 | 8 x (seconds: u64 | nanoseconds: u64), by clock ID
//! ```

use super::tracee::Tracee;
use elf::ElfBytes;
use elf::endian::LittleEndian;
use std::io;
use std::time::Duration;

/// The environment variable whose value provides the memory of the table.
pub(super) const TABLE_VARIABLE: &str = "VIRTUAL_CLOCKS";
pub(super) const TABLE_BYTES: usize = 8 + CLOCKS * 16;
const CLOCKS: usize = 8;

/// `mov rax, imm64`, which the address of the table follows.
const LOAD_TABLE: [u8; 2] = [0x48, 0xb8];
/// The rest of `clock_gettime(clock: edi, out: rsi)`.
const STUB: [&[u8]; 12] = [
    &[0xff, 0x08],                   //       dec dword [rax]
    &[0x78, 0x13],                   //       js call
    &[0x83, 0xff, 0x07],             //       cmp edi, 7
    &[0x77, 0x0e],                   //       ja call
    &[0xc1, 0xe7, 0x04],             //       shl edi, 4
    &[0x0f, 0x10, 0x44, 0x38, 0x08], //       movups xmm0, [rax + rdi + 8]
    &[0x0f, 0x11, 0x06],             //       movups [rsi], xmm0
    &[0x31, 0xc0],                   //       xor eax, eax
    &[0xc3],                         //       ret
    &[0xb8, 0xe4, 0x00, 0x00, 0x00], // call: mov eax, SYS_clock_gettime
    &[0x0f, 0x05],                   //       syscall
    &[0xc3],                         //       ret
];

/// The address of the table in a process.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClockTable(u64);

impl ClockTable {
    /// Changes the vDSO of a program that has not run its first instruction.
    ///
    /// ```text
    /// stack:  argc | arguments... | 0 | environment... | 0 | (type, value)... | AT_NULL
    /// ```
    pub(super) fn install(tracee: Tracee) -> io::Result<ClockTable> {
        let mut address = tracee.stack_pointer()?;
        let mut table = None;
        let [count] = tracee.read_words(address)?;
        address += (count + 2) * 8;
        while let [variable @ (1..)] = tracee.read_words(address)? {
            if tracee.read_text(variable)?.starts_with(TABLE_VARIABLE) {
                table = Some(variable + TABLE_VARIABLE.len() as u64 + 1);
            }
            address += 8;
        }
        let table =
            table.ok_or_else(|| io::Error::other("the program has cleared its environment"))?;
        while let [kind @ (1..), value] = tracee.read_words(address + 8)? {
            if kind == libc::AT_SYSINFO_EHDR {
                patch(tracee, value, table)?;
            }
            address += 16;
        }
        Ok(ClockTable(table))
    }

    /// Sets the times that the next `readings` return.
    pub(super) fn fill(
        self,
        tracee: Tracee,
        readings: u64,
        read: impl Fn(i32) -> Duration,
    ) -> nix::Result<()> {
        let mut words = [readings; TABLE_BYTES / 8];
        for (time, entry) in (0..).map(read).zip(words[1..].as_chunks_mut().0) {
            *entry = [time.as_secs(), time.subsec_nanos().into()];
        }
        tracee.write_words(self.0, words)
    }

    /// Turns the table back into text, so that the variable retains its length in `execve`.
    pub(super) fn clear(self, tracee: Tracee) -> nix::Result<()> {
        tracee.write(self.0, &[b' '; TABLE_BYTES])
    }
}

/// Installs the stub, and renames the other functions, so that their users fall back to system calls. Only
/// `getcpu` remains, because `rustix` requires it.
fn patch(tracee: Tracee, base: u64, table: u64) -> io::Result<()> {
    // The section headers are at the end of the image.
    let [headers, _, counts] = tracee.read_words(base + 40)?;
    let image = tracee.read(base, headers as usize + usize::from((counts >> 32) as u16) * 64)?;
    let parsed =
        ElfBytes::<LittleEndian>::minimal_parse(&image).and_then(|elf| elf.dynamic_symbol_table());
    let (symbols, names) =
        parsed.ok().flatten().ok_or_else(|| io::Error::other("the vDSO has no symbols"))?;
    for symbol in symbols {
        let name = names.get(symbol.st_name as usize).map_err(io::Error::other)?;
        if name == "__vdso_clock_gettime" {
            let code = [&LOAD_TABLE[..], &table.to_le_bytes(), &STUB.concat()].concat();
            tracee.write_code(base + symbol.st_value, &code)?;
        } else if name.starts_with("__vdso_") && name != "__vdso_getcpu" {
            tracee
                .write_code(base + (name.as_ptr().addr() - image.as_ptr().addr()) as u64, b"x")?;
        }
    }
    Ok(())
}
