//! A change of users, as it meets the connections.
//!
//! Users change only while somebody has the keyspace alone, so that no command runs half under old rights.

use crate::accounts::refusal;
use crate::client::ClientInfo;
use crate::mailbox::Answer;
use crate::node::Node;
use acl::{Context, Users};
use base::Offset;
use keyspace::Exclusive;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Puts `users` in the place of those there are. Gives the connections that have to end: those of users who are gone,
/// and those that listen to what they may not any more.
pub fn replace(node: &Node, users: &Users, _alone: &Exclusive<'_>) -> Vec<Arc<ClientInfo>> {
    node.accounts.set_users(users.clone());
    let opens = users.default_user().is_open();
    let (mut ending, mut limited) = (Vec::new(), BTreeMap::new());
    for client in node.clients.all() {
        let Some(before) = client.login.user() else { continue };
        let Some(user) = users.get(before.name()) else {
            ending.push(client);
            continue;
        };
        client.login.set(user, client.login.is_let_in() || opens);
        if !Arc::ptr_eq(user, &before) && !user.is_free() {
            limited.insert(client.id, (client, user));
        }
    }
    if limited.is_empty() {
        return ending;
    }
    end_waits(node, &limited.keys().copied().collect());
    for id in node.pubsub.listeners(|id, name, is_pattern| {
        limited.get(&id).is_some_and(|(_, user)| !user.may_listen(name, is_pattern))
    }) {
        ending.extend(limited.remove(&id).map(|(client, _)| client));
    }
    ending
}

/// Answers those among `clients` who wait with a command that they may not run any more.
fn end_waits(node: &Node, clients: &BTreeSet<u64>) {
    for waiting in node.waiters.all() {
        if !clients.contains(&waiting.client.id) {
            continue;
        }
        let command = node.table.at(waiting.command);
        let wanted = command.wanted(waiting.request.request(), node, waiting.db);
        let checked = waiting.client.login.ask(|user| user.check(wanted));
        let Err(denial) = checked else { continue };
        if !waiting.claim() {
            continue;
        }
        node.accounts.note_denial(&waiting.client, wanted, denial, Context::TopLevel);
        let text = refusal(denial, &command.full_name).wire();
        node.waiters.remove(&waiting);
        node.answer(Arc::clone(&waiting), Answer::Refused(text), Offset(0));
    }
}
