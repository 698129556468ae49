//! Overrides: the settings, users and roles that were changed through a cluster's endpoint.
//!
//! The endpoint changes all nodes, but one that restarts or joins has only its own files. So each node remembers these changes,
//! and the others fetch them. Like CONFIG SET on a single server, they last until all nodes have stopped.
//!
//! Two rules keep an override from undoing a later decision of the administrator:
//!
//! - A node takes an override only if its own value is one that the override has replaced. An edited file wins.
//! - A node offers an override only while it has that value. A change on the normal port of every node ends the override.

use crate::context::Context;
use crate::error::CommandResult;
use crate::node::Node;
use resp::Value;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The number of replaced values that are remembered: the first, and the most recent ones.
const REPLACED_MAX: usize = 16;

/// The kind of an [`Item`]. A role precedes the users that may need it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A setting.
    Setting,
    /// An ACL role.
    Role,
    /// An ACL user.
    User,
}

/// Something that the endpoint changes on all nodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Item {
    kind: Kind,
    name: Vec<u8>,
}

/// The text of a setting, or the rules of a user or role. `None` if that does not exist.
type Text = Option<Vec<u8>>;

/// The last change of an item.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Override {
    /// The number of changes, in which all nodes take part.
    version: i64,
    value: Text,
    replaced: Vec<Text>,
}

/// The overrides that a node has made or taken.
#[derive(Debug, Default)]
pub struct Overrides(BTreeMap<Item, Override>);

impl Kind {
    const ALL: [Kind; 3] = [Kind::Setting, Kind::Role, Kind::User];

    fn name(self) -> &'static str {
        match self {
            Kind::Setting => "setting",
            Kind::Role => "role",
            Kind::User => "user",
        }
    }
}

impl Item {
    /// Returns the current value on `node`.
    pub fn value(&self, node: &Node) -> Text {
        let accounts = node.connections().accounts();
        match self.kind {
            Kind::Setting => node.settings().get(&[&self.name[..]]).pop().map(|(_, value)| value),
            Kind::Role => accounts.users().role(&self.name).map(acl::Role::rules),
            Kind::User => accounts.user(&self.name).map(|user| user.rules()),
        }
    }

    /// Returns the command that gives the item the value of `change`.
    pub fn command(&self, change: &Override) -> Vec<Vec<u8>> {
        let (command, reset) = match (self.kind, &change.value) {
            (Kind::Setting, _) => ("CONFIG SET", ""),
            (Kind::Role, Some(_)) => {
                ("ACL SETROLE", "resetkeys resetchannels alldbs -@all clearselectors")
            }
            (Kind::Role, None) => ("ACL DELROLE", ""),
            (Kind::User, Some(_)) => ("ACL SETUSER", "reset"),
            (Kind::User, None) => ("ACL DELUSER", ""),
        };
        let mut arguments: Vec<Vec<u8>> = command.split(' ').map(Vec::from).collect();
        arguments.push(self.name.clone());
        arguments.extend(reset.split_whitespace().map(Vec::from));
        match &change.value {
            Some(value) if self.kind == Kind::Setting => arguments.push(value.clone()),
            Some(rules) => arguments.extend(rules.split(|byte| *byte == b' ').map(Vec::from)),
            None => {}
        }
        arguments
    }
}

impl std::fmt::Display for Item {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the {} '{}'", self.kind.name(), self.name.escape_ascii())
    }
}

impl Override {
    /// Returns whether the item already has this `value`.
    pub fn is_in_effect(&self, value: &Text) -> bool {
        self.value == *value
    }

    /// Returns whether the override applies to a node on which the item has `value`.
    pub fn replaces(&self, value: &Text) -> bool {
        self.replaced.contains(value)
    }
}

