//! The bytes of a connection, whoever is at its ends: clients, a primary, replicas, sentinels, programs of ours.
//!
//! A [`Socket`] connects, accepts, reads and writes; TCP and unix sockets are alike behind it. A [`Link`] is one that
//! never waits, with the output that it has not taken yet.
//!
//! What a connection's bytes become on their way has its place in [`Socket`] alone: a [`tls::Acceptor`] or a
//! [`tls::Connector`] makes an encrypted one of a plain one, and nothing else changes for its users. They keep to
//! this: they pass all bytes through it; they take a socket's word for how much there is to be sent
//! ([`Socket::owed_bytes`]), since a read may have to answer by itself; and reading needs no more than writing does
//! (`&self`), for one thread may send a snapshot while another hears the replica.

mod address;
mod connect;
mod link;
mod socket;
pub mod tls;

pub use address::Address;
pub use link::Link;
pub use socket::{Read, Socket};
