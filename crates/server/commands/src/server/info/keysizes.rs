//! INFO keysizes: the distribution of string lengths and collection sizes, in power-of-two buckets.

use super::context::InfoContext;
use engine::data::survey::KINDS;
use std::fmt::Write;

/// The field name of each of [`KINDS`], which also indicates whether it counts elements or bytes.
const NAMES: [&str; KINDS.len()] =
    ["strings_sizes", "lists_items", "sets_items", "zsets_items", "hashes_items"];

/// Writes a line of `length=keys` pairs for each type in each database. A bucket covers the lengths from `length` up to
/// twice that.
pub(super) fn distributions(info: &InfoContext<'_>, text: &mut String) {
    for (db, summary) in info.summary() {
        for (name, counts) in NAMES.iter().zip(&summary.sizes) {
            let lengths = std::iter::once(0).chain((0..u64::BITS).map(|power| 1 << power));
            let buckets: Vec<String> = lengths
                .zip(counts)
                .filter(|(_, keys)| **keys > 0)
                .map(|(length, keys)| format!("{}={keys}", short(length)))
                .collect();
            if !buckets.is_empty() {
                // Writing to a string cannot fail.
                let _ = write!(text, "db{db}_distrib_{name}:{}\r\n", buckets.join(","));
            }
        }
    }
}

/// Abbreviates a power of two: 512, 1K, 4M.
fn short(size: u64) -> String {
    const UNITS: [(u32, char); 5] = [(50, 'P'), (40, 'T'), (30, 'G'), (20, 'M'), (10, 'K')];
    match UNITS.iter().find(|(power, _)| size >> power > 0) {
        Some((power, letter)) => format!("{}{letter}", size >> power),
        None => size.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    #[test]
    fn sizes_are_counted_by_powers_of_two() {
        let mut server = Server::new();
        server.line("set a 12345");
        server.line("set b 1234567");
        server.line(&format!("set c {}", "x".repeat(5000)));
        server.line("append empty \"\"");
        server.line("sadd s 1 2 3");
        server.line("hset h f v");
        let reply = server.line("info keysizes");
        for line in [
            "# Keysizes",
            "db0_distrib_strings_sizes:0=1,4=2,4K=1",
            "db0_distrib_sets_items:2=1",
            "db0_distrib_hashes_items:1=1",
        ] {
            assert!(reply.contains(&format!("{line}\r\n")), "{line}: {reply}");
        }
        assert!(server.line("info").contains("db0_distrib_sets_items:2=1\r\n"));
    }

    #[test]
    fn a_large_dataset_is_reported_after_a_periodic_pass() {
        let mut server = Server::new();
        for key in 0..10_000 {
            server.line(&format!("set {key} value ex 1000"));
        }
        server.line("hsetex h ex 1000 fields 1 f v");
        let sizes = "db0_distrib_strings_sizes:4=10000\r\n";
        assert!(!server.line("info").contains(sizes));
        assert!(server.line("info keysizes").contains(sizes));
        for _ in 0..3 {
            engine::cron::tick(server.node());
        }
        let reply = server.line("info");
        assert!(reply.contains(sizes), "{reply}");
        let (_, rest) = reply.split_once("db0:keys=10001,expires=10000,avg_ttl=").unwrap();
        let (ttl_ms, _) = rest.split_once(",subexpiry=1\r\n").unwrap();
        assert!((800_000..=1_000_000).contains(&ttl_ms.parse::<u64>().unwrap()), "{ttl_ms}");
    }
}
