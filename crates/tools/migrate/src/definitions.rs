//! Copies what is not a key: users, settings, function libraries and search indexes.
//!
//! Definitions are few, so both sides are read completely and compared each time. A baseline of digests identifies those
//! that the origin has deleted, and those that have not changed on the target since the cutover, which a rollback leaves as the
//! source has them.

mod indexes;
mod settings;
mod users;

use crate::connection::{Connection, entry, text, texts};
use crate::deployment::Side;
use crate::error::Result;
use crate::event::Event;
use crate::servers::Servers;
use crate::state::State;
use client::info;
use std::collections::BTreeMap;
use values::Kind as ValueKind;
use values::digest::ValueDigest;

/// The kinds of definitions, in the order of their creation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Setting,
    Role,
    User,
    Library,
    Index,
}

/// Each kind with its name in the singular and the plural.
const KINDS: [(Kind, &str, &str); 5] = [
    (Kind::Setting, "setting", "settings"),
    (Kind::Role, "role", "roles"),
    (Kind::User, "user", "users"),
    (Kind::Library, "library", "libraries"),
    (Kind::Index, "index", "indexes"),
];

type Request = Vec<String>;

/// Identifies a definition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id {
    kind: Kind,
    name: String,
}
/// The commands that create each definition.
pub(crate) type Definitions = BTreeMap<Id, Vec<Request>>;
/// The digest of each definition, by its [`label`].
type Baseline = BTreeMap<String, String>;

fn request(arguments: &[&str]) -> Request {
    arguments.iter().map(|&argument| argument.to_owned()).collect()
}

fn label(Id { kind, name }: &Id) -> String {
    format!("{} {name}", KINDS[*kind as usize].1)
}

fn parse_label(label: &str) -> Option<Id> {
    let (kind, name) = label.split_once(' ')?;
    Some(Id { kind: KINDS.iter().find(|(_, known, _)| *known == kind)?.0, name: name.to_owned() })
}

fn digest(requests: &[Request]) -> String {
    let start = ValueDigest::new(ValueKind::String);
    let digest = requests.iter().flatten().fold(start, |digest, part| digest.part(part.as_bytes()));
    digest.finish(false).to_string()
}

pub(crate) fn digests(definitions: &Definitions) -> Baseline {
    definitions.iter().map(|(id, requests)| (label(id), digest(requests))).collect()
}

/// Returns the names of `definitions`, by the plural of their kind.
pub(crate) fn names(definitions: &Definitions) -> BTreeMap<String, Vec<String>> {
    let mut names = BTreeMap::<_, Vec<_>>::new();
    for Id { kind, name } in definitions.keys() {
        names.entry(KINDS[*kind as usize].2.to_owned()).or_default().push(name.clone());
    }
    names
}

/// Reads the definitions of all primaries. Where they disagree, the first one counts.
pub(crate) fn read(servers: &mut Servers) -> Result<Definitions> {
    let mut definitions = Definitions::new();
    for primary in servers.primaries.iter_mut().rev() {
        definitions.extend(read_primary(primary)?);
    }
    Ok(definitions)
}

/// Reads the settings, roles and users, which every node has for itself.
fn read_configuration(node: &mut Connection) -> Result<Definitions> {
    let mut definitions = settings::read(node)?;
    definitions.extend(users::read(node)?);
    Ok(definitions)
}

/// Reads the definitions that a primary permits to be read.
fn read_primary(node: &mut Connection) -> Result<Definitions> {
    let mut definitions = read_configuration(node)?;
    definitions.extend(indexes::read(node)?);
    let libraries = node.try_call(&["FUNCTION", "LIST", "WITHCODE"])?.unwrap_or(resp::Value::Null);
    for library in libraries.as_array().unwrap_or_default() {
        let field = |name| entry(library, name).map(text).unwrap_or_default();
        let load = request(&["FUNCTION", "LOAD", "REPLACE", &field("library_code")]);
        definitions.insert(Id { kind: Kind::Library, name: field("library_name") }, vec![load]);
    }
    Ok(definitions)
}

