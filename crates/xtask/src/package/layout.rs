//! An image as one `.tar`: the layout of the Open Container Initiative, and beside it the list by which older versions of
//! `docker load` find the same parts.
//!
//!     oci-layout  index.json     -> manifest -> config, layer     all in blobs/sha256/, under their digests
//!     manifest.json              -> config, layer
//!
//! Source: `image-layout.md`, `manifest.md` and `config.md` of the OCI's image specification.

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

/// What is said of the files.
pub struct Image<'a> {
    /// Such as `redoubt:0.1.0`.
    pub name: &'a str,
    /// The processor: `amd64`.
    pub architecture: &'a str,
    /// When, as `2026-12-24T05:50:00Z`.
    pub created: &'a str,
    /// How a container is run.
    pub config: Value,
}

/// Writes the image whose one layer is `root` to `archive`. Anybody may write into its folders `open`.
///
/// # Errors
/// When a tool is missing or fails.
pub fn write(image: &Image, root: &Tree, open: &[&str], time: u64, archive: &Path) -> Outcome {
    let folder = archive.with_extension("parts");
    let parts = Tree::new(&folder, time)?;
    parts.folder(BLOBS)?;
    let layer = folder.join("layer");
    root.plain(&layer, open)?;
    let content = digest(&layer)?;
    run::output(Command::new("gzip").arg("-n").arg(&layer))?;
    let layer = blob(&folder, &folder.join("layer.gz"), LAYER)?;
    let json = |value: &Value, kind: &str| {
        let path = folder.join("json");
        fs::write(&path, value.to_string())?;
        blob(&folder, &path, kind)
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
    Ok(fs::remove_dir_all(folder)?)
}

/// Puts what is in `archive` into `folder`, as an engine would, and returns how a container is run.
///
/// # Errors
/// When a part is not what its digest and its size say.
pub fn unpack(archive: &Path, folder: &Path) -> Outcome<Value> {
    let parts = archive.with_extension("read");
    fs::create_dir_all(&parts)?;
    extract(archive, &parts)?;
    let index: Value = serde_json::from_str(&fs::read_to_string(parts.join("index.json"))?)?;
    let part = |described: &Value| -> Outcome<PathBuf> {
        let path = parts.join(place(described)?);
        let found = (digest(&path)?, fs::metadata(&path)?.len());
        let wanted = described["digest"].as_str().unwrap_or_default();
        let is_whole = format!("sha256:{}", found.0) == wanted && described["size"] == found.1;
        ensure(is_whole, || format!("{described} is {found:?}"))?;
        Ok(path)
    };
    let json = |described: &Value| -> Outcome<Value> {
        Ok(serde_json::from_str(&fs::read_to_string(part(described)?)?)?)
    };
    let manifest = json(&index["manifests"][0])?;
    let mut config = json(&manifest["config"])?;
    let layer = part(&manifest["layers"][0])?;
    fs::create_dir_all(folder)?;
    extract(&layer, folder)?;
    fs::remove_dir_all(parts)?;
    Ok(config["config"].take())
}

fn extract(archive: &Path, folder: &Path) -> Outcome {
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--preserve-permissions", "--file"]).arg(archive).arg("-C").arg(folder);
    run::output(&mut tar).map(drop)
}

/// Moves a file among the blobs, and says what it is as others refer to it.
fn blob(folder: &Path, file: &Path, kind: &str) -> Outcome<Value> {
    let (sum, size) = (digest(file)?, fs::metadata(file)?.len());
    fs::rename(file, folder.join(BLOBS).join(&sum))?;
    Ok(json!({ "mediaType": kind, "digest": format!("sha256:{sum}"), "size": size }))
}

/// Where the part lies that is `described` so.
fn place(described: &Value) -> Outcome<String> {
    let sum = described["digest"].as_str().and_then(|digest| digest.strip_prefix("sha256:"));
    let sum = sum.ok_or_else(|| Failure::new(format!("no digest in {described}")))?;
    Ok(format!("{BLOBS}/{sum}"))
}

fn digest(file: &Path) -> Outcome<String> {
    let said = run::output(Command::new("sha256sum").arg(file))?;
    let sum = said.split(' ').next().filter(|sum| sum.len() == 64);
    sum.map(str::to_owned).ok_or_else(|| Failure::new(said.clone())).during(|| "sha256sum".into())
}
