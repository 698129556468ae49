//! The connection commands of a sentinel. The expected replies were observed with Redis 8.8.

use super::{Fixture, TestClient, start};

/// Sends the requests, which are separated by `;`, and compares the lines of the replies, which are separated likewise.
#[track_caller]
fn check(client: &mut TestClient, requests: &str, expected: &str) {
    let lines = client.call(&requests.replace(';', "\r\n"), expected.split(';').count());
    assert_eq!(lines.join(";"), expected, "{requests}");
}

#[test]
fn connection_commands_get_the_replies_of_redis() {
    let fixture = Fixture::new();
    let handle = start(fixture.watching()).unwrap();
    let mut client = TestClient::with(&handle);
    for (requests, expected) in [
        (
            "CLIENT GETREDIR;CLIENT TRACKING ON OPTIN;CLIENT GETREDIR;CLIENT CACHING YES",
            ":-1;+OK;:0;+OK",
        ),
        (
            "CLIENT TRACKINGINFO",
            "*6;$5;flags;*3;$2;on;$5;optin;$11;caching-yes;$8;redirect;:0;$8;prefixes;*0",
        ),
        (
            "CLIENT TRACKING ON REDIRECT 99",
            "-ERR The client ID you want redirect to does not exist",
        ),
        ("CLIENT TRACKING OFF;CLIENT GETREDIR", "+OK;:-1"),
        ("CLIENT REPLY SKIP;PING a;PING b", "$1;b"),
        (
            "CLIENT REPLY OFF;PING;NOPE;CLIENT LIST;CLIENT ID;CLIENT KILL ID 99;CLIENT REPLY ON",
            "+OK",
        ),
        ("CLIENT UNBLOCK 1;CLIENT KILL TYPE replica;CLIENT KILL MAXAGE 9999 SKIPME no", ":0;:0;:0"),
        ("CLIENT KILL SKIPME", "-ERR No such client"),
        ("CLIENT LIST TYPE pubsub;CLIENT LIST ID 99", "$0;;$0;"),
        ("CLIENT NOPE", "-ERR unknown subcommand 'NOPE'. Try CLIENT HELP."),
        ("CLIENT ID 1", "-ERR wrong number of arguments for 'client|id' command"),
        ("COMMAND GETKEYS ping a", "-ERR The command has no key arguments"),
        ("COMMAND LIST FILTERBY PATTERN *myid", "*1;$13;sentinel|myid"),
        (
            "COMMAND INFO sentinel|master",
            "*1;*10;$15;sentinel|master;:3;*1;+admin;:0;:0;:0;*3;+@admin;+@slow;+@dangerous;*0;*0;*0",
        ),
        ("ACL CAT string;ACL SETUSER ann +ping;ACL DRYRUN ann ping", "*0;+OK;+OK"),
        ("ACL DRYRUN ann role", "$53;User ann has no permissions to run the 'role' command"),
        ("SHUTDOWN SAVE NOSAVE", "-ERR syntax error"),
        ("HELLO -1", "-NOPROTO unsupported protocol version"),
        ("CLIENT KILL USER bob", "-ERR No such user 'bob'"),
        ("SHUTDOWN ABORT", "-ERR No shutdown in progress."),
        ("CLIENT KILL USER ann SKIPME no;CLIENT KILL USER default SKIPME no", ":0;:1"),
    ] {
        check(&mut client, requests, expected);
    }
    for name in ["ACL", "CLIENT", "COMMAND", "SENTINEL"] {
        let help = TestClient::with(&handle).call(&format!("{name} HELP"), 2);
        assert!(help[1].starts_with(&format!("+{name} <subcommand>")), "{help:?}");
    }
    handle.stop();
}

#[test]
fn a_pause_delays_requests() {
    let fixture = Fixture::new();
    let handle = start(fixture.watching()).unwrap();
    let mut paused = TestClient::with(&handle);
    let mut other = TestClient::with(&handle);
    check(&mut paused, "CLIENT PAUSE 20;PING", "+OK;+PONG");
    check(
        &mut paused,
        "CLIENT PAUSE 600000 WRITE;PUBLISH __sentinel__:hello x;ACL SETUSER ann",
        "+OK",
    );
    check(&mut other, "ACL GETUSER ann;CLIENT UNPAUSE", "$-1;+OK");
    assert_eq!([paused.line(), paused.line()], [":1", "+OK"]);
    handle.stop();
}