/// Reports the functions and search definitions that `primary` may have, but that cannot be read.
fn unreadable(primary: &mut Connection) -> Result<Vec<Event>> {
    let has_libraries = info::number(&primary.info("memory")?, "number_of_libraries") > Some(0);
    let libraries = primary.try_call(&["FUNCTION", "LIST"])?;
    let indexes = primary.try_call(&["FT._LIST"])?;
    let problem = |what, reason| Event::Problem {
        message: format!("cannot read the {what} of {}: {reason}", primary.address),
    };
    let mut findings = Vec::from_iter(
        libraries.err().filter(|_| has_libraries).map(|reason| problem("functions", reason)),
    );
    match indexes.map(|names| texts(&names)) {
        Err(reason) if reason.starts_with("NOPERM") => findings.push(problem("search indexes", reason)),
        Ok(names) if !names.is_empty() => findings.push(Event::Warning {
            message: format!(
                "the indexes {} are copied without aliases, dictionaries, and options that FT.INFO omits, such as PHONETIC",
                names.join(", ")
            ),
        }),
        _ => {}
    }
    Ok(findings)
}

/// Returns the warnings and problems that a copy would have, as far as they are known without writing.
pub(crate) fn predict(
    origin: &mut Servers,
    destination: &mut Servers,
    state: Option<State>,
) -> Result<Vec<Event>> {
    let mut state = state.unwrap_or_else(|| State::new(origin.side));
    let mut definitions = read(origin)?;
    let mut findings = settings::findings(origin.first(), destination.first())?;
    let present = users::read_all(destination)?;
    findings.extend(users::protect(&mut definitions, &present, origin, destination, &mut state)?);
    findings.extend(unreadable(origin.first())?);
    Ok(findings)
}

/// Gives `destination` the definitions of `origin`, and returns the warnings and problems.
pub(crate) fn copy(
    origin: &mut Servers,
    destination: &mut Servers,
    state: &mut State,
) -> Result<Vec<Event>> {
    let baseline = state.definitions.clone();
    let mut wanted = read(origin)?;
    let current = digests(&wanted);
    let deleted = baseline.keys().filter(|label| !current.contains_key(*label));
    let mut deleted: Vec<Id> = deleted.filter_map(|label| parse_label(label)).collect();
    let is_unchanged = |id: &Id| baseline.get(&label(id)) == current.get(&label(id));
    let mut findings = unreadable(origin.first())?;
    if destination.side == Side::Source {
        wanted.retain(|id, _| id.kind >= Kind::Library || !is_unchanged(id));
    } else {
        findings.extend(settings::findings(origin.first(), destination.first())?);
    }
    let mut own_users = users::read_all(destination)?;
    if destination.side == Side::Target || wanted.keys().any(|id| id.kind == Kind::User) {
        findings.extend(users::protect(&mut wanted, &own_users, origin, destination, state)?);
    }
    let is_retained =
        |Id { kind, name }: &Id| *kind == Kind::User && state.retained_users.contains(name);
    deleted.retain(|id| !is_retained(id));
    own_users.retain(|id, _| is_retained(id));
    let mut replicas = destination.replicas()?;
    let primaries = destination.primaries.len();
    let mut failures = BTreeMap::new();
    for (position, node) in destination.nodes(&mut replicas).enumerate() {
        let mut present =
            if position < primaries { read_primary(node)? } else { read_configuration(node)? };
        if position == 0 {
            let changed =
                wanted.iter().filter(|(id, _)| id.kind == Kind::Index && !is_unchanged(id));
            for (id, requests) in changed {
                if let Some(existing) = present.get_mut(id) {
                    indexes::extend(node, existing, requests)?;
                }
            }
        }
        let has_kind = |kind| match kind {
            Kind::Setting | Kind::Role | Kind::User => true,
            Kind::Library => position < primaries,
            // One primary applies a search definition to all shards.
            Kind::Index => position == 0,
        };
        // An administrator may have created a user on only one node.
        let missing = own_users.iter().filter(|(id, _)| !present.contains_key(id));
        let mut changes: Vec<_> =
            missing.map(|(id, requests)| (id.clone(), requests.concat())).collect();
        changes.extend(differences(&wanted, &present, &deleted, &is_unchanged));
        changes.retain(|(id, _)| has_kind(id.kind));
        findings.extend(apply(node, &changes, &mut failures)?);
    }
    if wanted.keys().any(|id| id.kind < Kind::Library) {
        findings.extend(replicas.unreachable.iter().map(|address| Event::Warning {
            message: format!(
                "replica {address} is unreachable, and has not received the users and settings"
            ),
        }));
    }
    // A change that has failed is attempted again.
    state.definitions.retain(|label, _| failures.contains_key(label));
    state
        .definitions
        .extend(current.into_iter().filter(|(label, _)| !failures.contains_key(label)));
    findings.extend(failures.into_iter().map(|(label, reason)| Event::Problem {
        message: format!("cannot copy {label}: {reason}"),
    }));
    Ok(findings)
}

