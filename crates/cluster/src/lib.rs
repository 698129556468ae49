//! Redis Cluster: which node serves which part of the keys, and how nodes agree on it.
//!
//! Every key has a slot, every slot an owner. [`Routes`] says for one node who owns what, and decides from that whether
//! a command runs here or which other node its client is sent to.
//!
//! [`Cluster`] is a node as a state machine without I/O, compatible with stock nodes and clients: it takes messages and
//! time and gives back actions to perform in order. A driver owns sockets, clock and disk, and the simulator runs the same
//! machine by the thousand. How the protocol works, what is stricter than stock, and why, is in this crate's `README.md`.

mod action;
mod claims;
mod command;
mod describe;
mod duty;
mod election;
mod failing;
mod file;
mod gossip;
mod granted;
mod handover;
mod hear;
mod links;
mod machine;
mod moves;
mod node;
mod orphans;
mod publish;
mod repair;
mod returned;
mod routes;
mod settings;
mod slots;
mod standing;
mod successor;
#[cfg(test)]
mod tests;
mod transfers;
mod vote;
pub mod wire;

pub use action::{Action, Level, LinkId};
pub use command::{Answer, Client};
pub use duty::Duty;
pub use file::{BUS_PORT_DISTANCE, FileError, Remembered};
pub use machine::Cluster;
pub use moves::Move;
pub use routes::{
    Asker, Endpoint, Keys, Kind, NodePlace, Open, Opening, Owner, Redirect, Route, Routes,
    SLOT_COUNT, Wanted,
};
pub use settings::{Announced, EndpointKind, Facts, KeyCounts, Settings};
pub use slots::{SLOTS, SlotSet};
pub use transfers::{Arrivals, Errand, Phase};
