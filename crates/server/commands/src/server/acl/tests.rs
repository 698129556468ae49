//! Tests of ACL. The expected messages are those of Redis 7.0.15; log entries and flags are those of 7.2 and later.

mod databases;

use crate::harness::Server;
use engine::Session;
use engine::args::OwnedRequest;
use engine::connections::mailbox::{Answer, Message};
use engine::context::Outcome;
use keyspace::DbId;
use transport::tls::Certificate;

/// Creates a user with these rules and returns a connection authenticated as that user.
fn user(server: &mut Server, rules: &str) -> Session {
    server.check(&format!("acl setuser u reset on nopass {rules}"), "+OK\r\n");
    let mut session = server.other_session();
    std::mem::swap(&mut server.session, &mut session);
    server.check("auth u x", "+OK\r\n");
    std::mem::swap(&mut server.session, &mut session);
    session
}

/// Runs lines on another connection.
fn check_as(server: &mut Server, session: &mut Session, lines: &[(&str, &str)]) {
    std::mem::swap(&mut server.session, session);
    for (line, expected) in lines {
        server.check(line, expected);
    }
    std::mem::swap(&mut server.session, session);
}

const COMMAND: &str = "-NOPERM User u has no permissions to run the";
const KEY: &str = "-NOPERM No permissions to access a key\r\n";
const CHANNEL: &str = "-NOPERM No permissions to access a channel\r\n";

#[test]
fn connections_start_as_the_default_user() {
    let mut server = Server::new();
    for (line, expected) in [
        ("acl whoami", "$7\r\ndefault\r\n"),
        ("acl users", "*1\r\n$7\r\ndefault\r\n"),
        ("acl list", "*1\r\n$51\r\nuser default on nopass sanitize-payload ~* &* +@all\r\n"),
        ("acl cat foo", "-ERR Unknown category 'foo'\r\n"),
        ("acl foo", "-ERR unknown subcommand 'foo'. Try ACL HELP.\r\n"),
        (
            "acl cat TRANSACTION",
            "*5\r\n$7\r\ndiscard\r\n$4\r\nexec\r\n$5\r\nmulti\r\n$7\r\nunwatch\r\n$5\r\nwatch\r\n",
        ),
        ("acl getuser nobody", "$-1\r\n"),
        ("acl deluser default", "-ERR The 'default' user cannot be removed\r\n"),
        ("acl deluser nobody", ":0\r\n"),
        ("acl setuser \"a b\"", "-ERR Usernames can't contain spaces or null characters\r\n"),
        (
            "acl setuser a +foo",
            "-ERR Error in ACL SETUSER modifier '+foo': Unknown command or category \
                                name in ACL\r\n",
        ),
        ("acl dryrun nobody get k", "-ERR User 'nobody' not found\r\n"),
        ("acl dryrun default foo", "-ERR Command 'foo' not found\r\n"),
        ("acl dryrun default config foo", "-ERR Command 'config' not found\r\n"),
        ("acl dryrun default get", "-ERR wrong number of arguments for 'get' command\r\n"),
        ("acl dryrun default get k", "+OK\r\n"),
        ("acl log x", "-ERR value is not an integer or out of range\r\n"),
        (
            "acl genpass 0",
            "-ERR ACL GENPASS argument must be the number of bits for the output password, \
                           a positive number up to 4096\r\n",
        ),
    ] {
        server.check(line, expected);
    }
    let lens =
        ["acl genpass", "acl genpass 5", "acl genpass 4096"].map(|line| server.line(line).len());
    assert_eq!(lens, [64 + 7, 2 + 6, 1024 + 9]);
    assert!(
        server.line("acl save").starts_with("-ERR This Redis instance is not configured to use")
    );
    let categories = server.line("acl cat");
    assert!(categories.starts_with("*22\r\n$8\r\nkeyspace\r\n$4\r\nread\r\n"), "{categories}");
    assert!(categories.ends_with("$11\r\ntransaction\r\n$9\r\nscripting\r\n"), "{categories}");
}

