//! The top-level members of documents: the values of the type that is [merged by member](rdb::Merging::ByMember), which is JSON.
//!
//! A full sync merges the members of two objects. The patches of format version 3 also set single members, whose value is
//! a position followed by the text.

use super::collections::to_vec;
use super::key::StoredKey;
use crate::event::Event;
use crate::keys::{boxed_form, extension_value, has_type, module_entry};
use activeactive::codec::take_bytes;
use keyspace::Entry;
use rdb::{Member, Merging};
use values::{ListRef, Object};

impl StoredKey<'_> {
    /// Returns the event for a change of `entry`, if it is a document.
    pub(super) fn document_event(&self, entry: &Entry) -> Option<Event> {
        self.node.data_types().0.iter().find_map(|one| match one.merging {
            Merging::ByMember(form) if has_type(entry, one) => Some(Event::Extension(form.event)),
            _ => None,
        })
    }

    /// Returns the members of `entry`, if it is an object.
    fn split(&self, entry: &Entry) -> Option<Vec<Member>> {
        let types = self.node.data_types();
        let inline = boxed_form(entry, types);
        (types.member_form()?.split)(inline.as_ref().or_else(|| extension_value(entry))?)
    }

    /// Returns an object with `members`, if they are valid.
    fn join(&self, members: &[Member]) -> Option<Entry> {
        let types = self.node.data_types();
        let document = (types.member_form()?.join)(members)?;
        Some(module_entry(self.key, Object::Extension(document), None, types))
    }

    /// See [`activeactive::Key::overlay`].
    pub(super) fn overlay_members(
        &self,
        base: &[u8],
        other: &[u8],
        names: &[&[u8]],
    ) -> Option<Vec<u8>> {
        let mut members = self.split(&self.parse(base)?)?;
        let other = self.split(&self.parse(other)?)?;
        let mut replaced: ahash::HashMap<&[u8], Option<&Vec<u8>>> =
            names.iter().map(|name| (*name, None)).collect();
        for (name, text) in &other {
            replaced.entry(name).and_modify(|value| *value = Some(text));
        }
        members.retain_mut(|(name, text)| match replaced.remove(&name[..]) {
            Some(new) => new.map(|new| text.clone_from(new)).is_some(),
            None => true,
        });
        members.extend(other.iter().filter(|(name, _)| replaced.contains_key(&name[..])).cloned());
        Some(self.dump(&self.join(&members)?))
    }

    pub(super) fn create_document(&mut self) {
        if self.entry().is_none() {
            self.store_document(&[]);
        }
    }

    pub(super) fn set_document_member(&mut self, name: &[u8], value: Option<&[u8]>) {
        let positions = to_vec(self.positions());
        let members = self.entry().and_then(|entry| self.split(entry));
        // A document without positions is not divided into members.
        let Some(members) = members.filter(|all| all.is_empty() || !positions.is_empty()) else {
            return;
        };
        let mut members: Vec<_> = positions.into_iter().zip(members).collect();
        members.retain(|(_, (other, _))| other != name);
        if let Some(mut text) = value
            && let Ok(position) = take_bytes(&mut text)
        {
            members.push((position.to_vec(), (name.to_vec(), text.to_vec())));
            members.sort();
        }
        let (positions, members): (Vec<_>, Vec<_>) = members.into_iter().unzip();
        if self.store_document(&members) {
            self.splice(0, self.positions().map_or(0, ListRef::len), &positions);
        }
    }

    /// Stores an object with `members`, and returns whether they are valid.
    fn store_document(&mut self, members: &[Member]) -> bool {
        let entry = self.join(members);
        let event = entry.as_ref().and_then(|entry| self.document_event(entry));
        event.zip(entry).map(|(event, entry)| self.replace(event, entry)).is_some()
    }
}
