//! Makes the pod's sentinel forget the sentinels of removed pods. They would otherwise count toward the majority that an
//! election and the primary's lease need, so a group that was scaled from 5 to 3 could not fail over.

use super::connector::call;
use crate::facts::Facts;
use client::Client;
use resp::Value;

/// Removes stopped sentinels that are not members. `group` is the reply to SENTINEL MASTER.
pub(super) fn forget_removed(sentinel: &mut Option<Client>, facts: &Facts, group: &Value) {
    let members: Vec<&str> =
        facts.servers.iter().chain(&facts.witnesses).map(|peer| peer.host.as_str()).collect();
    let known = field(group, "num-other-sentinels").parse::<usize>().unwrap_or(0);
    if known < members.len() {
        return;
    }
    let Some(others) = call(sentinel, &["SENTINEL", "SENTINELS", &facts.name]) else { return };
    for (host, id) in removed(others.as_array().unwrap_or_default(), &members) {
        if call(sentinel, &["SENTINEL", "FORGET", &facts.name, &id])
            .is_some_and(|reply| !reply.is_error())
        {
            super::log(&format!(
                "removed the stopped sentinel at {host}, which is no longer a member"
            ));
        }
    }
}

/// Returns the hosts and run IDs of the sentinels to forget. There are none unless all other members reply, because a
/// sentinel must not lower its majority during a partition.
fn removed(others: &[Value], members: &[&str]) -> Vec<(String, String)> {
    let is_member =
        |other: &&Value| members.iter().any(|host| host.eq_ignore_ascii_case(&field(other, "ip")));
    let is_down = |other: &&Value| field(other, "flags").contains("s_down");
    let replying = others.iter().filter(is_member).filter(|other| !is_down(other)).count();
    let gone = others.iter().filter(|other| replying + 1 == members.len() && !is_member(other));
    gone.filter(is_down).map(|other| (field(other, "ip"), field(other, "runid"))).collect()
}

fn field(row: &Value, name: &str) -> String {
    let pairs = row.as_pairs().unwrap_or_default();
    let found = pairs.iter().find(|(key, _)| key.as_bytes() == Some(name.as_bytes()));
    found.and_then(|(_, value)| value.as_text()).unwrap_or_default().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stopped_sentinels_of_removed_pods_are_forgotten_while_all_members_reply() {
        let row = |&(host, flags): &(&str, &str)| {
            let fields = ["ip", host, "runid", host, "flags", flags];
            Value::Array(fields.map(|text| Value::Bulk(text.into())).into())
        };
        let up = "sentinel";
        let down = "s_down,sentinel,disconnected";
        for (others, expected) in [
            ([("b", up), ("c", up), ("d", down), ("e", down)], &["d", "e"][..]),
            ([("b", up), ("c", up), ("d", up), ("e", down)], &["e"]),
            ([("b", up), ("c", down), ("d", down), ("e", down)], &[]),
            ([("x", up), ("y", up), ("d", down), ("e", down)], &[]),
        ] {
            let rows: Vec<Value> = others.iter().map(row).collect();
            let ids: Vec<String> =
                removed(&rows, &["a", "b", "c"]).into_iter().map(|(_, id)| id).collect();
            assert_eq!(ids, expected, "{others:?}");
        }
    }
}
