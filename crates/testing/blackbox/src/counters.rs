//! Clients that each increment their own key until the server is killed, for the suites that restore its data.

use harness::failure::Outcome;
use harness::node::Node;
use harness::wire::ValueExt;
use harness::writer::{Attempt, Pace, Writer};

/// Starts a client for each of the initial `values`. One acknowledged write is a pipeline of `depth` increments.
pub fn start(server: &Node, values: &[u64], depth: u64) -> Outcome<Vec<Writer>> {
    let start_client = |(client, &initial): (usize, &u64)| {
        let mut wire = server.wire()?;
        Ok(Writer::start(Pace::default(), move |acknowledged| {
            let value = initial + acknowledged * depth;
            let set = |step: u64| vec!["SET".to_owned(), key(client), (value + step).to_string()];
            let commands: Vec<_> = (1..=depth).map(set).collect();
            Ok(wire.pipeline(&commands).map_or(Attempt::Closed, |_| Attempt::Acknowledged))
        }))
    };
    values.iter().enumerate().map(start_client).collect()
}

/// Returns the value of each client's key.
pub fn read(server: &Node, clients: usize) -> Outcome<Vec<u64>> {
    let mut wire = server.wire()?;
    let get = |client| Ok(wire.ok(&["GET", &key(client)])?.text().parse().unwrap_or(0));
    (0..clients).map(get).collect()
}

fn key(client: usize) -> String {
    format!("client:{client}")
}