#[test]
fn rules_determine_permissions() {
    let mut server = Server::new();
    let mut session = user(&mut server, "+@all -@admin ~a* %R~r* %W~w* &news");
    let lines = [
        ("acl whoami", "$1\r\nu\r\n"),
        ("set a 1", "+OK\r\n"),
        ("mget a r", "*2\r\n$1\r\n1\r\n$-1\r\n"),
        ("mget a b", KEY),
        ("set r 1", KEY),
        ("set w 1", "+OK\r\n"),
        ("set w 1 get", KEY),
        ("get w", KEY),
        ("bitfield r get u4 0", "*1\r\n:0\r\n"),
        ("bitfield r set u4 0 1", KEY),
        ("copy r w", ":0\r\n"),
        ("copy w r", KEY),
        ("sort r store w", ":0\r\n"),
        ("sort r store r", KEY),
        (
            "sort a by x* get #",
            "-ERR BY option of SORT denied due to insufficient ACL permissions.\r\n",
        ),
        ("sort a get #", "-ERR GET option of SORT denied due to insufficient ACL permissions.\r\n"),
        ("xread count 1 streams a b 0 0", KEY),
        ("publish news x", ":0\r\n"),
        ("publish other x", CHANNEL),
        ("psubscribe new*", CHANNEL),
        ("subscribe news other", CHANNEL),
        ("keys *", "*1\r\n$1\r\na\r\n"),
    ];
    check_as(&mut server, &mut session, &lines);
    let config = format!("{COMMAND} 'config|get' command\r\n");
    check_as(&mut server, &mut session, &[("config get port", &config)]);
    server.check(
        "acl dryrun u set r 1",
        "$47\r\nUser u has no permissions to access the 'r' key\r\n",
    );
}

#[test]
fn commands_in_transactions_and_scripts_are_checked() {
    let mut server = Server::new();
    let mut session = user(&mut server, "+@all -incr ~a");
    let incr = format!("{COMMAND} 'incr' command\r\n");
    let aborted = "-EXECABORT Transaction discarded because of previous errors.\r\n";
    check_as(
        &mut server,
        &mut session,
        &[
            ("multi", "+OK\r\n"),
            ("incr a", &incr),
            ("exec", aborted),
            ("multi", "+OK\r\n"),
            ("set a 1", "+QUEUED\r\n"),
            ("get a", "+QUEUED\r\n"),
        ],
    );
    server.check("acl setuser u -set", "+OK\r\n");
    check_as(
        &mut server,
        &mut session,
        &[(
            "exec",
            "*2\r\n-NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC \
         call. This command is no longer allowed for the following reason: no permission to execute the \
         command or subcommand\r\n$-1\r\n",
        )],
    );
    std::mem::swap(&mut server.session, &mut session);
    let refused = server.line("eval \"return redis.call('incr','a')\" 0");
    assert!(
        refused.starts_with("-ERR ACL failure in script: User u has no permissions to run"),
        "{refused}"
    );
    let refused = server.line("eval \"return redis.call('get','b')\" 0");
    assert!(
        refused.starts_with("-ERR ACL failure in script: No permissions to access a key"),
        "{refused}"
    );
    server.check("eval \"return redis.acl_check_cmd('get','a')\" 0", ":1\r\n");
    server.check("eval \"return redis.acl_check_cmd('get','b')\" 0", "$-1\r\n");
    server.check("eval \"return 1\" 1 b", KEY);
    std::mem::swap(&mut server.session, &mut session);
    let log = server.line("acl log 3");
    for told in ["$3\r\nlua\r\n", "cmd=eval user=u ", "$1\r\nb\r\n", "$11\r\nage-seconds\r\n"] {
        assert!(log.contains(told), "{told}: {log}");
    }
}

#[test]
fn denials_are_counted_and_logged_up_to_the_limit() {
    let mut server = Server::new();
    let mut session = user(&mut server, "+get ~a");
    let lines = [
        ("get b", KEY),
        ("get b", KEY),
        (
            "auth u2 x",
            "-WRONGPASS invalid username-password pair or \
                                                               user is disabled.\r\n",
        ),
    ];
    check_as(&mut server, &mut session, &lines);
    let log = server.line("acl log");
    let newest = "*2\r\n*20\r\n$5\r\ncount\r\n:1\r\n$6\r\nreason\r\n$4\r\nauth\r\n$7\r\ncontext\r\n\
                  $8\r\ntoplevel\r\n$6\r\nobject\r\n$4\r\nauth\r\n$8\r\nusername\r\n$2\r\nu2\r\n";
    assert!(log.starts_with(newest), "{log}");
    let older = "*20\r\n$5\r\ncount\r\n:2\r\n$6\r\nreason\r\n$3\r\nkey\r\n$7\r\ncontext\r\n$8\r\ntoplevel\r\n\
                 $6\r\nobject\r\n$1\r\nb\r\n$8\r\nusername\r\n$1\r\nu\r\n";
    assert!(log.contains(older) && log.contains("cmd=get user=u "), "{log}");
    let stats = server.line("info stats");
    for field in ["auth:1", "cmd:0", "key:2", "channel:0"] {
        assert!(stats.contains(&format!("acl_access_denied_{field}\r\n")), "{field}: {stats}");
    }
    server.check("acl log reset", "+OK\r\n");
    server.check("acl log", "*0\r\n");
    server.check("config set acllog-max-len 0", "+OK\r\n");
    check_as(&mut server, &mut session, &[("get b", KEY)]);
    server.check("acl log", "*0\r\n");
}

