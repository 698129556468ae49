//! A set of sockets that a thread waits for as one descriptor. Unlike with [`wait`](crate::wake::wait) alone, idle sockets
//! add nothing to the cost of a wait.

use crate::reserve;
use crate::wake::{Ready, Watch};
use rustix::buffer::spare_capacity;
use rustix::event::Timespec;
use rustix::event::epoll;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// The maximum number of events per call of [`WatchSet::ready`].
const EVENTS_MAX: usize = 256;

/// An epoll instance, to which [`PeerLink::register`](crate::peer::PeerLink::register) adds links.
#[derive(Debug)]
pub struct WatchSet(OwnedFd);

impl WatchSet {
    /// Creates an empty set.
    ///
    /// # Errors
    /// Returns an error if the process has no free descriptor.
    pub fn new() -> io::Result<WatchSet> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        reserve::check(&epoll)?;
        Ok(WatchSet(epoll))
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
        events.iter().map(|event| (event.data.u64(), Ready::from(event.flags))).collect()
    }
}

impl AsFd for WatchSet {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
