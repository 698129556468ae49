//! The backup store of a test: a directory, or an object store in a separate process that can be killed.

use harness::failure::{Outcome, ensure};
use harness::process::Process;
use harness::setup::stores;
use harness::{http, run, wait};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The timeout for a store to accept requests.
const START_MS: u64 = 60_000;
/// The name of the bucket or container.
const BUCKET: &str = "backups";
/// The number of ports that the components of `SeaweedFS` need.
const SEAWEED_PORTS: u16 = 9;
/// The `SeaweedFS` identity configuration, with one administrator.
const SEAWEED_USERS: &str = r#"{"identities":[{"name":"drill","credentials":[{"accessKey":"drill","secretKey":"drill"}],"actions":["Admin"]}]}"#;
/// A script that creates a container in Azurite, with the emulator's well-known account name and key.
const NEW_CONTAINER: &str = r#"
const [, port, name] = process.argv;
const account = "devstoreaccount1";
const key = "Eby8vdM02xNOcqFlqUwJPLlmEtlCDXJ1OUzFT50uSRZ6IFsuFq2UVErCz4I6tq/K1SZFPTOtr/KBHBeksoGMGw==";
const headers = { "x-ms-date": new Date().toUTCString(), "x-ms-version": "2021-12-02" };
const lines = Object.entries(headers).map(([word, value]) => `${word}:${value}\n`).join("");
const text = `PUT${"\n".repeat(12)}${lines}/${account}/${account}/${name}\nrestype:container`;
const proof = require("crypto").createHmac("sha256", Buffer.from(key, "base64")).update(text).digest("base64");
headers.Authorization = `SharedKey ${account}:${proof}`;
fetch(`http://127.0.0.1:${port}/${account}/${name}?restype=container`, { method: "PUT", headers })
  .then((answer) => process.exit(answer.status === 201 ? 0 : 1));
"#;

/// The kinds of store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A local directory.
    Directory,
    /// An S3-compatible server.
    S3,
    /// The Azure Blob Storage emulator.
    Azure,
}

/// A running backup store.
pub struct Store {
    kind: Kind,
    directory: PathBuf,
    /// The address at which an S3 server listens.
    host: &'static str,
    port: u16,
    process: Option<Process>,
}

impl Store {
    /// Starts a store with its data and log in `directory`.
    ///
    /// # Errors
    /// Returns an error if the store's executable is unavailable or fails to start.
    pub fn start(kind: Kind, directory: &Path) -> Outcome<Store> {
        Store::start_at(kind, directory, "127.0.0.1")
    }

    /// Like [`Store::start`], with the S3 server listening on the local address `host`.
    ///
    /// # Errors
    /// See [`Store::start`].
    pub fn start_at(kind: Kind, directory: &Path, host: &'static str) -> Outcome<Store> {
        fs::create_dir_all(directory.join("data"))?;
        let port = ports::free(SEAWEED_PORTS)?;
        let mut store =
            Store { kind, directory: directory.to_path_buf(), host, port, process: None };
        store.ensure_running()?;
        match kind {
            Kind::Directory => {}
            Kind::S3 => {
                // A directory in the filer is a bucket.
                let request = format!("POST /buckets/{BUCKET}/");
                let made = http::query("127.0.0.1", store.port + 4, &request)?;
                ensure(made.0 == 201, || format!("cannot create the bucket: {made:?}"))?;
            }
            Kind::Azure => {
                let mut node = Command::new("node");
                let port = port.to_string();
                run::output(node.args(["-e", NEW_CONTAINER, &port, BUCKET]))?;
            }
        }
        Ok(store)
    }

    /// Returns the location to pass to `redoubt backup`.
    pub fn name(&self) -> String {
        match self.kind {
            Kind::Directory => self.directory.join("data").display().to_string(),
            Kind::S3 => format!("s3://{BUCKET}/drill"),
            Kind::Azure => format!("az://{BUCKET}/drill"),
        }
    }

    /// Returns the environment variables that `redoubt backup` needs to access the store.
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        let port = self.port + u16::from(self.kind == Kind::S3) * 6;
        let address = format!("http://{}:{port}", self.host);
        let word = str::to_owned;
        match self.kind {
            Kind::Directory => Vec::new(),
            Kind::S3 => vec![
                ("AWS_ACCESS_KEY_ID", word("drill")),
                ("AWS_SECRET_ACCESS_KEY", word("drill")),
                ("AWS_REGION", word("us-east-1")),
                ("AWS_ALLOW_HTTP", word("true")),
                ("AWS_ENDPOINT_URL", address),
            ],
            Kind::Azure => vec![
                ("AZURE_STORAGE_USE_EMULATOR", word("true")),
                ("AZURITE_BLOB_STORAGE_URL", address),
            ],
        }
    }

    /// Returns whether the store has a running process.
    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Kills the store with SIGKILL. Azurite is shut down gracefully instead, because it persists accepted writes only
    /// seconds later and does not guarantee durability.
    pub fn kill(&mut self) {
        let Some(mut process) = self.process.take() else { return };
        if self.kind != Kind::Azure || process.terminate().is_err() {
            process.kill();
        }
    }

    /// Starts the store's process unless it is running.
    ///
    /// # Errors
    /// Returns an error if the store does not accept requests in time.
    pub fn ensure_running(&mut self) -> Outcome {
        if self.is_running() || self.kind == Kind::Directory {
            return Ok(());
        }
        let command = if self.kind == Kind::S3 { self.seaweedfs()? } else { self.azurite()? };
        self.process = Some(Process::start(command, &self.directory.join("store.log"))?);
        let port = self.port + u16::from(self.kind == Kind::S3) * 6;
        wait::until("a store", START_MS, || http::query(self.host, port, "GET /").ok())?;
        Ok(())
    }

    fn seaweedfs(&self) -> Outcome<Command> {
        let mut command = Command::new(stores::seaweedfs()?);
        let users = self.directory.join("users.json");
        fs::write(&users, SEAWEED_USERS)?;
        command.args(["server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-filer", "-s3"]);
        command.arg(format!("-s3.ip.bind={}", self.host));
        command.args(["-volume.max=0", "-master.volumeSizeLimitMB=1000", "-s3.port.iceberg=0"]);
        command.arg(format!("-dir={}", self.directory.join("data").display()));
        command.arg(format!("-s3.config={}", users.display()));
        let parts = ["master", "volume", "filer", "s3"];
        for (part, port) in parts.iter().zip((self.port..).step_by(2)) {
            command.arg(format!("-{part}.port={port}"));
            command.arg(format!("-{part}.port.grpc={}", port + 1));
        }
        Ok(command)
    }

    fn azurite(&self) -> Outcome<Command> {
        let mut command = Command::new("node");
        command.arg(stores::azurite()?).args(["--blobHost", "127.0.0.1", "--blobPort"]);
        command.arg(self.port.to_string()).arg("--location").arg(self.directory.join("data"));
        command.args(["--skipApiVersionCheck", "--disableTelemetry", "--silent"]);
        Ok(command)
    }
}
