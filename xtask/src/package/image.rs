//! `cargo xtask image`: builds the static binaries, writes the container image and tests it.

use super::binaries::{Arguments, Binaries};
use super::licenses;
use harness::failure::{Outcome, ensure};
use harness::image::{self, layout};
use harness::process::Process;
use harness::{run, wait, workspace};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Runs the task.
///
/// # Errors
/// Returns an error if a prerequisite is missing, or the build or a test fails.
pub fn task(arguments: &Arguments) -> Outcome {
    let binaries = Binaries::new(arguments)?;
    let archive = write(&binaries)?;
    super::print_sizes(std::slice::from_ref(&archive))?;
    if arguments.tests { test(&binaries, &archive) } else { Ok(()) }
}

/// Writes the image, and returns the path of its archive.
pub(super) fn write(binaries: &Binaries) -> Outcome<PathBuf> {
    let programs = [binaries.server.clone(), binaries.operator()?];
    let Binaries { directory, target, commit, .. } = binaries;
    let documents = [(licenses::PATH, licenses::notices(target)?)];
    image::write(directory, target, &programs, &documents, commit.as_deref())
}

/// Runs the services of `deploy/docker/compose.yaml` from the image. `compose` is the path of `docker-compose`.
pub(super) fn test_compose(archive: &Path, compose: &Path) -> Outcome {
    let root = workspace::scratch("compose")?;
    layout::unpack(archive, &root)?;
    run::finish(run::command("python3", &["packaging/test_compose.py"]).arg(compose).arg(&root))?;
    Ok(fs::remove_dir_all(root)?)
}

/// Unpacks the image as an engine would, and runs its binaries in a chroot as the image's user.
pub(super) fn test(binaries: &Binaries, archive: &Path) -> Outcome {
    let directory = workspace::scratch("image")?;
    let root = directory.join("root");
    let config = layout::unpack(archive, &root)?;
    let user = format!("--userspec={}", config["User"].as_str().unwrap_or_default());
    let inside = |arguments: &[&str]| {
        let mut command = Command::new("chroot");
        command.arg(&user).arg(&root).args(arguments);
        command
    };
    let label = |name: &str| {
        config["Labels"][format!("org.opencontainers.image.{name}")].as_str().unwrap_or_default()
    };
    ensure(label("revision") == binaries.commit.as_deref().unwrap_or_default(), || {
        format!("wrong commit in {}", config["Labels"])
    })?;
    let suffix = label("revision").get(..8).map(|commit| format!("+{commit}")).unwrap_or_default();
    for (_, name) in image::PROGRAMS {
        let output = run::output(&mut inside(&[&format!("/usr/bin/{name}"), "--version"]))?;
        ensure(output == format!("{name} {}{suffix}\n", label("version")), || {
            format!("{} does not match {}", output.trim(), config["Labels"])
        })?;
    }
    ensure(root.join(licenses::PATH).is_file(), || "the image has no license notices".to_owned())?;
    let settings = ["--port", "0", "--unixsocket", "/data/socket", "--dir", "/data"];
    let server = inside(&[&["/usr/bin/redis-server"][..], &settings].concat());
    let mut server = Process::start(server, &directory.join("server.log"))?;
    let client = |arguments: &[&str]| {
        let arguments =
            [&["/usr/bin/redis-cli", "-e", "-s", "/data/socket"][..], arguments].concat();
        run::output(&mut inside(&arguments))
    };
    wait::until("a reply from the server", 10_000, || client(&["set", "key", "value"]).ok())?;
    client(&["save"])?;
    server.terminate()?;
    ensure(root.join("data/dump.rdb").is_file(), || "the user cannot write to /data".to_owned())?;
    println!("ok      image");
    Ok(fs::remove_dir_all(&directory)?)
}
