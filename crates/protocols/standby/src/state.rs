//! The durable region state of a node: whether its region is active, and in which generation.

use crate::fields::{Fields, ParseError, format_addresses};
use base::{HostPort, Millis};
use std::fmt;

/// The maximum number of addresses of the other region that a node stores.
pub const PEERS_MAX: usize = 32;

/// The region state. The default is that of a node that has never replicated between regions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ActivePassiveState {
    /// The generation of the node's data: 1 once a passive region is attached, and higher after each promotion.
    pub generation: u64,
    /// The highest generation that the node has seen in any region.
    pub highest: u64,
    /// The region rejects writes.
    pub is_passive: bool,
    /// The next full sync may replace data that the source does not have.
    pub may_discard: bool,
    /// Servers of the other region. A passive region replicates from them, and a promoted region fences them.
    pub peers: Vec<HostPort>,
    /// The Unix time of the promotion of an active region, if known. It orders two promotions to the same generation.
    pub promoted_at: Option<Millis>,
}

impl ActivePassiveState {
    /// Returns whether the node takes part in replication between regions.
    pub fn is_regional(&self) -> bool {
        self.is_passive || self.generation > 0
    }

    /// Returns whether another region was promoted, and this one has no source yet.
    pub fn is_fenced(&self) -> bool {
        self.is_passive && self.peers.is_empty()
    }

    /// Returns `active`, `passive` or `fenced`.
    pub fn mode(&self) -> &'static str {
        match (self.is_passive, self.is_fenced()) {
            (false, _) => "active",
            (true, false) => "passive",
            (true, true) => "fenced",
        }
    }

    /// Returns the state of a region that replicates from `peers`.
    #[must_use]
    pub fn demoted(&self, peers: Vec<HostPort>, may_discard: bool) -> ActivePassiveState {
        ActivePassiveState { is_passive: true, may_discard, peers, ..self.clone() }
    }

    /// Returns the state of an active region with at least the generation `least`. Generation 1 is reserved for the
    /// first active region, so a promotion always supersedes that.
    #[must_use]
    pub fn promoted(&self, least: u64) -> ActivePassiveState {
        let next =
            if self.is_passive { self.highest.max(1).saturating_add(1) } else { self.generation };
        let generation = next.max(least);
        ActivePassiveState {
            generation,
            highest: self.highest.max(generation),
            peers: self.peers.clone(),
            promoted_at: self.promoted_at.filter(|_| !self.is_passive),
            ..ActivePassiveState::default()
        }
    }

    /// Asserts that `next` may replace this state. `is_promotion` is set if that makes a standby primary writable.
    pub fn assert_successor(&self, next: &ActivePassiveState, is_promotion: bool) {
        // A detached region starts again without generations.
        if !next.is_regional() {
            return;
        }
        let ActivePassiveState { generation, highest, .. } = *next;
        let seen = self.highest;
        base::invariant!(
            generation <= highest,
            "generation {generation} is above the highest, {highest}"
        );
        base::invariant!(
            highest >= seen,
            "the highest generation decreases from {seen} to {highest}"
        );
        base::invariant!(
            !is_promotion || generation >= seen.saturating_add(1),
            "a promotion to generation {generation} does not supersede generation {seen}"
        );
    }

    /// Returns the state after another region has reported its promotion to `generation`.
    #[must_use]
    pub fn fenced(&self, generation: u64) -> ActivePassiveState {
        let mut state =
            ActivePassiveState { highest: self.highest.max(generation), ..self.clone() };
        if !self.is_passive && generation > self.generation {
            (state.is_passive, state.peers) = (true, Vec::new());
        }
        state
    }

    /// Returns the state once the node has the data of a source in `generation`.
    #[must_use]
    pub fn synced(&self, generation: u64) -> ActivePassiveState {
        let highest = self.highest.max(generation);
        ActivePassiveState { generation, highest, may_discard: false, ..self.clone() }
    }

    /// Parses the text that `Display` writes.
    ///
    /// # Errors
    /// Returns the first field that is missing or invalid.
    pub fn parse(text: &str) -> Result<ActivePassiveState, ParseError> {
        let fields = Fields(text);
        let generation = fields.number("generation")?;
        let peers = fields.addresses("peers")?;
        if peers.len() > PEERS_MAX {
            return Err(ParseError::Field("peers"));
        }
        Ok(ActivePassiveState {
            generation,
            highest: fields.number::<u64>("highest_generation")?.max(generation),
            is_passive: fields.flag("passive")?,
            may_discard: fields.flag("discard")?,
            peers,
            promoted_at: fields.number("promoted_at").ok().map(Millis),
        })
    }
}

impl fmt::Display for ActivePassiveState {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "generation:{}\nhighest_generation:{}", self.generation, self.highest)?;
        let passive = u8::from(self.is_passive);
        let discard = u8::from(self.may_discard);
        writeln!(out, "passive:{passive}\ndiscard:{discard}")?;
        if let Some(time) = self.promoted_at {
            writeln!(out, "promoted_at:{}", time.0)?;
        }
        writeln!(out, "peers:{}", format_addresses(&self.peers))
    }
}
