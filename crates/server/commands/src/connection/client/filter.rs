//! Connection filters of CLIENT LIST and CLIENT KILL. A connection matches if it satisfies every plain filter and none
//! of the filters prefixed with NOT-.
//!
//! Source: Valkey documentation, "CLIENT LIST", "CLIENT KILL" (9.0).

use engine::connections::client::line::flags;
use engine::connections::client::{Class, ClientFlag, ClientInfo};
use engine::users::accounts::Accounts;
use engine::{Args, CommandError};
use spec::Arg;
use std::collections::HashSet;

/// The characters of `flags=` that a filter accepts.
const FLAGS: &[u8] = b"AbBcdeEiINOPrRStTuUx";

const TYPES: &[Arg] = &[
    Arg::word("normal", "NORMAL"),
    Arg::word("master", "MASTER"),
    Arg::word("slave", "SLAVE"),
    Arg::word("replica", "REPLICA"),
    Arg::word("pubsub", "PUBSUB"),
];
const YES_NO: &[Arg] = &[Arg::word("yes", "YES"), Arg::word("no", "NO")];

/// The arguments of CLIENT KILL.
pub(super) const KILL_ARGS: &[Arg] = &[
    Arg::block("id", &[Arg::integer("client-id").multiple()]).token("ID"),
    Arg::one_of("client-type", TYPES).token("TYPE"),
    Arg::bytes("username").token("USER"),
    Arg::bytes("ip:port").token("ADDR"),
    Arg::bytes("ip:port").token("LADDR"),
    Arg::one_of("yes/no", YES_NO).token("SKIPME"),
    Arg::integer("maxage").token("MAXAGE"),
    Arg::integer("idle").token("IDLE"),
    Arg::bytes("name").token("NAME"),
    Arg::bytes("flags").token("FLAGS"),
    Arg::bytes("lib-name").token("LIB-NAME"),
    Arg::bytes("lib-ver").token("LIB-VER"),
    Arg::integer("db").token("DB"),
    Arg::bytes("capa").token("CAPA"),
    Arg::bytes("ip").token("IP"),
    Arg::block("id", &[Arg::integer("client-id").multiple()]).token("NOT-ID"),
    Arg::one_of("client-type", TYPES).token("NOT-TYPE"),
    Arg::bytes("username").token("NOT-USER"),
    Arg::bytes("ip:port").token("NOT-ADDR"),
    Arg::bytes("ip:port").token("NOT-LADDR"),
    Arg::bytes("name").token("NOT-NAME"),
    Arg::bytes("flags").token("NOT-FLAGS"),
    Arg::bytes("lib-name").token("NOT-LIB-NAME"),
    Arg::bytes("lib-ver").token("NOT-LIB-VER"),
    Arg::integer("db").token("NOT-DB"),
    Arg::bytes("capa").token("NOT-CAPA"),
    Arg::bytes("ip").token("NOT-IP"),
];

/// The arguments of CLIENT LIST.
pub(super) const LIST_ARGS: &[Arg] = &[
    Arg::one_of("client-type", TYPES).token("TYPE").optional(),
    Arg::block("id", &[Arg::integer("client-id").multiple()]).token("ID").optional(),
    Arg::one_of("filter", KILL_ARGS).optional().multiple(),
];

/// Conditions on the properties of a connection. Unset fields are ignored.
#[derive(Debug, Default)]
struct Conditions {
    ids: Option<HashSet<u64>>,
    class: Option<Class>,
    user: Option<Vec<u8>>,
    address: Option<Vec<u8>>,
    local_address: Option<Vec<u8>>,
    ip: Option<Vec<u8>>,
    name: Option<Vec<u8>>,
    library: Option<Vec<u8>>,
    library_version: Option<Vec<u8>>,
    flags: Option<Vec<u8>>,
    db: Option<u32>,
    capabilities: Option<Vec<u8>>,
}

