//! Collections that are loaded from a snapshot in parts.

use crate::support::server::{Server, ask};

#[test]
fn a_large_collection_is_the_same_after_a_restart() {
    for (command, count, bytes) in [
        ("'hset', 'k', i, element", 70_000, 10),
        ("'hset', 'k', i, element", 200, 20_000),
        ("'sadd', 'k', element", 70_000, 10),
        ("'zadd', 'k', i, element", 70_000, 10),
    ] {
        let options = ["--rdbcompression", "no", "--enable-debug-command", "yes"];
        let server = Server::start(&options);
        let mut client = server.connect();
        let script = format!(
            "for i = 1, {count} do local element = i .. string.rep('x', {bytes}) redis.call({command}) end"
        );
        assert!(!client.call(&["eval", &script, "1", "k"]).is_error());
        let digest = ask(&mut client, "debug digest");
        assert!(client.call(&["save"]).is_status("OK"));
        let server = Server::start_in(server.kill(), &options).unwrap();
        assert_eq!(ask(&mut server.connect(), "debug digest"), digest, "{command}");
    }
}
