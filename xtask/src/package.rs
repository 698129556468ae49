//! `cargo xtask package`: builds a static Linux binary and packages it as `.tar.gz` and `.deb`, with systemd units, man
//! pages, shell completions and configuration files.
//!
//! The binary prints its man pages and completions, which it derives from its command definitions. The other files are
//! in `packaging/`. The output goes to `package` in cargo's target directory.

mod binaries;
mod build;
pub mod image;
pub mod install;
mod licenses;
mod man;
mod profile;
pub mod release;

pub use binaries::Arguments;

use binaries::Binaries;
use harness::failure::{During, Failure, Outcome};
use harness::image::tree::Tree;
use harness::image::{LINKS, metadata};
use harness::{run, workspace};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The systemd units. The common settings are appended to each.
const UNITS: [&str; 3] = ["redoubt-server", "redoubt-sentinel", "redoubt-group"];

/// Runs the task.
///
/// # Errors
/// Returns an error if a prerequisite is missing, or the build or a test fails.
pub fn task(arguments: &Arguments) -> Outcome {
    let binaries = Binaries::new(arguments)?;
    let packages = write(&binaries)?;
    print_sizes(&packages)?;
    if arguments.tests { test(&binaries, &packages) } else { Ok(()) }
}

/// Copies the server to the output directory. Writes the archive and the Debian packages, and returns their paths.
fn write(binaries: &Binaries) -> Outcome<Vec<PathBuf>> {
    let Binaries { target, directory, server, .. } = binaries;
    let packager = Packager::new(build::runnable(target, server)?)?;
    let time = metadata::commit_time()?;
    let tree = packager.tree(&directory.join("tree"), time, &fs::read(server)?)?;
    tree.file(licenses::PATH, licenses::notices(target)?)?;
    let top = format!("redoubt-{}-{}", packager.version, binaries.architecture());
    let archive = directory.join(format!("{top}.tar.gz"));
    tree.archive(&archive, &top)?;
    let mut packages = vec![archive];
    packages.extend(packager.debian(&tree, directory, time, binaries.architecture())?);
    // Unlike a copy, this also works if the file is running or is the prebuilt binary itself.
    fs::rename(directory.join("tree/usr/bin/redoubt"), directory.join("redoubt"))?;
    fs::remove_dir_all(directory.join("tree"))?;
    Ok(packages)
}

/// Tests the results of [`write()`].
fn test(binaries: &Binaries, packages: &[PathBuf]) -> Outcome {
    let mut script = run::command("python3", &["packaging/test.py", "release"]);
    script.args(binaries.prebuilt.is_some().then_some("--allow-dynamic"));
    script.args(binaries.commit.iter().flat_map(|commit| ["--commit", commit]));
    run::finish(script.args(packages))
}

fn print_sizes(files: &[PathBuf]) -> Outcome {
    for path in files {
        println!("{:>9} KB  {}", fs::metadata(path)?.len() / 1024, path.display());
    }
    Ok(())
}

/// Reads a file in `packaging/`.
fn source(name: &str) -> Outcome<String> {
    let path = workspace::root().join("packaging").join(name);
    fs::read_to_string(&path).during(|| workspace::name_of(&path))
}

/// Assembles the packages.
struct Packager {
    /// A binary that runs on this host, and prints the generated files.
    program: PathBuf,
    version: String,
}

impl Packager {
    fn new(program: PathBuf) -> Outcome<Packager> {
        let (version, _) = binaries::version_of(&program)?;
        Ok(Packager { program, version })
    }

    fn document(&self, name: &[&str]) -> Outcome<String> {
        run::output(Command::new(&self.program).arg("internal-docs").args(name))
    }

    /// Returns the version of Redis that the server is compatible with.
    fn redis_version(&self) -> Outcome<String> {
        let line = run::output(Command::new(&self.program).args(["server", "--version"]))?;
        let version = line.split(' ').find_map(|word| word.strip_prefix("v="));
        version.map(str::to_owned).ok_or_else(|| Failure::new(format!("no version in {line}")))
    }