impl Conditions {
    /// Returns, for each condition that is set, whether `client` satisfies it.
    fn verdicts(&self, client: &ClientInfo) -> Vec<bool> {
        let ip = || client.address.rsplit_once(':').map_or("", |(ip, _)| ip).as_bytes();
        let shown = || flags(client).into_bytes();
        let names = client.names();
        let same = |expected: &Option<Vec<u8>>, own: &[u8]| expected.as_ref().map(|w| w == own);
        [
            self.ids.as_ref().map(|ids| ids.contains(&client.id)),
            self.class.map(|class| client.class() == class),
            self.user.as_ref().map(|expected| *expected == client.login.name()),
            same(&self.address, client.address.as_bytes()),
            same(&self.local_address, client.local_address.as_bytes()),
            self.ip.as_ref().map(|expected| *expected == ip()),
            same(&self.name, &names.name),
            same(&self.library, &names.library),
            same(&self.library_version, &names.library_version),
            self.flags.as_ref().map(|all| all.iter().all(|letter| shown().contains(letter))),
            self.db.map(|db| client.db() == db),
            self.capabilities.as_ref().map(|all| {
                let redirects = client.has(ClientFlag::AcceptsRedirect);
                all.iter().all(|letter| *letter == b'r' && redirects)
            }),
        ]
        .into_iter()
        .flatten()
        .collect()
    }
}

/// A filter that selects connections.
#[derive(Debug, Default)]
pub(super) struct Filter {
    with: Conditions,
    without: Conditions,
    age_s: Option<u64>,
    idle_s: Option<u64>,
    skips_caller: bool,
}

impl Filter {
    /// Creates a filter for all connections from an address.
    pub(super) fn of_address(address: &[u8]) -> Filter {
        let with = Conditions { address: Some(address.to_vec()), ..Conditions::default() };
        Filter { with, ..Filter::default() }
    }

    /// Parses the filter of CLIENT KILL, which skips the caller by default.
    pub(super) fn of_kill(args: &mut Args<'_>) -> Result<Filter, CommandError> {
        let mut filter = Filter { skips_caller: true, ..Filter::default() };
        while args.left() > 0 {
            filter.take(args, ids_to_kill)?;
        }
        Ok(filter)
    }

    /// Parses the filter of CLIENT LIST, which accepts any number of IDs.
    pub(super) fn of_list(args: &mut Args<'_>) -> Result<Filter, CommandError> {
        let mut filter = Filter::default();
        while args.left() > 0 {
            filter.take(args, list_of_ids)?;
        }
        Ok(filter)
    }

