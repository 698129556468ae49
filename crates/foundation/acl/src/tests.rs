//! Tests of ACL rules against tables of cases and against a simple model.

mod roles;

use crate::{Access, AccessCheck, Commands, Database, Denial, RuleContext, Users, read};
use base::disk::{Disk, memory::MemoryDisk};
use base::random::Random;
use spec::{CommandSpec, Flag, Group};
use std::path::Path;

const fn row(group: Group, flags: &'static [Flag]) -> CommandSpec {
    CommandSpec { group, flags, ..CommandSpec::EMPTY }
}

const ROWS: [(&str, CommandSpec); 12] = [
    ("get", row(Group::String, &[Flag::ReadOnly, Flag::Fast])),
    ("set", row(Group::String, &[Flag::Write])),
    ("hget", row(Group::Hash, &[Flag::ReadOnly, Flag::Fast])),
    ("hset", row(Group::Hash, &[Flag::Write, Flag::Fast])),
    ("auth", row(Group::Connection, &[Flag::NoAuth, Flag::Fast])),
    ("select", row(Group::Connection, &[Flag::Fast])),
    ("publish", row(Group::PubSub, &[Flag::PubSub, Flag::Fast])),
    ("config|get", row(Group::Server, &[Flag::Admin])),
    ("config|set", row(Group::Server, &[Flag::Admin])),
    ("config", row(Group::Server, &[])),
    ("debug", row(Group::Server, &[Flag::Admin])),
    ("flushall", row(Group::Generic, &[Flag::Write])),
];

fn commands() -> Commands {
    Commands::new(ROWS.iter().map(|(name, row)| (*name, row)))
}

/// `command`, `command key...` (read by `get` and `hget`, written by `set`, both by others), or
/// `publish channel`.
#[derive(Clone, Copy)]
struct Line<'a>(&'a Commands, &'a str);

impl<'a> Line<'a> {
    fn name(self) -> &'a str {
        self.1.split(' ').next().unwrap()
    }

    fn words(self) -> impl Iterator<Item = &'a [u8]> {
        self.1.split(' ').skip(1).map(str::as_bytes)
    }
}

impl<'a> AccessCheck<'a> for Line<'a> {
    fn command(self) -> usize {
        self.0.find(self.name().as_bytes()).unwrap()
    }

    fn sole_key(self) -> Option<(&'a [u8], Access)> {
        self.keys().next().filter(|_| self.words().count() == 1)
    }

    fn is_allowed_without_auth(self) -> bool {
        self.name() == "auth"
    }

    fn first_argument(self) -> Option<&'a [u8]> {
        self.words().next()
    }

    fn keys(self) -> impl Iterator<Item = (&'a [u8], Access)> {
        let access = match self.name() {
            "get" | "hget" => Access { reads: true, writes: false },
            "set" => Access { reads: false, writes: true },
            _ => Access::ALL,
        };
        let has_keys = ["get", "set", "hget", "hset"].contains(&self.name());
        self.words().filter(move |_| has_keys).map(move |key| (key, access))
    }

    fn channels(self) -> impl Iterator<Item = (&'a [u8], bool)> {
        self.words().filter(move |_| self.name() == "publish").map(|name| (name, name == b"p*"))
    }

    /// Database 0 of 3 is selected.
    fn databases(self) -> impl Iterator<Item = Database<'a>> {
        let named =
            |word| Database::Named(std::str::from_utf8(word).unwrap().parse().unwrap(), word);
        match self.name() {
            "select" => self.words().next().map(named),
            "flushall" => Some(Database::All(3)),
            _ => self.keys().next().map(|_| Database::Selected(0)),
        }
        .into_iter()
    }
}

/// Creates the user `u` from `rules`.
fn users_with_rules(rules: &str) -> (Users, Commands) {
    let commands = commands();
    let context = RuleContext { commands: &commands, all_channels: false };
    let mut users = Users::new(&context, b"");
    let words: Vec<&str> = rules.split(' ').filter(|word| !word.is_empty()).collect();
    users.set(b"u", &words, &context).unwrap_or_else(|error| panic!("{rules}: {error}"));
    (users, commands)
}

