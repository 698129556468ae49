//! Runs one thread at a time. A thread can be preempted at any system call, which includes some readings of a clock,
//! and a woken thread starts after a random delay. Different seeds therefore explore different interleavings.

use super::calls::{Call, Interruption};
use super::process::{Process, Progress, Wait};
use super::timeline::Event;
use super::tracee::Stop;
use super::vdso::ClockTable;
use super::{Exit, HostId, Kernel, ProcessId};
use crate::trace::hash_bytes;
use std::io;
use std::time::Duration;

/// The time that a system call takes, together with the code before it.
const CALL_TIME: Duration = Duration::from_micros(1);
/// The most clock readings that a thread makes without a system call.
const READINGS_MAX: u64 = 128;
/// One in this many calls is preempted.
const PREEMPTION_ODDS: u64 = 8;
/// The usual limit of the time for which a runnable thread waits for a CPU.
const DELAY_US: u64 = 40;
/// One in this many delays is long, as on a busy host.
const LONG_DELAY_ODDS: u64 = 200;
/// The limit of a long delay.
const LONG_DELAY_US: u64 = 5_000;

impl Kernel {
    /// Runs a thread until it waits, is preempted or exits.
    pub(super) fn run(&mut self, id: ProcessId, index: usize) -> io::Result<()> {
        // The events of a process outlive it.
        let Some(mut process) = self.processes.remove(&id) else { return Ok(()) };
        match self.run_slice(&mut process, index) {
            Ok(None) => drop(self.processes.insert(id, process)),
            Ok(Some(code)) => self.end(process, Exit::Code(code)),
            Err(error) => {
                let host = process.host;
                let name = &process.thread(index).name;
                return Err(io::Error::other(format!("thread {name} on host {host}: {error}")));
            }
        }
        Ok(())
    }

    /// Runs a thread at the time `at`, instead of when it was planned.
    pub(super) fn schedule(&mut self, process: &mut Process, index: usize, at: Duration) {
        let ticket = self.timeline.plan(at, Event::Run(process.id, index));
        if let Some(replaced) = process.thread(index).ticket.replace(ticket) {
            self.timeline.cancel(replaced);
        }
    }

    /// Makes a thread runnable.
    pub(super) fn wake(&mut self, process: &mut Process, index: usize) {
        let thread = process.thread(index);
        thread.wait = None;
        // A thread that spins gets ever less CPU time, or it would take most of the real time of a run.
        let limit = if self.random.one_in(LONG_DELAY_ODDS) {
            LONG_DELAY_US
        } else {
            (DELAY_US + thread.streak).min(LONG_DELAY_US)
        };
        let at = self.now() + Duration::from_micros(self.random.below(limit));
        self.schedule(process, index, at);
    }

    /// Wakes the threads of a process for whose wait `is_due` holds.
    pub(super) fn wake_all(&mut self, process: &mut Process, is_due: fn(Option<Wait>) -> bool) {
        let due = process.threads.iter().filter(|(_, thread)| is_due(thread.wait));
        for index in due.map(|(&index, _)| index).collect::<Vec<_>>() {
            self.wake(process, index);
        }
    }

    /// Wakes the threads of a host for whose wait `is_due` holds.
    pub(super) fn wake_host(&mut self, host: HostId, is_due: fn(Option<Wait>) -> bool) {
        let mut processes = std::mem::take(&mut self.processes);
        for process in processes.values_mut().filter(|process| process.host == host) {
            self.wake_all(process, is_due);
        }
        self.processes = processes;
    }

    /// Returns the exit code if the process exits.
    fn run_slice(&mut self, process: &mut Process, index: usize) -> io::Result<Option<i32>> {
        let host = process.host;
        let thread = process.thread(index);
        let tracee = thread.tracee;
        if self.hosts[host].frozen.iter().any(|prefix| thread.name.starts_with(prefix)) {
            return Ok(None);
        }
        thread.wait = None;
        let mut needs_time = true;
        loop {
            if let Some(request) = process.thread(index).request.take() {
                needs_time = (needs_time || request.number() == libc::SYS_clock_gettime)
                    && request.number() != libc::SYS_execve;
                match (Call { kernel: self, process, index, tracee }).attempt(&request) {
                    Ok(result) => tracee.answer(&request, self.record(result as i64))?,
                    Err(Interruption::Error(error)) => {
                        tracee.answer(&request, self.record(-(error as i64)))?;
                    }
                    Err(Interruption::Native) => {}
                    Err(Interruption::Wait(wait)) => {
                        process.thread(index).request = Some(request);
                        self.suspend(process, index, wait);
                        return Ok(None);
                    }
                    Err(Interruption::Exit(code)) => return Ok(Some(code)),
                    Err(Interruption::Unsupported) => {
                        return Err(io::Error::other(format!("{request:?} is not implemented")));
                    }
                }
            }
            if std::mem::take(&mut needs_time) {
                let clock = self.hosts[host].clock;
                let now = self.now();
                process
                    .clocks
                    .fill(tracee, self.random.below(READINGS_MAX), |id| clock.read(id, now))?;
            }
            match tracee.resume()? {
                Stop::Executed => {
                    (process.clocks, needs_time) = (ClockTable::install(tracee)?, true);
                }
                Stop::Call(request) => {
                    let yields = request.number() == libc::SYS_sched_yield;
                    let thread = process.thread(index);
                    (thread.request, thread.progress) = (Some(request), Progress::default());
                    thread.streak += 1;
                    if yields || self.random.one_in(PREEMPTION_ODDS) {
                        self.wake(process, index);
                        return Ok(None);
                    }
                }
                Stop::Spawned(child) => {
                    let child = process.add_thread(child);
                    self.wake(process, child);
                }
                Stop::Exited => {
                    // Linux has cleared the futex on which a joining thread waits.
                    process.threads.remove(&index);
                    self.wake_all(process, |wait| matches!(wait, Some(Wait::Futex(_))));
                    return Ok(None);
                }
            }
        }
    }

    fn suspend(&mut self, process: &mut Process, index: usize, wait: Wait) {
        let thread = process.thread(index);
        (thread.wait, thread.streak) = (Some(wait), 0);
        if let Some(deadline) = thread.progress.deadline {
            self.schedule(process, index, self.hosts[process.host].clock.reaches(deadline));
        }
    }

    /// Accounts for a completed call, and returns its result.
    fn record(&mut self, result: i64) -> i64 {
        self.timeline.advance(CALL_TIME);
        self.hash = hash_bytes(self.hash ^ self.now().as_nanos() as u64, &result.to_le_bytes());
        result
    }
}
