//! Tests of a paused server (DEBUG SLEEP).

use super::*;
use std::time::Duration;

#[test]
fn a_paused_server_does_not_reconnect() {
    let primary = Server::start(settings());
    let replica = Server::start(settings());
    replica.follow(Some(primary.port));
    until("the link is up", || replica.is_linked());
    let handle = &replica.handle;
    let link = handle.shared.link_client.load(Ordering::Acquire);
    let began = base::clock::monotonic();
    handle.pause(Duration::from_secs(1));
    handle.kill_link(link);
    until("a partial resync", || primary.syncs().1 == 1);
    assert!(base::clock::monotonic().since(began) >= Millis(1_000));
}
