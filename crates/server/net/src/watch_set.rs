//! A set of sockets that a thread waits for as one descriptor. Unlike with [`wait`](crate::wake::wait) alone, idle sockets
//! add nothing to the cost of a wait.

use crate::wake::{Ready, Watch};
use rustix::buffer::spare_capacity;
use rustix::event::Timespec;
use rustix::event::epoll::{self, EventData, EventFlags};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// The maximum number of events per call of [`WatchSet::ready`].
const EVENTS_MAX: usize = 256;

/// Sockets that are watched for input, each with a number that the caller chooses. Closing a socket removes it.
#[derive(Debug)]
pub struct WatchSet(OwnedFd);

impl WatchSet {
    /// Creates an empty set.
    ///
    /// # Errors
    /// Returns an error if the process has no free descriptor.
    pub fn new() -> io::Result<WatchSet> {
        Ok(WatchSet(epoll::create(epoll::CreateFlags::CLOEXEC)?))
    }

    /// Adds a socket, which is also watched for writability if `write` is set.
    ///
    /// # Errors
    /// Returns an error if the kernel is out of memory.
    pub fn add(&self, fd: BorrowedFd<'_>, number: u64, write: bool) -> io::Result<()> {
        Ok(epoll::add(&self.0, fd, EventData::new_u64(number), interest(write))?)
    }

    /// Changes whether a socket is watched for writability.
    ///
    /// # Errors
    /// Returns an error if the socket is not in the set.
    pub fn change(&self, fd: BorrowedFd<'_>, number: u64, write: bool) -> io::Result<()> {
        Ok(epoll::modify(&self.0, fd, EventData::new_u64(number), interest(write))?)
    }

    /// Returns a watch that is readable while a socket of the set is ready.
    pub fn watch(&self) -> Watch<'_> {
        Watch { fd: self.0.as_fd(), read: true, write: false }
    }

    /// Returns sockets that are ready, without blocking. A socket that has failed is both readable and writable.
    pub fn ready(&self) -> Vec<(u64, Ready)> {
        let mut events = Vec::with_capacity(EVENTS_MAX);
        // The sockets stay ready, so the next call reports whatever a failure has missed.
        let _ = epoll::wait(&self.0, spare_capacity(&mut events), Some(&Timespec::default()));
        let ready = |event: &epoll::Event| {
            let (flags, ended) = (event.flags, EventFlags::HUP | EventFlags::ERR);
            let readable = flags.intersects(ended | EventFlags::IN);
            let writable = flags.intersects(ended | EventFlags::OUT);
            (event.data.u64(), Ready { readable, writable })
        };
        events.iter().map(ready).collect()
    }
}

fn interest(write: bool) -> EventFlags {
    if write { EventFlags::IN | EventFlags::OUT } else { EventFlags::IN }
}