impl Overrides {
    /// Records a change of `item` on this node.
    pub fn record(&mut self, item: Item, before: Text, after: Text) {
        let change = self.0.entry(item).or_default();
        // The node may have fetched this change just before its own part of it arrived.
        if change.version > 0 && change.value == after {
            return;
        }
        change.version += 1;
        change.value = after;
        if !change.replaced.contains(&before) {
            change.replaced.push(before);
        }
        if change.replaced.len() > REPLACED_MAX {
            change.replaced.remove(1);
        }
    }

    /// Returns whether `change` is later than the last change of `item` on this node.
    pub fn is_newer(&self, item: &Item, change: &Override) -> bool {
        self.0.get(item).is_none_or(|own| own.version < change.version)
    }

    /// Records a change from another node.
    pub fn insert(&mut self, item: Item, change: Override) {
        self.0.insert(item, change);
    }

    /// Returns a digest of the versions. It reveals no value, because the cluster bus is not authenticated.
    pub fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.0.iter().for_each(|(item, change)| (item, change.version).hash(&mut hasher));
        hasher.finish()
    }

    /// Returns the overrides, for [`encode`].
    pub fn to_vec(&self) -> Vec<(Item, Override)> {
        self.0.clone().into_iter().collect()
    }
}

/// Returns the reply to CLUSTER OVERRIDES: for each override that is in effect on `node`, an array of its kind, its name, its
/// version, its value and the replaced values.
pub fn encode(node: &Node, overrides: Vec<(Item, Override)>) -> Value {
    let current =
        overrides.into_iter().filter(|(item, change)| change.is_in_effect(&item.value(node)));
    let array = |(item, change): (Item, Override)| {
        let head = [
            Value::Bulk(item.kind.name().into()),
            Value::Bulk(item.name),
            Value::Integer(change.version),
        ];
        let values = [change.value].into_iter().chain(change.replaced);
        let values = values.map(|text| text.map_or(Value::Null, Value::Bulk));
        Value::Array(head.into_iter().chain(values).collect())
    };
    Value::Array(current.map(array).collect())
}

/// Parses the result of [`encode`], and orders it so that a role is deleted after its users have changed.
pub fn decode(reply: &Value) -> Option<Vec<(Item, Override)>> {
    let parse = |array: &Value| {
        let [kind, name, version, value, replaced @ ..] = array.as_array()? else { return None };
        let kind =
            Kind::ALL.into_iter().find(|one| kind.as_bytes() == Some(one.name().as_bytes()))?;
        let text = |value: &Value| value.as_bytes().map(<[u8]>::to_vec);
        let replaced = replaced.iter().take(REPLACED_MAX).map(text).collect();
        let version = version.as_integer().filter(|version| (1..i64::MAX / 2).contains(version))?;
        Some((Item { kind, name: text(name)? }, Override { version, value: text(value), replaced }))
    };
    let mut overrides: Vec<_> = reply.as_array()?.iter().map(parse).collect::<Option<_>>()?;
    overrides.sort_by_key(|(item, change)| {
        (change.value.is_none() && item.kind == Kind::Role, item.kind)
    });
    Some(overrides)
}

impl Context<'_> {
    /// Runs `change`, and records it as an override of the items with these `names` if a client of the endpoint has sent it.
    ///
    /// # Errors
    /// Returns the error of `change`.
    pub fn overriding(
        &mut self,
        kind: Kind,
        names: &[&[u8]],
        change: impl FnOnce(&mut Self) -> CommandResult,
    ) -> CommandResult {
        let node = self.node;
        let is_replicated = kind != Kind::Setting && node.settings().acl_replication.get();
        let is_override = self.is_endpoint_part() && !is_replicated;
        let Some(cluster) = node.services().cluster().filter(|_| is_override) else {
            return change(self);
        };
        let items = names.iter().map(|name| Item { kind, name: name.to_vec() });
        let before: Vec<(Text, Item)> = items.map(|item| (item.value(node), item)).collect();
        change(self)?;
        for (value, item) in before {
            cluster.record_override(item, value);
        }
        Ok(())
    }
}