#[test]
fn revoking_a_permission_ends_dependent_operations() {
    let mut server = Server::new();
    let mut listener = user(&mut server, "+@all ~* &news &old*");
    check_as(
        &mut server,
        &mut listener,
        &[("subscribe news", "*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n")],
    );
    let mut waiter = server.other_session();
    check_as(&mut server, &mut waiter, &[("auth u x", "+OK\r\n")]);
    std::mem::swap(&mut server.session, &mut waiter);
    assert!(matches!(server.run(&[b"blpop", b"k", b"0"]).1, Outcome::Blocked));
    std::mem::swap(&mut server.session, &mut waiter);
    server.node().connections().loops().mailboxes()[0].take();
    // This change does not affect the connections.
    server.check("acl setuser u -@admin resetchannels &news", "+OK\r\n");
    assert!(server.node().connections().loops().mailboxes()[0].take().is_empty());
    server.check("acl setuser u -blpop", "+OK\r\n");
    let mail = server.node().connections().loops().mailboxes()[0].take();
    let Some(Message::Answer(_, Answer::Refused(text), _)) = mail.front() else {
        panic!("{mail:?}")
    };
    assert_eq!(format!("-{text}"), format!("{COMMAND} 'blpop' command"));
    server.check("acl setuser u resetchannels", "+OK\r\n");
    let closed = |server: &Server, session: &Session| {
        let mail = server.node().connections().loops().mailboxes()[0].take();
        mail.iter().any(|mail| matches!(mail, Message::Close(id, _) if *id == session.info.id))
    };
    assert!(closed(&server, &listener));
    server.check("client kill user nobody", "-ERR No such user 'nobody'\r\n");
    server.check("acl deluser u", ":1\r\n");
    assert!(closed(&server, &waiter));
    // A connection that deletes its own user still gets the reply.
    let mut own = user(&mut server, "+@all");
    std::mem::swap(&mut server.session, &mut own);
    let (reply, outcome) = server.run(&[b"acl", b"deluser", b"u"]);
    assert!(reply == b":1\r\n" && matches!(outcome, Outcome::Close));
}

#[test]
fn the_default_user_can_be_closed() {
    let mut server = Server::new();
    server.check("acl setuser admin on >pw ~* &* +@all", "+OK\r\n");
    server.check("acl setuser default off", "+OK\r\n");
    // Authenticated connections stay authenticated, as in Redis.
    server.check("ping", "+PONG\r\n");
    let mut other = server.other_session();
    check_as(
        &mut server,
        &mut other,
        &[
            ("ping", "-NOAUTH Authentication required.\r\n"),
            ("auth admin pw", "+OK\r\n"),
            ("ping", "+PONG\r\n"),
            ("reset", "+RESET\r\n"),
            ("ping", "-NOAUTH Authentication required.\r\n"),
        ],
    );
    server.check("acl setuser default on", "+OK\r\n");
    check_as(&mut server, &mut other, &[("ping", "+PONG\r\n")]);
}

#[test]
fn a_certificate_logs_its_user_in() {
    let mut server = Server::new();
    for user in ["app on >pw +acl", "two on +acl", "off +acl"] {
        server.check(&format!("acl setuser {user}"), "+OK\r\n");
    }
    // The resulting user and the cumulative count of rejected names, as in Valkey 9.1.
    for (field, common_name, uris, expected, refused) in [
        ("off", "app", &["two"][..], "default", 0),
        ("CN", "app", &["two"], "app", 0),
        ("CN", "off", &["two"], "default", 1),
        ("CN", "app\0two", &["two"], "default", 2),
        ("URI", "app", &["none", "off", "two", "app"], "two", 2),
        ("URI", "app", &["off", "none"], "default", 3),
        ("URI", "app", &[], "default", 3),
    ] {
        server.check(&format!("config set tls-auth-clients-user {field}"), "+OK\r\n");
        let certificate = Certificate {
            common_name: Some(common_name.into()),
            uris: uris.iter().map(|uri| uri.as_bytes().to_vec()).collect(),
            ..Certificate::default()
        };
        let mut session = server.other_session();
        server.node().connections().accounts().recognise(&session.info, || Some(certificate));
        let name = format!("${}\r\n{expected}\r\n", expected.len());
        check_as(&mut server, &mut session, &[("acl whoami", &name)]);
        let stats = server.line("info stats");
        assert!(stats.contains(&format!("acl_access_denied_tls_cert:{refused}\r\n")), "{stats}");
    }
    let log = server.line("acl log 1");
    let newest = "$6\r\nreason\r\n$8\r\ntls-cert\r\n$7\r\ncontext\r\n$8\r\ntoplevel\r\n$6\r\nobject\r\n$0\r\n\r\n\
                  $8\r\nusername\r\n$4\r\nnone\r\n";
    assert!(log.contains(newest), "{log}");
}

