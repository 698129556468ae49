//! The basic cases of replicated users.

use crate::support::replicated_users::{
    ENABLED, accepts, ok, replicate, start, wait_for_same_users,
};
use crate::support::server::{Server, ask};

#[test]
fn users_reach_a_replica_in_a_full_sync_and_in_the_stream_and_survive_a_failover() {
    let primary = start(&[]);
    let replica = start(&[]);
    let unaffected = Server::start(&[]);
    ok(&replica, "acl setuser stale on >pw +@all");
    let mut stale = replica.connect();
    ask(&mut stale, "auth stale pw");
    let selector =
        ["acl", "setuser", "early", "on", ">pw", "~app:*", "&news", "+@read", r#"(+set "~q\"x")"#];
    assert!(primary.connect().call(&selector).as_error().is_none());
    replicate(&replica, &primary);
    replicate(&unaffected, &primary);
    assert!(stale.rest().is_empty() && !accepts(&replica, "stale pw"));
    for line in [
        "acl setuser late on >old +@all",
        "acl setuser late <old >pw",
        "acl setuser gone on >pw +@all",
    ] {
        ok(&primary, line);
    }
    wait_for_same_users(&primary, &replica);
    let mut gone = replica.connect();
    ask(&mut gone, "auth gone pw");
    let mut client = primary.connect();
    assert_eq!(ask(&mut client, "acl deluser gone nobody"), "Integer(1)");
    assert_eq!(ask(&mut client, "wait 2 0"), "Integer(2)");
    assert!(gone.rest().is_empty() && !accepts(&unaffected, "late pw"));
    assert!(ask(&mut replica.connect(), "acl setuser other on").starts_with("READONLY"));
    assert_eq!(primary.info("sync_full"), 2);
    drop(primary);
    ok(&replica, "replicaof no one");
    let logins = ["early pw", "late pw", "late old", "gone pw"];
    assert_eq!(logins.map(|login| accepts(&replica, login)), [true, true, false, false]);
}

#[test]
fn users_are_saved_with_the_data() {
    for (options, save) in [
        (&[][..], "save"),
        (&["--appendonly", "yes"], "ping"),
        (&["--appendonly", "yes", "--aof-use-rdb-preamble", "no"], "bgrewriteaof"),
    ] {
        let options = [&ENABLED, options, &["--user", "configured", "on", ">pw"]].concat();
        let server = Server::start(&options);
        server.wait_for_info("aof_rewrite_in_progress", 0);
        ok(&server, "acl setuser app on >pw");
        for line in ["acl deluser configured", "flushall", save] {
            ask(&mut server.connect(), line);
        }
        server.wait_for_info("aof_rewrite_in_progress", 0);
        let server = Server::start_in(server.kill(), &options).unwrap();
        assert!(accepts(&server, "app pw") && !accepts(&server, "configured pw"), "{save}");
    }
}