#[test]
fn rules_allow_and_deny_requests() {
    for (rules, allowed, denied) in [
        ("", &["auth x"][..], &["get a", "select 0"][..]),
        ("+@all allkeys", &["get a", "config|set", "debug x"], &["publish c"]),
        ("+@all ~* &*", &["publish c", "publish p*", "set a"], &[]),
        ("+@all ~* &p*", &["publish pq", "publish p*"], &["publish q"]),
        ("+@all ~* &pq", &["publish pq"], &["publish p*"]),
        (
            "+get ~a ~b:*",
            &["get a", "get b:", "get b:1", "get a b:1"],
            &["get b", "get a c", "set a"],
        ),
        (
            "+@all %R~r* %W~w* ~x",
            &["get r", "set w", "hset x"],
            &["get w", "set r", "hset r", "hset w"],
        ),
        ("+@all %R~k %W~k", &["hset k"], &["hset l"]),
        ("+@all -@admin ~*", &["config", "get a"], &["config|get", "debug x"]),
        ("+@string -set ~*", &["get a"], &["set a", "hget a"]),
        ("+config|get", &["config|get"], &["config|set", "config"]),
        ("+config -config|set", &["config|get", "config"], &["config|set"]),
        ("+select|0", &["select 0"], &["select 1", "select"]),
        ("+select|0 -@connection", &["auth x"], &["select 0"]),
        ("(+get ~a) (+set ~b)", &["get a", "set b"], &["get b", "set a", "hget a"]),
        ("+@all ~* reset +get ~a", &["get a"], &["get b", "set a"]),
        ("+get (+set ~b) clearselectors ~b", &["get b"], &["set b"]),
        ("+@all ~* &* db=0,2", &["get a", "select 2", "publish c"], &["select 1", "flushall"]),
        ("+@all ~* &* db=0 db=1", &["select 1", "config|get"], &["get a", "select 0"]),
        ("+@all db=0,1,2", &["flushall"], &["select 3"]),
        ("+@all ~* &* resetdbs", &["publish c", "auth x"], &["get a", "select 0"]),
        ("+@all ~* resetdbs ALLDBS", &["get a", "select 9", "flushall"], &[]),
        ("+@all ~* db=1 (+get ~a db=0)", &["get a", "select 1"], &["get b", "set a", "select 0"]),
        ("+@all ~* -vadd -@search", &["get a", "flushall"], &[]),
        ("~* +vadd +@json +json.get", &[], &["get a", "flushall"]),
    ] {
        let (users, commands) = users_with_rules(rules);
        let user = users.get(b"u").unwrap();
        for line in allowed {
            assert_eq!(user.check(Line(&commands, line)), Ok(()), "{rules}: {line}");
        }
        for line in denied {
            assert!(user.check(Line(&commands, line)).is_err(), "{rules}: {line}");
        }
    }
}

#[test]
fn denial_reports_the_last_key_that_no_selector_allows() {
    let (users, commands) = users_with_rules("+get ~key (+get ~key ~other) (+publish)");
    let denied = |line| users.get(b"u").unwrap().check(Line(&commands, line));
    assert_eq!(denied("set key"), Err(Denial::Command));
    assert_eq!(denied("get key other third"), Err(Denial::Key(b"third")));
    assert_eq!(denied("publish news"), Err(Denial::Channel(b"news")));
}

/// The expected texts are those of Valkey 8 and Redis 7.2 or later, which preserve the order of rules.
#[test]
fn users_are_serialized_as_in_redis() {
    for (rules, expected) in [
        ("", "off sanitize-payload resetchannels -@all"),
        ("on nopass &foo +@all", "on nopass sanitize-payload resetchannels &foo +@all"),
        (
            "+@all -@admin %R~x %RW~y (~a +get)",
            "off sanitize-payload %R~x ~y resetchannels +@all -@admin (~a resetchannels -@all +get)",
        ),
        ("skip-sanitize-payload ~* &* +@ALL", "off skip-sanitize-payload ~* &* +@all"),
        (
            ">secret -@string +@HASH +@hash",
            "off sanitize-payload #2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b \
          resetchannels -@all -@string +@hash",
        ),
        ("+config|get +config", "off sanitize-payload resetchannels -@all +config"),
        (
            "+select|0 +select|0 +config|get +config|set -config",
            "off sanitize-payload resetchannels -@all +select|0 -config",
        ),
        ("+get -hget +hget -get", "off sanitize-payload resetchannels -@all +hget -get"),
        ("alldbs (alldbs)", "off sanitize-payload resetchannels -@all (resetchannels -@all)"),
        (
            "DB=3,01,+1,2 (resetdbs)",
            "off sanitize-payload resetchannels db=1,2,3 -@all (resetchannels resetdbs -@all)",
        ),
        ("db=1 reset", "off sanitize-payload resetchannels -@all"),
        (
            "+@all -VADD -@Search +vsim|k -FT.DROPINDEX +vadd",
            "off sanitize-payload resetchannels +@all -@search +vsim|k -ft.dropindex +vadd",
        ),
    ] {
        let (users, _) = users_with_rules(rules);
        let told = users.get(b"u").unwrap().rules();
        assert_eq!(String::from_utf8(told).unwrap(), expected, "{rules}");
    }
}

