//! The changes that one command makes to one key, and the writes that result from them.

use super::lists;
use super::recorder::{Writes, member_tag, replacement};
use activeactive::counter::Sum;
use activeactive::element::Condition;
use activeactive::name::MEMBER_TAGS;
use activeactive::operation::Edit;
use activeactive::{Key, Kind, Name, RecordForm, Tag, Write, parse_float};
use engine::active_active::StoredKey;
use engine::changes::{Change, Element, ListEdit, WriteAccess};
use engine::keys::KeyLocation;
use keyspace::Entry;
use smallvec::{SmallVec, smallvec};
use values::string::parse_i64;
use values::{List, ListRef};

/// The room for further elements of a command that declares several, which most commands do not exceed.
const ELEMENTS_RESERVED: usize = 11;

/// The part of the value that a command changes. A later variant includes the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Extent {
    /// Only the declared elements, if any.
    Elements,
    Edit,
    Replace,
}

/// A declared element, with its previous value where that matters.
#[derive(Debug)]
enum Intent {
    Assign(Condition),
    Remove,
    Update(Option<Vec<u8>>),
    Increment(Option<Vec<u8>>, Option<f64>),
}

/// The declarations for a key, and its state before the command.
#[derive(Debug, Default)]
pub(super) struct KeyChanges {
    pub(super) location: KeyLocation,
    kind: Option<Kind>,
    expiry: Option<base::Millis>,
    list_len: usize,
    had_member_expiries: bool,
    accessed: Option<Extent>,
    declared: Option<Extent>,
    /// The handler has modified the stored value, even if it has then replaced or deleted it.
    is_modified: bool,
    assigns_expiry: bool,
    elements: SmallVec<[(Name, Intent); 1]>,
    list_edits: SmallVec<[ListEdit; 1]>,
    /// The edited members of a document, and whether they are overwritten.
    members: Vec<(Vec<u8>, bool)>,
}

impl KeyChanges {
    pub(super) fn new(key: &StoredKey<'_>, location: KeyLocation) -> KeyChanges {
        let Some(entry) = key.entry() else {
            return KeyChanges { location, ..KeyChanges::default() };
        };
        let list_len = engine::keys::view::<List>(entry).map_or(0, ListRef::len);
        KeyChanges {
            location,
            kind: key.kind(),
            expiry: entry.expire_at(),
            list_len,
            had_member_expiries: key.has_member_expiries(),
            ..KeyChanges::default()
        }
    }

    pub(super) fn access(&mut self, access: WriteAccess) {
        let extent = match access {
            WriteAccess::Expiry => Extent::Elements,
            WriteAccess::Edit => Extent::Edit,
            WriteAccess::Replace => Extent::Replace,
        };
        self.accessed = self.accessed.max(Some(extent));
        self.is_modified |= extent == Extent::Edit;
    }

    pub(super) fn declare(&mut self, key: &StoredKey<'_>, change: Change<'_>) {
        let mut extent = Extent::Elements;
        match change {
            Change::Assign(Element::Expiry) => {
                // This declares nothing about the value.
                self.assigns_expiry = true;
                return;
            }
            Change::Assign(element) => {
                self.add(key, element, |_| Intent::Assign(Condition::Always));
            }
            Change::AssignIf(element, order) => {
                let condition =
                    if order.is_gt() { Condition::IfGreater } else { Condition::IfLess };
                self.add(key, element, |_| Intent::Assign(condition));
            }
            Change::Update(element) => self.add(key, element, |name| Intent::Update(key.get(name))),
            Change::Increment(element, by) => {
                self.add(key, element, |name| Intent::Increment(key.get(name), by));
            }
            Change::Trim(id) => self.add(key, Element::Entry(id), |_| Intent::Remove),
            Change::List(edit) => self.list_edits.push(edit),
            Change::Metadata => {}
            Change::Edit => extent = Extent::Edit,
            Change::EditMember { name, overwrites } => {
                self.members.push((name.to_vec(), overwrites));
                extent = Extent::Edit;
            }
            Change::Replace => extent = Extent::Replace,
        }
        self.declared = self.declared.max(Some(extent));
    }

