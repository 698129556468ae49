//! The commands with which other regions repeat an edit: those that replicas receive, if each has an [edited
//! key](CommandEntry::edited_key).

use activeactive::operation::Edit;
use engine::args::OwnedRequest;
use engine::changes::WriteCommand;
use engine::{CommandEntry, Node};
use spec::{Flag, Group};
use std::collections::BTreeMap;

/// Decodes RESP commands, up to the first invalid one.
pub(crate) fn parse(mut bytes: &[u8]) -> impl Iterator<Item = OwnedRequest> {
    std::iter::from_fn(move || {
        let (resp::Value::Array(arguments), len) = resp::decode(bytes).ok()?? else { return None };
        bytes = bytes.get(len..)?;
        Some(OwnedRequest::from_arguments(arguments.iter().filter_map(resp::Value::as_bytes)))
    })
}

/// The logged commands of a write, by key.
pub(super) struct LoggedCommands<'a> {
    node: &'a Node,
    command: WriteCommand<'a>,
    /// The commands of each key, once they are needed. There are none if some command is not an edit of one key.
    by_key: Option<BTreeMap<Vec<u8>, Vec<u8>>>,
    /// An edit so far has commands that also change the keys that are linked to its key.
    follows_links: bool,
}

impl<'a> LoggedCommands<'a> {
    pub(super) fn new(node: &'a Node, command: WriteCommand<'a>) -> LoggedCommands<'a> {
        LoggedCommands { node, command, by_key: None, follows_links: false }
    }

    /// Returns whether some logged command is an edit of `key`.
    pub(super) fn names(&mut self, key: &[u8]) -> bool {
        self.by_key().contains_key(key)
    }

    /// Returns the edit that repeats the change of `key`, if there is one. `is_in_place` is set if the handler has
    /// modified the stored value, which is how the edits of strings differ from other commands of their group.
    pub(super) fn edit_of(&mut self, key: &[u8], is_in_place: bool) -> Option<Edit> {
        let entry =
            self.node.table().resolve(self.command.request).filter(|one| one.edits_value())?;
        let group = entry.command.spec.group;
        if group == Group::String && !is_in_place {
            return None;
        }
        let commands = self.by_key().get_mut(key).map(std::mem::take);
        self.follows_links |= commands.is_some() && entry.flags.has(Flag::FollowsLinks);
        let commands = commands.or_else(|| self.follows_links.then(Vec::new))?;
        Some(Edit { commands, is_union: group == Group::HyperLogLog, ..Edit::default() })
    }

    fn by_key(&mut self) -> &mut BTreeMap<Vec<u8>, Vec<u8>> {
        let node = self.node;
        let WriteCommand { request, replacement, .. } = self.command;
        self.by_key.get_or_insert_with(|| {
            let logged: Vec<OwnedRequest> = replacement.map_or_else(
                || vec![OwnedRequest::copy_of(request)],
                |bytes| parse(bytes).collect(),
            );
            let group = node.table().resolve(request).map(|one| one.command.spec.group);
            let is_edit = |one: &&CommandEntry| Some(one.command.spec.group) == group;
            let mut by_key: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
            for request in logged.iter().map(OwnedRequest::request) {
                let entry = node.table().resolve(request).filter(is_edit);
                let Some(key) = entry.and_then(|one| one.edited_key(request)) else {
                    return BTreeMap::new();
                };
                resp::command_into(by_key.entry(key.to_vec()).or_default(), &request.arguments());
            }
            by_key
        })
    }
}
