//! Search indexes that lag behind the keys or reject documents, and queries that do not complete.

use super::{Finding, Step};
use crate::doctor::topology::Topology;

/// Half of the backlog above which writers wait.
const BACKLOG_BYTES_MIN: u64 = 4 << 20;
/// The number of vectors outside their graph at which comparing each of them dominates the time of a query.
const UNLINKED_VECTORS_MIN: u64 = 10_000;
/// The number, and the percentage of all queries, from which unfinished queries are reported.
const UNFINISHED_MIN: u64 = 10;
const UNFINISHED_PERCENT: u64 = 1;

/// Indexing is behind the writes.
pub(super) fn lag(topology: &Topology, findings: &mut Vec<Finding>) {
    // Redis has no backlog field, and counts every index with a write in progress as indexing.
    for server in topology.servers.iter().filter(|one| !one.text("search_backlog_bytes").is_empty())
    {
        let mut evidence = Vec::new();
        let scanning = server.number("search_number_of_active_indexes_indexing");
        if scanning > 0 {
            evidence.push(format!(
                "{scanning} indexes are scanning the existing keys, so their results are incomplete"
            ));
        }
        let backlog = server.number("search_backlog_bytes");
        if backlog >= BACKLOG_BYTES_MIN {
            evidence.push(format!(
                "{} MB of changes are not indexed yet; writers wait above 8 MB",
                backlog >> 20
            ));
        }
        let unlinked = server.number("search_unlinked_vectors");
        if unlinked >= UNLINKED_VECTORS_MIN {
            evidence.push(format!(
                "{unlinked} vectors are not in their graph yet, so a query compares each of them"
            ));
        }
        if !evidence.is_empty() {
            findings.push(Finding {
                name: "search-index-lag",
                cause: format!("search indexes on {} lag behind the keys", server.at()),
                evidence,
                fix: vec![
                    Step::run("watch the progress", server.at(), "INFO search"),
                    Step::manual(
                        "if the lag does not shrink, reduce the write rate, index fewer fields, or add shards",
                    ),
                ],
            });
        }
    }
}

/// A notable share of the queries timed out or had an incomplete result.
pub(super) fn incomplete_results(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in &topology.servers {
        let queries = server.number("search_total_queries_processed");
        let timeouts = server.number("search_total_query_timeouts");
        let incomplete = server.number("search_total_incomplete_results");
        // A timeout can count as both. Dropping an index removes its queries from the total.
        let unfinished = timeouts.max(incomplete);
        if unfinished < UNFINISHED_MIN.max(queries / 100 * UNFINISHED_PERCENT) || queries == 0 {
            continue;
        }
        let mut fix = vec![Step::manual(
            "run the queries with FT.PROFILE, and read the warnings in their RESP3 replies",
        )];
        if timeouts > 0 {
            fix.push(Step::manual("narrow the slow queries, or raise search-timeout"));
        }
        findings.push(Finding {
            name: "search-incomplete-results",
            cause: format!("search queries on {} do not return complete results", server.at()),
            evidence: vec![format!(
                "{timeouts} timeouts and {incomplete} incomplete results in {queries} queries"
            )],
            fix,
        });
    }
}

/// Documents could not be indexed. Replicas have the same documents as their primary, so they are not reported.
pub(super) fn indexing_failures(topology: &Topology, findings: &mut Vec<Finding>) {
    for server in topology.primaries() {
        let failures = server.number("search_errors_indexing_failures");
        if failures == 0 {
            continue;
        }
        findings.push(Finding {
            name: "search-indexing-failures",
            cause: format!("{} failed to index documents, so queries do not find them", server.at()),
            evidence: vec![format!("{failures} failures")],
            fix: vec![
                Step::run("list the indexes", server.at(), "FT._LIST"),
                Step::manual("run FT.INFO on each; \"Index Errors\" has the last key and its error"),
                Step::manual(
                    "correct the documents or the schema; to reset the count, run FT.DROPINDEX without DD, \
                     then FT.CREATE",
                ),
            ],
        });
    }
}

#[cfg(test)]
mod tests {
    use super::super::all;
    use super::*;
    use crate::doctor::topology::tests::{primary, replica};

    #[test]
    fn each_problem_is_reported_from_its_threshold() {
        let lag = &["search-index-lag"][..];
        let incomplete = &["search-incomplete-results"][..];
        for (on_primary, on_replica, expected) in [
            ("backlog_bytes:4194303 unlinked_vectors:9999", "", &[][..]),
            ("backlog_bytes:4194304", "", lag),
            ("", "backlog_bytes:0 unlinked_vectors:10000", lag),
            ("backlog_bytes:0 number_of_active_indexes_indexing:1", "", lag),
            ("number_of_active_indexes_indexing:1", "", &[]),
            ("total_queries_processed:20 total_query_timeouts:9", "", &[]),
            ("total_queries_processed:1000 total_query_timeouts:10", "", incomplete),
            ("", "total_queries_processed:1000 total_incomplete_results:10", incomplete),
            ("total_queries_processed:2000 total_query_timeouts:19", "", &[]),
            ("total_queries_processed:0 total_query_timeouts:19", "", &[]),
            (
                "errors_indexing_failures:1",
                "errors_indexing_failures:1",
                &["search-indexing-failures"],
            ),
        ] {
            let fields = |list: &str| format!("search_{}", list.replace(' ', "\r\nsearch_"));
            let servers =
                vec![primary(1, &fields(on_primary), &[2]), replica(2, &fields(on_replica), 1)];
            let found = all(&Topology { servers, ..Topology::default() });
            let names: Vec<&str> = found.iter().map(|finding| finding.name).collect();
            assert_eq!(names, expected, "{on_primary}; {on_replica}");
        }
    }
}