    fn add(
        &mut self,
        key: &StoredKey<'_>,
        element: Element<'_>,
        intent: impl FnOnce(&Name) -> Intent,
    ) {
        let name = match element {
            Element::String => Tag::String.name(),
            Element::Member(kind, member) => member_tag(kind).with(member),
            Element::Entry(id) => Tag::Entry.with(&id.to_be_bytes()),
            Element::LastId => Tag::LastId.name(),
            Element::Group(name) => Tag::Group.with(name),
            Element::Expiry => Tag::Expiry.name(),
        };
        let intent = intent(&name);
        if self.elements.len() == 1 {
            self.elements.reserve(ELEMENTS_RESERVED);
        }
        self.elements.push((name, intent));
        if let Element::Member(_, member) = element
            && self.had_member_expiries
        {
            let name = Tag::MemberExpiry.with(member);
            let before = key.get(&name);
            self.elements.push((name, Intent::Update(before)));
        }
    }

    fn extent(&self) -> Extent {
        self.declared.or(self.accessed).unwrap_or(Extent::Elements)
    }

    /// Returns whether the handler has modified or stored the value without declaring how.
    pub(super) fn may_be_edit(&self) -> bool {
        self.extent() != Extent::Elements && self.declared != Some(Extent::Replace)
    }

    /// Returns what the command has done to the key. `is_dirty` is set if it has changed any key. `edit` returns the
    /// commands that repeat the change, given whether it was made in place.
    pub(super) fn writes(
        &mut self,
        key: &mut StoredKey<'_>,
        is_dirty: bool,
        edit: impl FnOnce(bool) -> Option<Edit>,
    ) -> Writes {
        let kind = key.kind();
        let is_changed = is_dirty && self.accessed.is_some();
        let mut extent = if is_changed { self.extent() } else { Extent::Elements };
        let writes = match (extent, kind) {
            (Extent::Elements, _) if is_changed && !self.list_edits.is_empty() => {
                lists::writes(key, self.list_len, &self.list_edits)
            }
            (Extent::Elements, _) => Some(self.element_writes(key, is_changed)),
            // Other regions remove only what the edit has removed, if they have concurrently added more.
            (_, None)
                if self.kind == Some(Kind::Whole)
                    && (self.is_modified || extent == Extent::Edit) =>
            {
                let edit = edit(true).map(|edit| (Tag::Whole.name(), self.describe(edit)));
                return edit.into_iter().chain(replacement(key, true)).collect();
            }
            (_, None) => (self.kind == Some(Kind::String))
                .then(|| smallvec![(Tag::String.name(), Write::Remove)]),
            (_, Some(kind @ (Kind::String | Kind::Whole)))
                if self.kind.is_none_or(|old| old == kind) =>
            {
                let edit = self.may_be_edit().then(|| edit(extent == Extent::Edit)).flatten();
                if edit.is_some() {
                    extent = Extent::Edit;
                }
                if (kind, extent) == (Kind::String, Extent::Replace) {
                    return smallvec![(Tag::String.name(), Write::Set)];
                }
                let tag = if kind == Kind::String { Tag::String } else { Tag::Whole };
                Some(smallvec![(
                    tag.name(),
                    edit.map_or(Write::Assign, |edit| self.describe(edit))
                )])
            }
            _ => None,
        };
        let Some(mut writes) = writes else { return replacement(key, self.kind.is_some()) };
        // A new value also competes with a concurrent expiry, which was meant for the old one.
        let assigns_expiry = kind.is_some() && (self.assigns_expiry || extent == Extent::Replace);
        let expiry = key.entry().and_then(Entry::expire_at);
        // The record of an absent expiry would outlive its key.
        let has_record = || match key.record_form() {
            // Another region may have expanded the history.
            RecordForm::History { .. } => true,
            _ => key.record(&Tag::Expiry.name()).is_some(),
        };
        let is_obsolete = is_changed && kind.is_none() && has_record();
        if assigns_expiry || expiry != self.expiry || is_obsolete {
            writes.push((Tag::Expiry.name(), attribute(expiry.is_some(), kind.is_some())));
        }
        writes
    }

