//! The limits of a command's budget, which follow from the settings and the command's row.
//!
//! Core commands must accept what Redis accepts. Their work is not limited, and their memory only if an argument can be
//! repeated: any other core command returns at most what is stored. No command may take more than the process has left.

use crate::command::CommandEntry;
use crate::error::CommandError;
use crate::memory::{evict, usage};
use crate::node::Node;
use conf::MaxmemoryPolicy;
use spec::{Arg, ArgKind, Flag, Group};

/// The bytes by which a reply may exceed the memory in use.
pub const REPLY_BYTES: usize = 512 << 20;
/// The total size of the values that one command may create in advance.
pub(super) const VALUE_BYTES_MAX: usize = 4 << 30;
/// The memory and the work that each byte of input adds to a budget.
const BYTES_PER_INPUT_BYTE: usize = 8;
const STEPS_PER_INPUT_BYTE: usize = 32;
/// With an eviction policy, a new value may exceed `maxmemory` by this fraction of it. Eviction then frees the excess.
const EVICTION_DIVISOR: u64 = 8;

/// The limit that a command has exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Exceeded {
    /// The memory limit of the command, in megabytes.
    #[error(
        "ERR Cannot run the command: it needs more than {0} MB of memory. Request less data, or raise maxmemory-request"
    )]
    Memory(u32),
    /// The memory of the host or the container.
    #[error(
        "OOM Cannot run the command: it needs more memory than the host or container has left. Request less data"
    )]
    ProcessMemory,
    /// The work limit.
    #[error(
        "ERR Cannot run the command: it takes too many steps. Split it, or raise request-work-limit"
    )]
    Work,
    /// The hard limit of the client's output buffer.
    #[error("ERR client output buffer limit reached")]
    OutputBuffer,
}

impl Exceeded {
    pub(super) fn memory(limit_bytes: usize) -> Exceeded {
        Exceeded::Memory(u32::try_from(limit_bytes >> 20).unwrap_or(u32::MAX).max(1))
    }
}

impl From<Exceeded> for CommandError {
    fn from(limit: Exceeded) -> CommandError {
        CommandError::Text(limit.to_string())
    }
}

/// Returns the memory limit of `command`, given the other memory in use and the size of its largest input.
pub(super) fn memory_bytes(
    node: &Node,
    command: &CommandEntry,
    other_bytes: usize,
    input_bytes: usize,
) -> usize {
    let configured = node.settings().maxmemory_request.count();
    if configured > 0 {
        return length(configured);
    }
    let repeats = command.flags.has(Flag::RunsQueued) || is_repeatable(command.command.spec.args);
    let bytes =
        if repeats || is_extension(command) { REPLY_BYTES + other_bytes } else { usize::MAX };
    bytes.saturating_add(input_bytes.saturating_mul(BYTES_PER_INPUT_BYTE))
}

/// Returns whether `command` may take `steps`, given the size of its input.
pub(super) fn allows_work(
    node: &Node,
    command: &CommandEntry,
    steps: usize,
    input_bytes: impl FnOnce() -> usize,
) -> bool {
    let limit = length(node.settings().request_work_limit.count());
    // Only extensions have a work limit, and it grows with their input, so that a value of any size can be processed.
    steps <= limit
        || limit == 0
        || !is_extension(command)
        || steps - limit <= input_bytes().saturating_mul(STEPS_PER_INPUT_BYTE)
}

/// Returns the hard output buffer limit of normal clients.
pub(super) fn output_bytes(node: &Node) -> usize {
    let hard = usize::try_from(node.settings().client_output_buffer_limit.get()[0].hard_bytes);
    hard.ok().filter(|&bytes| bytes > 0).unwrap_or(usize::MAX)
}

/// Returns the memory that is free for a new value. A replica refuses only what its host cannot hold.
pub(super) fn free_value_bytes(node: &Node, is_replayed: bool) -> usize {
    let used = usage::used_memory();
    let process_bytes = if is_replayed { used } else { used.max(node.process_bytes()) };
    let in_process = node.levels().ceiling().saturating_sub(process_bytes);
    let maxmemory = node.memory().process().maxmemory_bytes();
    let evictable = match node.settings().maxmemory_policy.get() {
        MaxmemoryPolicy::Noeviction => 0,
        _ => maxmemory / EVICTION_DIVISOR,
    };
    let counted = used.saturating_sub(evict::not_counted(node));
    length(match maxmemory {
        _ if is_replayed => in_process,
        // Other processes use the host too.
        0 => in_process / 2,
        _ => (maxmemory + evictable).saturating_sub(counted).min(in_process),
    })
}

pub(super) fn length(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

fn is_extension(command: &CommandEntry) -> bool {
    matches!(command.command.spec.group, Group::Extension(_))
}

fn is_repeatable(args: &[Arg]) -> bool {
    args.iter().any(|arg| {
        arg.multiple || matches!(arg.kind, ArgKind::Block(inner) | ArgKind::OneOf(inner) if is_repeatable(inner))
    })
}
