//! Phrases, SLOP and INORDER. Positions are decoded only for the documents that contain all words.

use super::matcher::{Hit, Matcher, member};
use super::{Kind, Node};
use crate::clock::Clock;
use crate::error::Result;
use crate::index::postings::Occurrences;
use crate::schema::definition::flag;
use smallvec::SmallVec;

/// A document and the position of a word in it.
type Place = (u32, u32);

impl Matcher<'_> {
    /// Retains the matches of an intersection whose words are close enough to each other.
    pub(super) fn retain_close(&self, node: &Node, mut hits: Vec<Hit>) -> Result<Vec<Hit>> {
        let (slop, in_order) = match node.kind {
            Kind::Phrase => (Some(0), true),
            _ => (node.slop.or(self.options.slop), node.in_order.unwrap_or(self.options.in_order)),
        };
        if (slop.is_some() || in_order)
            && node.children.len() > 1
            && !self.definition.has(flag::NO_OFFSETS)
        {
            let (places, slop) = (self.places(node, &hits)?, slop.unwrap_or(u32::MAX));
            let is_close = if in_order { has_sequence } else { has_window };
            for hit in std::mem::take(&mut hits) {
                self.clock.spend(places.len())?;
                let mut lists = lists_of(&places, hit.position);
                if lists.len() < 2 || is_close(&mut lists, slop, self.clock)? {
                    hits.push(hit);
                }
            }
        }
        Ok(hits)
    }

    /// Divides each score by the distance between the children of `root`.
    pub(super) fn divide_by_distance(&self, root: &Node, hits: &mut [Hit]) -> Result<()> {
        let places = self.places(root, hits)?;
        for hit in hits {
            self.clock.spend(places.len())?;
            let lists = lists_of(&places, hit.position);
            let squares: f64 = lists
                .windows(2)
                .map(|pair| f64::from(least_distance(pair[0], pair[1])).powi(2))
                .sum();
            hit.score /= squares.sqrt().floor().max(1.0);
        }
        Ok(())
    }

    /// Returns the places of the words of each child in the documents of `hits`, in ascending order.
    fn places(&self, node: &Node, hits: &[Hit]) -> Result<Vec<Vec<Place>>> {
        let of_child = |child: &Node| {
            let mut places = Vec::new();
            for word in child.words() {
                for term in self.expand(None, word)? {
                    for (part, within) in self.parts(Some(hits)) {
                        let Some(list) = part.segment.words.get(term) else { continue };
                        self.clock.spend(list.len + within.map_or(0, <[Hit]>::len))?;
                        let mut is_within = member(within);
                        for (document, payload) in
                            list.iter().filter(|(document, _)| is_within(part.base + document))
                        {
                            let (document, found) =
                                (part.base + document, Occurrences::of(payload));
                            if found.mask & word.mask & self.live_fields(document) != 0 {
                                places
                                    .extend(found.positions().map(|position| (document, position)));
                            }
                        }
                    }
                }
            }
            self.clock.spend(4 * places.len())?;
            places.sort_unstable();
            Ok(places)
        };
        if matches!(node.kind, Kind::Tags(_) | Kind::Not) {
            Ok(Vec::new())
        } else {
            node.children.iter().map(of_child).collect()
        }
    }
}

/// Returns the non-empty lists of one document.
fn lists_of(places: &[Vec<Place>], document: u32) -> SmallVec<[&[Place]; 4]> {
    let own = places.iter().map(|all| {
        let rest = &all[all.partition_point(|place| place.0 < document)..];
        &rest[..rest.partition_point(|place| place.0 == document)]
    });
    own.filter(|list| !list.is_empty()).collect()
}

/// Returns whether the lists have ascending positions with at most `slop` other words between them.
fn has_sequence(lists: &mut [&[Place]], slop: u32, clock: &Clock<'_>) -> Result<bool> {
    let Some((first, others)) = lists.split_first_mut() else { return Ok(true) };
    for &(_, start) in *first {
        clock.spend(others.len())?;
        let mut last = start;
        for list in others.iter_mut() {
            *list = &list[list.partition_point(|place| place.1 <= last)..];
            let Some(next) = list.first() else { return Ok(false) };
            last = next.1;
        }
        if last - start - others.len() as u32 <= slop {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether the lists have positions with at most `slop` other words between them, in any order.
fn has_window(lists: &mut [&[Place]], slop: u32, clock: &Clock<'_>) -> Result<bool> {
    let gaps = lists.len() as u32 - 1;
    loop {
        clock.spend(lists.len())?;
        let highest = lists.iter().map(|list| list[0].1).max().unwrap_or(0);
        let Some(lowest) = lists.iter_mut().min_by_key(|list| list[0].1) else { return Ok(true) };
        if highest > lowest[0].1 && (highest - lowest[0].1).saturating_sub(gaps) <= slop {
            return Ok(true);
        }
        *lowest = &lowest[1..];
        if lowest.is_empty() {
            return Ok(false);
        }
    }
}

fn least_distance(one: &[Place], other: &[Place]) -> u32 {
    let nearest = |place: &Place| {
        let at = other.partition_point(|next| next.1 < place.1);
        other[at.saturating_sub(1)..].iter().take(2).map(|next| next.1.abs_diff(place.1)).min()
    };
    one.iter().filter_map(nearest).min().unwrap_or(0)
}
