//! The cluster bus: no input panics the parser or the node that receives it, and extensions are read and sent only in the
//! dialect of the peer. Each input is tried as a message, and as the extensions of a valid ping.
#![no_main]

#[path = "../../crates/protocols/cluster/src/tests/bus_input.rs"]
mod bus_input;

use cluster::{Action, Announced, Client, Cluster, KeyCounts, LinkId, SavedConfig, Settings, wire};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    bus_input::check(input);
    bus_input::check(&bus_input::ping_from(input));
});
