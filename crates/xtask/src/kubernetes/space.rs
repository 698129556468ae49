//! A namespace of the cluster, and what a user does in it with `kubectl`.

use super::cluster;
use super::login::Login;
use crate::failure::{Failure, Outcome, ensure};
use crate::{run, wait};
use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

/// How long a group may take to become ready, or to replace its pods. DNS answers are cached for 30 s.
pub const READY_MS: u64 = 240_000;
const MANIFESTS: &str =
    "redoubt,redisfailover,redis,redisreplication,rediscluster,redisenterprisedatabase";
const POLL_INTERVAL: Duration = Duration::from_millis(600);

/// A namespace that nobody else uses.
pub struct Space {
    /// Its name.
    pub name: String,
    /// So many times longer than usual clients may wait: the machine may have more to do than this.
    pub patience: u64,
}

impl Space {
    /// Makes it, and waits until pods can be made there.
    ///
    /// # Errors
    /// When the API server refuses.
    pub fn new(name: &str, patience: u64) -> Outcome<Space> {
        kubectl(&["create", "namespace", name])?;
        kubectl(&["label", "namespace", name, "pod-security.kubernetes.io/enforce=restricted"])?;
        let space = Space { name: name.to_owned(), patience };
        space.until(
            "the account of its pods",
            30_000,
            "serviceaccount/default",
            "{.metadata.name}",
            |name| name == "default",
        )?;
        Ok(space)
    }

    /// Runs `kubectl` with these words here, and returns what it prints.
    ///
    /// # Errors
    /// When it refuses.
    pub fn kubectl(&self, words: &[&str]) -> Outcome<String> {
        // Now and then it misses that a pod has gone whose name is in use again, and would wait for a week.
        let patience: &[&str] = if words.contains(&"delete") { &["--timeout=60s"] } else { &[] };
        kubectl(&[&["--namespace", &self.name], words, patience].concat())
    }

    /// Applies a manifest as strictly as there is.
    ///
    /// # Errors
    /// When the API server refuses it.
    pub fn apply(&self, manifest: &str) -> Outcome {
        let mut command =
            command(&["--namespace", &self.name, "apply", "--validate=strict", "-f", "-"]);
        let pipes = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut applied = pipes.spawn()?;
        if let Some(mut input) = applied.stdin.take() {
            input.write_all(manifest.as_bytes())?;
        }
        let ended = applied.wait_with_output()?;
        let said = String::from_utf8_lossy(&ended.stderr).into_owned();
        if ended.status.success() { Ok(()) } else { Err(Failure::new(said)) }
    }

    /// The field of an object that `path` names, as `{.status.phase}`; empty if there is none.
    pub fn field(&self, object: &str, path: &str) -> String {
        let path = format!("-o=jsonpath={path}");
        self.kubectl(&["get", object, "--ignore-not-found", &path]).unwrap_or_default()
    }

    /// Waits until a field is as `holds` says.
    ///
    /// # Errors
    /// When it is not, for so long; it says what it was.
    pub fn until(
        &self,
        what: &str,
        limit_ms: u64,
        object: &str,
        path: &str,
        holds: impl Fn(&str) -> bool,
    ) -> Outcome {
        let mut last = String::new();
        let waited = wait::until(what, limit_ms, || {
            last = self.field(object, path);
            holds(&last).then_some(())
        });
        waited.map_err(|failure| Failure::new(format!("{failure}; {object} {path} is {last:?}")))
    }

    /// Applies a `RedoubtCluster` with the fields of a spec, in YAML's flow style.
    ///
    /// # Errors
    /// When the API server refuses it.
    pub fn group(&self, name: &str, fields: &str) -> Outcome {
        self.object("redoubt.io/v1", "RedoubtCluster", name, &format!("spec: {{{fields}}}"))
    }

    /// Applies an object with top-level fields in YAML's flow style.
    ///
    /// # Errors
    /// When the API server refuses it.
    pub fn object(&self, version: &str, kind: &str, name: &str, fields: &str) -> Outcome {
        self.apply(&format!(
            "---\n{{apiVersion: {version}, kind: {kind}, metadata: {{name: {name}}}, {fields}}}"
        ))
    }

    /// Applies a merge patch in YAML.
    ///
    /// # Errors
    /// When the API server refuses it.
    pub fn patch(&self, object: &str, patch: &str) -> Outcome {
        self.kubectl(&["patch", object, "--type=merge", "--patch", &format!("---\n{patch}")])
            .map(drop)
    }

    /// Waits until the status and message of a condition, joined by a space, contain `expected`.
    ///
    /// # Errors
    /// When they do not within [`READY_MS`].
    pub fn condition(&self, object: &str, kind: &str, expected: &str) -> Outcome {
        let condition = format!(".status.conditions[?(@.type=='{kind}')]");
        let path = format!("{{{condition}.status}} {{{condition}.message}}");
        self.until(&format!("{kind}: {expected}"), READY_MS, object, &path, |found| {
            found.contains(expected)
        })
    }

