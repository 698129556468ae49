//! The extension with the sender's replication history, which gives a meaning to the offset in its header:
//!
//!     40 group ID   40 replication ID   40 previous replication ID   u64 branch offset   u64 epoch
//!     u16 1 if the history started empty   u16 stage: 0 none, 1 starting, 2 serving, 3 established
//!
//! An absent ID is all zeros. The extension changes only with the history, so heartbeats remain brief.

use super::read::Input;
use base::{Offset, RunId};
use lineage::Position;
use lineage::promotion::Stage;

/// The replication history of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct History {
    /// The node's position, with the offset 0.
    pub position: Position,
    /// The stage of a primary that has had this history and its role since its process started.
    pub stage: Option<Stage>,
}

impl History {
    pub(super) fn read(mut data: Input<'_>) -> Option<History> {
        let present = |id: RunId| (id != RunId::zero()).then_some(id);
        let group = present(data.id()?);
        let replid = present(data.id()?);
        let previous_replid = present(data.id()?);
        let branch_offset = Offset(data.u64()?);
        let position = Position {
            group,
            replid,
            previous_replid,
            branch_offset: previous_replid.map(|_| branch_offset),
            epoch: data.u64()?,
            is_from_scratch: data.u16()? == 1,
            offset: Offset(0),
        };
        let stage = match data.u16()? {
            1 => Some(Stage::Starting),
            2 => Some(Stage::Serving),
            3 => Some(Stage::Established),
            _ => None,
        };
        Some(History { position, stage })
    }

    pub(super) fn to_bytes(self) -> Vec<u8> {
        let History { position, stage } = self;
        let mut out = Vec::new();
        for id in [position.group, position.replid, position.previous_replid] {
            out.extend(id.unwrap_or(RunId::zero()).as_str().as_bytes());
        }
        out.extend(position.branch_offset.unwrap_or_default().0.to_be_bytes());
        out.extend(position.epoch.to_be_bytes());
        out.extend(u16::from(position.is_from_scratch).to_be_bytes());
        out.extend(u16::to_be_bytes(match stage {
            None => 0,
            Some(Stage::Starting) => 1,
            Some(Stage::Serving) => 2,
            Some(Stage::Established) => 3,
        }));
        out
    }
}
