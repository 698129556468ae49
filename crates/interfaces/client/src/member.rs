//! Parses the reply to CLUSTER NODES, which has one line per cluster member.
//!
//! ```text
//! ID HOST:PORT@BUS[,NAME] FLAGS PRIMARY PING PONG EPOCH LINK SLOTS...
//! ```
//!
//! Slots are written as `5`, `0-100`, `[7->-ID]` (migrating to ID) or `[7-<-ID]` (importing from ID). The last two
//! appear only in the line of the queried node.

use crate::slots::Slots;
use base::lock::{Mutex, Rank};
use std::borrow::Borrow;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// A cluster member, as reported by the queried node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// The permanent node ID, which has 40 hexadecimal digits.
    pub id: String,
    /// The host, or an empty string if it is unknown.
    pub host: String,
    /// The client port.
    pub port: u16,
    /// The cluster bus port.
    pub bus_port: u16,
    /// The flags, such as `master` and `fail?`.
    pub flags: Vec<String>,
    /// The ID of the member's primary, if it is a replica.
    pub primary: Option<String>,
    /// The configuration epoch.
    pub epoch: u64,
    /// Whether the queried node has a link to the member.
    pub is_linked: bool,
    /// The slots that the member serves.
    pub slots: Slots,
    /// The migrating slots, each with the ID of its target node.
    pub migrating: Vec<(u16, String)>,
    /// The importing slots, each with the ID of its source node.
    pub importing: Vec<(u16, String)>,
}

impl Member {
    /// Returns whether the member has the given flag.
    pub fn has_flag(&self, flag: &str) -> bool {
        self.flags.iter().any(|known| known == flag)
    }

    /// Returns whether the member is the queried node.
    pub fn is_myself(&self) -> bool {
        self.has_flag("myself")
    }

    /// Returns whether the member is a replica.
    pub fn is_replica(&self) -> bool {
        self.has_flag("slave") || self.primary.is_some()
    }

    /// Returns whether the member has a known address and is not marked as failed.
    pub fn is_reachable(&self) -> bool {
        !self.has_flag("noaddr") && !self.has_flag("fail") && !self.host.is_empty()
    }
}

/// Parses a CLUSTER NODES reply. Returns `None` if it is malformed.
pub fn read(text: &str) -> Option<Vec<Member>> {
    text.lines().filter(|line| !line.is_empty()).map(member).collect()
}

/// Parses only the line of the queried node in a CLUSTER NODES reply.
pub fn myself(text: &str) -> Option<Member> {
    text.lines().filter(|line| line.contains("myself")).filter_map(member).find(Member::is_myself)
}

/// Parses the CLUSTER NODES replies of many nodes, which mostly repeat each other. Each distinct entry is parsed and stored
/// once; separate copies would take 2 GB for 1,000 nodes.
#[derive(Debug)]
pub struct MemberCache(Mutex<HashMap<String, Arc<Member>>>);

impl Default for MemberCache {
    fn default() -> MemberCache {
        MemberCache(Mutex::new(Rank::Leaf, HashMap::new()))
    }
}

impl MemberCache {
    /// Like [`read`], but shares the members with earlier results.
    pub fn read(&self, text: &str) -> Option<Vec<Arc<Member>>> {
        let mut members = self.0.lock();
        let mut key = String::new();
        let shared = |line: &str| {
            // The times of the last PING and PONG differ between the replies, and are not parsed.
            let mut spaces = line.match_indices(' ').map(|(at, _)| at);
            let times = spaces.nth(3)?;
            let rest = spaces.nth(1)?;
            key.clear();
            key.extend([line.get(..times)?, line.get(rest..)?]);
            if let Some(known) = members.get(&key) {
                return Some(Arc::clone(known));
            }
            let parsed = Arc::new(member(line)?);
            members.insert(key.clone(), Arc::clone(&parsed));
            Some(parsed)
        };
        text.lines().filter(|line| !line.is_empty()).map(shared).collect()
    }
}

fn member(line: &str) -> Option<Member> {
    let mut fields = line.split(' ');
    let id = fields.next()?;
    let address = fields.next()?;
    let flags = fields.next()?;
    let primary = fields.next()?;
    let (at, bus) = address.split_once('@').unwrap_or((address, "0"));
    let (host, port) = at.rsplit_once(':')?;
    let epoch = fields.nth(2)?.parse().ok()?;
    let mut member = Member {
        id: id.to_owned(),
        host: host.to_owned(),
        port: port.parse().ok()?,
        bus_port: bus.split(',').next()?.parse().ok()?,
        flags: flags.split(',').map(str::to_owned).collect(),
        primary: (primary != "-").then(|| primary.to_owned()),
        epoch,
        is_linked: fields.next()? == "connected",
        ..Member::default()
    };
    for field in fields.filter(|field| !field.is_empty()) {
        add_slots(&mut member, field)?;
    }
    Some(member)
}

