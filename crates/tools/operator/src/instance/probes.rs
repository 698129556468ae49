//! The HTTP endpoints for the kubelet and the operator.
//!
//! ```text
//! /startup    the agent has started: the server is running, or is waiting for its role
//! /live       the server responds to its agent; loading, a long script or a network partition do not count as failures
//! /ready      the server can serve clients: it is a primary, or a replica that is up to date; in lossless
//!             mode, it is also a voter that has a quorum
//! /status     the full report, as JSON
//! ```

use super::shared::Process;
use crate::facts::{Report, Role};
use web::Response;

/// The maximum lag, in seconds, of a replica that is ready.
const LAG_MAX_S: u64 = 30;

/// Returns the response for `path`, given the state of the process and the pod's report.
pub(super) fn respond(path: &str, process: Process, report: &Report) -> Response {
    let verdict = |result: Result<&str, String>| match result {
        Ok(text) => Response::text(200, text),
        Err(text) => Response::text(503, &text),
    };
    match path {
        "/startup" => verdict(match process {
            Process::Running | Process::Hung | Process::Waiting => Ok("started"),
            Process::Exited => Err("the server has exited and will be restarted".to_owned()),
        }),
        "/live" if process == Process::Hung => {
            verdict(Err("the server has stopped responding to its agent".to_owned()))
        }
        "/live" => verdict(Ok("alive")),
        "/ready" => verdict(ready(report)),
        "/status" => match serde_json::to_string(report) {
            Ok(body) => Response::page("application/json", body),
            Err(error) => verdict(Err(error.to_string())),
        },
        _ => Response::text(404, "not found; available paths: /startup, /live, /ready, /status"),
    }
}

fn ready(report: &Report) -> Result<&'static str, String> {
    if let Some(outage) = report.lossless().and_then(|status| status.outage()) {
        return Err(outage.to_owned());
    }
    match report.role {
        Role::Primary => Ok("primary"),
        Role::Witness if report.primary.is_empty() => {
            Err("the sentinel has not discovered a primary".to_owned())
        }
        Role::Witness => Ok("witness"),
        Role::Replica if !report.has_data => {
            Err("the replica has not completed its initial sync".to_owned())
        }
        Role::Replica if report.lag > LAG_MAX_S => {
            Err(format!("the replica has had no contact with the primary for {} s", report.lag))
        }
        Role::Replica => Ok("replica"),
        Role::Unknown if report.is_waiting => Err("no other pod reports a primary".to_owned()),
        Role::Unknown => Err("the server is not ready yet".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pod_is_ready_when_it_can_serve_clients() {
        let report = |role, has_data, lag| Report { role, has_data, lag, ..Report::default() };
        for (report, expected) in [
            (report(Role::Unknown, false, 0), 503),
            (report(Role::Primary, true, 0), 200),
            (report(Role::Replica, false, 0), 503),
            (report(Role::Replica, true, 1), 200),
            // Clients can continue to read during an election.
            (report(Role::Replica, true, LAG_MAX_S), 200),
            (report(Role::Replica, true, LAG_MAX_S + 1), 503),
            (report(Role::Witness, false, 0), 503),
            (Report { primary: "a".into(), ..report(Role::Witness, false, 0) }, 200),
        ] {
            let page = respond("/ready", Process::Running, &report);
            assert_eq!(page.status, expected, "{report:?} {page:?}");
        }
    }

    #[test]
    fn waiting_pod_passes_its_probes() {
        for (process, startup) in
            [(Process::Waiting, 200), (Process::Running, 200), (Process::Exited, 503)]
        {
            let report = Report::default();
            assert_eq!(respond("/startup", process, &report).status, startup);
            assert_eq!(respond("/live", process, &report).status, 200);
        }
        assert_eq!(respond("/live", Process::Hung, &Report::default()).status, 503);
        assert_eq!(respond("/x", Process::Running, &Report::default()).status, 404);
    }

    #[test]
    fn operator_can_parse_the_status_report() {
        let report = Report { role: Role::Replica, epoch: 3, lag: 7, ..Report::default() };
        let page = respond("/status", Process::Running, &report);
        assert_eq!(serde_json::from_str::<Report>(&page.body).unwrap(), report);
    }
}
