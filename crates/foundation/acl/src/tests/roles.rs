//! Tests of roles. The expected behavior is that in the documentation and tests of Valkey 9.2.

use super::{Line, commands};
use crate::{ConfigLines, RuleContext, Users, read};
use base::disk::memory::MemoryDisk;
use std::path::Path;

fn load(text: &str) -> Result<Users, String> {
    let commands = commands();
    let context = RuleContext { commands: &commands, all_channels: false };
    let disk = MemoryDisk::default();
    let path = Path::new("users.acl");
    disk.put(path, text.as_bytes());
    read(&disk, path, Users::new(&context, b""), &context).map_err(|error| error.to_string())
}

fn allows(users: &Users, line: &str) -> bool {
    users.get(b"u").unwrap().check(Line(&commands(), line)).is_ok()
}

const FILE: &str = "user u on nopass role=a,b,a +hget ~own -get\n\
                    role a +get ~a:* (+publish &news)\n\
                    role b +set ~b:* (+select db=1)\n\
                    role u +@all ~*\n";

#[test]
fn one_selector_of_the_user_or_of_a_role_must_allow_the_request() {
    let users = load(FILE).unwrap();
    let rules = users.get(b"u").unwrap().expanded_rules();
    let expanded = load(&format!("user u {}", str::from_utf8(&rules).unwrap())).unwrap();
    let reloaded = load(str::from_utf8(&users.text()).unwrap()).unwrap();
    assert_eq!(reloaded.get(b"u"), users.get(b"u"));
    for users in [users, expanded] {
        for line in ["get a:1", "set b:1", "hget own", "publish news", "select 1"] {
            assert!(allows(&users, line), "{line}");
        }
        for line in ["get b:1", "set a:1", "get own", "publish other", "select 2", "debug x"] {
            assert!(!allows(&users, line), "{line}");
        }
        assert!(users.get(b"u").unwrap().may_subscribe(b"news", false));
    }
}

#[test]
fn roles_are_listed_before_users() {
    let users = load("user default role=r\nrole r ~app:* +@read (+set)").unwrap();
    let expected = "role r ~app:* resetchannels -@all +@read (resetchannels -@all +set)\n\
                    user default off sanitize-payload resetchannels -@all role=r\n";
    assert_eq!(str::from_utf8(&users.text()).unwrap(), expected);
}

#[test]
fn changes_of_a_role_apply_to_its_users() {
    let commands = commands();
    let context = RuleContext { commands: &commands, all_channels: false };
    let mut users =
        load("role r +@all ~* &*\nrole free\nuser u role=r\nuser default role=r").unwrap();
    assert!(users.default_user().is_free() && allows(&users, "set k"));
    assert!(users.set_role(b"r", &["-get", "on"], &context).is_err());
    assert!(allows(&users, "get k"));
    users.set_role(b"r", &["-set"], &context).unwrap();
    assert!(!users.default_user().is_free() && !allows(&users, "set k") && allows(&users, "get k"));
    assert!(users.remove_roles(&[b"free", b"r"]).is_err() && users.role(b"free").is_some());
    users.set(b"u", &["resetroles"], &context).unwrap();
    users.set(b"default", &["reset"], &context).unwrap();
    assert!(!allows(&users, "get k"));
    assert_eq!(users.remove_roles(&[b"free", b"r", b"r", b"other"]), Ok(2));
}

#[test]
fn a_role_in_the_file_replaces_that_of_the_configuration() {
    let commands = commands();
    let context = RuleContext { commands: &commands, all_channels: false };
    let line = |line: &str| vec![line.split(' ').map(|word| word.as_bytes().to_vec()).collect()];
    let lines = ConfigLines { roles: line("r +get ~*"), users: line("u role=r") };
    let users = Users::configured(&context, b"", &lines).unwrap();
    assert!(allows(&users, "get k"));
    let disk = MemoryDisk::default();
    let path = Path::new("users.acl");
    disk.put(path, b"role r +set ~*");
    let users = read(&disk, path, users, &context).unwrap();
    assert!(allows(&users, "set k") && !allows(&users, "get k"));
}

#[test]
fn invalid_lines_are_reported_once() {
    for (text, expected) in [
        ("role", "1: A role line requires a role name"),
        ("role r\nrole r", "2: Duplicate role 'r'"),
        ("role a,b", "1: invalid role name 'a,b': Role names can't contain commas"),
        ("role a'", "1: invalid role name 'a'': Role names can't contain quotes or backslashes"),
        ("role r >secret\nuser u role=r", "1: Error in applying operation '>...': Syntax error"),
        ("role r reset", "1: Error in applying operation 'reset': Syntax error"),
        ("role r\nrole s role=r", "2: Error in applying operation 'role=r': Syntax error"),
        ("role r (+get", "1: Unmatched parenthesis in selector definition"),
        ("role r\nuser u role=r,", "2: Error in applying operation 'role=r,': Syntax error"),
        ("role r\nuser u (role=r)", "2: Error in applying operation '(role=r)': Syntax error"),
        (
            "role r\nuser u role=R",
            "2: Error in applying operation 'role=R': The specified role does not exist",
        ),
    ] {
        let error = load(text).unwrap_err();
        assert!(
            error.starts_with(&format!("users.acl:{expected}. WARNING: ACL errors")),
            "{error}"
        );
    }
}

#[test]
fn rules_for_unimplemented_commands_of_the_newest_servers_are_retained() {
    let rules = "-@all +phset +@pathhash -acl|digest +config|info +backup|start";
    let users = load(&format!("user u {rules}")).unwrap();
    assert!(users.get(b"u").unwrap().rules().ends_with(rules.as_bytes()));
    assert!(load("user u -backup|strat").is_err() && load("user u -ph").is_err());
}
