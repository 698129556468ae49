//! A real thread under `ptrace`: starting a program, stopping at its system calls, and accessing its memory.
//!
//! A seccomp filter stops the thread before every call that is not in [`NATIVE`]. The child installs that filter
//! itself, so it starts as the simulator's own binary ([`launch`]) and then executes the program.

use super::vdso::{TABLE_BYTES, TABLE_VARIABLE};
use nix::errno::Errno;
use nix::sched::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};
use nix::sys::personality::{self, Persona};
use nix::sys::ptrace::{self, Options};
use nix::sys::signal::{self, Signal};
use nix::sys::uio::{RemoteIoVec, process_vm_readv, process_vm_writev};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter, TargetArch};
use std::convert::Infallible;
use std::io::{self, IoSlice, IoSliceMut};
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

/// The calls that concern only the memory and signal handlers of the process, and that Linux performs.
const NATIVE: [i64; 13] = [
    libc::SYS_arch_prctl,
    libc::SYS_brk,
    libc::SYS_madvise,
    libc::SYS_mmap,
    libc::SYS_mprotect,
    libc::SYS_mremap,
    libc::SYS_munmap,
    libc::SYS_rt_sigaction,
    libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigreturn,
    libc::SYS_set_robust_list,
    libc::SYS_set_tid_address,
    libc::SYS_sigaltstack,
];
/// The size of a memory page.
const PAGE_BYTES: u64 = 4096;

/// A stopped thread.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tracee(Pid);

/// A system call at which a thread has stopped.
#[derive(Clone, Copy)]
pub(super) struct Request(libc::user_regs_struct);

/// Why a thread has stopped.
pub(super) enum Stop {
    Call(Box<Request>),
    /// It has created this thread, which has not run yet.
    Spawned(Tracee),
    /// It has replaced its program.
    Executed,
    Exited,
}

/// Binds this thread and its future children to one CPU, until it is dropped. They never run at the same time, and a
/// switch between them is several times faster that way.
pub(crate) struct Pinned(CpuSet);

/// Replaces this process by `program`, traced by its parent.
///
/// # Errors
/// Returns an error if tracing is not permitted, or the program cannot be executed.
pub fn launch(program: &Path, arguments: &[String]) -> io::Result<Infallible> {
    ptrace::traceme()?;
    // Addresses seed some hash tables.
    personality::set(Persona::ADDR_NO_RANDOMIZE)?;
    signal::raise(Signal::SIGSTOP)?;
    let rules = NATIVE.map(|number| (number, Vec::new())).into();
    let filter = SeccompFilter::new(
        rules,
        SeccompAction::Trace(0),
        SeccompAction::Allow,
        TargetArch::x86_64,
    );
    let filter = filter.and_then(BpfProgram::try_from).map_err(io::Error::other)?;
    seccompiler::apply_filter(&filter).map_err(io::Error::other)?;
    let environment = [("TZ", "UTC0".to_owned()), (TABLE_VARIABLE, " ".repeat(TABLE_BYTES))];
    Err(Command::new(program).args(arguments).env_clear().envs(environment).exec())
}

/// Starts a program, and returns its main thread before the first instruction.
pub(super) fn spawn(program: &Path, arguments: &[&str]) -> io::Result<Tracee> {
    let mut launcher = Command::new("/proc/self/exe");
    let child = launcher.args(["launch", "--"]).arg(program).args(arguments).spawn()?;
    let tracee = Tracee(Pid::from_raw(child.id() as i32));
    let events =
        Options::PTRACE_O_TRACESECCOMP | Options::PTRACE_O_TRACECLONE | Options::PTRACE_O_TRACEEXEC;
    loop {
        match tracee.wait()? {
            WaitStatus::Stopped(..) => {
                ptrace::setoptions(tracee.0, events | Options::PTRACE_O_EXITKILL)?;
            }
            WaitStatus::PtraceEvent(_, _, libc::PTRACE_EVENT_EXEC) => break,
            WaitStatus::PtraceEvent(..) => {}
            _ => return Err(io::Error::other(format!("cannot trace {}", program.display()))),
        }
        ptrace::cont(tracee.0, None)?;
    }

    Ok(tracee)
}

impl Pinned {
    pub(crate) fn to_current_cpu() -> io::Result<Pinned> {
        let before = sched_getaffinity(Pid::from_raw(0))?;
        let mut current = CpuSet::new();
        current.set(sched_getcpu()?)?;
        sched_setaffinity(Pid::from_raw(0), &current)?;
        Ok(Pinned(before))
    }
}

impl Drop for Pinned {
    fn drop(&mut self) {
        // A failure only makes later runs slower.
        let _ = sched_setaffinity(Pid::from_raw(0), &self.0);
    }
}

