//! The read loop of a TLS socket, in both roles: every read returns, and delivers only what the peer
//! wrote before `close_notify`. The input is a script for the peer; see `read_loop.rs`.
#![no_main]

#[path = "../../crates/foundation/transport/src/tls/tests/read_loop.rs"]
mod read_loop;

use libfuzzer_sys::fuzz_target;
use read_loop::Harness;
use std::sync::LazyLock;
use transport::tls::{
    Acceptor, Authorities, ClientAuth, ClientTlsOptions, Connector, Pair, ServerTlsOptions,
    authority,
};
use transport::{Read, Socket};

static HARNESS: LazyLock<Harness> = LazyLock::new(Harness::new);

fuzz_target!(|script: &[u8]| HARNESS.run(script));
