//! Phrases, SLOP and INORDER. Positions are decoded only for the documents that contain all words.

use super::hits::Hits;
use super::matcher::Matcher;
use super::plan::{Operation, Operator, Proximity};
use crate::clock::Clock;
use crate::error::Result;
use crate::index::DocId;
use smallvec::SmallVec;

/// A document and the position of a word in it.
type Place = (DocId, u32);
type Lists<'a> = SmallVec<[&'a [Place]; 4]>;

impl Matcher<'_> {
    /// Retains the matches of an intersection whose words are close enough to each other.
    pub(super) fn retain_close(
        &self,
        children: &[Operator],
        Proximity { slop, in_order }: Proximity,
        part: u16,
        hits: &mut Hits,
    ) -> Result<()> {
        let places = self.places(children, part, &hits.documents)?;
        let is_close = if in_order { has_sequence } else { has_window };
        let mut rest: Lists<'_> = places.iter().map(Vec::as_slice).collect();
        let mut result = Ok(());
        hits.retain(|document| {
            let mut lists = take_lists(&mut rest, document);
            if lists.len() < 2 || result.is_err() {
                return true;
            }
            is_close(&mut lists, slop, self.clock)
                .map_err(|error| result = Err(error))
                .unwrap_or(false)
        });
        result
    }

    /// Divides each score by the distance between the children of `root`.
    pub(super) fn divide_by_distance(
        &self,
        root: &Operator,
        part: u16,
        hits: &mut Hits,
    ) -> Result<()> {
        let children =
            if matches!(root.operation, Operation::Not) { &[] } else { &root.children[..] };
        let places = self.places(children, part, &hits.documents)?;
        let mut rest: Lists<'_> = places.iter().map(Vec::as_slice).collect();
        for (&document, score) in hits.documents.iter().zip(&mut hits.scores) {
            self.clock.spend(places.len())?;
            let lists = take_lists(&mut rest, document);
            let squares: f64 = lists
                .windows(2)
                .map(|pair| f64::from(least_distance(pair[0], pair[1])).powi(2))
                .sum();
            *score /= squares.sqrt().floor().max(1.0);
        }
        Ok(())
    }

    /// Returns the places of the words of each child in `documents`, in ascending order.
    fn places(
        &self,
        children: &[Operator],
        part: u16,
        documents: &[DocId],
    ) -> Result<Vec<Vec<Place>>> {
        let of_child = |child: &Operator| {
            let mut places = Vec::with_capacity(documents.len());
            for (terms, _) in child.words() {
                self.positions(terms, part, documents, &mut places)?;
            }
            self.clock.spend(places.len())?;
            places.sort_unstable();
            Ok(places)
        };
        children.iter().filter(|_| !documents.is_empty()).map(of_child).collect()
    }
}

/// Removes the places of `document` from the start of each list, and returns those that are not empty.
fn take_lists<'a>(rest: &mut Lists<'a>, document: DocId) -> Lists<'a> {
    let own = rest.iter_mut().filter_map(|list| {
        list.split_off(..list.iter().take_while(|place| place.0 == document).count())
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