/// The users from the guide that `conf/tests/guide/tls.conf` comes from.
const GUIDE: [&str; 5] = [
    "default off",
    "admin on >strong_admin_pass ~* +@all",
    "appuser on >app_pass ~app:* ~session:* ~cache:* +@read +@write +@connection -@admin -@dangerous",
    "readonly on >readonly_pass ~* +@read +@connection -@write -@admin",
    "replicator on >repl_pass +psync +replconf +ping",
];

fn guide() -> Server {
    let server = Server::new();
    let words = |line: &str| line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
    let users = GUIDE.iter().map(|line| words(line)).collect();
    let lines = acl::ConfigLines { roles: Vec::new(), users };
    server
        .node()
        .connections()
        .accounts()
        .load(&**server.node().persistence().disk(), lines)
        .expect("valid ACL lines");
    server
}

/// Builds a valid argument list for a command, using `key` for its keys.
fn words(name: &str, arity: i64, key: &str) -> Vec<String> {
    let mut words: Vec<String> = name.split('|').map(str::to_owned).collect();
    words.resize(usize::try_from(arity.abs()).unwrap().max(words.len()), key.to_owned());
    words
}

#[test]
fn users_may_run_the_same_commands_as_in_redis() {
    let server = guide();
    let mut allowed = std::collections::BTreeMap::<&str, Vec<&str>>::new();
    let text = include_str!("redis-7.0.15-users.txt");
    let mut user = "";
    for word in text.lines().skip(1).flat_map(str::split_whitespace) {
        match word.strip_suffix(':') {
            Some(name) => user = name,
            None => allowed.entry(user).or_default().push(word),
        }
    }
    let mut wrong = Vec::new();
    for (name, allowed_to_user) in &allowed {
        let user = server.node().connections().accounts().user(name.as_bytes()).unwrap();
        for command in &allowed["admin"] {
            let Some(found) = server.node().table().find_full(command.as_bytes()) else { continue };
            let owned = OwnedRequest::from_arguments(
                words(command, found.arity, "1").iter().map(String::as_bytes),
            );
            let wanted = found.acl_request(owned.request(), server.node(), DbId::ZERO);
            let may = user.check(wanted) != Err(acl::Denial::Command);
            if may != allowed_to_user.contains(command) {
                wrong.push(format!("{name} {command}: {may}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:?}");
}

#[test]
fn users_reach_the_keys_that_their_lines_name() {
    let mut server = guide();
    let key = |key: &str| Some(format!("access the '{key}' key"));
    let run = |name: &str| Some(format!("run the '{name}' command"));
    for (line, denied) in [
        ("admin set other 1", None),
        ("admin flushall", None),
        ("appuser set app:1 1", None),
        ("appuser get session:", None),
        ("appuser mget app:1 cache:2", None),
        ("appuser get app", key("app")),
        ("appuser mget app:1 other", key("other")),
        ("appuser rename app:1 other", key("other")),
        ("appuser copy other app:1", key("other")),
        ("appuser eval x 1 app:1", run("eval")),
        ("appuser keys *", run("keys")),
        ("appuser flushall", run("flushall")),
        ("appuser config get *", run("config|get")),
        ("appuser xadd app:s * a b", None),
        ("appuser xreadgroup group g c streams app:s other > >", key("other")),
        ("readonly get anything", None),
        ("readonly hgetall anything", None),
        ("readonly set anything 1", run("set")),
        ("readonly expire anything 1", run("expire")),
        ("replicator psync ? -1", None),
        ("replicator get anything", run("get")),
    ] {
        let user = line.split(' ').next().unwrap();
        let expected = denied.map_or("+OK\r\n".to_owned(), |what| {
            let text = format!("User {user} has no permissions to {what}");
            format!("${}\r\n{text}\r\n", text.len())
        });
        server.check(&format!("acl dryrun {line}"), &expected);
    }
    assert!(!server.other_session().info.login.is_authenticated());
}
