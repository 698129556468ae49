//! Applies ACL user changes to open connections.
//!
//! Users change only under the exclusive keyspace lock, so no command runs partly with old permissions.
//!
//! As in Redis, a client stays logged in when its password changes. A login that this node accepted only because a
//! replicated change had not arrived yet is checked again.

use crate::connections::client::{Class, ClientInfo};
use crate::connections::mailbox::{Answer, Message};
use crate::node::Node;
use crate::users::accounts::refusal;
use crate::users::definitions::describe;
use crate::users::replicated::Records;
use acl::{Context, User, Users};
use base::{Millis, Offset};
use keyspace::Exclusive;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Replaces all users. Returns the connections that must be closed: those of deleted users, and those with
/// subscriptions that are no longer permitted.
pub fn replace(node: &Node, users: Users, _exclusive: &Exclusive<'_>) -> Vec<Arc<ClientInfo>> {
    node.connections().accounts().set_users(users);
    update_connections(node, |_| true)
}

/// Runs `change`, which may create, modify or delete only the users in `names`. Returns its result and the connections
/// that must be closed, as for [`replace`]. O(names) unless a connection is authenticated as one of these users.
pub fn change<T>(
    node: &Node,
    names: &[&[u8]],
    _exclusive: &Exclusive<'_>,
    change: impl FnOnce(&mut Users) -> T,
) -> (T, Vec<Arc<ClientInfo>>) {
    let (result, mut previous) = node.connections().accounts().change_users(|users| {
        let previous: BTreeMap<&[u8], Arc<User>> =
            names.iter().filter_map(|&name| Some((name, Arc::clone(users.get(name)?)))).collect();
        (change(users), previous)
    });
    // Each connection holds a reference to the definition of its user.
    previous.retain(|_, user| Arc::strong_count(user) > 1);
    if previous.is_empty() {
        return (result, Vec::new());
    }
    (result, update_connections(node, |name| previous.contains_key(name)))
}

/// Stores and applies changes of replicated users. Returns the connections that must be closed, as for [`replace`]. The
/// caller has exclusive access. `is_remote` is true if another node has made the changes.
pub fn apply_records(node: &Node, changes: &Records, is_remote: bool) -> Vec<Arc<ClientInfo>> {
    let accounts = node.connections().accounts();
    let context = accounts.rule_context();
    // Before the change, because this records the previous definitions.
    node.note_user_changes(changes.triples().map(|[name, ..]| name));
    accounts.change_users(|users| accounts.replicated.apply(changes, users, &context));
    let mut to_close = update_connections(node, |name| changes.may_affect(name));
    if is_remote {
        // A login is doubtful if it was checked against the configured users, or after the change was made elsewhere.
        let is_first = !accounts.readiness.is_ready();
        revoke_logins(node, &mut to_close, |name, since| {
            is_first && changes.contains(name) || changes.was_changed_before(name, since)
        });
    }
    to_close
}

/// Replaces the replicated users with those of a loaded dataset, and closes the connections that are no longer
/// authorized. The caller has exclusive access.
pub(crate) fn replace_records(node: &Node, records: &Records) {
    let accounts = node.connections().accounts();
    let own = accounts.replicated.records();
    // The data of another region must not remove the users that protect this one.
    let merged = node.role().retains_users().then(|| records.merged_with(&own));
    let records = merged.as_ref().unwrap_or(records);
    if !node.settings().acl_replication.get() || *own == *records {
        return;
    }
    let context = accounts.rule_context();
    // One step, so that no client authenticates against a definition in between.
    let before = accounts.change_users(|users| {
        let before = accounts.replicated.clear(users, &context);
        accounts.replicated.apply(records, users, &context);
        before
    });
    for name in accounts.replicated.conflicts() {
        tracing::info!(
            "The replicated ACL {} overrides this node's configuration",
            describe(&name)
        );
    }
    let mut to_close =
        update_connections(node, |name| records.may_affect(name) || before.may_affect(name));
    revoke_logins(node, &mut to_close, |name, _| records.differs_from(&before, name));
    for client in to_close {
        node.close_client(&client);
    }
}

/// Logs out the clients whose credentials are no longer valid, and adds them to `to_close`. Checks only the logins whose
/// user name and Unix time satisfy `is_doubtful`.
fn revoke_logins(
    node: &Node,
    to_close: &mut Vec<Arc<ClientInfo>>,
    is_doubtful: impl Fn(&[u8], Millis) -> bool,
) {
    let closing: BTreeSet<u64> = to_close.iter().map(|client| client.id).collect();
    for client in node.connections().clients().all() {
        let login = &client.login;
        if let Some(user) = login.user()
            && login.is_authenticated()
            && is_doubtful(user.name(), login.since())
            && !login.credential().authenticates(&user)
        {
            // Its event loop may run pipelined commands before it closes the connection.
            login.set(&user, false);
            to_close.extend((!closing.contains(&client.id)).then_some(client));
        }
    }
}

/// Applies the current definitions to the connections of the users whose names satisfy `has_changed`.
fn update_connections(node: &Node, has_changed: impl Fn(&[u8]) -> bool) -> Vec<Arc<ClientInfo>> {
    let accounts = node.connections().accounts();
    let opens = accounts.user(acl::DEFAULT).is_some_and(|user| user.is_open());
    let mut to_close = Vec::new();
    let mut limited = BTreeMap::new();
    for client in node.connections().clients().all() {
        let Some(before) = client.login.user().filter(|user| has_changed(user.name())) else {
            continue;
        };
        let Some(user) = accounts.user(before.name()) else {
            to_close.push(client);
            continue;
        };
        // A change never logs a client out. It logs one in if a new connection would now need no password either.
        client.login.set(&user, client.login.is_authenticated() || opens && user.is_open());
        if !Arc::ptr_eq(&user, &before) && !user.is_free() {
            limited.insert(client.id, (client, user));
        }
    }
    if limited.is_empty() {
        return to_close;
    }
    end_waits(node, &limited.keys().copied().collect());
    for id in node.connections().pubsub().listeners(|id, name, is_pattern| {
        limited.get(&id).is_some_and(|(_, user)| !user.may_subscribe(name, is_pattern))
    }) {
        to_close.extend(limited.remove(&id).map(|(client, _)| client));
    }
    to_close
}

/// Unblocks, with an error, those of `clients` whose blocked command is no longer permitted.
fn end_waits(node: &Node, clients: &BTreeSet<u64>) {
    for waiting in node.connections().waiters().all() {
        if !clients.contains(&waiting.client.id) {
            continue;
        }
        let command = node.table().at(waiting.command);
        let acl_request = command.acl_request(waiting.request.request(), node, waiting.db);
        let checked = waiting.client.login.query(|user| user.check(acl_request));
        let Err(denial) = checked else { continue };
        if !waiting.claim() {
            continue;
        }
        node.connections().accounts().note_denial(
            &waiting.client,
            acl_request,
            denial,
            Context::TopLevel,
        );
        let text = refusal(denial, &command.full_name, &waiting.client).wire();
        node.connections().waiters().remove(&waiting);
        node.connections().loops().answer(Arc::clone(&waiting), Answer::Refused(text), Offset(0));
    }
}

impl Node {
    /// Closes a connection other than the caller's.
    pub fn close_client(&self, client: &ClientInfo) {
        if !matches!(client.class(), Class::Replica | Class::Primary) {
            self.connections().clients().unregister(client);
            self.connections().loops().send(client, Message::Close(client.id, false));
        } else if let Some(replication) = self.services().replication() {
            replication.kill_link(client.id);
        }
    }
}
