//! `cargo xtask image`: an image for containers, made without an engine.
//!
//! It holds static programs, their names as links, an empty `/data` and the names of its users, nothing else: no shell,
//! no library, no certificates. How it is run stands in the last stage of `deploy/docker/Dockerfile`, which makes the
//! same image with an engine.

use super::layout::{self, Image};
use super::tree::Tree;
use super::{LINKS, TARGET, build};
use crate::arguments::Arguments;
use crate::failure::{During, Failure, Outcome, ensure};
use crate::process::Process;
use crate::{run, wait, workspace};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// What says how the image is run.
const RECIPE: &str = "deploy/docker/Dockerfile";
/// The programs, with the package of each.
const PROGRAMS: [(&str, &str); 2] = [("redoubt", "redoubt"), ("operator", "redoubt-operator")];
/// The other names of the operator's program: the `kubectl` plugin, and what `kubectl cp` runs.
const OPERATOR_LINKS: [&str; 2] = ["kubectl-redoubt", "tar"];
/// Where the data lie: the one folder that may be written to, by whichever user the container runs as.
const DATA: &str = "data";
/// As the image of Redis has them, whose volumes can so be taken over.
const USERS: &str = "root:x:0:0:root:/:/\nredis:x:999:999:redis:/data:/\n";
const GROUPS: &str = "root:x:0:\nredis:x:999:\n";

/// Runs the task.
///
/// # Errors
/// When something is missing for it, which is named, or the programs do not build.
pub fn task(mut arguments: Arguments) -> Outcome {
    let target = arguments.text("--target")?.unwrap_or_else(|| TARGET.to_owned());
    let built = arguments.text("--programs")?.map(PathBuf::from);
    let tests = arguments.flag("--test");
    arguments.finish()?;
    let mut programs = Vec::new();
    for (package, name) in PROGRAMS {
        programs.push(match &built {
            Some(folder) => folder.join(name),
            None => build::program(&target, package)?,
        });
    }
    let archive = write(&workspace::target().join("package"), &target, &programs)?;
    println!("{:>9} KB  {}", fs::metadata(&archive)?.len() / 1024, archive.display());
    if tests { test(&archive) } else { Ok(()) }
}

/// Writes the image into `folder`, and returns its archive. `paths` are the server and the operator. If they are linked
/// dynamically, as development builds are, the image gets their libraries.
///
/// # Errors
/// When a program cannot be read or a tool fails.
pub fn write(folder: &Path, target: &str, paths: &[PathBuf]) -> Outcome<PathBuf> {
    let architecture = build::architecture(target)?;
    let time = build::commit_time()?;
    fs::create_dir_all(folder)?;
    let mut programs = Vec::new();
    for ((_, name), path) in PROGRAMS.into_iter().zip(paths) {
        programs.push((name, fs::read(path).during(|| path.display().to_string())?));
    }
    let root = root(&folder.join("image"), time, &programs)?;
    paths.iter().try_for_each(|path| root.libraries_of(path, ""))?;
    let version = env!("CARGO_PKG_VERSION");
    let mut config = recipe(&fs::read_to_string(workspace::root().join(RECIPE))?)?;
    config["Labels"]["org.opencontainers.image.version"] = json!(version);
    let image = Image {
        name: &format!("redoubt:{version}"),
        architecture,
        created: &build::written(time)?,
        config,
    };
    let archive = folder.join(format!("redoubt-image_{version}_{architecture}.tar"));
    layout::write(&image, &root, &[DATA], time, &archive)?;
    Ok(archive)
}

/// What is in the image.
fn root(folder: &Path, time: u64, programs: &[(&str, Vec<u8>)]) -> Outcome<Tree> {
    let tree = Tree::new(folder, time)?;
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
    tree.open_folder(DATA)?;
    Ok(tree)
}

/// How a container of the image is run, as the last stage of a Dockerfile says it, in the words of an image.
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
            _ => return Err(Failure::new(format!("{RECIPE}: {word} is not understood here"))),
        }
    }
    Ok(config)
}

/// Reads the image as engines do, and runs its programs in a root folder that holds nothing else, as its user.
fn test(archive: &Path) -> Outcome {
    let folder = workspace::scratch("image")?;
    let root = folder.join("root");
    let config = layout::unpack(archive, &root)?;
    let user = format!("--userspec={}", config["User"].as_str().unwrap_or_default());
    let inside = |words: &[&str]| {
        let mut command = Command::new("chroot");
        command.arg(&user).arg(&root).args(words);
        command
    };
    let said = run::output(&mut inside(&["/usr/bin/redoubt-operator", "--help"]))?;
    ensure(said.contains("redoubt-operator"), || said.clone())?;
    let settings = ["--port", "0", "--unixsocket", "/data/socket", "--dir", "/data"];
    let server = inside(&[&["/usr/bin/redis-server"][..], &settings].concat());
    let mut server = Process::start(server, &folder.join("server.log"))?;
    let client = |words: &[&str]| {
        let words = [&["/usr/bin/redis-cli", "-e", "-s", "/data/socket"][..], words].concat();
        run::output(&mut inside(&words))
    };
    wait::until("the server answers", 10_000, || client(&["set", "key", "value"]).ok())?;
    client(&["save"])?;
    server.terminate()?;
    ensure(root.join("data/dump.rdb").is_file(), || "the user cannot write to /data".to_owned())?;
    Ok(fs::remove_dir_all(&folder)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_stage_says_how_the_image_is_run() {
        let text = fs::read_to_string(workspace::root().join(RECIPE)).unwrap();
        let config = recipe(&text).unwrap();
        assert_eq!(config["User"], "999:999");
        assert_eq!(config["Entrypoint"], json!(["/usr/bin/redoubt"]));
        assert_eq!(config["Env"], json!(["PATH=/usr/bin"]));
        assert_eq!(config["ExposedPorts"], json!({"6379/tcp": {}, "26379/tcp": {}}));
        assert!(recipe("FROM scratch\nSHELL [\"sh\"]").is_err());
    }

    #[test]
    fn engines_find_the_programs_and_the_same_bytes_each_time() {
        let folder = workspace::scratch("image-layout").unwrap();
        let programs = [("redoubt", b"server".to_vec()), ("redoubt-operator", b"agent".to_vec())];
        let archives = ["one", "two"].map(|name| {
            let root = root(&folder.join("root"), 1_700_000_000, &programs).unwrap();
            let image = Image {
                name: "redoubt:1",
                architecture: "amd64",
                created: "2023-11-14T22:13:20Z",
                config: json!({"User": "999:999"}),
            };
            let archive = folder.join(format!("{name}.tar"));
            layout::write(&image, &root, &[DATA], 1_700_000_000, &archive).unwrap();
            archive
        });
        let [one, two] = archives.each_ref().map(|path| fs::read(path).unwrap());
        assert!(one == two);
        let found = folder.join("found");
        let config = layout::unpack(&archives[0], &found).unwrap();
        assert_eq!(config, json!({"User": "999:999"}));
        assert_eq!(fs::read(found.join("usr/bin/redis-cli")).unwrap(), b"server");
        assert_eq!(fs::read(found.join("usr/bin/kubectl-redoubt")).unwrap(), b"agent");
        let mode = |path: &str| {
            let mut stat = Command::new("stat");
            run::output(stat.args(["-c", "%a"]).arg(found.join(path))).unwrap()
        };
        assert_eq!((mode("usr/bin/redoubt").trim(), mode("data").trim()), ("755", "1777"));
        fs::remove_dir_all(folder).unwrap();
    }
}
