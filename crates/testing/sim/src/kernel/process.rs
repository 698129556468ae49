//! The threads and descriptors of a process.

use super::disk::InodeId;
use super::network::SocketId;
use super::timeline::Ticket;
use super::tracee::{Request, Tracee};
use super::vdso::ClockTable;
use super::{HostId, ProcessId};
use nix::errno::Errno;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// The descriptors of real files, which are opened only for reading, such as shared libraries.
pub(super) const REAL_DESCRIPTORS: Range<i32> = 3..32;

/// A running program. Dropping it kills the real process.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) id: ProcessId,
    pub(super) host: HostId,
    pub(super) clocks: ClockTable,
    /// The threads, by order of creation.
    pub(super) threads: BTreeMap<usize, Thread>,
    /// The printed bytes after the last line end.
    pub(super) unfinished_line: Vec<u8>,
    descriptors: BTreeMap<i32, Rc<RefCell<OpenFile>>>,
}

/// A thread, which is stopped unless the scheduler is running it.
#[derive(Debug)]
pub(super) struct Thread {
    pub(super) tracee: Tracee,
    pub(super) name: String,
    /// The call that awaits an answer. It is attempted again whenever the thread is woken.
    pub(super) request: Option<Box<Request>>,
    pub(super) progress: Progress,
    pub(super) wait: Option<Wait>,
    /// The event that runs the thread next.
    pub(super) ticket: Option<Ticket>,
    /// The number of calls since the thread last waited.
    pub(super) streak: u64,
}

/// The state of a call between its attempts.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The end of its timeout, on the host's monotonic clock.
    pub(super) deadline: Option<Duration>,
    /// Another thread has woken the futex.
    pub(super) is_woken: bool,
    /// The length of the file when the fsync began. Later appends do not become durable.
    pub(super) sync_len: Option<usize>,
}

/// What a thread waits for, besides its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    Descriptor,
    Futex(u64),
    /// Nothing, or the end of a fault.
    Time,
}

/// What duplicated descriptors share.
#[derive(Debug)]
pub(super) struct OpenFile {
    pub(super) object: Object,
    /// The `O_` flags.
    pub(super) flags: i32,
    pub(super) position: usize,
}

/// What a descriptor refers to.
#[derive(Debug)]
pub(super) enum Object {
    /// Collects the output, and answers every prompt with "y".
    Console,
    Random,
    File(InodeId),
    /// The entries that were not read yet.
    Directory(InodeId, Vec<(String, InodeId)>),
    Socket(SocketId),
    /// An eventfd.
    Counter(u64),
    /// The events of interest and the user data of each descriptor.
    Epoll(BTreeMap<i32, (u32, u64)>),
}

impl Process {
    pub(super) fn new(id: ProcessId, host: HostId, main: Tracee, clocks: ClockTable) -> Process {
        let console = OpenFile::new(Object::Console, libc::O_RDWR);
        let descriptors =
            (0..REAL_DESCRIPTORS.start).map(|number| (number, Rc::clone(&console))).collect();
        let mut process = Process {
            id,
            host,
            clocks,
            threads: BTreeMap::new(),
            unfinished_line: Vec::new(),
            descriptors,
        };
        process.add_thread(main);
        process
    }

    /// Adds a thread, and returns its index.
    pub(super) fn add_thread(&mut self, tracee: Tracee) -> usize {
        let index = self.threads.last_key_value().map_or(0, |(last, _)| last + 1);
        let name = "main".to_owned();
        let progress = Progress::default();
        self.threads.insert(
            index,
            Thread { tracee, name, request: None, progress, wait: None, ticket: None, streak: 0 },
        );
        index
    }

    pub(super) fn thread(&mut self, index: usize) -> &mut Thread {
        self.threads.get_mut(&index).expect("a thread that has exited is not scheduled")
    }

    pub(super) fn file(&self, descriptor: u64) -> nix::Result<Rc<RefCell<OpenFile>>> {
        self.descriptors.get(&(descriptor as i32)).cloned().ok_or(Errno::EBADF)
    }

    /// Returns the lowest free descriptor, which now refers to `file`.
    pub(super) fn install(&mut self, file: Rc<RefCell<OpenFile>>) -> u64 {
        let mut number = REAL_DESCRIPTORS.end;
        while self.descriptors.contains_key(&number) {
            number += 1;
        }
        self.descriptors.insert(number, file);
        number as u64
    }

    /// Closes a descriptor. Returns its socket if this was the last reference to one.
    pub(super) fn close(&mut self, descriptor: i32) -> Option<SocketId> {
        for file in self.descriptors.values() {
            if let Object::Epoll(interests) = &mut file.borrow_mut().object {
                interests.remove(&descriptor);
            }
        }
        match Rc::into_inner(self.descriptors.remove(&descriptor)?)?.into_inner().object {
            Object::Socket(socket) => Some(socket),
            _ => None,
        }
    }

    /// Closes all descriptors, and returns their sockets.
    pub(super) fn close_all(&mut self) -> Vec<SocketId> {
        let numbers: Vec<i32> = self.descriptors.keys().copied().collect();
        numbers.into_iter().filter_map(|number| self.close(number)).collect()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.threads.values().rev().for_each(|thread| thread.tracee.kill());
    }
}

impl OpenFile {
    pub(super) fn new(object: Object, flags: i32) -> Rc<RefCell<OpenFile>> {
        Rc::new(RefCell::new(OpenFile { object, flags, position: 0 }))
    }
}
