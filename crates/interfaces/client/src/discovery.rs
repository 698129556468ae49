//! Finds the nodes of a deployment from one of its addresses. All tools share this.
//!
//! A node describes itself with INFO, because managed services often have no ROLE. ROLE serves the users that may not run
//! INFO, and the services that have no `INFO replication`.

use crate::group::address;
use crate::{ConnectionConfig, Group, QueryError, info, replication};
use base::HostPort;
use resp::Value;
use std::collections::BTreeSet;

/// The most replicas between an address and its primary.
const HOPS_MAX: usize = 8;
/// The number of addresses at which a search stops.
const ADDRESSES_MAX: usize = 4096;

/// What a node is, by its own account.
enum Role {
    /// A primary, with its replicas that have completed their full sync.
    Primary(Vec<HostPort>),
    Replica(Option<HostPort>),
    /// A sentinel, with the names of its groups.
    Sentinel(Vec<String>),
}

impl Group {
    /// Discovers the group of the server or sentinel at `from`. For a sentinel, `name` selects one of its groups.
    ///
    /// # Errors
    /// Returns an error if a node cannot be queried, if `name` is required but missing, or if `from` is an endpoint.
    pub fn find(
        config: &ConnectionConfig,
        from: &HostPort,
        name: Option<&str>,
    ) -> Result<Group, QueryError> {
        let (mut role, login) = describe_start(config, from)?;
        let mut node = from.clone();
        for _ in 0..HOPS_MAX {
            let is_monitored = matches!(role, Role::Sentinel(_));
            node = match role {
                Role::Primary(replicas) => return Ok(Group { primary: node, replicas }),
                Role::Replica(primary) => primary.ok_or(QueryError::NoPrimary(node))?,
                Role::Sentinel(groups) => monitored(login, &node, name, groups)?,
            };
            role = describe(config, &node)?;
            // During a failover, that server may follow any other.
            if is_monitored && !matches!(role, Role::Primary(_)) {
                return Err(QueryError::NotPrimary(node));
            }
        }
        Err(QueryError::Cycle(from.clone()))
    }
}

/// Visits the addresses in `from`, and then those that each round returns, until a round returns no new one. `visit`
/// receives the new addresses, and all that it has received so far, including those.
pub fn search(
    from: &[HostPort],
    mut visit: impl FnMut(&[HostPort], &BTreeSet<HostPort>) -> Vec<HostPort>,
) {
    let mut known = BTreeSet::new();
    let mut next = from.to_vec();
    while known.len() < ADDRESSES_MAX {
        next.retain(|address| known.insert(address.clone()));
        if next.is_empty() {
            return;
        }
        next = visit(&next, &known);
        next.sort();
    }
}

/// Returns whether `node` is a sentinel that accepts one of the logins of `config`.
pub fn is_sentinel(config: &ConnectionConfig, node: &HostPort) -> bool {
    matches!(describe_start(config, node), Ok((Role::Sentinel(_), _)))
}

/// Describes the first node, which alone may be a sentinel with its own login. Also returns the login that it accepts.
fn describe_start<'c>(
    config: &'c ConnectionConfig,
    node: &HostPort,
) -> Result<(Role, &'c ConnectionConfig), QueryError> {
    let error = match describe(config, node) {
        Ok(role) => return Ok((role, config)),
        Err(error) => error,
    };
    let as_sentinel = |login| match describe(login, node) {
        Ok(role @ Role::Sentinel(_)) => Some((role, login)),
        _ => None,
    };
    let is_rejected = error.is_rejected_login();
    config.sentinel_logins().filter(|_| is_rejected).find_map(as_sentinel).ok_or(error)
}

fn describe(config: &ConnectionConfig, node: &HostPort) -> Result<Role, QueryError> {
    let ask_role = || {
        let reply = config.query(node, &["ROLE"])?;
        role_of_reply(&reply).ok_or_else(|| QueryError::NoPrimary(node.clone()))
    };
    let reply = match config.query(node, &["INFO"]) {
        Err(error) if error.is_forbidden() || error.is_unknown_command() => return ask_role(),
        reply => reply?,
    };
    let text = reply.as_text().unwrap_or_default();
    info::require_node(node, &text)?;
    match role_of_info(&text).map_or_else(ask_role, Ok) {
        // A service that reveals no replication has none that a client could use.
        Err(QueryError::ErrorReply(..)) => Ok(Role::Primary(Vec::new())),
        role => role,
    }
}

fn role_of_info(text: &str) -> Option<Role> {
    if info::field(text, "sentinel_masters").is_some() {
        let names = info::rows(text, "master").filter_map(|(_, row)| info::column(row, "name"));
        return Some(Role::Sentinel(names.map(str::to_owned).collect()));
    }
    if info::standard_role(info::field(text, "role")?) != "master" {
        return Some(Role::Replica(replication::primary(text)));
    }
    let online = replication::replicas(text).filter(replication::ReplicaRow::is_online);
    Some(Role::Primary(online.map(|row| row.address).collect()))
}

fn role_of_reply(reply: &Value) -> Option<Role> {
    let parts = reply.as_array()?;
    let list = |index: usize| parts.get(index).and_then(Value::as_array).unwrap_or_default().iter();
    let is_server = |address: &HostPort| address.port != 0;
    Some(match &*parts.first()?.as_text()? {
        "master" => {
            let replicas = list(2).filter_map(|row| address(row.as_array(), 0));
            Role::Primary(replicas.filter(is_server).collect())
        }
        "slave" => Role::Replica(address(Some(parts), 1).filter(is_server)),
        "sentinel" => {
            Role::Sentinel(list(1).filter_map(|name| Some(name.as_text()?.into_owned())).collect())
        }
        _ => return None,
    })
}

/// Returns the primary of the group `name`, or of the only one of the `groups` that `sentinel` monitors.
fn monitored(
    login: &ConnectionConfig,
    sentinel: &HostPort,
    name: Option<&str>,
    groups: Vec<String>,
) -> Result<HostPort, QueryError> {
    let only = groups.first().filter(|_| groups.len() == 1);
    let reply = name
        .or(only.map(String::as_str))
        .map(|name| login.query(sentinel, &["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name]));
    let primary = reply.transpose()?.and_then(|reply| address(reply.as_array(), 0));
    primary.ok_or_else(|| QueryError::AmbiguousGroup(sentinel.clone(), groups))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_visits_each_address_once() {
        let at = |port| HostPort::new("db", port);
        let mut rounds = Vec::new();
        search(&[at(2), at(2)], |new, _| {
            rounds.push(new.iter().map(|address| address.port).collect::<Vec<_>>());
            new.iter().flat_map(|address| [at(address.port % 4 + 1), at(1)]).collect()
        });
        assert_eq!(rounds, [vec![2], vec![1, 3], vec![4]]);
    }
}
