//! The operator's Prometheus metrics and health probes: `/metrics` and `/healthz`.

use super::Leader;
use base::lock::{Mutex, Rank};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use web::Response;

/// The help text of each counter.
const HELP: [(&str, &str); 4] = [
    (
        "redoubt_operator_rounds_total",
        "Total number of reconciliation rounds, by kind and outcome.",
    ),
    (
        "redoubt_operator_round_seconds_total",
        "Total time spent in reconciliation rounds in seconds, by kind.",
    ),
    ("redoubt_operator_steps_total", "Total number of executed steps, by step type."),
    (
        "redoubt_operator_primary_changes_total",
        "Total number of observed primary changes, by kind.",
    ),
];

/// Counters, by name and labels.
#[derive(Debug)]
pub(super) struct Metrics(Mutex<BTreeMap<(&'static str, String), f64>>);

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics(Mutex::new(Rank::Leaf, BTreeMap::new()))
    }
}

impl Metrics {
    /// Adds to a counter.
    pub(super) fn add(&self, name: &'static str, labels: String, more: f64) {
        *self.0.lock().entry((name, labels)).or_default() += more;
    }

    /// Serves the endpoints at `address` for the life of the process.
    ///
    /// # Errors
    /// Returns a message if the address cannot be bound.
    pub(super) fn serve(
        self: Arc<Metrics>,
        address: SocketAddr,
        leader: Arc<Leader>,
    ) -> Result<(), String> {
        let listener = TcpListener::bind(address)
            .map_err(|error| format!("cannot listen on {address}: {}", base::reason(&error)))?;
        web::serve(listener, None, move |request| match request.path.as_str() {
            "/metrics" => Response::page(
                "text/plain; version=0.0.4; charset=utf-8",
                self.text(leader.check().is_ok()),
            ),
            "/healthz" | "/readyz" => Response::text(200, "ok"),
            _ => Response::text(404, "not found; available paths: /metrics, /healthz"),
        })
        .map_err(|error| error.to_string())
    }

    fn text(&self, is_leader: bool) -> String {
        let mut text = format!(
            "# HELP redoubt_operator_leads Whether this operator is the leader.\n# TYPE redoubt_operator_leads gauge\n\
             redoubt_operator_leads {}\n\
             # HELP redoubt_operator_build_info Version and commit of the operator; always 1.\n\
             # TYPE redoubt_operator_build_info gauge\n\
             redoubt_operator_build_info{{commit=\"{}\",redoubt_version=\"{}\"}} 1\n",
            u8::from(is_leader),
            base::version::commit(),
            base::version::NUMBER
        );
        let all = self.0.lock();
        for (name, help) in HELP {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} counter");
            for ((_, labels), value) in all.iter().filter(|((known, _), _)| *known == name) {
                let _ = writeln!(text, "{name}{{{labels}}} {value}");
            }
        }
        text
    }
}

/// Returns the help text and the type of every metric in the Prometheus text format.
pub fn metric_catalog() -> String {
    Metrics::default().text(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_use_the_prometheus_text_format() {
        let counters = Metrics::default();
        counters.add("redoubt_operator_steps_total", "step=\"HandOver\"".to_owned(), 1.0);
        counters.add("redoubt_operator_steps_total", "step=\"HandOver\"".to_owned(), 1.0);
        let text = counters.text(true);
        assert!(text.contains("\nredoubt_operator_leads 1\n"), "{text}");
        assert!(text.contains("\nredoubt_operator_steps_total{step=\"HandOver\"} 2\n"), "{text}");
    }
}
