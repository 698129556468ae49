//! What Prometheus asks the operator, and probes: `/metrics`, `/healthz`.

use super::Leader;
use base::lock::{Mutex, Rank};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use web::Response;

/// What each counter means.
const HELP: [(&str, &str); 4] = [
    (
        "redoubt_operator_rounds_total",
        "Times that a group was looked at, by kind and how it ended.",
    ),
    ("redoubt_operator_round_seconds_total", "Seconds that this took, by kind."),
    ("redoubt_operator_steps_total", "Changes that were made, by what they were."),
    (
        "redoubt_operator_primary_changes_total",
        "Times that another server was found leading a group, by kind.",
    ),
];

/// Counters, by name and labels.
#[derive(Debug)]
pub(super) struct Numbers(Mutex<BTreeMap<(&'static str, String), f64>>);

impl Default for Numbers {
    fn default() -> Numbers {
        Numbers(Mutex::new(Rank::Leaf, BTreeMap::new()))
    }
}

impl Numbers {
    /// Adds to a counter.
    pub(super) fn add(&self, name: &'static str, labels: String, more: f64) {
        *self.0.lock().entry((name, labels)).or_default() += more;
    }

    /// Answers at `address` for as long as the process runs.
    ///
    /// # Errors
    /// One line about why nobody can listen there.
    pub(super) fn serve(
        self: Arc<Numbers>,
        address: SocketAddr,
        leader: Arc<Leader>,
    ) -> Result<(), String> {
        let listener = TcpListener::bind(address)
            .map_err(|error| format!("cannot listen at {address}: {}", base::reason(&error)))?;
        web::serve(listener, None, move |request| match request.path.as_str() {
            "/metrics" => Response::page(
                "text/plain; version=0.0.4; charset=utf-8",
                self.text(leader.check().is_ok()),
            ),
            "/healthz" | "/readyz" => Response::text(200, "ok"),
            _ => Response::text(404, "there are /metrics and /healthz"),
        })
        .map_err(|error| error.to_string())
    }

    fn text(&self, leads: bool) -> String {
        let mut text = format!(
            "# HELP redoubt_operator_leads Whether this operator acts.\n# TYPE redoubt_operator_leads gauge\n\
             redoubt_operator_leads {}\n",
            u8::from(leads)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_written_as_prometheus_reads_them() {
        let numbers = Numbers::default();
        numbers.add("redoubt_operator_steps_total", "step=\"HandOver\"".to_owned(), 1.0);
        numbers.add("redoubt_operator_steps_total", "step=\"HandOver\"".to_owned(), 1.0);
        let text = numbers.text(true);
        assert!(text.contains("\nredoubt_operator_leads 1\n"), "{text}");
        assert!(text.contains("\nredoubt_operator_steps_total{step=\"HandOver\"} 2\n"), "{text}");
    }
}