    /// The DNS name of a service, or of a pod as `POD.SERVICE`.
    pub fn host(&self, name: &str) -> String {
        format!("{name}.{}.svc.cluster.local", self.name)
    }

    /// The login with the generated password of a `RedoubtCluster`.
    ///
    /// # Errors
    /// When there is no such secret.
    pub fn login(&self, group: &str) -> Outcome<Login> {
        let password = Some(self.secret(&format!("{group}-password"), "password")?);
        Ok(Login { password, ..Login::default() })
    }

    /// Writes a file for this scenario.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn file(&self, name: &str, text: &str) -> Outcome<PathBuf> {
        let path = logs()?.join(format!("{}-{name}", self.name));
        fs::write(&path, text)?;
        Ok(path)
    }

    /// Saves the objects, events and logs of the namespace, and the operator's log.
    pub fn save_diagnostics(&self) {
        let logs = [
            "logs",
            "--prefix",
            "--timestamps",
            "--ignore-errors",
            "--all-containers",
            "--tail=400",
        ];
        let parts = [
            self.kubectl(&["get", "pods", "-o=wide", "--show-labels"]),
            self.kubectl(&["get", MANIFESTS, "-o=jsonpath={.items[*].status}"]),
            self.kubectl(&["events"]),
            self.kubectl(&[&logs[..], &["--selector=!none"]].concat()),
            kubectl(&[&logs[..], &["--namespace=redoubt-system", "--selector=!none"]].concat()),
        ];
        let text = parts.map(|part| part.unwrap_or_else(|failure| failure.to_string())).join("\n");
        if let Ok(path) = self.file("diagnostics", &text) {
            println!("  diagnostics: {}", path.display());
        }
    }

    /// The only pod with these labels.
    ///
    /// # Errors
    /// When there is none, or more than one.
    pub fn pod(&self, labels: &str) -> Outcome<String> {
        let path = "-o=jsonpath={.items[*].metadata.name}";
        let found = self.kubectl(&["get", "pods", "--selector", labels, path])?;
        ensure(found.split_whitespace().count() == 1, || format!("{labels} has {found:?}"))?;
        Ok(found)
    }

    /// What a secret holds at a key.
    ///
    /// # Errors
    /// When there is no such secret.
    pub fn secret(&self, secret: &str, key: &str) -> Outcome<String> {
        let template = format!("-o=go-template={{{{index .data \"{key}\" | base64decode}}}}");
        self.kubectl(&["get", "secret", secret, &template])
    }

    /// Whether so many pods with these labels are ready, and no other is there.
    pub fn is_ready(&self, labels: &str, count: usize) -> bool {
        let path = "{range .items[*]}{.status.conditions[?(@.type=='Ready')].status} {end}";
        let path = format!("-o=jsonpath={path}");
        let found = self.kubectl(&["get", "pods", "--selector", labels, &path]).unwrap_or_default();
        let ready: Vec<&str> = found.split_whitespace().collect();
        ready.len() == count && ready.iter().all(|word| *word == "True")
    }

    /// Waits for that, and until no manifest reports that it is not ready.
    ///
    /// # Errors
    /// When it does not come about, for so long.
    pub fn ready(&self, labels: &str, count: usize, limit_ms: u64) -> Outcome {
        let path = "{.items[*].status.conditions[?(@.type=='Ready')].status}";
        let is_ready = || {
            (self.is_ready(labels, count) && !self.field(MANIFESTS, path).contains("False"))
                .then_some(())
        };
        wait::until("ready pods", limit_ms, is_ready).map_err(|failure| {
            let pods = self.kubectl(&["get", "pods", "-o=wide"]).unwrap_or_default();
            Failure::new(format!("{failure}: {count} with {labels}\n{pods}"))
        })
    }
}

impl Drop for Space {
    /// What is there ends by itself, beside what comes next.
    fn drop(&mut self) {
        let _ = kubectl(&["delete", "namespace", &self.name, "--wait=false"]);
    }
}

/// The directory of the cluster's logs.
///
/// # Errors
/// Outside of a cluster.
pub fn logs() -> Outcome<PathBuf> {
    Ok(cluster::state()?.join("log"))
}

/// Runs `kubectl` with these words, and returns what it prints.
///
/// # Errors
/// When it refuses.
pub fn kubectl(words: &[&str]) -> Outcome<String> {
    // Scenarios poll, and would take the processors from the cluster.
    if words.contains(&"get") {
        wait::pause(POLL_INTERVAL);
    }
    run::output(&mut command(words))
}

fn command(words: &[&str]) -> Command {
    let mut command = Command::new("kubectl");
    command.args(words);
    command
}