fn add_slots(member: &mut Member, field: &str) -> Option<()> {
    if let Some(open) = field.strip_prefix('[') {
        let open = open.strip_suffix(']')?;
        if let Some((slot, to)) = open.split_once("->-") {
            member.migrating.push((slot.parse().ok()?, to.to_owned()));
        } else {
            let (slot, from) = open.split_once("-<-")?;
            member.importing.push((slot.parse().ok()?, from.to_owned()));
        }
        return Some(());
    }
    let (first, last) = field.split_once('-').unwrap_or((field, field));
    let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
    (first..=last).for_each(|slot| member.slots.insert(slot));
    Some(())
}

/// Returns the slots of each member that owns any. Nodes agree on the slot assignment if these maps are equal.
pub fn owners<M: Borrow<Member>>(members: &[M]) -> BTreeMap<&str, &Slots> {
    let with_slots = members.iter().map(M::borrow).filter(|member| !member.slots.is_empty());
    with_slots.map(|member| (member.id.as_str(), &member.slots)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lines returned by redis-server 7.0.15.
    const SEEN: &str = "\
        07c37dfeb235213a872192d90877d0cd55635b91 127.0.0.1:30004@31004,hostname4 slave \
        e7d1eecce10fd6bb5eb35b9f99a514335d9ba9ca 0 1426238317239 4 connected\n\
        e7d1eecce10fd6bb5eb35b9f99a514335d9ba9ca 127.0.0.1:30001@31001 myself,master - 0 0 1 connected \
        0-5460 5462 [93-<-292f8b365bb7edb5e285caf0b7e6ddc7265d2f4f] [77->-e7d1eecce10fd6bb5eb35b9f99a514335d9ba9cb]\n\
        824fe116063bc5fcf9f4ffd895bc17aee7731ac3 :0@0 master,fail?,noaddr - 1 0 3 disconnected\n";

    #[test]
    fn parses_cluster_nodes() {
        let members = read(SEEN).unwrap();
        let [replica, myself, lost] = members.as_slice() else { panic!("{members:?}") };
        assert_eq!(
            (replica.host.as_str(), replica.port, replica.bus_port),
            ("127.0.0.1", 30004, 31004)
        );
        assert!(replica.is_replica() && !replica.is_myself() && replica.is_reachable());
        assert!(myself.is_myself() && !myself.is_replica() && myself.is_linked);
        assert_eq!(
            (myself.slots.len(), myself.slots.to_string().as_str()),
            (5462, "[0-5460],[5462]")
        );
        assert_eq!(myself.importing, [(93, "292f8b365bb7edb5e285caf0b7e6ddc7265d2f4f".to_owned())]);
        assert_eq!(myself.migrating, [(77, "e7d1eecce10fd6bb5eb35b9f99a514335d9ba9cb".to_owned())]);
        assert!(!lost.is_reachable() && !lost.is_linked);
        assert_eq!(owners(&members).len(), 1);
    }

    #[test]
    fn equal_entries_of_different_replies_are_stored_once() {
        let cache = MemberCache::default();
        let first = cache.read(SEEN).unwrap();
        assert!(first.iter().map(Arc::as_ref).eq(&read(SEEN).unwrap()));
        assert_eq!(myself(SEEN).as_ref(), Some(&*first[1]));
        let later = SEEN.replace("0 1426238317239", "5 7").replace("5462", "5463");
        let second = cache.read(&later).unwrap();
        let shared: Vec<bool> = first.iter().zip(&second).map(|(a, b)| Arc::ptr_eq(a, b)).collect();
        assert_eq!(shared, [true, false, true]);
    }

    #[test]
    fn rejects_malformed_replies() {
        for text in
            ["x", "a b c", "id h:1@2 master - 0 0 x connected", "id h master - 0 0 1 connected"]
        {
            assert_eq!(read(text), None, "{text}");
            assert_eq!(MemberCache::default().read(text), None, "{text}");
        }
        assert_eq!(read(""), Some(Vec::new()));
    }
}
