//! ACL users and roles. Passwords are copied as their hashes.

use super::{Definitions, Id, Kind, label, request};
use crate::connection::{Connection, text, texts};
use crate::deployment::Side;
use crate::error::Result;
use crate::event::Event;
use crate::servers::Servers;
use crate::state::State;

/// The rules that products print differently for equal users.
const INSIGNIFICANT: [&str; 4] =
    ["sanitize-payload", "skip-sanitize-payload", "resetchannels", "alldbs"];
/// The length of `ACL SETUSER name reset`.
const RULES_START: usize = 4;

pub(super) fn read(node: &mut Connection) -> Result<Definitions> {
    let lines = node.try_call(&["ACL", "LIST"])?.map(|reply| texts(&reply)).unwrap_or_default();
    let definition = |line: &String| {
        let mut arguments = line.split(' ');
        let kind = arguments.next()?;
        let name = arguments.next()?;
        let (kind, mut set) = if kind == "role" {
            // A role has no rule that resets everything.
            let reset = ["resetkeys", "resetchannels", "alldbs", "-@all", "clearselectors"];
            (Kind::Role, request(&[&["ACL", "SETROLE", name][..], &reset].concat()))
        } else {
            (Kind::User, request(&["ACL", "SETUSER", name, "reset"]))
        };
        set.extend(arguments.filter(|rule| !rule.ends_with("sanitize-payload")).map(str::to_owned));
        Some((Id { kind, name: name.to_owned() }, vec![set]))
    };
    Ok(lines.iter().filter_map(definition).collect())
}

/// Reads the users and roles that any reachable node has. Where they disagree, the first primary counts.
pub(super) fn read_all(servers: &mut Servers) -> Result<Definitions> {
    let mut all = Definitions::new();
    let mut replicas = servers.replicas()?;
    for node in servers.nodes(&mut replicas) {
        for (id, requests) in read(node)? {
            all.entry(id).or_insert(requests);
        }
    }
    Ok(all)
}

/// Restricts `wanted` so that it replaces none of the `present` users that the destination has defined itself, and records
/// those in `state`. They only gain passwords. Returns what is left out.
pub(super) fn protect(
    wanted: &mut Definitions,
    present: &Definitions,
    origin: &mut Servers,
    destination: &mut Servers,
    state: &mut State,
) -> Result<Vec<Event>> {
    let mut users = wanted.clone();
    users.retain(|id, _| id.kind == Kind::User);
    if users.is_empty() {
        let message = "the source does not permit ACL LIST, so its users are not copied; create them on the target";
        return Ok(vec![Event::Warning { message: message.to_owned() }]);
    }
    let hides_passwords = origin.side == Side::Source && hides_passwords(&users, origin.first())?;
    let in_use = users_in_use(destination.first())?;
    let mut findings = Vec::new();
    for (id, requests) in users {
        let name = &id.name;
        let request = requests.concat();
        let is_incomplete = hides_passwords && needs_password(&request);
        let Some(own) = present.get(&id) else {
            if is_incomplete {
                findings.push(missing_password(name, &request));
                wanted.remove(&id);
            }
            continue;
        };
        let was_copied = state.definitions.contains_key(&label(&id));
        if !was_copied || is_incomplete || in_use.contains(name) {
            state.retained_users.insert(name.clone());
        }
        if !state.retained_users.contains(name) {
            continue;
        }
        let (finding, passwords) = merge(name, &request, &own.concat());
        findings.extend(finding);
        wanted.remove(&id);
        if !passwords.is_empty() {
            let addition = [super::request(&["ACL", "SETUSER", name]), passwords].concat();
            wanted.insert(id, vec![addition]);
        }
    }
    Ok(findings)
}

/// Returns the users that this tool, and the replicas of `primary`, log in as.
fn users_in_use(primary: &mut Connection) -> Result<Vec<String>> {
    let mut names = vec!["default".to_owned()];
    names.extend(primary.try_call(&["ACL", "WHOAMI"])?.ok().as_ref().map(text));
    names.extend(primary.setting("masteruser")?);
    Ok(names)
}

