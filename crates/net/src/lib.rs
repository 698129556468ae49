//! Loops: sockets in, requests to the engine, replies out.
//!
//! One loop per core, each with its own connections, over epoll or `io_uring`. A turn has four phases: read every
//! ready socket; parse their complete requests into windows, with hash and shard worked out;
//! execute each window in order, prefetching for the requests ahead; write once per connection. A loop never
//! sleeps but in its driver. `unsafe` is in that of `io_uring` (`driver/ring.rs`), `slice.rs` and
//! `filter.rs` alone.

mod addresses;
mod connection;
mod driver;
mod event_loop;
mod filter;
mod listener;
mod pile;
mod pool;
mod slice;

pub use addresses::{listens_on, sources};
pub use event_loop::{EventLoop, LoopHandle, Loops, make_loops};
pub use filter::may_bind_threads;
pub use listener::{BindError, Listener, Listeners, listen, listen_unix};
pub use slice::take_slices;