#[test]
fn invalid_rules_are_reported_and_have_no_effect() {
    let hash = "The password hash must be exactly 64 characters and contain only lowercase \
                hexadecimal characters";
    for (words, expected) in [
        (
            &["+foo"][..],
            "Error in ACL SETUSER modifier '+foo': Unknown command or category name in ACL",
        ),
        (
            &["+@foo"],
            "Error in ACL SETUSER modifier '+@foo': Unknown command or category name in ACL",
        ),
        (
            &["-get|x"],
            "Error in ACL SETUSER modifier '-get|x': Unknown command or category name in ACL",
        ),
        (
            &["+config|x"],
            "Error in ACL SETUSER modifier '+config|x': Unknown command or category name in ACL",
        ),
        (
            &["+config|get|x"],
            "Error in ACL SETUSER modifier '+config|get|x': Allowing first-arg of a \
                              subcommand is not supported",
        ),
        (&["+debug|"], "Error in ACL SETUSER modifier '+debug|': Syntax error"),
        (&["%~"], "Error in ACL SETUSER modifier '%~': Syntax error"),
        (&["%RR~x"], "Error in ACL SETUSER modifier '%RR~x': Syntax error"),
        (&["%"], "Error in ACL SETUSER modifier '%': Syntax error"),
        (&["~a b"], "Error in ACL SETUSER modifier '~a b': Syntax error"),
        (&["foo"], "Error in ACL SETUSER modifier 'foo': Syntax error"),
        (&["(foo", ")"], "Error in ACL SETUSER modifier '(foo )': Syntax error"),
        (&["on", "(+get", "~a"], "Unmatched parenthesis in acl selector starting at '(+get'."),
        (
            &["<none"],
            "Error in ACL SETUSER modifier '<none': The password you are trying to remove from \
                      the user does not exist",
        ),
        (&["#12"], &format!("Error in ACL SETUSER modifier '#12': {hash}")),
        (
            &["~*", "~a"],
            "Error in ACL SETUSER modifier '~a': Adding a pattern after the * pattern (or the \
                         'allkeys' flag) is not valid and does not have any effect. Try 'resetkeys' to \
                         start with an empty list of patterns",
        ),
    ] {
        let (mut users, commands) = users_with_rules("on +get");
        let before = users.text();
        let context = RuleContext { commands: &commands, all_channels: false };
        let words = [&["off"], words].concat();
        let error = users.set(b"u", &words, &context).unwrap_err();
        assert_eq!(error.to_string(), expected, "{words:?}");
        assert_eq!(users.text(), before, "{words:?}");
        assert!(users.set(b"a b", &["on"], &context).is_err());
    }
}

#[test]
fn invalid_database_rules_and_misspelled_commands_are_errors() {
    let (mut users, commands) = users_with_rules("");
    let context = RuleContext { commands: &commands, all_channels: false };
    for (rules, reason) in [
        (["db=", "db=1,", "db+=1"], "Syntax error"),
        (
            ["db=-1", "db=2147483648", "db=0,99999999999"],
            "The provided database ID is out of range",
        ),
        (["-vad", "-config.set", "-module|lod"], "Unknown command or category name in ACL"),
    ] {
        for rule in rules {
            let error = users.set(b"u", &[rule], &context).unwrap_err().to_string();
            assert_eq!(error, format!("Error in ACL SETUSER modifier '{rule}': {reason}"));
        }
    }
}

#[test]
fn passwords_authenticate_the_right_users() {
    let raw = [&b">\xff\x00 p\r\n"[..], b"on"];
    let (mut users, commands) = users_with_rules("on >one >two <one");
    let context = RuleContext { commands: &commands, all_channels: false };
    users.set(b"raw", &raw, &context).unwrap();
    let accepts_password = |users: &Users, name: &str, password: &[u8]| {
        users.get(name.as_bytes()).unwrap().accepts_password(password)
    };
    assert!(accepts_password(&users, "u", b"two") && !accepts_password(&users, "u", b"one"));
    assert!(
        accepts_password(&users, "raw", b"\xff\x00 p\r\n")
            && !accepts_password(&users, "raw", b"\xff")
    );
    assert!(accepts_password(&users, "default", b"anything"));
    users.set_default_password(b"secret", &context);
    assert!(
        accepts_password(&users, "default", b"secret")
            && !accepts_password(&users, "default", b"anything")
    );
    users.set(b"u", &["off"], &context).unwrap();
    assert!(!accepts_password(&users, "u", b"two"));
    users.set(b"u", &["on", "resetpass"], &context).unwrap();
    assert!(!accepts_password(&users, "u", b"two"));
}

