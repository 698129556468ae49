//! Tests of requests, their replies, and which requests are passed to the state machine.

use super::*;
use crate::sentinel::users::UserConfig;

fn session() -> Session {
    Session {
        id: 7,
        address: "127.0.0.1:1".to_owned(),
        local: "127.0.0.1:2".to_owned(),
        authenticated: true,
        user: b"default".to_vec(),
        ..Session::default()
    }
}

fn call(session: &mut Session, line: &str, password: &str) -> (Verdict, String) {
    let args: Vec<Vec<u8>> = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
    let config = UserConfig { password: password.into(), ..UserConfig::default() };
    let mut out = Vec::new();
    let verdict = run(session, &mut out, &args, &mut Accounts::new(config).unwrap());
    (verdict, String::from_utf8(out).unwrap())
}

#[test]
fn a_sentinel_user_has_the_configured_permissions() {
    let words =
        |line: &str| line.split(' ').map(|word| word.as_bytes().to_vec()).collect::<Vec<_>>();
    let line = "ops on >pw +ping +sentinel|masters +client|id +subscribe &+s*";
    let users = vec![words("default off"), words(line), words("admin on +@all")];
    let lines = acl::ConfigLines { roles: Vec::new(), users };
    let mut accounts = Accounts::new(UserConfig { lines, ..UserConfig::default() }).unwrap();
    let mut session = session();
    session.authenticated = accounts.is_open();
    let refused =
        |name: &str| format!("-NOPERM User ops has no permissions to run the '{name}' command\r\n");
    for (line, verdict, expected) in [
        ("PING", Verdict::Done, "-NOAUTH Authentication required.\r\n"),
        ("AUTH ops pw", Verdict::Done, "+OK\r\n"),
        ("PING", Verdict::Machine, ""),
        ("SENTINEL MASTERS", Verdict::Machine, ""),
        ("SENTINEL failover m", Verdict::Done, &refused("sentinel|failover")),
        ("ACL whoami", Verdict::Done, &refused("acl|whoami")),
        ("SHUTDOWN", Verdict::Done, &refused("shutdown")),
        ("CLIENT ID", Verdict::Done, ":7\r\n"),
        ("SUBSCRIBE +odown", Verdict::Done, "-NOPERM No permissions to access a channel\r\n"),
        ("SUBSCRIBE +sdown", Verdict::Done, "*3\r\n$9\r\nsubscribe\r\n$6\r\n+sdown\r\n:1\r\n"),
    ] {
        let mut out = Vec::new();
        let found = run(&mut session, &mut out, &words(line), &mut accounts);
        assert_eq!(
            (found, String::from_utf8(out).unwrap()),
            (verdict, expected.to_owned()),
            "{line}"
        );
    }
    assert!(accounts.keeps(&session));
    let mut admin = super::tests::session();
    admin.user = b"admin".to_vec();
    let mut call = |line| {
        let mut out = Vec::new();
        let verdict = run(&mut admin, &mut out, &words(line), &mut accounts);
        (verdict, String::from_utf8(out).unwrap())
    };
    assert_eq!(call("ACL deluser ops"), (Verdict::Users, ":1\r\n".to_owned()));
    assert_eq!(call("ACL users").1, "*2\r\n$5\r\nadmin\r\n$7\r\ndefault\r\n");
    assert!(!accounts.keeps(&session));
}

#[test]
fn requests_get_the_expected_replies() {
    let mut session = session();
    for (line, verdict, expected) in [
        ("PING", Verdict::Machine, ""),
        ("SENTINEL masters", Verdict::Machine, ""),
        ("CLIENT ID", Verdict::Done, ":7\r\n"),
        ("CLIENT GETNAME", Verdict::Done, "$-1\r\n"),
        ("CLIENT SETNAME x", Verdict::Done, "+OK\r\n"),
        ("CLIENT GETNAME", Verdict::Done, "$1\r\nx\r\n"),
        ("CLIENT SETINFO LIB-NAME redis-py", Verdict::Done, "+OK\r\n"),
        ("CLIENT LIST", Verdict::List(Target::default()), ""),
        ("CLIENT KILL ID 0", Verdict::Done, "-ERR client-id should be greater than 0\r\n"),
        ("COMMAND DOCS nope", Verdict::Done, "*0\r\n"),
        ("ECHO hi", Verdict::Done, "$2\r\nhi\r\n"),
        ("ECHO", Verdict::Done, "-ERR wrong number of arguments for 'echo' command\r\n"),
        (
            "set a b",
            Verdict::Done,
            "-ERR unknown command 'set', with args beginning with: 'a' 'b' \r\n",
        ),
        ("SHUTDOWN foo", Verdict::Done, "-ERR syntax error\r\n"),
        ("SHUTDOWN nosave", Verdict::Shutdown, ""),
        ("HELLO 4", Verdict::Done, "-NOPROTO unsupported protocol version\r\n"),
        ("HELLO x", Verdict::Done, "-ERR Protocol version is not an integer or out of range\r\n"),
        ("HELLO 2 FOO", Verdict::Done, "-ERR Syntax error in HELLO option 'FOO'\r\n"),
        ("SUBSCRIBE +sdown", Verdict::Done, "*3\r\n$9\r\nsubscribe\r\n$6\r\n+sdown\r\n:1\r\n"),
        ("PING", Verdict::Done, "*2\r\n$4\r\npong\r\n$0\r\n\r\n"),
        (
            "INFO",
            Verdict::Done,
            "-ERR Can't execute 'info': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / \
             RESET are allowed in this context\r\n",
        ),
        ("UNSUBSCRIBE", Verdict::Done, "*3\r\n$11\r\nunsubscribe\r\n$6\r\n+sdown\r\n:0\r\n"),
        ("PUNSUBSCRIBE", Verdict::Done, "*3\r\n$12\r\npunsubscribe\r\n$-1\r\n:0\r\n"),
        ("RESET", Verdict::Done, "+RESET\r\n"),
        ("QUIT", Verdict::Done, "+OK\r\n"),
    ] {
        assert_eq!(call(&mut session, line, ""), (verdict, expected.to_owned()), "{line}");
    }
    assert!(session.closing);
}

