//! Cuckoo filters: the CF.* commands.

mod codec;
mod commands;
mod table;
mod value;

pub(crate) use codec::TYPE;
pub(crate) use commands::COMMANDS;