fn file(disk: &MemoryDisk, text: &[u8]) -> Result<String, String> {
    let commands = commands();
    let context = RuleContext { commands: &commands, all_channels: false };
    disk.create(Path::new("users.acl")).unwrap().write_all(text).unwrap();
    let users = read(disk, Path::new("users.acl"), Users::new(&context, b"pw"), &context)
        .map_err(|error| error.to_string())?;
    disk.create(Path::new("again.acl")).unwrap().write_all(&users.text()).unwrap();
    let again = read(disk, Path::new("again.acl"), Users::new(&context, b""), &context).unwrap();
    assert_eq!(again.text(), users.text());
    Ok(String::from_utf8_lossy(&users.text()).into_owned())
}

#[test]
fn acl_file_is_loaded_atomically() {
    let disk = MemoryDisk::default();
    let default = "user default on sanitize-payload \
                   #30c952fab122c3f9759f02a6d95c3758b246b4fee239957b2d4fee46e26170c4 ~* &* +@all\n";
    let alice = "user alice on nopass sanitize-payload ~a resetchannels -@all +get\n";
    let marked = b"\xef\xbb\xbfuser alice on nopass ~a +get\r\n\r\n".as_slice();
    let commented =
        b"\xef\xbb\xbf# a\r\n\t#user bob on\r\nuser alice on nopass ~a +get\r\n#".as_slice();
    for text in [marked, commented, b"\n  user   alice on\tnopass ~a  +get  "] {
        assert_eq!(file(&disk, text).unwrap(), format!("{alice}{default}"));
    }
    let end =
        "WARNING: ACL errors detected, no change to the previously active ACL rules was performed";
    for (text, expected) in [
        (
            "# comment\n// comment\n",
            "users.acl:2 should start with user keyword followed by the username. ",
        ),
        ("user", "users.acl:1 should start with user keyword followed by the username. "),
        (
            "user a +foo >p%\nuser b (\n",
            "users.acl:1: Error in applying operation '+foo': Unknown command or category name in ACL. \
          users.acl:2: Unmatched parenthesis in selector definition. ",
        ),
        (
            "user a secret other",
            "users.acl:1: Error in applying operation 'secret': Syntax error. ",
        ),
        ("#\nuser a db=x", "users.acl:2: Error in applying operation 'db=x': Syntax error. "),
        (
            "user a (>pw +get <pw)",
            "users.acl:1: Error in applying operation '(>... +get <...': Syntax error. ",
        ),
        (
            "user a <pw",
            "users.acl:1: Error in applying operation '<...': The password you are trying to remove from the \
             user does not exist. ",
        ),
        ("user a\nuser a", "users.acl:2: WARNING: Duplicate user 'a' found on line 2. "),
        ("user a\0b on", "'users.acl:1: username 'a\0b' contains invalid characters. "),
    ] {
        assert_eq!(
            file(&disk, text.as_bytes()).unwrap_err(),
            format!("{expected}{end}"),
            "{text:?}"
        );
    }
}

/// A simple model of ACL rules: the last rule that covers a command decides, and likewise for keys.
mod model {
    use super::{Access, Commands};

    pub fn allows_command(rules: &[String], commands: &Commands, name: &str, word: &str) -> bool {
        let container = name.split('|').next().unwrap();
        let mut allowed = name == "auth";
        let mut words: Vec<&str> = Vec::new();
        for rule in rules {
            let (sign, what) = rule.split_at(1);
            let speaks_of = |what: &str| match what.strip_prefix('@') {
                Some("all") => true,
                Some(category) => {
                    let spec = |name: &str| super::ROWS.iter().find(|row| row.0 == name).unwrap().1;
                    [name, container].iter().any(|name| {
                        spec::categories(&spec(name)).iter().any(|one| one.name() == category)
                    })
                }
                None => what == name || what == container,
            };
            match (sign, what.split_once('|')) {
                ("+", Some((command, first))) if commands.find(what.as_bytes()).is_none() => {
                    words.extend((command == name).then_some(first));
                }
                ("+" | "-", _) if speaks_of(what) => {
                    allowed = sign == "+" || name == "auth";
                    words.clear();
                }
                _ => {}
            }
        }
        allowed || words.contains(&word)
    }

