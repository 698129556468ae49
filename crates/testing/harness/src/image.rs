//! Writes the container image without a container engine, for `cargo xtask image` and the Kubernetes suite.
//!
//! The image contains only the static binaries, their symlinks, an empty `/data`, the user database and license
//! notices. It has no shell, libraries or certificates. Its runtime configuration comes from the last stage of
//! `deploy/docker/Dockerfile`, which builds the image with an engine.

pub mod layout;
pub mod metadata;
pub mod tree;

use crate::failure::{During, Failure, Outcome};
use crate::workspace;
use layout::Image;
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use tree::Tree;

/// The names of the symlinks to the binary, with the subcommand that each runs.
pub const LINKS: [(&str, &str); 6] = [
    ("redis-server", "server"),
    ("redis-sentinel", "sentinel"),
    ("redis-cli", "cli"),
    ("redis-benchmark", "benchmark"),
    ("redis-check-rdb", "check-rdb"),
    ("redis-check-aof", "check-aof"),
];
/// The file that defines the image's runtime configuration.
const RECIPE: &str = "deploy/docker/Dockerfile";
/// The package and the name of each binary.
pub const PROGRAMS: [(&str, &str); 2] = [("redoubt", "redoubt"), ("operator", "redoubt-operator")];
/// The symlinks to the operator's binary: the `kubectl` plugin, and the command that `kubectl cp` runs.
const OPERATOR_LINKS: [&str; 2] = ["kubectl-redoubt", "tar"];
/// The data directory. It is the only writable directory, and any user can write to it.
const DATA: &str = "data";
/// The same users as in the Redis image, so that its volumes can be reused.
const USERS: &str = "root:x:0:0:root:/:/\nredis:x:999:999:redis:/data:/\n";
const GROUPS: &str = "root:x:0:\nredis:x:999:\n";

/// Writes the image into `directory`, and returns its archive. `paths` are the server and the operator. If they are linked
/// dynamically, as development builds are, the image gets their libraries. `documents` are the paths and texts of further
/// files. `commit` is the commit ID of the binaries, if known.
///
/// # Errors
/// Returns an error if a program cannot be read or a tool fails.
pub fn write(
    directory: &Path,
    target: &str,
    paths: &[PathBuf],
    documents: &[(&str, String)],
    commit: Option<&str>,
) -> Outcome<PathBuf> {
    let architecture = metadata::architecture(target)?;
    let time = metadata::commit_time()?;
    fs::create_dir_all(directory)?;
    let mut programs = Vec::new();
    for ((_, name), path) in PROGRAMS.into_iter().zip(paths) {
        programs.push((name, fs::read(path).during(|| path.display().to_string())?));
    }
    let root = root(&directory.join("image"), time, &programs)?;
    paths.iter().try_for_each(|path| root.libraries_of(path, ""))?;
    documents.iter().try_for_each(|(path, text)| root.file(path, text))?;
    let version = env!("CARGO_PKG_VERSION");
    let mut config = recipe(&fs::read_to_string(workspace::root().join(RECIPE))?)?;
    config["Labels"]["org.opencontainers.image.version"] = json!(version);
    config["Labels"]["org.opencontainers.image.revision"] = json!(commit.unwrap_or_default());
    let image = Image {
        name: &format!("redoubt:{version}"),
        architecture,
        created: &metadata::written(time)?,
        config,
    };
    let archive = directory.join(format!("redoubt-image_{version}_{architecture}.tar"));
    layout::write(&image, &root, &[DATA], time, &archive)?;
    Ok(archive)
}

/// Creates the image's root file system.
fn root(directory: &Path, time: u64, programs: &[(&str, Vec<u8>)]) -> Outcome<Tree> {
    let tree = Tree::new(directory, time)?;
    tree.file("etc/passwd", USERS)?;
    tree.file("etc/group", GROUPS)?;
    for (name, bytes) in programs {
        tree.program(&format!("usr/bin/{name}"), bytes)?;
    }
    for (name, _) in LINKS {
        tree.link(&format!("usr/bin/{name}"), "redoubt")?;
    }
    for name in OPERATOR_LINKS {
        tree.link(&format!("usr/bin/{name}"), "redoubt-operator")?;
    }
    tree.open_directory(DATA)?;
    Ok(tree)
}

