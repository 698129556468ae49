//! Saves a kept file before a full sync, unless the primary's snapshot provably has all writes of this node.
//!
//! This runs on the loader thread once the snapshot is verified, while the link thread keeps the connection alive. The log
//! does not advance until the snapshot is installed: a promotion or another sync would abort this load.

use base::{Offset, RunId};
use engine::Node;
use engine::persistence::kept_files::Restore;
use engine::services::ClusterService;
use persist::kept;
use persist::snapshot::Dataset;
use psync::Ancestors;
use resp::request::{Arguments, Limits, Parser, Progress};
use std::sync::Arc;

/// The commands of the stream that change no data. An idle primary logs pings and the hello messages of sentinels.
const NON_WRITES: [&[u8]; 7] =
    [b"ping", b"replconf", b"select", b"publish", b"spublish", b"multi", b"exec"];
/// A longer end of the log is assumed to contain a write.
const TAIL_BYTES_MAX: usize = 16 << 20;

/// Saves the dataset if `snapshot`, which is at `offset` of `replid` and has a size of `bytes`, may be missing its writes.
pub(super) fn keep_own_writes(
    node: &Arc<Node>,
    snapshot: &Dataset,
    replid: RunId,
    offset: Offset,
    bytes: u64,
) {
    let end = node.role().log().end();
    // Redis and earlier releases report no other history than the current one.
    let mut remote = snapshot.ancestors.clone();
    remote.record(replid, offset);
    let undone = take_undone_restore(node, &remote);
    if let Some(restore) = &undone
        && kept::restore::keep(node, restore)
        && !may_have_writes(node, restore.offset, end)
    {
        return;
    }
    let is_empty =
        || node.data().key_count() == 0 && node.scripts().functions().libraries().is_empty();
    if !kept::is_enabled(node) || is_empty() || is_in_lossless_group(node, snapshot) {
        return;
    }
    let reason = match node.role().ancestors().shared_with(&remote) {
        _ if undone.is_some() => "the primary does not have the restored data".to_owned(),
        Some(shared) if !may_have_writes(node, shared, end) => return,
        Some(shared) => {
            format!("the primary does not have the writes from offset {shared} to {end}")
        }
        // The node is joining another shard, and its keys have been migrated or remain on its former primary.
        None if node.services().cluster().is_some_and(ClusterService::has_redundant_keys) => {
            return;
        }
        None => "the primary reports no replication history in common with this node".to_owned(),
    };
    let position = (node.role().replication().state().history().resumable(end), end);
    let previous = node.persistence().kept_files().last_position.replace(position);
    if previous == Some(position) {
        // The save may have taken so long that the primary closed the link. Repeating it would prevent every sync.
        return kept::await_writer(node);
    }
    node.scripts().long_scripts().kill_if_read_only();
    // The new dataset must fit next to the old data files, as a snapshot and as the base of the append-only file.
    let settings = node.settings();
    let copies = u64::from(settings.appendonly.get()) + u64::from(!settings.save.get().is_empty());
    kept::save(node, &reason, bytes.saturating_mul(copies));
}

/// Returns the restore with which this node has started, unless it has reached the primary with the histories `remote`.
fn take_undone_restore(node: &Node, remote: &Ancestors) -> Option<Restore> {
    let restore = node.persistence().kept_files().restore.take()?;
    let mut restored = Ancestors::default();
    restored.record(restore.replid, restore.offset);
    // A partial resync changes the ID, and proves that another primary has the restored data.
    let is_current = node.role().replication().state().history().replid == restore.replid;
    (is_current && restored.shared_with(remote).is_none()).then_some(restore)
}

/// Returns whether the rules of lossless mode apply. The writes that they drop were never acknowledged.
fn is_in_lossless_group(node: &Node, snapshot: &Dataset) -> bool {
    let own = node.role().lossless().records().marker.filter(|marker| !marker.is_final);
    let remote = snapshot.aux_data.lossless.marker.as_ref();
    node.role().is_voter() || own.zip(remote).is_some_and(|(own, remote)| own.group == remote.group)
}

/// Returns whether the log has a write between `from` and `end`, or that range is no longer in the backlog.
fn may_have_writes(node: &Node, from: Offset, end: Offset) -> bool {
    if from >= end {
        return false;
    }
    let length = usize::try_from(end - from).unwrap_or(usize::MAX);
    let mut tail = Vec::new();
    let is_read = length <= TAIL_BYTES_MAX
        && node
            .role()
            .log()
            .reader(from)
            .is_ok_and(|mut reader| reader.read(length, &mut tail) == Ok(length));
    !is_read || contains_write(&tail)
}

/// Returns whether `stream` contains a write, or cannot be parsed.
fn contains_write(mut stream: &[u8]) -> bool {
    let limits = Limits { authenticated: true, bulk_bytes_max: TAIL_BYTES_MAX };
    let mut parser = Parser::new();
    let mut arguments = Arguments::new();
    while !stream.is_empty() {
        let Ok(Progress::Complete { consumed } | Progress::Empty { consumed }) =
            parser.parse(stream, &limits, &mut arguments)
        else {
            return true;
        };
        let is_write =
            |name: &[u8]| !NON_WRITES.iter().any(|known| name.eq_ignore_ascii_case(known));
        if arguments.get(stream, 0).is_some_and(is_write) {
            return true;
        }
        stream = stream.get(consumed..).unwrap_or_default();
    }
    false
}
