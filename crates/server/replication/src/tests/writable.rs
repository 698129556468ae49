//! Tests of writable replicas (`replica-read-only no`).

use super::*;

#[test]
fn keys_written_on_a_replica_expire() {
    let with = settings();
    with.replica_read_only.set(false);
    let primary = Server::start(settings());
    let replica = Server::start(with);
    replica.follow(Some(primary.port));
    until("the link is up", || replica.is_linked());
    let mut client = replica.client();
    client.check("SET own v PX 50", "+OK\r\n");
    client.check("SET later v", "+OK\r\n");
    client.check("SET stays v", "+OK\r\n");
    client.check("PEXPIRE later 50", ":1\r\n");
    until("the keys have expired", || replica.dump().len() == 1);
    client.check("GET stays", "$1\r\nv\r\n");
}
