//! T-digests: the TDIGEST.* commands.
#![allow(
    clippy::cast_precision_loss,
    clippy::float_cmp,
    reason = "weights enter estimates as doubles, and equal means are a case of their own"
)]

mod centroid;
mod codec;
mod commands;
mod estimate;
mod value;

pub(crate) use codec::TYPE;
pub(crate) use commands::COMMANDS;
