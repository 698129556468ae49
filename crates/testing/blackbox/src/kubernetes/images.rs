//! The images that the test cluster's registry serves.

use harness::failure::Outcome;
use harness::image::layout::{self, Image};
use harness::image::tree::Tree;
use harness::setup::redis::Redis;
use harness::{run, setup, workspace};
use serde_json::json;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns each image's name and archive. `redoubt` is the archive of `cargo xtask image`.
///
/// # Errors
/// Returns an error if a program cannot be fetched or an archive cannot be written.
pub fn all(redoubt: &Path) -> Outcome<Vec<(String, PathBuf)>> {
    let directory = workspace::scratch("kubernetes-images")?;
    let debian = setup::kubernetes::find()?.debian;
    let installation = Redis::find()?;
    let write = |name: &str, programs: &[PathBuf], entrypoint: &[&str]| -> Outcome<PathBuf> {
        let tree = Tree::new(&directory.join(name), 0)?;
        tree.open_directory("tmp")?;
        for program in programs {
            let file = program.file_name().unwrap_or_default().display();
            tree.program(&format!("bin/{file}"), fs::read(program)?)?;
            tree.libraries_of(program, &installation.library_path())?;
        }
        let busybox = programs.iter().find(|program| program.ends_with("busybox"));
        let applets =
            busybox.map(|busybox| run::output(Command::new(busybox).arg("--list"))).transpose()?;
        for applet in applets.unwrap_or_default().lines().filter(|applet| *applet != "busybox") {
            tree.link(&format!("bin/{applet}"), "busybox")?;
        }
        let config = json!({ "Entrypoint": entrypoint, "Env": ["PATH=/bin"], "User": "65535" });
        let image = Image { name, architecture: "amd64", created: "1970-01-01T00:00:00Z", config };
        let archive = directory.join(format!("{name}.tar"));
        layout::write(&image, &tree, &["tmp"], 0, &archive).map(|()| archive)
    };
    let busybox = debian.join("bin/busybox");
    let pause = write("pause", std::slice::from_ref(&busybox), &["sleep", "infinity"])?;
    let redis = write(
        "redis",
        &[busybox, installation.server(), installation.server().with_file_name("redis-cli")],
        &[],
    )?;
    let program = "prometheus-redis-exporter";
    let exporter = write("exporter", &[debian.join("usr/bin").join(program)], &[program])?;
    let images = [
        (concat!("redoubt:", env!("CARGO_PKG_VERSION")), redoubt),
        ("redoubt:next", redoubt),
        ("redoubt:broken", &pause),
        ("pause:1", &pause),
        ("redis:7.0", &redis),
        ("redis_exporter:latest", &exporter),
        ("redis-exporter:v1.44.0", &exporter),
    ];
    Ok(images.map(|(name, archive)| (name.to_owned(), archive.to_owned())).into())
}
