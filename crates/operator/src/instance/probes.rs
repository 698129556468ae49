//! What the kubelet and the operator are told.
//!
//! ```text
//! /startup    the agent is at work: the server runs, or waits to hear what it is to be
//! /live       the server answers its agent; loading, a long script or a network partition do not count as failures
//! /ready      clients are served well: by a primary, or by a replica that follows it
//! /status     everything, as JSON
//! ```

use super::board::Process;
use crate::facts::{Report, Role};
use web::Response;

/// How far a replica that clients are sent to may lag behind.
const LAG_MAX_S: u64 = 30;

/// The page at `path`, for a pod whose process does this and that says this of itself.
pub(super) fn answer(path: &str, (process, report): &(Process, Report)) -> Response {
    let verdict = |result: Result<&str, String>| match result {
        Ok(text) => Response::text(200, text),
        Err(text) => Response::text(503, &text),
    };
    match path {
        "/startup" => verdict(match process {
            Process::Runs | Process::Hangs | Process::Waits => Ok("started"),
            Process::Rests => Err("the server has ended and is started again".to_owned()),
        }),
        "/live" if *process == Process::Hangs => {
            verdict(Err("the server has stopped answering its agent".to_owned()))
        }
        "/live" => verdict(Ok("alive")),
        "/ready" => verdict(ready(report)),
        "/status" => match serde_json::to_string(report) {
            Ok(body) => Response::page("application/json", body),
            Err(error) => verdict(Err(error.to_string())),
        },
        _ => Response::text(404, "there are /startup, /live, /ready and /status"),
    }
}

fn ready(report: &Report) -> Result<&'static str, String> {
    match report.role {
        Role::Primary => Ok("primary"),
        Role::Witness if report.primary.is_empty() => Err("it knows no primary".to_owned()),
        Role::Witness => Ok("witness"),
        Role::Replica if !report.has_data => {
            Err("it does not have the primary's data yet".to_owned())
        }
        Role::Replica if report.lag > LAG_MAX_S => {
            Err(format!("it has not heard from the primary for {} s", report.lag))
        }
        Role::Replica => Ok("replica"),
        Role::Unknown if report.is_waiting => {
            Err("no other pod says who the primary is".to_owned())
        }
        Role::Unknown => Err("the server does not serve yet".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_is_ready_when_it_serves_well() {
        let report = |role, has_data, lag| Report { role, has_data, lag, ..Report::default() };
        for (report, expected) in [
            (report(Role::Unknown, false, 0), 503),
            (report(Role::Primary, true, 0), 200),
            (report(Role::Replica, false, 0), 503),
            (report(Role::Replica, true, 1), 200),
            // While another primary is elected clients go on reading.
            (report(Role::Replica, true, LAG_MAX_S), 200),
            (report(Role::Replica, true, LAG_MAX_S + 1), 503),
            (report(Role::Witness, false, 0), 503),
            (Report { primary: "a".into(), ..report(Role::Witness, false, 0) }, 200),
        ] {
            let page = answer("/ready", &(Process::Runs, report.clone()));
            assert_eq!(page.status, expected, "{report:?} {page:?}");
        }
    }

    #[test]
    fn who_waits_is_not_killed() {
        for (process, startup) in
            [(Process::Waits, 200), (Process::Runs, 200), (Process::Rests, 503)]
        {
            let told = (process, Report::default());
            assert_eq!(answer("/startup", &told).status, startup);
            assert_eq!(answer("/live", &told).status, 200);
        }
        assert_eq!(answer("/live", &(Process::Hangs, Report::default())).status, 503);
        assert_eq!(answer("/x", &(Process::Runs, Report::default())).status, 404);
    }

    #[test]
    fn the_operator_reads_what_the_pod_says() {
        let report = Report { role: Role::Replica, epoch: 3, lag: 7, ..Report::default() };
        let page = answer("/status", &(Process::Runs, report.clone()));
        assert_eq!(serde_json::from_str::<Report>(&page.body).unwrap(), report);
    }
}
