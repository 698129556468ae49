//! Creates event loops, and lets other threads wake them, change their listeners and stop them.

use crate::balancer::Balancer;
use crate::connection::Connection;
use crate::listener::{BindError, Listeners};
use base::lock::{Mutex, Rank};
use conf::Settings;
use engine::connections::mailbox::Mailbox;
use rustix::event::{EventfdFlags, eventfd};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use transport::Socket;

/// A handle through which other threads control an event loop.
#[derive(Debug)]
pub struct LoopHandle {
    pub(super) inbox: Mutex<Vec<NewConnection>>,
    /// Connections from other event loops.
    pub(super) arrivals: Mutex<Vec<Connection>>,
    pub(super) wake: Arc<OwnedFd>,
    /// Set with `Release` by [`LoopHandle::stop`], before its wake-up, and loaded with `Acquire` before each iteration.
    pub(super) stopping: AtomicBool,
    pub(super) mailbox: Arc<Mailbox>,
    pub(super) listening: Mutex<ListenerUpdate>,
}

/// The listeners that the first event loop should use, and whether it has yet to apply them.
#[derive(Debug, Default)]
pub(super) struct ListenerUpdate {
    pub(super) wanted: Listeners,
    pub(super) has_changed: bool,
}

/// An accepted connection that is being passed to its event loop.
#[derive(Debug)]
pub(super) struct NewConnection {
    pub(super) socket: Socket,
    pub(super) is_unix: bool,
    /// Whether the connection comes from this process, which limits such connections itself.
    pub(super) is_own: bool,
    /// Input that has already been received.
    pub(super) early: Vec<u8>,
    /// Whether the peer has finished sending.
    pub(super) has_ended: bool,
}

impl NewConnection {
    pub(super) fn new(socket: Socket, is_unix: bool, is_own: bool) -> NewConnection {
        NewConnection { socket, is_unix, is_own, early: Vec::new(), has_ended: false }
    }
}

/// Makes the eventfd `wake` readable.
fn notify(wake: &OwnedFd) {
    // A full counter means that the loop is awake already.
    let _ = rustix::io::write(wake, &1u64.to_ne_bytes());
}

impl LoopHandle {
    pub(super) fn wake(&self) {
        notify(&self.wake);
    }

    /// Passes a connection to the event loop.
    pub(super) fn give(&self, accepted: NewConnection) {
        self.inbox.lock().push(accepted);
        self.wake();
    }

    /// Connects to the server from within its process, regardless of its listeners and of `maxclients`. In all other
    /// respects this is a normal client, which must authenticate. The returned socket is blocking.
    ///
    /// # Errors
    /// Returns an error if the socket pair cannot be created.
    pub fn connect(&self) -> io::Result<Socket> {
        let (local, remote) = UnixStream::pair()?;
        remote.set_nonblocking(true)?;
        let socket = Socket::from(OwnedFd::from(remote));
        self.mailbox.connections.fetch_add(1, Ordering::Relaxed);
        self.give(NewConnection::new(socket, true, true));
        Ok(OwnedFd::from(local).into())
    }

    /// Updates the listeners to match the current settings. Call this only on the first event loop.
    ///
    /// # Errors
    /// Returns the address that cannot be bound, and leaves the listeners unchanged.
    pub fn update_listeners(&self, settings: &Settings) -> Result<(), BindError> {
        let mut listening = self.listening.lock();
        listening.wanted = listening.wanted.changed(settings)?;
        listening.has_changed = true;
        drop(listening);
        self.wake();
        Ok(())
    }

    /// Stops the event loop after its current iteration.
    pub fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
        self.wake();
    }
}

/// An event loop that has not started yet.
#[derive(Debug)]
pub struct EventLoop {
    pub(super) index: usize,
    pub(super) handles: Vec<Arc<LoopHandle>>,
    pub(super) mailbox: Arc<Mailbox>,
    pub(super) balancer: Arc<Mutex<Balancer>>,
}

/// A set of event loops that were created together.
#[derive(Debug)]
pub struct Loops {
    /// The event loops, each of which must run on its own thread.
    pub loops: Vec<EventLoop>,
    /// The mailboxes of the event loops.
    pub mailboxes: Vec<Arc<Mailbox>>,
    /// The handles of the event loops.
    pub handles: Vec<Arc<LoopHandle>>,
}

/// Creates `count` event loops and their mailboxes. The first one gets the listeners.
///
/// # Errors
/// Returns an error if a wake-up descriptor cannot be created.
pub fn make_loops(count: usize, listeners: Listeners) -> io::Result<Loops> {
    let mut handles = Vec::new();
    let mut listeners = Some(listeners);
    for _ in 0..count {
        let wanted = listeners.take().unwrap_or_default();
        let wake = Arc::new(eventfd(0, EventfdFlags::NONBLOCK | EventfdFlags::CLOEXEC)?);
        handles.push(Arc::new(LoopHandle {
            inbox: Mutex::new(Rank::Mailbox, Vec::new()),
            arrivals: Mutex::new(Rank::Mailbox, Vec::new()),
            wake: Arc::clone(&wake),
            stopping: AtomicBool::new(false),
            mailbox: Arc::new(Mailbox::new(Box::new(move || notify(&wake)))),
            listening: Mutex::new(Rank::Mailbox, ListenerUpdate { wanted, has_changed: true }),
        }));
    }
    let mailboxes: Vec<_> = handles.iter().map(|handle| Arc::clone(&handle.mailbox)).collect();
    // This number reflects the CPU affinity and the quota of the cgroup.
    let cpus = std::thread::available_parallelism().map_or(count, usize::from);
    let balancer = Arc::new(Mutex::new(Rank::Leaf, Balancer::new(count, cpus)));
    let loops = (0..count)
        .map(|index| EventLoop {
            index,
            handles: handles.clone(),
            balancer: Arc::clone(&balancer),
            mailbox: Arc::clone(&mailboxes[index]),
        })
        .collect();
    Ok(Loops { loops, mailboxes, handles })
}

impl EventLoop {
    /// Returns this event loop's handle.
    pub(super) fn handle(&self) -> &LoopHandle {
        &self.handles[self.index]
    }
}