    fn element_writes(&mut self, key: &StoredKey<'_>, is_changed: bool) -> Writes {
        let has_first_expiries = !self.had_member_expiries && key.has_member_expiries();
        let mut writes = Writes::with_capacity(self.elements.len());
        for (name, intent) in self.elements.drain(..) {
            let is_expiring = has_first_expiries && name.tag().is_member();
            let expiry = is_expiring.then(|| Tag::MemberExpiry.with(name.suffix()));
            writes.extend(element_write(key, name, intent, is_changed));
            if let Some(name) = expiry {
                writes.extend(element_write(key, name, Intent::Update(None), is_changed));
            }
        }
        writes
    }

    fn describe(&mut self, edit: Edit) -> Write {
        let is_one = self.members.windows(2).all(|pair| pair[0].0 == pair[1].0);
        let member = self.members.drain(..).max().filter(|_| is_one);
        Write::Edit(Box::new(Edit { is_creation: self.kind.is_none(), member, ..edit }))
    }
}

/// Returns the write of a declared element, if it has one. `is_changed` is set if the command has changed the key.
fn element_write(
    key: &StoredKey<'_>,
    name: Name,
    intent: Intent,
    is_changed: bool,
) -> Option<(Name, Write)> {
    match intent {
        // No command that changes a hash or stream skips some of its assignments.
        Intent::Assign(_) if is_changed && matches!(name.tag(), Tag::Field | Tag::Entry) => {
            return Some((name, Write::Assign));
        }
        Intent::Assign(_) if !key.read(&name, &mut |_| {}) => return None,
        Intent::Assign(Condition::Always) => return Some((name, Write::Assign)),
        Intent::Assign(condition) => return Some((name, Write::AssignIf(condition))),
        _ if !is_changed => return None,
        Intent::Remove => return Some((name, Write::Remove)),
        Intent::Update(_) | Intent::Increment(..) => {}
    }
    let write = match (intent, key.get(&name)) {
        (Intent::Increment(before, by), Some(after)) => increment(name.tag(), before, &after, by),
        (Intent::Update(before), after) if after == before => return None,
        // Only the progress of a group is shared.
        (Intent::Update(Some(before)), Some(after))
            if name.tag() == Tag::Group && after < before =>
        {
            return None;
        }
        (_, Some(_)) => Write::Assign,
        (_, None) if name.tag() == Tag::MemberExpiry => attribute(
            false,
            MEMBER_TAGS.iter().any(|tag| key.get(&tag.with(name.suffix())).is_some()),
        ),
        (_, None) => Write::Remove,
    };
    Some((name, write))
}

/// Returns the write of an expiry. Unless it `is_set`, it is explicitly absent if its key or member `exists`.
fn attribute(is_set: bool, exists: bool) -> Write {
    match (is_set, exists) {
        (true, _) => Write::Assign,
        (false, true) => Write::Persist,
        (false, false) => Write::Remove,
    }
}

/// Returns the write that has turned `before` into `after`. `float` is the requested increment, if it is known.
fn increment(tag: Tag, before: Option<Vec<u8>>, after: &[u8], float: Option<f64>) -> Write {
    let old = before.as_deref().unwrap_or(b"0");
    let amount = match parse_i64(old).zip(parse_i64(after)).filter(|_| tag != Tag::Score) {
        Some((old, new)) => Some(Sum::of_integer(i128::from(new) - i128::from(old))),
        None => parse_float(old).zip(parse_float(after)).and_then(|(old, new)| {
            let amount = float.unwrap_or(new - old);
            (amount.is_finite() && new.is_finite()).then(|| Sum::of_float(amount))
        }),
    };
    amount.map_or(Write::Assign, |amount| Write::Increment { before, amount })
}