    fn glob(pattern: &[u8], text: &[u8]) -> bool {
        match pattern {
            [] => text.is_empty(),
            [b'*', rest @ ..] => (0..=text.len()).any(|from| glob(rest, &text[from..])),
            [byte, rest @ ..] => text.first() == Some(byte) && glob(rest, &text[1..]),
        }
    }

    pub fn allows_key(rules: &[String], key: &[u8], required: Access) -> bool {
        let from = rules.iter().rposition(|rule| rule == "resetkeys").map_or(0, |at| at + 1);
        // Permissions of identical patterns accumulate.
        let mut patterns: Vec<(&str, Access)> = Vec::new();
        for rule in &rules[from..] {
            let Some((letters, text)) = rule.split_once('~') else { continue };
            let grants = |letter| letters.is_empty() || letters.contains(letter);
            let granted = Access { reads: grants('R'), writes: grants('W') };
            match patterns.iter_mut().find(|(known, _)| *known == text) {
                Some((_, access)) => {
                    access.reads |= granted.reads;
                    access.writes |= granted.writes;
                }
                None => patterns.push((text, granted)),
            }
        }
        patterns.iter().any(|(text, access)| {
            access.reads >= required.reads
                && access.writes >= required.writes
                && glob(text.as_bytes(), key)
        })
    }
}

/// Rules to sample from, and requests to check against them.
const RULES: &str = "+@all -@all +@string -@string +@hash +@fast -@fast -@slow +@admin -@admin +@write -@write \
     +@connection -@connection +get -get +set -hset +config -config +config|get -config|set +select|0 \
     +select|1 -select ~a ~b* %R~a* %W~a* %W~b* %RW~*c resetkeys +debug|x";
const LINES: &str = "get a, get ab, get bc, set a, set ac, set b, hget c, hset a, hset bb, auth x, select 0, select 1, \
     config|get x, config|set x, debug x, flushall x";

/// Set `REDOUBT_ACL_CASES` to run more cases.
#[test]
fn rules_match_the_model() {
    let rule_pool: Vec<_> = RULES.split(' ').collect();
    let lines: Vec<_> = LINES.split(", ").collect();
    let cases = std::env::var("REDOUBT_ACL_CASES").map_or(20_000, |count| count.parse().unwrap());
    let mut random = Random::from_seed(7);
    let commands = commands();
    let context = RuleContext { commands: &commands, all_channels: false };
    for _ in 0..cases / lines.len() {
        let mut pick = |count: usize| usize::try_from(random.below(count as u64)).unwrap();
        let rules: Vec<String> =
            (0..pick(9)).map(|_| rule_pool[pick(rule_pool.len())].into()).collect();
        let mut users = Users::new(&context, b"");
        users.set(b"u", &rules, &context).unwrap();
        let user = users.get(b"u").unwrap().clone();
        let told = String::from_utf8(user.rules()).unwrap();
        users
            .set(b"u", &[&["reset"], &told.split(' ').collect::<Vec<_>>()[..]].concat(), &context)
            .unwrap();
        assert_eq!(users.get(b"u"), Some(&user), "{rules:?}: {told}");
        for line in &lines {
            let required = Line(&commands, line);
            let word = line.split(' ').nth(1).unwrap();
            let expected = if model::allows_command(&rules, &commands, required.name(), word) {
                let denied = |(key, access): &(&[u8], _)| !model::allows_key(&rules, key, *access);
                required.keys().find(denied).map_or(Ok(()), |(key, _)| Err(Denial::Key(key)))
            } else {
                Err(Denial::Command)
            };
            assert_eq!(user.check(required), expected, "{rules:?}: {line}");
        }
    }
}

#[test]
fn damaged_files_are_refused_or_survive_a_round_trip() {
    let sample =
        b"# c\nuser a on db=1,22 ~k +@all -vadd +json.get|x -@search (resetdbs +get) alldbs\n";
    let disk = MemoryDisk::default();
    let mut random = Random::from_seed(11);
    let mut pick = |count: usize| usize::try_from(random.below(count as u64)).unwrap();
    let mut loaded = 0;
    for _ in 0..3_000 {
        let mut text = sample.to_vec();
        for _ in 0..=pick(3) {
            text[pick(sample.len())] = sample[pick(sample.len())];
        }
        loaded += usize::from(file(&disk, &text).is_ok());
    }
    assert!(loaded > 0);
}
