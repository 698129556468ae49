//! A scenario's namespace, with helpers that run `kubectl` in it.

use super::cluster;
use super::login::Login;
use harness::failure::{Failure, Outcome, ensure};
use harness::{run, wait};
use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

/// How long a group may take to become ready, or to replace its pods. DNS answers are cached for 30 s.
pub const READY_MS: u64 = 240_000;
const MANIFESTS: &str =
    "redoubt,redisfailover,redis,redisreplication,rediscluster,redisenterprisedatabase";
/// The pause between two polls, which leaves CPU time for the cluster.
pub const POLL_INTERVAL: Duration = Duration::from_millis(600);

/// A namespace that belongs to one scenario.
pub struct Namespace {
    /// The name of the namespace.
    pub name: String,
    /// The factor by which write gaps may be longer, to allow for other load on the host.
    pub gap_factor: u64,
}

impl Namespace {
    /// Creates the namespace and waits until pods can be created in it.
    ///
    /// # Errors
    /// Returns an error if the API server rejects the request.
    pub fn new(name: &str, gap_factor: u64) -> Outcome<Namespace> {
        kubectl(&["create", "namespace", name])?;
        kubectl(&["label", "namespace", name, "pod-security.kubernetes.io/enforce=restricted"])?;
        let namespace = Namespace { name: name.to_owned(), gap_factor };
        // A node may still be recovering from the previous scenario, and would get no pods.
        let taints = "{.items[?(@.metadata.name!='client')].spec.taints[*].key}";
        namespace.until("healthy nodes", READY_MS, "nodes", taints, str::is_empty)?;
        namespace.until(
            "the default service account",
            30_000,
            "serviceaccount/default",
            "{.metadata.name}",
            |name| name == "default",
        )?;
        Ok(namespace)
    }

    /// Runs `kubectl` in this namespace and returns its output.
    ///
    /// # Errors
    /// Returns an error if `kubectl` fails.
    pub fn kubectl(&self, arguments: &[&str]) -> Outcome<String> {
        // `kubectl delete` can miss the deletion of a pod whose name is reused, and would then wait for a week.
        let gap_factor: &[&str] =
            if arguments.contains(&"delete") { &["--timeout=60s"] } else { &[] };
        kubectl(&[&["--namespace", &self.name], arguments, gap_factor].concat())
    }

    /// Applies a manifest with strict validation.
    ///
    /// # Errors
    /// Returns an error if the API server rejects the request.
    pub fn apply(&self, manifest: &str) -> Outcome {
        let mut command =
            command(&["--namespace", &self.name, "apply", "--validate=strict", "-f", "-"]);
        let pipes = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut applied = pipes.spawn()?;
        if let Some(mut input) = applied.stdin.take() {
            input.write_all(manifest.as_bytes())?;
        }
        let ended = applied.wait_with_output()?;
        let output = String::from_utf8_lossy(&ended.stderr).into_owned();
        if ended.status.success() { Ok(()) } else { Err(Failure::new(output)) }
    }

    /// Returns the field of an object at a path such as `{.status.phase}`, or an empty string if it does not exist.
    pub fn field(&self, object: &str, path: &str) -> String {
        let path = format!("-o=jsonpath={path}");
        self.kubectl(&["get", object, "--ignore-not-found", &path]).unwrap_or_default()
    }

    /// Waits until `holds` returns true for a field.
    ///
    /// # Errors
    /// Returns an error with the field's last value on timeout.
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
    /// Returns an error if the API server rejects the request.
    pub fn group(&self, name: &str, fields: &str) -> Outcome {
        self.object("redoubt.io/v1", "RedoubtCluster", name, &format!("spec: {{{fields}}}"))
    }

    /// Applies an object with top-level fields in YAML's flow style.
    ///
    /// # Errors
    /// Returns an error if the API server rejects the request.
    pub fn object(&self, version: &str, kind: &str, name: &str, fields: &str) -> Outcome {
        self.apply(&format!(
            "---\n{{apiVersion: {version}, kind: {kind}, metadata: {{name: {name}}}, {fields}}}"
        ))
    }