/// Returns whether `source` appears to list its `users` without password hashes, as `ElastiCache` and `MemoryDB` do.
fn hides_passwords(users: &Definitions, source: &mut Connection) -> Result<bool> {
    let mut rules = users.values().flatten().flat_map(|request| request.iter().skip(RULES_START));
    let has_hash = rules.any(|rule| rule.starts_with('#'));
    // A user that logs in with a certificate needs no password.
    let uses_certificates = source.setting("tls-auth-clients-user")?.is_some_and(|by| by != "off");
    Ok(!has_hash && !uses_certificates)
}

/// Returns whether `request` defines an enabled user that requires a password.
fn needs_password(request: &[String]) -> bool {
    let has = |rule: &str| request.iter().skip(RULES_START).any(|own| own == rule);
    has("on") && !has("nopass")
}

fn missing_password(name: &str, request: &[String]) -> Event {
    let rules = request.get(RULES_START..).unwrap_or_default().join(" ");
    Event::Problem {
        message: format!(
            "the source does not list the password of user {name}. Create that user on the target: \
             `ACL SETUSER {name} {rules} >PASSWORD`"
        ),
    }
}

/// Compares two definitions of the user `name`. Returns a finding, or the passwords that `present` needs in addition.
fn merge(name: &str, wanted: &[String], present: &[String]) -> (Option<Event>, Vec<String>) {
    let split = |request: &[String]| {
        let rules =
            request.iter().skip(RULES_START).filter(|rule| !INSIGNIFICANT.contains(&rule.as_str()));
        let (passwords, mut rules): (Vec<_>, Vec<_>) =
            rules.cloned().partition(|rule| rule.starts_with('#'));
        rules.sort();
        (passwords, rules)
    };
    let (mut passwords, rules) = split(wanted);
    let (present_passwords, present_rules) = split(present);
    if rules == present_rules {
        passwords.retain(|password| !present_passwords.contains(password));
        return (None, passwords);
    }
    let is_open =
        |rules: &[String]| ["on", "nopass"].iter().all(|rule| rules.iter().any(|own| own == rule));
    let finding = if is_open(&present_rules) && !is_open(&rules) {
        Event::Problem {
            message: format!(
                "user {name} is protected, but its copy would need no password. Start the servers that receive the copy with a password, \
                 which its replicas and sentinels must have too"
            ),
        }
    } else {
        Event::Warning {
            message: format!(
                "user {name} is not copied, because the servers that receive the copy have their own. The rules are `{}` instead of `{}`",
                present_rules.join(" "),
                rules.join(" ")
            ),
        }
    };
    (Some(finding), Vec::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merged(wanted: &str, present: &str) -> (Option<bool>, String) {
        let user = |rules| {
            format!("ACL SETUSER default reset {rules}")
                .split(' ')
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };
        let (finding, passwords) = merge("default", &user(wanted), &user(present));
        (finding.as_ref().map(Event::is_problem), passwords.join(" "))
    }

    #[test]
    fn a_user_in_use_gains_passwords_only_if_they_grant_the_same() {
        let problem = Some(true);
        let warning = Some(false);
        for (wanted, present, finding, passwords) in [
            ("on nopass ~* &* alldbs +@all", "on nopass ~* &* +@all", None, ""),
            ("on #a #b ~* +@all", "on #b #c ~* +@all", None, "#a"),
            ("on #a ~* -@all +get", "on #b ~* +@all", warning, ""),
            ("on nopass ~* +@all", "on #b ~* +@all", warning, ""),
            ("on #a ~* +@all", "on nopass ~* +@all", problem, ""),
            ("off nopass ~* +@all", "on nopass ~* +@all", problem, ""),
        ] {
            assert_eq!(merged(wanted, present), (finding, passwords.to_owned()), "{wanted}");
        }
    }
}
