//! Formats findings as text and as JSON.

use crate::doctor::checks::{Check, Outcome};
use crate::doctor::coverage;
use crate::doctor::findings::{CliCommand, Finding, Step};
use crate::doctor::topology::{Server, Topology};
use client::ConnectionConfig;
use serde::Serialize;
use std::fmt::Write;

/// The terminal style of a piece of text.
#[derive(Clone, Copy)]
enum Style {
    Bad,
    Good,
    Command,
    Comment,
}

fn paint(text: &str, style: Style, is_coloured: bool) -> String {
    let code = match style {
        Style::Bad => "1;31",
        Style::Good => "32",
        Style::Command => "1",
        Style::Comment => "2",
    };
    if is_coloured { format!("\x1b[{code}m{text}\x1b[0m") } else { text.to_owned() }
}

/// Formats the human-readable report.
pub(crate) fn text(
    topology: &Topology,
    findings: &[Finding],
    connector: &ConnectionConfig,
    is_coloured: bool,
) -> String {
    let paint = |text: &str, style| paint(text, style, is_coloured);
    let mut out = header(topology) + &coverage::text(topology);
    for finding in findings {
        // Writing to a string cannot fail.
        let _ = writeln!(out, "\n{}", paint(&finding.cause, Style::Bad));
        for evidence in &finding.evidence {
            let _ = writeln!(out, "  {evidence}");
        }
        let mut previous = "";
        for step in &finding.fix {
            if step.description != previous {
                let _ = writeln!(
                    out,
                    "  {}",
                    paint(&format!("# {}", step.description), Style::Comment)
                );
                previous = &step.description;
            }
            if let Some(command) = command(step, topology, connector) {
                let _ = writeln!(out, "  {}", paint(&command, Style::Command));
            }
        }
    }
    let _ = match (findings.len(), coverage::skipped(topology)) {
        (0, 0) => writeln!(out, "{}", paint("no problems found", Style::Good)),
        (0, 1) => writeln!(out, "no problems found, but 1 check was not possible"),
        (0, count) => writeln!(out, "no problems found, but {count} checks were not possible"),
        (1, _) => writeln!(out, "\n1 finding"),
        (count, _) => writeln!(out, "\n{count} findings"),
    };
    out
}

/// Lists the discovered servers and sentinels.
fn header(topology: &Topology) -> String {
    let mut out = String::new();
    for primary in topology.primaries() {
        if primary.lossless().is_some_and(|status| !status.is_voter()) {
            let _ = writeln!(out, "server {}, which is not a voter", primary.at());
            continue;
        }
        let replicas = topology.replicas_of(primary);
        let replicas: Vec<String> = replicas.iter().map(|one| one.at().to_string()).collect();
        let replicas = match &replicas[..] {
            [] => "without replicas".to_owned(),
            [one] => format!("replica {one}"),
            all => format!("replicas {}", all.join(", ")),
        };
        let _ = writeln!(out, "primary {}, {replicas}", primary.at());
    }
    for (name, views) in topology.groups() {
        let sentinels: Vec<String> = views.iter().map(|(one, _)| one.at().to_string()).collect();
        let _ = writeln!(out, "sentinels of {name}: {}", sentinels.join(", "));
    }
    out
}

fn command(step: &Step, topology: &Topology, connector: &ConnectionConfig) -> Option<String> {
    Some(match step.command.as_ref()? {
        CliCommand::To(to, words) if topology.sentinels.iter().any(|it| it.at() == to) => {
            connector.for_sentinels().command(to, words)
        }
        CliCommand::To(to, words) => connector.command(to, words),
        CliCommand::Manage(words) => connector.manage(words),
    })
}

#[derive(Serialize)]
struct JsonReport<'a> {
    healthy: bool,
    servers: Vec<JsonServer>,
    sentinels: Vec<String>,
    silent: Vec<String>,
    /// Whether every check was possible.
    complete: bool,
    checks: Vec<JsonCheck>,
    findings: Vec<JsonFinding<'a>>,
}

#[derive(Serialize)]
struct JsonCheck {
    check: &'static str,
    node: String,
    primary: Option<String>,
    result: &'static str,
    detail: String,
}

