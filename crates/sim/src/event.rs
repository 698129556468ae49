//! What happens in the world of a group.

use crate::fault::Fault;
use crate::traffic::{Notice, Packet, Part, Party, Role, Side};

/// Something that happens.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    /// A packet reaches a host.
    Packet { connection: u64, to: Side, packet: Packet },
    /// The system tells a process of a connection.
    Notify { party: Party, life: u64, connection: u64, role: Role, notice: Notice },
    /// A connection was not opened in time.
    ConnectTimeout { connection: u64 },
    /// A machine's timer.
    Timer { node: usize, part: Part, life: u64 },
    /// The next piece of a snapshot may be sent to a replica.
    Piece { node: usize, life: u64, replica: u64 },
    /// A snapshot that was received is loaded.
    Loaded { node: usize, life: u64, token: u64 },
    /// A node that starts looks around.
    StartTurn { node: usize, life: u64 },
    /// A node saves its data set.
    Save { node: usize, life: u64 },
    /// A client's timer; stale if `turn` is not its present one.
    ClientTurn { client: usize, turn: u64 },
    /// A fault begins.
    Fault(Fault),
    /// A fault ends.
    Heal(Fault),
    /// A process is killed (a trap that was sprung) and restarted later.
    KillSoon { node: usize, life: u64, down_for: u64 },
    /// A dead node is started.
    Restart { node: usize },
}
