//! Byte transport for all connections: clients, primaries, replicas, sentinels and Redoubt's tools.
//!
//! A [`Socket`] connects, accepts, reads and writes, with one interface for TCP and Unix sockets. A [`Link`] is a
//! non-blocking socket with a buffer for unsent output.
//!
//! Encryption is implemented entirely within [`Socket`]: a [`tls::Acceptor`] or [`tls::Connector`] turns a plaintext
//! socket into an encrypted one with the same interface. Callers must pass all bytes through the socket, and must check
//! [`Socket::pending_tls_bytes`] for pending output, because a TLS read can generate output. Reading and writing both take
//! `&self`, so that one thread can send a snapshot while another reads from the replica.

mod address;
mod connect;
mod link;
mod resolve;
mod socket;
pub mod tls;

pub use address::Address;
pub use link::Link;
pub use resolve::resolve;
pub use socket::{Read, Socket};