#[test]
fn a_password_is_required() {
    let mut session = session();
    session.authenticated = false;
    let wrong = "-WRONGPASS invalid username-password pair or user is disabled.\r\n";
    for (line, expected) in [
        ("SENTINEL masters", "-NOAUTH Authentication required.\r\n"),
        ("PING", "-NOAUTH Authentication required.\r\n"),
        ("AUTH nope", wrong),
        ("AUTH other secret", wrong),
        ("HELLO 3 AUTH default nope", wrong),
        ("AUTH default secret", "+OK\r\n"),
    ] {
        assert_eq!(call(&mut session, line, "secret"), (Verdict::Done, expected.to_owned()));
    }
    assert_eq!(call(&mut session, "PING", "secret").0, Verdict::Machine);
    let (_, reply) = call(&mut session, "HELLO 3", "secret");
    assert!(reply.starts_with("%6\r\n$6\r\nserver\r\n"), "{reply}");
    call(&mut session, "RESET", "secret");
    assert!(!session.authenticated);
    let without = call(&mut session, "AUTH x", "").1;
    assert!(without.starts_with("-ERR AUTH <password> called without any password"));
}

#[test]
fn a_renamed_command_is_available_only_under_its_new_name() {
    let pair = |old: &str, new: &str| (old.as_bytes().to_vec(), new.as_bytes().to_vec());
    let renamed = [pair("SHUTDOWN", ""), pair("sentinel", "Guard")];
    for (line, expected) in [
        ("PING x", Some("PING x")),
        ("guard masters", Some("sentinel masters")),
        ("SENTINEL masters", None),
        ("shutdown", None),
        ("", Some("")),
    ] {
        let args: Vec<Vec<u8>> = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        let found = under_usual_name(&args, &renamed).map(|args| args.join(&b' '));
        assert_eq!(found.as_deref(), expected.map(str::as_bytes), "{line}");
    }
}

#[test]
fn command_lists_the_supported_commands() {
    let mut session = session();
    let (_, list) = call(&mut session, "COMMAND LIST", "");
    for name in ["ping", "client|setinfo", "sentinel|masters"] {
        assert!(list.contains(&format!("\r\n{name}\r\n")), "{name}");
        let (_, docs) = call(&mut session, &format!("COMMAND DOCS {name}"), "");
        assert!(docs.starts_with("*2\r\n") && docs.contains("summary"), "{docs}");
    }
    for name in ["save", "client|capa"] {
        assert!(!list.contains(&format!("\r\n{name}\r\n")), "{name}");
    }
    let (_, all) = call(&mut session, "COMMAND DOCS", "");
    assert!(all.starts_with(&format!("*{}\r\n", 2 * COMMANDS.len())));
}

#[test]
fn open_discovery_leaves_changes_protected() {
    let config =
        UserConfig { password: "pw".into(), opens_discovery: Some(true), ..UserConfig::default() };
    let mut accounts = Accounts::new(config).unwrap();
    let mut session = session();
    accounts.admit(&mut session);
    for (line, verdict, reply) in [
        ("SENTINEL get-master-addr-by-name m", Verdict::Machine, ""),
        ("HELLO 2", Verdict::Done, "*"),
        ("SENTINEL is-master-down-by-addr a 1 1 b", Verdict::UnverifiedVote, ""),
        ("SENTINEL remove m", Verdict::Done, "-NOAUTH"),
        ("PUBLISH __sentinel__:hello x", Verdict::Done, "-NOAUTH"),
        ("ACL setuser default nopass", Verdict::Done, "-NOAUTH"),
        ("SHUTDOWN", Verdict::Done, "-NOAUTH"),
        ("AUTH pw", Verdict::Done, "+OK"),
        ("SENTINEL remove m", Verdict::Machine, ""),
    ] {
        let words: Vec<Vec<u8>> = line.split(' ').map(Vec::from).collect();
        let mut out = Vec::new();
        assert_eq!(run(&mut session, &mut out, &words, &mut accounts), verdict, "{line}");
        assert!(out.starts_with(reply.as_bytes()), "{line}: {}", out.escape_ascii());
    }
}
