//! Where the drill's backups lie: a folder, or a store in a process of its own that can die.

use crate::failure::{Outcome, ensure};
use crate::process::Process;
use crate::setup::stores;
use crate::{page, run, wait};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// How long a store may take until it takes objects.
const START_MS: u64 = 60_000;
/// The bucket, or the container.
const BUCKET: &str = "backups";
/// Ports of `SeaweedFS`, whose parts talk to each other.
const SEAWEED_PORTS: u16 = 9;
/// Who may do everything there, as it is told.
const SEAWEED_USERS: &str = r#"{"identities":[{"name":"drill","credentials":[{"accessKey":"drill","secretKey":"drill"}],"actions":["Admin"]}]}"#;
/// Makes a container of the emulator, whose name and key everybody knows.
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

/// What kinds there are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Of this machine.
    Folder,
    /// What speaks S3.
    S3,
    /// Azure's emulator.
    Azure,
}

/// One place.
pub struct Place {
    kind: Kind,
    folder: PathBuf,
    /// The address at which an S3 server listens.
    host: &'static str,
    port: u16,
    process: Option<Process>,
}

impl Place {
    /// Makes one whose data and log are in `folder`.
    ///
    /// # Errors
    /// When its program cannot be had, or does not serve.
    pub fn start(kind: Kind, folder: &Path) -> Outcome<Place> {
        Place::start_at(kind, folder, "127.0.0.1")
    }

    /// The same, with an S3 server at another address of this machine.
    ///
    /// # Errors
    /// See [`Place::start`].
    pub fn start_at(kind: Kind, folder: &Path, host: &'static str) -> Outcome<Place> {
        fs::create_dir_all(folder.join("data"))?;
        let port = ports::free(SEAWEED_PORTS)?;
        let mut place = Place { kind, folder: folder.to_path_buf(), host, port, process: None };
        place.revive()?;
        match kind {
            Kind::Folder => {}
            Kind::S3 => {
                // A folder of its files is a bucket.
                let request = format!("POST /buckets/{BUCKET}/");
                let made = page::ask("127.0.0.1", place.port + 4, &request)?;
                ensure(made.0 == 201, || format!("no bucket: {made:?}"))?;
            }
            Kind::Azure => {
                let mut node = Command::new("node");
                let port = port.to_string();
                run::output(node.args(["-e", NEW_CONTAINER, &port, BUCKET]))?;
            }
        }
        Ok(place)
    }

    /// What `redoubt backup` is told of it.
    pub fn name(&self) -> String {
        match self.kind {
            Kind::Folder => self.folder.join("data").display().to_string(),
            Kind::S3 => format!("s3://{BUCKET}/drill"),
            Kind::Azure => format!("az://{BUCKET}/drill"),
        }
    }

    /// What the environment of `redoubt backup` says of it.
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        let port = self.port + u16::from(self.kind == Kind::S3) * 6;
        let address = format!("http://{}:{port}", self.host);
        let word = str::to_owned;
        match self.kind {
            Kind::Folder => Vec::new(),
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

    /// Whether it can die.
    pub fn is_mortal(&self) -> bool {
        self.process.is_some()
    }

    /// Kills it with -9. The emulator is asked to end: it notes what it has taken seconds later, and promises no more.
    pub fn kill(&mut self) {
        let Some(mut process) = self.process.take() else { return };
        if self.kind != Kind::Azure || process.terminate().is_err() {
            process.kill();
        }
    }

    /// Starts it again, if it is dead.
    ///
    /// # Errors
    /// When it does not serve.
    pub fn revive(&mut self) -> Outcome {
        if self.is_mortal() || self.kind == Kind::Folder {
            return Ok(());
        }
        let command = if self.kind == Kind::S3 { self.seaweedfs()? } else { self.azurite()? };
        self.process = Some(Process::start(command, &self.folder.join("store.log"))?);
        let port = self.port + u16::from(self.kind == Kind::S3) * 6;
        wait::until("a store", START_MS, || page::ask(self.host, port, "GET /").ok())?;
        Ok(())
    }

    fn seaweedfs(&self) -> Outcome<Command> {
        let mut command = Command::new(stores::seaweedfs()?);
        let users = self.folder.join("users.json");
        fs::write(&users, SEAWEED_USERS)?;
        command.args(["server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-filer", "-s3"]);
        command.arg(format!("-s3.ip.bind={}", self.host));
        command.args(["-volume.max=0", "-master.volumeSizeLimitMB=1000", "-s3.port.iceberg=0"]);
        command.arg(format!("-dir={}", self.folder.join("data").display()));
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
        command.arg(self.port.to_string()).arg("--location").arg(self.folder.join("data"));
        command.args(["--skipApiVersionCheck", "--disableTelemetry", "--silent"]);
        Ok(command)
    }
}
