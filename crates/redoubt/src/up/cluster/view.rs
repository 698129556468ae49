//! The cluster as one of its nodes describes it, by CLUSTER NODES.

use super::super::group::Node;
use super::super::observe::ask;
use wireclient::Address;

/// One node's line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Seat {
    id: String,
    /// Its host and port, as clients are told them.
    address: String,
    is_primary: bool,
    is_down: bool,
    /// The id of the primary that it follows.
    follows: String,
    /// Those that it serves, as the line says them.
    slots: String,
}

/// What one node says of all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct View(Vec<Seat>);

impl View {
    /// What `node` says; `None` if it does not answer.
    pub(super) fn of(node: &Node) -> Option<View> {
        let told = ask(&mut None, node.server_door(), &["CLUSTER", "NODES"])?;
        Some(View::parse(&told.as_text()?))
    }

    fn parse(text: &str) -> View {
        let seats = text.lines().filter_map(|line| {
            let mut words = line.split(' ');
            let (id, address, flags, follows) =
                (words.next()?, words.next()?, words.next()?, words.next()?);
            let has = |flag: &str| flags.split(',').any(|found| found == flag);
            // Behind them stand two times, the epoch and the state of the link; slots on their way are in brackets.
            let slots = words.skip(4).filter(|slots| !slots.starts_with('['));
            Some(Seat {
                id: id.to_owned(),
                address: address.split('@').next()?.to_owned(),
                is_primary: has("master"),
                is_down: has("fail"),
                follows: follows.to_owned(),
                slots: slots.collect::<Vec<_>>().join(" "),
            })
        });
        View(seats.collect())
    }

    /// The primaries that serve something, by their first slot.
    fn primaries(&self) -> Vec<&Seat> {
        let mut primaries: Vec<&Seat> =
            self.0.iter().filter(|seat| seat.is_primary && !seat.slots.is_empty()).collect();
        let first = |seat: &&Seat| seat.slots.split(['-', ' ']).next()?.parse::<u16>().ok();
        primaries.sort_by_key(first);
        primaries
    }

    pub(super) fn has_slots(&self) -> bool {
        !self.primaries().is_empty()
    }

    pub(super) fn shards(&self) -> usize {
        self.primaries().len()
    }

    /// What has happened since `before`.
    pub(super) fn changes(&self, before: &View, nodes: &[Node]) -> Vec<String> {
        let then = before.primaries();
        let moved = self.primaries().into_iter().filter_map(|now| {
            let old = then.iter().find(|old| old.slots == now.slots && old.id != now.id)?;
            let (new, old) = (name(now, nodes), name(old, nodes));
            Some(format!("{new} has taken over slots {} from {old}", now.slots))
        });
        moved.collect()
    }

    /// A table with a line for each shard.
    pub(super) fn rows(&self, nodes: &[Node]) -> Vec<String> {
        let state = |seat: &Seat| if seat.is_down { " (down)" } else { "" };
        let mut rows = vec![format!("{:<14}{:<26}replicas", "slots", "primary")];
        for primary in self.primaries() {
            let replicas = self.0.iter().filter(|seat| seat.follows == primary.id);
            let replicas = replicas.map(|seat| format!("{}{}", name(seat, nodes), state(seat)));
            let replicas = replicas.collect::<Vec<_>>().join(", ");
            let own = format!("{} {}{}", name(primary, nodes), primary.address, state(primary));
            rows.push(format!("{:<14}{own:<26}{replicas}", primary.slots));
        }
        rows
    }
}

/// As its folder is called; another one, that somebody has added, by its address.
fn name(seat: &Seat, nodes: &[Node]) -> String {
    let is_it = |node: &Node| match &node.server {
        Address::Tcp(at) => at.to_string() == seat.address || at.words() == seat.address,
        Address::Unix(_) => false,
    };
    let index = nodes.iter().position(is_it);
    index.map_or_else(|| seat.address.clone(), |index| format!("node-{index}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::up::group;

    #[test]
    fn a_failover_is_told_and_shown() {
        let nodes = group::tests::group(7000, 4).nodes;
        let before = View::parse(
            "a 127.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-8191\n\
             b 127.0.0.1:7001@17001,host master - 0 1 2 connected 8192-16383 [7->-a]\n\
             c 127.0.0.1:7002@17002 slave a 0 1 1 connected\n",
        );
        let after = View::parse(
            "a 127.0.0.1:7000@17000 master,fail - 0 0 1 disconnected\n\
             b 127.0.0.1:7001@17001 master - 0 1 2 connected 8192-16383\n\
             c 127.0.0.1:7002@17002 master - 0 1 3 connected 0-8191\n",
        );
        assert_eq!((before.shards(), after.shards()), (2, 2));
        assert_eq!(before.changes(&View::default(), &nodes), [""; 0]);
        let told = after.changes(&before, &nodes);
        assert_eq!(told, ["node-2 has taken over slots 0-8191 from node-0"]);
        let rows = before.rows(&nodes);
        assert_eq!(rows[1], "0-8191        node-0 127.0.0.1:7000     node-2");
        assert_eq!(rows[2], "8192-16383    node-1 127.0.0.1:7001     ");
    }
}
