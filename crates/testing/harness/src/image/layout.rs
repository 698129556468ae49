//! Writes an image as one `.tar` in the OCI layout, with an additional manifest for older versions of `docker load`.
//!
//! ```text
//! oci-layout  index.json     -> manifest -> config, layer     all in blobs/sha256/, under their digests
//! manifest.json              -> config, layer
//! ```
//!
//! Source: `image-layout.md`, `manifest.md` and `config.md` of the OCI image specification.

use super::tree::Tree;
use crate::failure::{During, Failure, Outcome, ensure};
use crate::run;
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const BLOBS: &str = "blobs/sha256";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar+gzip";

/// The metadata of an image.
pub struct Image<'a> {
    /// The name and tag, such as `redoubt:1.2.3`.
    pub name: &'a str,
    /// The CPU architecture, such as `amd64`.
    pub architecture: &'a str,
    /// The creation time, such as `2026-12-24T05:50:00Z`.
    pub created: &'a str,
    /// The runtime configuration.
    pub config: Value,
}

/// Writes an image with the single layer `root` to `archive`. The directories in `open` are world-writable.
///
/// # Errors
/// Returns an error if a tool is missing or fails.
pub fn write(image: &Image, root: &Tree, open: &[&str], time: u64, archive: &Path) -> Outcome {
    let directory = archive.with_extension("parts");
    let parts = Tree::new(&directory, time)?;
    parts.directory(BLOBS)?;
    let layer = directory.join("layer");
    root.plain(&layer, open)?;
    let content = digest(&layer)?;
    run::output(Command::new("gzip").arg("-n").arg(&layer))?;
    let layer = blob(&directory, &directory.join("layer.gz"), LAYER)?;
    let json = |value: &Value, kind: &str| {
        let path = directory.join("json");
        fs::write(&path, value.to_string())?;
        blob(&directory, &path, kind)
    };
    let config = json!({
        "architecture": image.architecture,
        "os": "linux",
        "created": image.created,
        "config": image.config,
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{content}")] },
        "history": [{ "created": image.created, "created_by": "cargo xtask image" }],
    });
    let config = json(&config, CONFIG)?;
    let manifest = json!({
        "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [layer],
    });
    let mut manifest = json(&manifest, MANIFEST)?;
    let tag = image.name.rsplit(':').next();
    manifest["annotations"] = json!({
        "io.containerd.image.name": format!("docker.io/library/{}", image.name),
        "org.opencontainers.image.ref.name": tag,
    });
    let index = json!({ "schemaVersion": 2, "manifests": [manifest] });
    parts.file("index.json", index.to_string())?;
    parts.file("oci-layout", json!({ "imageLayoutVersion": "1.0.0" }).to_string())?;
    let old = json!([{
        "Config": place(&config)?, "RepoTags": [image.name], "Layers": [place(&layer)?],
    }]);
    parts.file("manifest.json", old.to_string())?;
    parts.plain(archive, &[])?;
    Ok(fs::remove_dir_all(directory)?)
}

/// Unpacks `archive` into `directory` as an engine would, and returns the runtime configuration.
///
/// # Errors
/// Returns an error if a blob does not match its digest or size.
pub fn unpack(archive: &Path, directory: &Path) -> Outcome<Value> {
    let parts = archive.with_extension("read");
    fs::create_dir_all(&parts)?;
    extract(archive, &parts)?;
    let index: Value = serde_json::from_str(&fs::read_to_string(parts.join("index.json"))?)?;
    let part = |described: &Value| -> Outcome<PathBuf> {
        let path = parts.join(place(described)?);
        let found = (digest(&path)?, fs::metadata(&path)?.len());
        let wanted = described["digest"].as_str().unwrap_or_default();
        let is_complete = format!("sha256:{}", found.0) == wanted && described["size"] == found.1;
        ensure(is_complete, || format!("{described} is {found:?}"))?;
        Ok(path)
    };
    let json = |described: &Value| -> Outcome<Value> {
        Ok(serde_json::from_str(&fs::read_to_string(part(described)?)?)?)
    };
    let manifest = json(&index["manifests"][0])?;
    let mut config = json(&manifest["config"])?;
    let layer = part(&manifest["layers"][0])?;
    fs::create_dir_all(directory)?;
    extract(&layer, directory)?;
    fs::remove_dir_all(parts)?;
    Ok(config["config"].take())
}

fn extract(archive: &Path, directory: &Path) -> Outcome {
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--preserve-permissions", "--file"])
        .arg(archive)
        .arg("-C")
        .arg(directory);
    run::output(&mut tar).map(drop)
}

/// Moves a file to the blob directory and returns its descriptor.
fn blob(directory: &Path, file: &Path, kind: &str) -> Outcome<Value> {
    let sum = digest(file)?;
    let size = fs::metadata(file)?.len();
    fs::rename(file, directory.join(BLOBS).join(&sum))?;
    Ok(json!({ "mediaType": kind, "digest": format!("sha256:{sum}"), "size": size }))
}

/// Returns the path of the blob that a descriptor refers to.
fn place(described: &Value) -> Outcome<String> {
    let sum = described["digest"].as_str().and_then(|digest| digest.strip_prefix("sha256:"));
    let sum = sum.ok_or_else(|| Failure::new(format!("no digest in {described}")))?;
    Ok(format!("{BLOBS}/{sum}"))
}

fn digest(file: &Path) -> Outcome<String> {
    let output = run::output(Command::new("sha256sum").arg(file))?;
    let sum = output.split(' ').next().filter(|sum| sum.len() == 64);
    sum.map(str::to_owned).ok_or_else(|| Failure::new(output.clone())).during(|| "sha256sum".into())
}