/// Converts the last stage of a Dockerfile to an OCI image configuration.
fn recipe(dockerfile: &str) -> Outcome<Value> {
    let mut config = json!({});
    for line in dockerfile.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        let list = || serde_json::from_str::<Vec<String>>(rest).during(|| line.to_owned());
        let pair = || {
            let (name, value) = rest.split_once('=').unwrap_or((rest, ""));
            (name.to_owned(), value.trim_matches('"').to_owned())
        };
        match word {
            "FROM" => config = json!({}),
            "COPY" | "RUN" | "ARG" => {}
            "USER" => config["User"] = json!(rest),
            "WORKDIR" => config["WorkingDir"] = json!(rest),
            "VOLUME" => config["Volumes"][rest] = json!({}),
            "EXPOSE" => {
                for port in rest.split(' ') {
                    config["ExposedPorts"][format!("{port}/tcp")] = json!({});
                }
            }
            "ENV" => {
                let (name, value) = pair();
                let known = config["Env"].as_array().cloned().unwrap_or_default();
                let all = known.into_iter().chain([json!(format!("{name}={value}"))]);
                config["Env"] = all.collect();
            }
            "LABEL" => {
                let (name, value) = pair();
                config["Labels"][name] = json!(value);
            }
            "ENTRYPOINT" => config["Entrypoint"] = json!(list()?),
            "CMD" => config["Cmd"] = json!(list()?),
            _ => return Err(Failure::new(format!("{RECIPE}: unsupported instruction {word}"))),
        }
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run;
    use std::process::Command;

    #[test]
    fn the_last_stage_defines_the_image_configuration() {
        let text = fs::read_to_string(workspace::root().join(RECIPE)).unwrap();
        let config = recipe(&text).unwrap();
        assert_eq!(config["User"], "999:999");
        assert_eq!(config["Entrypoint"], json!(["/usr/bin/redoubt"]));
        assert_eq!(config["Env"], json!(["PATH=/usr/bin"]));
        assert_eq!(config["ExposedPorts"], json!({"6379/tcp": {}, "26379/tcp": {}}));
        assert!(recipe("FROM scratch\nSHELL [\"sh\"]").is_err());
    }

    #[test]
    fn the_image_is_reproducible_and_contains_the_binaries() {
        let directory = workspace::scratch("image-layout").unwrap();
        let programs = [("redoubt", b"server".to_vec()), ("redoubt-operator", b"agent".to_vec())];
        let archives = ["one", "two"].map(|name| {
            let root = root(&directory.join("root"), 1_700_000_000, &programs).unwrap();
            let image = Image {
                name: "redoubt:1",
                architecture: "amd64",
                created: "2023-11-14T22:13:20Z",
                config: json!({"User": "999:999"}),
            };
            let archive = directory.join(format!("{name}.tar"));
            layout::write(&image, &root, &[DATA], 1_700_000_000, &archive).unwrap();
            archive
        });
        let [one, two] = archives.each_ref().map(|path| fs::read(path).unwrap());
        assert!(one == two);
        let found = directory.join("found");
        let config = layout::unpack(&archives[0], &found).unwrap();
        assert_eq!(config, json!({"User": "999:999"}));
        assert_eq!(fs::read(found.join("usr/bin/redis-cli")).unwrap(), b"server");
        assert_eq!(fs::read(found.join("usr/bin/kubectl-redoubt")).unwrap(), b"agent");
        let mode = |path: &str| {
            let mut stat = Command::new("stat");
            run::output(stat.args(["-c", "%a"]).arg(found.join(path))).unwrap()
        };
        assert_eq!((mode("usr/bin/redoubt").trim(), mode("data").trim()), ("755", "1777"));
        fs::remove_dir_all(directory).unwrap();
    }
}
