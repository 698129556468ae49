//! Top-K sketches: the TOPK.* commands.

mod codec;
mod commands;
mod heap;
mod value;

pub(crate) use codec::TYPE;
pub(crate) use commands::COMMANDS;
