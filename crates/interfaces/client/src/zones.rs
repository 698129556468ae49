//! Whether a deployment survives the loss of any one availability zone. The operator and `redoubt doctor` both report it.

use std::collections::BTreeSet;

/// The zones of a deployment's nodes.
#[derive(Clone, Debug, Default)]
pub struct Layout<'a> {
    /// For each shard, the name of its primary and the zones of all its servers.
    pub shards: Vec<(String, Vec<&'a str>)>,
    /// The zone of each node that votes in a failover.
    pub voters: Vec<&'a str>,
    /// The plural noun for those nodes: `primaries` or `sentinels`.
    pub voter_noun: &'static str,
}

impl Layout<'_> {
    /// Returns the reason why the loss of one zone can stop writes, or `None` if it cannot.
    pub fn weakness(&self) -> Option<String> {
        let servers = self.shards.iter().flat_map(|(_, zones)| zones);
        let zones: BTreeSet<&str> = servers.chain(&self.voters).copied().collect();
        for (primary, zones) in &self.shards {
            if let [zone, others @ ..] = &zones[..]
                && others.iter().all(|other| other == zone)
            {
                return Some(format!("{primary} has no replica outside zone {zone}"));
            }
        }
        let total = self.voters.len();
        let noun = self.voter_noun;
        let counted = zones
            .iter()
            .map(|zone| (self.voters.iter().filter(|voter| *voter == zone).count(), zone));
        let (count, zone) = counted.max().filter(|(count, _)| *count > 0 && 2 * count >= total)?;
        let remedy = match (zones.len(), total) {
            (..3, _) => "; 2 zones are never enough, so use at least 3".to_owned(),
            (3, 4) => format!("; 4 {noun} cannot be spread over 3 zones, so use 3 or at least 5"),
            _ => String::new(),
        };
        Some(format!(
            "zone {zone} has {count} of the {total} {noun}, and a failover needs a majority of them{remedy}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_shard_needs_a_second_zone_and_no_zone_may_have_half_of_the_voters() {
        // The first zone of a shard is that of its primary.
        for (shards, expected) in [
            ("a,b b,c c,a", None),
            ("a,b b,c c,a a,b b,c", None),
            ("a,b b,b c,a", Some("no replica outside zone b")),
            ("a b c", Some("no replica outside zone a")),
            ("a,b b,c a,c", Some("zone a has 2 of the 3 primaries")),
            ("a,b b,a a,b", Some("never enough")),
            ("a,b b,c c,a a,b", Some("use 3 or at least 5")),
        ] {
            let zones: Vec<Vec<&str>> =
                shards.split(' ').map(|shard| shard.split(',').collect()).collect();
            let voters = zones.iter().map(|zones| zones[0]).collect();
            let named = zones.into_iter().map(|zones| ("p".to_owned(), zones)).collect();
            let found = Layout { shards: named, voters, voter_noun: "primaries" }.weakness();
            assert_eq!(found.is_some(), expected.is_some(), "{shards}: {found:?}");
            assert!(found.unwrap_or_default().contains(expected.unwrap_or_default()), "{shards}");
        }
    }
}
