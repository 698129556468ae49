//! Tests of `db=` rules. The expected replies are those of Valkey 9.1.0, except where a comment notes a difference.

use super::{check_as, user};
use crate::harness::Server;

const DENIED: &str = "-NOPERM No permissions to access database\r\n";
const OK: &str = "+OK\r\n";
const QUEUED: &str = "+QUEUED\r\n";

#[test]
fn only_listed_databases_are_accessible() {
    let mut server = Server::new();
    server.check("set a secret", OK);
    let mut session = user(&mut server, "+@all ~* &* db=1,2");
    let lines = [
        ("ping", "+PONG\r\n"),
        ("publish c m", ":0\r\n"),
        ("get a", DENIED),
        ("dbsize", DENIED),
        ("scan 0", DENIED),
        ("watch a", DENIED),
        ("flushdb", DENIED),
        ("eval \"return 1\" 0", DENIED),
        // Valkey does not check the source database.
        ("move a 1", DENIED),
        ("copy a b db 1", DENIED),
        ("select 0", DENIED),
        ("select 99", "-ERR DB index is out of range\r\n"),
        ("select x", "-ERR value is not an integer or out of range\r\n"),
        ("swapdb 0 1", DENIED),
        ("swapdb 1 3", DENIED),
        ("swapdb 1 2", OK),
        ("select 1", OK),
        ("set a 1", OK),
        ("copy a 0", ":1\r\n"),
        ("copy a b replace db 0", DENIED),
        // Valkey checks only the first DB option.
        ("copy a b db 2 db 0", DENIED),
        ("copy a b db 2", ":1\r\n"),
        ("move a 0", DENIED),
        ("move a 2", ":1\r\n"),
        ("flushall", DENIED),
        ("flushdb", OK),
    ];
    check_as(&mut server, &mut session, &lines);
    server.check("get a", "$6\r\nsecret\r\n");
    let log = server.line("acl log 1");
    assert!(log.contains("$8\r\ndatabase\r\n") && log.contains("$8\r\nflushall\r\n"), "{log}");
    let denials = lines.iter().filter(|(_, reply)| *reply == DENIED).count();
    assert!(server.line("info stats").contains(&format!("acl_access_denied_db:{denials}\r\n")));
    assert!(server.line("acl getuser u").contains("$9\r\ndatabases\r\n$6\r\ndb=1,2\r\n"));
    assert!(server.line("acl dryrun u select 3").contains("no permissions to access database 3"));
}

#[test]
fn transactions_are_checked_in_the_database_that_they_select() {
    let mut server = Server::new();
    let mut session = user(&mut server, "+@all ~* db=1");
    let lines = [
        ("multi", OK),
        ("select 1", QUEUED),
        ("discard", OK),
        ("multi", OK),
        ("get a", DENIED),
        ("exec", "-EXECABORT Transaction discarded because of previous errors.\r\n"),
        ("multi", OK),
        ("select 1", QUEUED),
        ("set a 1", QUEUED),
        ("exec", "*2\r\n+OK\r\n+OK\r\n"),
        ("multi", OK),
        ("set a 2", QUEUED),
    ];
    check_as(&mut server, &mut session, &lines);
    server.check("acl setuser u db=2", OK);
    let revoked = "*1\r\n-NOPERM ACLs rules changed between the moment the transaction was accumulated and the \
                   EXEC call. This command is no longer allowed for the following reason: no permission to \
                   access the database\r\n";
    check_as(&mut server, &mut session, &[("exec", revoked)]);
}

#[test]
fn scripts_are_checked_in_the_database_that_they_select() {
    let mut server = Server::new();
    let mut session = user(&mut server, "+@all ~* db=0 (+select +get ~* db=1)");
    std::mem::swap(&mut server.session, &mut session);
    for (script, expected) in [
        ("return redis.call('set','a',1)", OK),
        ("redis.call('select',1) return redis.call('get','a')", "$-1\r\n"),
        ("return redis.acl_check_cmd('select','2')", "$-1\r\n"),
        ("return redis.call('select',2)", "-ERR ACL failure in script: No permissions"),
        ("return redis.call('flushall')", "-ERR ACL failure in script: No permissions"),
        (
            "redis.call('select',1) return redis.call('set','a',1)",
            "-ERR ACL failure in script: User u",
        ),
    ] {
        let reply = server.line(&format!("eval \"{script}\" 0"));
        assert!(reply.starts_with(expected), "{script}: {reply}");
    }
}
