//! Scalable Bloom filters: the BF.* commands.

mod codec;
mod commands;
mod layer;
mod value;

pub(crate) use codec::TYPE;
pub(crate) use commands::COMMANDS;
