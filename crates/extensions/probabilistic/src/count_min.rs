//! Count-min sketches: the CMS.* commands.

mod commands;
mod value;

pub(crate) use commands::COMMANDS;
pub(crate) use value::TYPE;
