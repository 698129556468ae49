//! Rules for the writes that a failover has discarded.

use super::{Finding, Step};
use crate::doctor::topology::Topology;

/// A server has saved its dataset before it discarded writes.
pub(super) fn saved(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in topology.servers.iter().filter(|server| server.number("kept_files") > 0) {
        let newest = server.text("kept_last_file");
        findings.push(Finding {
            name: "kept-files",
            cause: format!("{} has saved writes that the current primary may not have", server.at()),
            evidence: vec![format!(
                "kept_files is {}, with {} bytes; the newest is {newest}",
                server.number("kept_files"),
                server.number("kept_files_bytes")
            )],
            fix: vec![
                Step::manual("start a separate server with a copy of the file as its dump.rdb, and recover the keys that you need"),
                Step::manual("delete the *.kept-*-diverged files, or move them to another directory"),
            ],
        });
    }
}

/// A server has discarded writes without a copy.
pub(super) fn unsaved(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in topology.servers.iter().filter(|server| server.number("kept_files_failures") > 0)
    {
        findings.push(Finding {
            name: "kept-file-failed",
            cause: format!(
                "{} could not save writes that the current primary may not have",
                server.at()
            ),
            evidence: vec![server.text("kept_last_error").to_owned()],
            fix: vec![
                Step::manual(
                    "look for the writes in the kept files of other nodes, or in a backup",
                ),
                Step::manual("repair or enlarge the disk, or raise kept-files-max-size"),
                Step::run("reset the statistics", server.at(), "CONFIG RESETSTAT"),
            ],
        });
    }
}