impl Request {
    pub(super) fn number(&self) -> i64 {
        self.0.orig_rax as i64
    }

    pub(super) fn arguments(&self) -> [u64; 6] {
        [self.0.rdi, self.0.rsi, self.0.rdx, self.0.r10, self.0.r8, self.0.r9]
    }
}

impl std::fmt::Debug for Request {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "system call {} {:x?}", self.number(), self.arguments())
    }
}

impl Tracee {
    /// Makes Linux skip the call, and sets its result.
    pub(super) fn answer(self, request: &Request, result: i64) -> nix::Result<()> {
        ptrace::setregs(
            self.0,
            libc::user_regs_struct { orig_rax: u64::MAX, rax: result as u64, ..request.0 },
        )
    }

    /// Runs the thread until it stops again.
    pub(super) fn resume(self) -> io::Result<Stop> {
        ptrace::cont(self.0, None)?;
        match self.wait()? {
            WaitStatus::PtraceEvent(_, _, libc::PTRACE_EVENT_SECCOMP) => {
                Ok(Stop::Call(Box::new(Request(ptrace::getregs(self.0)?))))
            }
            WaitStatus::PtraceEvent(_, _, libc::PTRACE_EVENT_CLONE) => {
                let thread = Tracee(Pid::from_raw(ptrace::getevent(self.0)? as i32));
                thread.wait()?;
                Ok(Stop::Spawned(thread))
            }
            WaitStatus::PtraceEvent(_, _, libc::PTRACE_EVENT_EXEC) => Ok(Stop::Executed),
            WaitStatus::Exited(..) => Ok(Stop::Exited),
            // These come from the terminal of the simulator.
            WaitStatus::Stopped(_, Signal::SIGWINCH | Signal::SIGCONT | Signal::SIGTSTP) => {
                self.resume()
            }
            status => Err(io::Error::other(format!("crashed: {status:?}"))),
        }
    }

    /// Kills the thread's process, and reaps the thread. The main thread must be the last.
    pub(super) fn kill(self) {
        // These fail only if the thread is gone.
        let _ = signal::kill(self.0, Signal::SIGKILL);
        let _ = self.wait();
    }

    pub(super) fn read(self, address: u64, len: usize) -> nix::Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        let remote = [RemoteIoVec { base: address as usize, len }];
        let read = process_vm_readv(self.0, &mut [IoSliceMut::new(&mut bytes)], &remote)?;
        if read == len { Ok(bytes) } else { Err(Errno::EFAULT) }
    }

    pub(super) fn write(self, address: u64, bytes: &[u8]) -> nix::Result<()> {
        let remote = [RemoteIoVec { base: address as usize, len: bytes.len() }];
        process_vm_writev(self.0, &[IoSlice::new(bytes)], &remote).map(drop)
    }

    /// Writes to memory that is read-only for the process.
    pub(super) fn write_code(self, address: u64, bytes: &[u8]) -> io::Result<()> {
        let memory = std::fs::File::options().write(true).open(format!("/proc/{}/mem", self.0))?;
        memory.write_all_at(bytes, address)
    }

    pub(super) fn stack_pointer(self) -> nix::Result<u64> {
        Ok(ptrace::getregs(self.0)?.rsp)
    }

    pub(super) fn read_u32(self, address: u64) -> nix::Result<u32> {
        Ok(u32::from_le_bytes(self.read(address, 4)?.as_chunks().0[0]))
    }

    pub(super) fn read_words<const N: usize>(self, address: u64) -> nix::Result<[u64; N]> {
        let bytes = self.read(address, N * 8)?;
        Ok(std::array::from_fn(|index| u64::from_le_bytes(bytes.as_chunks().0[index])))
    }

    pub(super) fn write_words<const N: usize>(
        self,
        address: u64,
        words: [u64; N],
    ) -> nix::Result<()> {
        self.write(address, words.map(u64::to_le_bytes).as_flattened())
    }

    /// Reads a string that ends with a zero byte. The page after it may be unmapped.
    pub(super) fn read_text(self, address: u64) -> nix::Result<String> {
        let mut bytes = Vec::new();
        loop {
            let next = address + bytes.len() as u64;
            bytes.extend(self.read(next, (PAGE_BYTES - next % PAGE_BYTES) as usize)?);
            if let Ok(text) = std::ffi::CStr::from_bytes_until_nul(&bytes) {
                return Ok(text.to_string_lossy().into_owned());
            }
        }
    }

    fn wait(self) -> nix::Result<WaitStatus> {
        waitpid(self.0, Some(WaitPidFlag::__WALL))
    }
}