impl JsonCheck {
    fn new(check: &Check) -> JsonCheck {
        let (result, detail) = match &check.outcome {
            Outcome::Passed(detail) => ("passed", detail.clone()),
            Outcome::Failed(problem) => ("failed", problem.evidence().join("; ")),
            Outcome::Skipped(reason) => ("skipped", reason.clone()),
        };
        let node = check.node.to_string();
        let primary = check.primary.as_ref().map(ToString::to_string);
        JsonCheck { check: check.topic.name(), node, primary, result, detail }
    }
}

#[derive(Serialize)]
struct JsonServer {
    address: String,
    role: &'static str,
}

#[derive(Serialize)]
struct JsonFinding<'a> {
    name: &'a str,
    cause: &'a str,
    evidence: &'a [String],
    mend: Vec<JsonStep<'a>>,
    fix: Vec<JsonStep<'a>>,
}

#[derive(Serialize)]
struct JsonStep<'a> {
    what: &'a str,
    command: Option<String>,
}

/// Formats the JSON report. Each finding lists its steps under `fix` and, for compatibility, under the old key.
pub(crate) fn json(
    topology: &Topology,
    findings: &[Finding],
    connector: &ConnectionConfig,
) -> String {
    let server = |server: &Server| {
        let role = if server.is_primary() { "primary" } else { "replica" };
        JsonServer { address: server.at().to_string(), role }
    };
    let rows = findings.iter().map(|Finding { name, cause, evidence, fix }| {
        let steps = || {
            fix.iter().map(|step| JsonStep {
                what: &step.description,
                command: command(step, topology, connector),
            })
        };
        JsonFinding { name, cause, evidence, mend: steps().collect(), fix: steps().collect() }
    });
    let report = JsonReport {
        healthy: findings.is_empty(),
        servers: topology.servers.iter().map(server).collect(),
        sentinels: topology.sentinels.iter().map(|sentinel| sentinel.at().to_string()).collect(),
        silent: topology.failed.iter().map(|failed| failed.at.to_string()).collect(),
        complete: coverage::skipped(topology) == 0,
        checks: topology.checks.iter().map(JsonCheck::new).collect(),
        findings: rows.collect(),
    };
    serde_json::to_string(&report).expect("the report has no maps") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::topology::tests::{at, group};
    use client::Login;

    fn finding() -> Finding {
        let fix = vec![
            Step { description: "start it".to_owned(), command: None },
            Step {
                description: "end it".to_owned(),
                command: Some(CliCommand::To(at(1), "X Y".to_owned())),
            },
            Step {
                description: "end it".to_owned(),
                command: Some(CliCommand::Manage("fix h:1".to_owned())),
            },
        ];
        Finding { name: "n", cause: "a \"b\"".to_owned(), evidence: vec!["e".to_owned()], fix }
    }

    #[test]
    fn text_shows_cause_evidence_and_command() {
        let connector = ConnectionConfig::new(&Login::default()).unwrap();
        let expected = "primary 10.0.0.1:1, replicas 10.0.0.1:2, 10.0.0.1:3\nchecked the status of 3 servers\n\
                        \na \"b\"\n  e\n  # start it\n  # end it\n  redoubt cli -h 10.0.0.1 -p 1 X Y\n  \
                        redoubt cli --cluster fix h:1\n\n1 finding\n";
        assert_eq!(text(&group(), &[finding()], &connector, false), expected);
        assert!(
            text(&group(), &[], &connector, true).ends_with("\x1b[32mno problems found\x1b[0m\n")
        );
    }

    #[test]
    fn json_has_the_same_content() {
        let connector = ConnectionConfig::new(&Login::default()).unwrap();
        let report = json(&group(), &[finding()], &connector);
        let expected = r#""findings":[{"name":"n","cause":"a \"b\"","evidence":["e"],"mend":[{"what":"start it","command":null},{"what":"end it","command":"redoubt cli -h 10.0.0.1 -p 1 X Y"},"#;
        assert!(report.contains(expected), "{report}");
        let (_, steps) = report.split_once(r#""mend":"#).unwrap();
        let (old, new) = steps.split_once(r#","fix":"#).unwrap();
        assert_eq!(new.strip_suffix("}]}\n"), Some(old));
        assert!(report.starts_with(
            r#"{"healthy":false,"servers":[{"address":"10.0.0.1:1","role":"primary"}"#
        ));
    }
}
