//! Snapshots of many sets, and of large sets, whose members expire.

use crate::harness::{Server, expiries};
use base::Millis;

/// Expiries survive wherever the file is split among the loader threads.
#[test]
fn snapshots_of_many_and_of_large_sets_keep_it_too() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut server = Server::new();
    let path = dir.path().to_string_lossy().into_owned();
    server.node().settings().dir.set(path.as_bytes().into());
    server.node().settings().enable_debug_command.set(conf::ProtectedAction::Yes);
    for number in 0..4000 {
        server.line(&format!("sadd s{number} a b {number}"));
        server.line(&format!("pexpirememberat s{number} a 99999999999999"));
        server.line(&format!("sadd plain{number} a {number}x"));
        server.line(&format!("zadd z{number} 1 a 2 b {number} c"));
        server.line(&format!("pexpirememberat z{number} a 99999999999999"));
        server.line(&format!("zadd flat{number} 1 a {number} b"));
    }
    let members: Vec<String> = (0..70_000).map(|number| number.to_string()).collect();
    server.line(&format!("sadd large {}", members.join(" ")));
    server.line("pexpirememberat large 69999 99999999999999");
    let scored: Vec<String> = (0..70_000).map(|number| format!("{number} {number}")).collect();
    server.line(&format!("zadd ranks {}", scored.join(" ")));
    server.line("pexpirememberat ranks 69999 99999999999999");
    server.check("debug reload", "+OK\r\n");
    for number in 0..4000 {
        server.check(&format!("object encoding s{number}"), "$9\r\nhashtable\r\n");
        server.check(&format!("object encoding plain{number}"), "$8\r\nlistpack\r\n");
        server.check(&format!("object encoding z{number}"), "$8\r\nskiplist\r\n");
        server.check(&format!("object encoding flat{number}"), "$8\r\nlistpack\r\n");
    }
    server.check("pexpirememberat ranks 69998 1", ":1\r\n");
    server.check("zcard ranks", ":69999\r\n");
    server.check("pexpirememberat large 69998 1", ":1\r\n");
    server.check("scard large", ":69999\r\n");
    for key in [&b"large"[..], b"ranks"] {
        assert_eq!(expiries(&server, 0, key), [(b"69999".to_vec(), Millis(99_999_999_999_999))]);
    }
}