/// Returns the commands that turn `present` into `wanted`.
fn differences(
    wanted: &Definitions,
    present: &Definitions,
    deleted: &[Id],
    is_unchanged: &dyn Fn(&Id) -> bool,
) -> Vec<(Id, Request)> {
    let mut changes = Vec::new();
    for (id, requests) in wanted.iter().filter(|(id, requests)| present.get(id) != Some(requests)) {
        if id.kind == Kind::Index && present.contains_key(id) {
            // Products describe equal indexes differently, and rebuilding one takes long.
            if is_unchanged(id) {
                continue;
            }
            changes.extend(deletion(id).map(|request| (id.clone(), request)));
        }
        changes.extend(requests.iter().map(|request| (id.clone(), request.clone())));
    }
    let mut deleted: Vec<&Id> = deleted.iter().filter(|id| present.contains_key(id)).collect();
    deleted.sort_by(|one, other| other.cmp(one));
    changes.extend(deleted.into_iter().filter_map(|id| Some((id.clone(), deletion(id)?))));
    changes
}

fn deletion(Id { kind, name }: &Id) -> Option<Request> {
    Some(match kind {
        Kind::Setting => return None,
        Kind::Role => request(&["ACL", "DELROLE", name]),
        Kind::User => request(&["ACL", "DELUSER", name]),
        Kind::Library => request(&["FUNCTION", "DELETE", name]),
        Kind::Index => request(&["FT.DROPINDEX", name]),
    })
}

/// Runs `changes` on `node`, and adds those that fail to `failures`. Returns a warning if they cannot be saved.
fn apply(
    node: &mut Connection,
    changes: &[(Id, Request)],
    failures: &mut BTreeMap<String, String>,
) -> Result<Option<Event>> {
    let before = read_configuration(node)?;
    for (id, request) in changes {
        node.send(request)?;
        match node.client.receive().map_err(|error| node.lost(&error))?.as_error() {
            None => {}
            // With `acl-replication`, a replica receives users from its primary.
            Some(text) if text.starts_with("READONLY") && id.kind < Kind::Library => {}
            Some(text) => drop(failures.insert(label(id), format!("{}: {text}", node.address))),
        }
    }
    // Products print equal users differently, so a change may have had no effect.
    if read_configuration(node)? == before {
        return Ok(None);
    }
    let mut reason = node.rewrite_config()?;
    if node.setting("aclfile")?.is_some_and(|path| !path.is_empty()) {
        reason = node.try_call(&["ACL", "SAVE"])?.err().or(reason);
    }
    Ok(reason.map(|reason| Event::Warning {
        message: format!(
            "{} loses copied users or settings when it restarts: {reason}",
            node.address
        ),
    }))
}
