//! Finds a key by its exact name, without a scan.
//!
//! In a cluster, the owner of the key's slot comes from CLUSTER NODES and not from a redirection, which may name another host
//! or port, and which a forwarding node does not send.

use super::browser;
use crate::connection::Connection;
use base::HostPort;
use client::member::{self, Member};
use serde_json::{Value as Json, json};

/// A key in a database.
#[derive(Clone, Copy, Debug)]
pub struct KeyName<'a> {
    /// The database.
    pub db: u32,
    /// The name of the key.
    pub key: &'a [u8],
    /// The hash slot of the key.
    pub slot: u16,
}

/// Returns no members outside a cluster, and for a user without the permission.
fn members(connection: &mut Connection) -> Vec<Member> {
    let nodes = connection.text(&["CLUSTER", "NODES"]).ok();
    nodes.and_then(|text| member::read(&text)).unwrap_or_default()
}

fn address(member: &Member) -> HostPort {
    HostPort::new(&member.host, member.port)
}

fn exists(connection: &mut Connection, name: KeyName<'_>) -> Result<bool, String> {
    browser::enter(connection, name.db)?;
    Ok(connection.text(&[b"TYPE", name.key])? != "none")
}

/// Returns the row of the key, or null, and the `node` that has it, unless that is the node on `connection`. `asking` is
/// whether the node is importing the key's slot.
///
/// # Errors
/// Returns an error if the node with the key is unreachable or rejects the query.
pub fn find(
    mut connection: Connection,
    name: KeyName<'_>,
    connect: &dyn Fn(&HostPort) -> Result<Connection, String>,
) -> Result<Json, String> {
    let owner =
        members(&mut connection).into_iter().find(|member| member.slots.contains(name.slot));
    let mut node = owner.filter(|owner| !owner.is_myself()).as_ref().map(address);
    if let Some(node) = &node {
        connection = connect(node)?;
    }
    let mut found = exists(&mut connection, name);
    let has_moved = found.as_ref().is_err_and(|error| error.starts_with("ASK "));
    let importer = has_moved.then(|| importer(&mut connection, name.slot)).flatten();
    let is_asking = importer.is_some();
    if let Some(importer) = importer {
        connection = connect(&importer)?;
        connection.enable_asking();
        (found, node) = (exists(&mut connection, name), Some(importer));
    }
    let row =
        if found? { browser::rows(&mut connection, &[name.key.to_vec()])?.pop() } else { None };
    Ok(json!({ "key": row, "node": node.map(|node| node.to_string()), "asking": is_asking }))
}

/// Returns the node to which the node on `connection` migrates `slot` key by key.
fn importer(connection: &mut Connection, slot: u16) -> Option<HostPort> {
    let members = members(connection);
    let mut migrations = members.iter().flat_map(|member| &member.migrating);
    let (_, target) = migrations.find(|(migrating, _)| *migrating == slot)?;
    members.iter().find(|member| member.id == *target).map(address)
}