    fn take(
        &mut self,
        args: &mut Args<'_>,
        ids: impl Fn(&mut Args<'_>) -> Result<Vec<u64>, CommandError>,
    ) -> Result<(), CommandError> {
        let option = args.bytes()?.to_ascii_lowercase();
        if args.left() == 0 {
            return Err(CommandError::Syntax);
        }
        let (terms, name) = match option.strip_prefix(b"not-") {
            Some(name) => (&mut self.without, name),
            None => (&mut self.with, &option[..]),
        };
        match name {
            b"id" => terms.ids.get_or_insert_default().extend(ids(args)?),
            b"type" => terms.class = Some(class_of(args.bytes()?)?),
            b"user" => terms.user = Some(args.bytes()?.to_vec()),
            b"addr" => terms.address = Some(args.bytes()?.to_vec()),
            b"laddr" => terms.local_address = Some(args.bytes()?.to_vec()),
            b"capa" => terms.capabilities = Some(args.bytes()?.to_vec()),
            b"ip" => terms.ip = Some(args.bytes()?.to_vec()),
            b"name" => terms.name = Some(args.bytes()?.to_vec()),
            b"lib-name" => terms.library = Some(args.bytes()?.to_vec()),
            b"lib-ver" => terms.library_version = Some(args.bytes()?.to_vec()),
            b"flags" => terms.flags = Some(parse_flags(args.bytes()?)?),
            b"db" => {
                let db = u32::try_from(args.integer()?);
                terms.db = Some(db.map_err(|_| CommandError::DbOutOfRange)?);
            }
            // These options cannot be negated.
            _ => return self.take_once(&option, args),
        }
        Ok(())
    }

    /// Parses an option that has no NOT- form.
    fn take_once(&mut self, option: &[u8], args: &mut Args<'_>) -> Result<(), CommandError> {
        // The option name has already been consumed.
        let value = args.bytes()?;
        match option {
            b"maxage" => self.age_s = Some(seconds(value, "maxage")?),
            b"idle" => self.idle_s = Some(seconds(value, "idle")?),
            b"skipme" if value.eq_ignore_ascii_case(b"yes") => self.skips_caller = true,
            b"skipme" if value.eq_ignore_ascii_case(b"no") => self.skips_caller = false,
            _ => return Err(CommandError::Syntax),
        }
        Ok(())
    }

    /// Returns an error if the filter names an unknown user.
    pub(super) fn known(self, accounts: &Accounts) -> Result<Filter, CommandError> {
        for name in [&self.with.user, &self.without.user].into_iter().flatten() {
            if accounts.user(name).is_none() {
                let name = String::from_utf8_lossy(name);
                return Err(CommandError::Text(format!("ERR No such user '{name}'")));
            }
        }
        Ok(self)
    }

    pub(super) fn matches(&self, client: &ClientInfo, caller: u64) -> bool {
        let since = |at: u64| base::clock::monotonic().0.saturating_sub(at) / 1000;
        let idle_s = || since(client.last_interaction().0);
        !(self.skips_caller && client.id == caller)
            && self.age_s.is_none_or(|least| since(client.created.0) >= least)
            && self.idle_s.is_none_or(|least| idle_s() >= least)
            && self.with.verdicts(client).into_iter().all(|holds| holds)
            && !self.without.verdicts(client).into_iter().any(|holds| holds)
    }
}

/// Parses one or more positive IDs, up to the first argument that is not a number.
fn ids_to_kill(args: &mut Args<'_>) -> Result<Vec<u64>, CommandError> {
    let mut ids = vec![positive(args.bytes()?, "client-id")?];
    while args.peek().is_some_and(|word| values::string::parse_i64(word).is_some()) {
        ids.push(positive(args.bytes()?, "client-id")?);
    }
    Ok(ids)
}

/// Parses one or more IDs, up to the first argument that is not a number.
fn list_of_ids(args: &mut Args<'_>) -> Result<Vec<u64>, CommandError> {
    let mut ids = Vec::new();
    while let Some(id) = args.peek().and_then(values::string::parse_i64) {
        ids.extend(u64::try_from(id));
        args.bytes()?;
        if args.left() == 0 {
            return Ok(ids);
        }
    }
    // Treat the next argument as another filter option if it can be one.
    let is_word = |word: &[u8]| word.iter().all(|byte| byte.is_ascii_alphabetic() || *byte == b'-');
    if ids.is_empty() || !args.peek().is_some_and(is_word) || args.left() < 2 {
        return Err(CommandError::text("ERR Invalid client ID"));
    }
    Ok(ids)
}

fn parse_flags(word: &[u8]) -> Result<Vec<u8>, CommandError> {
    if word.iter().all(|letter| FLAGS.contains(letter)) {
        return Ok(word.to_vec());
    }
    let word = String::from_utf8_lossy(word);
    Err(CommandError::Text(format!("ERR Unknown flags found in the provided filter: {word}")))
}

fn seconds(word: &[u8], what: &str) -> Result<u64, CommandError> {
    values::string::parse_i64(word).ok_or(CommandError::NotInteger)?;
    positive(word, what)
}

fn positive(word: &[u8], what: &str) -> Result<u64, CommandError> {
    let number = values::string::parse_i64(word).and_then(|number| u64::try_from(number).ok());
    number
        .filter(|&number| number > 0)
        .ok_or_else(|| CommandError::Text(format!("ERR {what} should be greater than 0")))
}

/// Parses the argument of TYPE as a client class.
fn class_of(word: &[u8]) -> Result<Class, CommandError> {
    match word.to_ascii_lowercase().as_slice() {
        b"normal" => Ok(Class::Normal),
        b"master" | b"primary" => Ok(Class::Primary),
        b"slave" | b"replica" => Ok(Class::Replica),
        b"pubsub" => Ok(Class::PubSub),
        _ => {
            let word = String::from_utf8_lossy(word);
            Err(CommandError::Text(format!("ERR Unknown client type '{word}'")))
        }
    }
}
