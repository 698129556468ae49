//! Scripts and functions: EVAL, FCALL and their variants, SCRIPT and FUNCTION.

#[cfg(test)]
mod debugger_tests;
mod eval;
mod function;
#[cfg(test)]
mod long_tests;
mod script;
#[cfg(test)]
mod tests;

use engine::Command;

/// The group's commands.
pub const COMMANDS: &[&Command] = &[
    &eval::EVAL,
    &eval::EVALSHA,
    &eval::EVALSHA_RO,
    &eval::EVAL_RO,
    &eval::FCALL,
    &eval::FCALL_RO,
    &function::FUNCTION,
    &script::SCRIPT,
];
