//! The definitions that regions share (`region-definitions`): function libraries, and those of extensions.
//!
//! The commands that change a definition do not involve this module. A primary compares each [`source`] with the
//! [records], gives its own changes a version, and installs the newer records of other regions (`peering`). It logs
//! the installation as ordinary commands, and the records as `REGION DEFINE` in the same transaction. Snapshots contain the
//! records in an auxiliary field, so they always describe the data.

mod primary;
pub mod records;
pub mod source;

use activeactive::codec::{Codec, Malformed};
use base::lock::{Mutex, Rank};
use records::{DefinitionState, Records};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

/// The name of the RDB field.
pub(crate) const FIELD: &[u8] = b"redoubt-definitions";
/// The number of offers that can wait. Further ones are dropped, and a later exchange replaces them.
const OFFERS_MAX: usize = 256;

/// Encoded records of another primary.
#[derive(Debug)]
pub enum Offer {
    /// The digest of all its records, and those that have just changed.
    Summary(Vec<u8>),
    /// All its records.
    Copy(Vec<u8>),
}

/// The records of a node, and the offers that it has not processed.
#[derive(Debug)]
pub struct SharedDefinitions {
    state: Mutex<DefinitionState>,
    offers: Mutex<Vec<Offer>>,
    /// The number of definitions that this primary has failed to install.
    pub failures: AtomicUsize,
}

impl Default for SharedDefinitions {
    fn default() -> SharedDefinitions {
        SharedDefinitions {
            state: Mutex::new(Rank::Leaf, DefinitionState::default()),
            offers: Mutex::new(Rank::Leaf, Vec::new()),
            failures: AtomicUsize::new(0),
        }
    }
}

impl SharedDefinitions {
    /// Returns the records and the baselines.
    pub fn state(&self) -> DefinitionState {
        self.state.lock().clone()
    }

    /// Returns the records.
    pub fn records(&self) -> Arc<Records> {
        Arc::clone(&self.state.lock().records)
    }

    /// Queues records of another primary.
    pub fn offer(&self, offer: Offer) {
        let mut offers = self.offers.lock();
        if offers.len() < OFFERS_MAX {
            offers.push(offer);
        }
    }

    /// Empties the queue of offers.
    pub fn take_offers(&self) -> Vec<Offer> {
        std::mem::take(&mut self.offers.lock())
    }

    /// Applies the argument of `REGION DEFINE`: changed records and all baselines, or nothing to delete both.
    ///
    /// # Errors
    /// Returns an error, and changes nothing, if `update` is malformed.
    pub fn apply(&self, update: &[u8]) -> Result<(), Malformed> {
        let update = (!update.is_empty()).then(|| DefinitionState::decode(update)).transpose()?;
        let mut state = self.state.lock();
        match update {
            None => *state = DefinitionState::default(),
            Some(update) => {
                Arc::make_mut(&mut state.records).join(&update.records);
                state.baselines = update.baselines;
            }
        }
        Ok(())
    }

    /// Replaces the records and the baselines.
    pub(crate) fn replace(&self, state: DefinitionState) {
        *self.state.lock() = state;
    }
}
