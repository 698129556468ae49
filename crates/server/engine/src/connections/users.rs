//! Applies ACL user changes to open connections.
//!
//! Users change only under the exclusive keyspace lock, so no command runs partly with old permissions.

use crate::connections::accounts::refusal;
use crate::connections::client::ClientInfo;
use crate::connections::mailbox::Answer;
use crate::node::Node;
use acl::{Context, Users};
use base::Offset;
use keyspace::Exclusive;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Replaces all users. Returns the connections that must be closed: those of deleted users, and those with
/// subscriptions that are no longer permitted.
pub fn replace(node: &Node, users: &Users, _exclusive: &Exclusive<'_>) -> Vec<Arc<ClientInfo>> {
    node.connections().accounts.set_users(users.clone());
    let opens = users.default_user().is_open();
    let (mut to_close, mut limited) = (Vec::new(), BTreeMap::new());
    for client in node.connections().clients.all() {
        let Some(before) = client.login.user() else { continue };
        let Some(user) = users.get(before.name()) else {
            to_close.push(client);
            continue;
        };
        client.login.set(user, client.login.is_authenticated() || opens);
        if !Arc::ptr_eq(user, &before) && !user.is_free() {
            limited.insert(client.id, (client, user));
        }
    }
    if limited.is_empty() {
        return to_close;
    }
    end_waits(node, &limited.keys().copied().collect());
    for id in node.connections().pubsub.listeners(|id, name, is_pattern| {
        limited.get(&id).is_some_and(|(_, user)| !user.may_subscribe(name, is_pattern))
    }) {
        to_close.extend(limited.remove(&id).map(|(client, _)| client));
    }
    to_close
}

/// Unblocks, with an error, those of `clients` whose blocked command is no longer permitted.
fn end_waits(node: &Node, clients: &BTreeSet<u64>) {
    for waiting in node.connections().waiters.all() {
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
        node.connections().accounts.note_denial(
            &waiting.client,
            acl_request,
            denial,
            Context::TopLevel,
        );
        let text = refusal(denial, &command.full_name).wire();
        node.connections().waiters.remove(&waiting);
        node.answer(Arc::clone(&waiting), Answer::Refused(text), Offset(0));
    }
}
