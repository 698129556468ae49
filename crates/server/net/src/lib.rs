//! Event loops, which read requests from sockets, pass them to the engine and write the replies.
//!
//! There is one event loop per core, each with its own connections, based on epoll or `io_uring`. An iteration has four
//! phases: read every ready socket; parse complete requests into batches and compute their hashes and shards; execute
//! each batch in order, prefetching for later requests; write once per connection. An event loop blocks only in its
//! driver. `unsafe` is used only in the `io_uring` driver (`driver/ring.rs`), `slice.rs` and `filter.rs`.

mod addresses;
mod balancer;
mod connection;
mod driver;
mod event_loop;
mod filter;
mod forwarding;
mod listener;
mod output_queue;
pub mod peer;
mod pool;
pub mod reserve;
mod slice;
pub mod wake;
pub mod watch_set;

pub use addresses::{listens_on, sources};
pub use event_loop::{EventLoop, LoopHandle, Loops, make_loops};
pub use filter::may_bind_threads;
pub use listener::{BindError, Listener, Listeners, listen, listen_unix};
pub use slice::take_slices;
