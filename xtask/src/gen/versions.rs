//! Copies the workspace's version into the files that cannot derive it.

use harness::failure::{During, Outcome, ensure};
use harness::workspace;
use std::fs;

const CHART: &[&str] = &["version: ", "appVersion: "];
const IMAGE: &[&str] = &["image: redoubt:"];
const LABEL: &[&str] = &["LABEL org.opencontainers.image.version="];

/// Each file, with the beginnings of the lines that end in the version.
const FILES: [(&str, &[&str]); 6] = [
    ("Dockerfile", LABEL),
    ("deploy/docker/Dockerfile", LABEL),
    ("deploy/docker/compose.yaml", IMAGE),
    ("deploy/helm/redoubt/Chart.yaml", CHART),
    ("deploy/helm/redoubt-operator/Chart.yaml", CHART),
    ("deploy/kubernetes/exporter.yaml", IMAGE),
];

/// Returns the path and the contents of each file, with the current version.
pub(super) fn files() -> Outcome<Vec<(String, String)>> {
    let file = |(path, prefixes): (&str, &[&str])| {
        let text = fs::read_to_string(workspace::root().join(path)).during(|| path.to_owned())?;
        let text = replace(text, prefixes, env!("CARGO_PKG_VERSION")).during(|| path.to_owned())?;
        Ok((path.to_owned(), text))
    };
    FILES.into_iter().map(file).collect()
}

fn replace(mut text: String, prefixes: &[&str], version: &str) -> Outcome<String> {
    for prefix in prefixes {
        let split = |line: &str| Some(line.trim_start().strip_prefix(prefix)?.len());
        ensure(text.lines().any(|line| split(line).is_some()), || {
            format!("no line starts with `{prefix}`")
        })?;
        let lines = text.lines().map(|line| match split(line) {
            Some(old_len) => format!("{}{version}\n", &line[..line.len() - old_len]),
            None => format!("{line}\n"),
        });
        text = lines.collect();
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_lines_change_and_each_must_exist() {
        let chart = "apiVersion: v2\n  version: 0.10.0\nappVersion: 1\n";
        let expected = "apiVersion: v2\n  version: 2.0.0\nappVersion: 2.0.0\n";
        assert_eq!(replace(chart.into(), CHART, "2.0.0").unwrap(), expected);
        assert!(replace(chart.into(), IMAGE, "2.0.0").is_err());
    }
}
