//! The HTTP server for metrics, probes and the live page.
//!
//! `hyper` implements HTTP/1.1 on one thread per listener. Handlers are ordinary blocking functions and run on a
//! separate thread pool. TLS comes from [`transport`], so it follows the same configuration as every other connection.
//!
//! Invariants: an idle or slow connection holds no thread and never keeps a new connection out ([`connections`]); the
//! number of connections and threads and the size of a request head are limited; request bodies are ignored.

mod connections;
mod parts;
mod request;
mod response;
mod server;
mod stream;

pub use parts::Parts;
pub use request::Request;
pub use response::Response;
pub use server::{Encrypt, listen, serve};

#[cfg(test)]
mod tests;