    /// Creates the tree of installed files.
    fn tree(&self, root: &Path, time: u64, program: &[u8]) -> Outcome<Tree> {
        let tree = Tree::new(root, time)?;
        tree.program("usr/bin/redoubt", program)?;
        for name in ["redoubt.conf", "sentinel.conf"] {
            tree.file(&format!("etc/redoubt/{name}"), source(name)?)?;
        }
        let common = source("systemd/common.service")?;
        for unit in UNITS {
            let text = source(&format!("systemd/{unit}.service"))? + &common;
            tree.file(&format!("usr/lib/systemd/system/{unit}.service"), text)?;
        }
        for name in ["README.md", "CHANGELOG.md", "LICENSE"] {
            tree.file(
                &format!("usr/share/doc/redoubt/{name}"),
                fs::read(workspace::root().join(name))?,
            )?;
        }
        self.add_completions(&tree, "redoubt")?;
        self.add_man_pages(&tree, time)?;
        Ok(tree)
    }

    fn add_man_pages(&self, tree: &Tree, time: u64) -> Outcome {
        let date = metadata::day(time)?;
        for name in self.document(&["man"])?.lines() {
            tree.file(
                &format!("usr/share/man/man1/{name}.1"),
                self.document(&["man", name, &date])?,
            )?;
        }
        let settings = man::of_settings(&self.document(&["redoubt.conf"])?, &self.version, &date);
        tree.file("usr/share/man/man5/redoubt.conf.5", settings)
    }

    /// Adds the shell completions of the executable `name`.
    fn add_completions(&self, tree: &Tree, name: &str) -> Outcome {
        for (shell, path) in [
            ("bash", format!("usr/share/bash-completion/completions/{name}")),
            ("zsh", format!("usr/share/zsh/site-functions/_{name}")),
            ("fish", format!("usr/share/fish/vendor_completions.d/{name}.fish")),
        ] {
            tree.file(&path, self.document(&["completion", shell, name])?)?;
        }
        // Debian's zsh searches this directory.
        let link = format!("usr/share/zsh/vendor-completions/_{name}");
        tree.link(&link, &format!("../site-functions/_{name}"))
    }

    /// Builds the Debian packages: one with the binary, and one with the Redis-compatible symlinks.
    fn debian(
        &self,
        tree: &Tree,
        directory: &Path,
        time: u64,
        architecture: &str,
    ) -> Outcome<Vec<PathBuf>> {
        let architecture = metadata::architecture(architecture)?;
        let redis_version = self.redis_version()?;
        let control = |name: &str, size: u64| -> Outcome<String> {
            let text = source(name)?.replace("{version}", &self.version);
            let text = text.replace("{redis_version}", &redis_version);
            Ok(text.replace("{architecture}", architecture).replace("{size}", &size.to_string()))
        };
        let about = Tree::new(&directory.join("control"), time)?;
        about.file("control", control("debian/control", tree.kilobytes()?)?)?;
        for script in ["postinst", "prerm", "postrm"] {
            about.program(script, source(&format!("debian/{script}"))?)?;
        }
        let program = directory.join(format!("redoubt_{}_{architecture}.deb", self.version));
        tree.debian(&program, &about)?;
        let links = Tree::new(&directory.join("links"), time)?;
        links.link("usr/share/doc/redoubt-redis-compat", "redoubt")?;
        for (name, command) in LINKS {
            links.link(&format!("usr/bin/{name}"), "redoubt")?;
            let page = format!("redoubt-{command}.1");
            links.link(&format!("usr/share/man/man1/{name}.1"), &page)?;
            self.add_completions(&links, name)?;
        }
        let about = Tree::new(&directory.join("control"), time)?;
        about.file("control", control("debian/control-compat", links.kilobytes()?)?)?;
        let names = directory.join(format!("redoubt-redis-compat_{}_all.deb", self.version));
        links.debian(&names, &about)?;
        fs::remove_dir_all(directory.join("links"))?;
        fs::remove_dir_all(directory.join("control"))?;
        Ok(vec![program, names])
    }
}
