//! Rules for encryption at rest.

use super::{Finding, Step};
use crate::doctor::topology::Topology;

/// Reports servers whose key file does not match their data files.
pub(super) fn keys(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in &topology.servers {
        let at = server.at();
        let mut rewrite = vec![Step::run("write a new snapshot", at, "BGSAVE SCHEDULE")];
        if server.number("aof_enabled") == 1 {
            rewrite.push(Step::run("rewrite the append-only file", at, "BGREWRITEAOF"));
        } else {
            rewrite.push(Step::manual(
                "if appendonly was turned off since the start, also run BGREWRITEAOF",
            ));
        }
        let (name, cause, field, fix) = if server.text("encryption_key_file_status") == "err" {
            (
                "encryption-key-file",
                format!(
                    "{at} cannot restart, because its encryption key file is unreadable or invalid"
                ),
                "encryption_key_file_status",
                vec![Step::manual(
                    "restore the key file, or write a new key to it while the server is running",
                )],
            )
        } else if server.number("encryption_files_without_key") > 0 {
            (
                "encryption-key-missing",
                format!(
                    "{at} cannot restart, because the key of a data file is not in its key file"
                ),
                "encryption_files_without_key",
                rewrite,
            )
        } else if server.number("encryption_files_to_rotate") > 0 {
            (
                "encryption-rotation-incomplete",
                format!("{at} has data files that do not use its active encryption key"),
                "encryption_files_to_rotate",
                rewrite,
            )
        } else {
            continue;
        };
        let evidence = vec![format!("{field} is {}", server.text(field))];
        findings.push(Finding { name, cause, evidence, fix });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::topology::tests::group;

    #[test]
    fn the_most_severe_problem_is_reported() {
        let mut topology = group();
        for (line, expected) in [
            ("encryption_key_id:0123\r\n", None),
            ("encryption_files_to_rotate:2\r\n", Some("encryption-rotation-incomplete")),
            ("encryption_files_without_key:1\r\n", Some("encryption-key-missing")),
            ("encryption_key_file_status:err\r\n", Some("encryption-key-file")),
        ] {
            topology.servers[0].info.push_str(line);
            let mut findings = Vec::new();
            keys(&topology, &mut findings);
            assert_eq!(findings.first().map(|finding| finding.name), expected);
        }
    }
}