    /// Applies a merge patch in YAML.
    ///
    /// # Errors
    /// Returns an error if the API server rejects the request.
    pub fn patch(&self, object: &str, patch: &str) -> Outcome {
        self.kubectl(&["patch", object, "--type=merge", "--patch", &format!("---\n{patch}")])
            .map(drop)
    }

    /// Waits until the status and message of a condition, joined by a space, contain `expected`.
    ///
    /// # Errors
    /// Returns an error if they do not within [`READY_MS`].
    pub fn condition(&self, object: &str, kind: &str, expected: &str) -> Outcome {
        let condition = format!(".status.conditions[?(@.type=='{kind}')]");
        let path = format!("{{{condition}.status}} {{{condition}.message}}");
        self.until(&format!("{kind}: {expected}"), READY_MS, object, &path, |found| {
            found.contains(expected)
        })
    }

    /// Returns the DNS name of a Service, or of a pod given as `POD.SERVICE`.
    pub fn host(&self, name: &str) -> String {
        format!("{name}.{}.svc.cluster.local", self.name)
    }

    /// Returns the login with the generated password of a `RedoubtCluster`.
    ///
    /// # Errors
    /// Returns an error if the Secret does not exist.
    pub fn login(&self, group: &str) -> Outcome<Login> {
        let password = Some(self.secret(&format!("{group}-password"), "password")?);
        Ok(Login { password, ..Login::default() })
    }

    /// Writes a file for this scenario.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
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

    /// Returns the only pod that matches `labels`.
    ///
    /// # Errors
    /// Returns an error if there is not exactly one such pod.
    pub fn pod(&self, labels: &str) -> Outcome<String> {
        let path = "-o=jsonpath={.items[*].metadata.name}";
        let found = self.kubectl(&["get", "pods", "--selector", labels, path])?;
        ensure(found.split_whitespace().count() == 1, || format!("{labels} has {found:?}"))?;
        Ok(found)
    }

    /// Returns the value of `key` in a Secret.
    ///
    /// # Errors
    /// Returns an error if the Secret does not exist.
    pub fn secret(&self, secret: &str, key: &str) -> Outcome<String> {
        let template = format!("-o=go-template={{{{index .data \"{key}\" | base64decode}}}}");
        self.kubectl(&["get", "secret", secret, &template])
    }

    /// Returns whether exactly `count` pods match `labels` and all of them are ready.
    pub fn is_ready(&self, labels: &str, count: usize) -> bool {
        let path = "{range .items[*]}{.status.conditions[?(@.type=='Ready')].status} {end}";
        let path = format!("-o=jsonpath={path}");
        let found = self.kubectl(&["get", "pods", "--selector", labels, &path]).unwrap_or_default();
        let ready: Vec<&str> = found.split_whitespace().collect();
        ready.len() == count && ready.iter().all(|word| *word == "True")
    }

    /// Waits until exactly `count` pods match `labels`, all are ready, and no custom resource reports that it is not
    /// ready.
    ///
    /// # Errors
    /// Returns an error on timeout.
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

impl Drop for Namespace {
    /// Deletes the namespace in the background while the next scenario runs.
    fn drop(&mut self) {
        let _ = kubectl(&["delete", "namespace", &self.name, "--wait=false"]);
    }
}

/// Returns the directory of the cluster's logs.
///
/// # Errors
/// Returns an error if called outside the cluster.
pub fn logs() -> Outcome<PathBuf> {
    Ok(cluster::state()?.join("log"))
}

/// Runs `kubectl` and returns its output.
///
/// # Errors
/// Returns an error if `kubectl` fails.
pub fn kubectl(arguments: &[&str]) -> Outcome<String> {
    // Throttle polling, which would otherwise starve the cluster of CPU time.
    if arguments.contains(&"get") {
        wait::pause(POLL_INTERVAL);
    }
    run::output(&mut command(arguments))
}

fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new("kubectl");
    command.args(arguments);
    command
}
