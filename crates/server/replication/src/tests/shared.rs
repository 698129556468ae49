//! Tests of one snapshot shared by several replicas.

use super::*;

#[test]
fn a_stalled_replica_does_not_fail_the_sync_of_others() {
    let with = settings();
    with.rdbcompression.set(false);
    with.repl_diskless_sync_delay.set(60);
    with.repl_diskless_sync_max_replicas.set(2);
    with.repl_timeout.set(5);
    let primary = Server::start(with);
    let replica = Server::start(settings());
    // More than the buffers of two sockets can hold.
    let value = "x".repeat(1 << 20);
    for number in 0..32 {
        primary.client().check(&format!("SET big{number} {value}"), "+OK\r\n");
    }
    let mut lazy = TcpStream::connect(("127.0.0.1", primary.port)).unwrap();
    lazy.write_all(b"REPLCONF capa eof capa psync2\r\nPSYNC ? -1\r\n").unwrap();
    until("it waits", || primary.node.role().replication().state().replicas.len() == 1);
    replica.follow(Some(primary.port));
    until("the link is up", || replica.is_linked());
    primary.node.settings().repl_timeout.set(3_600);
    assert_eq!(primary.syncs().0, 2, "the replica was not dropped with the other one");
    check_equal(&primary, &replica);
}
