//! `cargo xtask package`: builds a static Linux binary and packages it as `.tar.gz` and `.deb`, with systemd units, man
//! pages, shell completions and configuration files.
//!
//! Man pages and completions are generated from the `--help` output and the settings table. The other files are in
//! `packaging/`. The output goes to `package` in cargo's target directory.

mod build;
mod completion;
mod help;
pub mod image;
mod man;
pub mod profile;

use completion::Command;
use harness::arguments::Arguments;
use harness::failure::{During, Outcome};
use harness::image::tree::Tree;
use harness::image::{LINKS, metadata};
use harness::{run, workspace};
use help::{Block, Help};
use man::Page;
use std::fs;
use std::path::{Path, PathBuf};

/// The default of `--target`.
const TARGET: &str = "x86_64-unknown-linux-musl";
/// The subcommand whose binary is shipped only in images. It cannot print its usage without that binary.
const ELSEWHERE: &str = "operator";
/// The systemd units. The common settings are appended to each.
const UNITS: [&str; 3] = ["redoubt-server", "redoubt-sentinel", "redoubt-group"];

/// Runs the task.
///
/// # Errors
/// Returns an error if a prerequisite is missing or the build fails.
pub fn task(mut arguments: Arguments) -> Outcome {
    let target = arguments.text("--target")?.unwrap_or_else(|| TARGET.to_owned());
    let tests = arguments.flag("--test");
    arguments.finish()?;
    let program = build::program(&target, "redoubt")?;
    let texts = HelpTexts::query(&build::runnable(&target, &program)?)?;
    let time = metadata::commit_time()?;
    let directory = workspace::target().join("package");
    fs::create_dir_all(&directory)?;
    let architecture = target.split('-').next().unwrap_or_default();
    let tree = texts.tree(&directory.join("tree"), time, &fs::read(&program)?)?;
    let top = format!("redoubt-{}-{architecture}", texts.version);
    let archive = directory.join(format!("{top}.tar.gz"));
    tree.archive(&archive, &top)?;
    let alone = directory.join("redoubt");
    fs::copy(&program, &alone)?;
    let mut made = vec![alone, archive];
    made.extend(texts.debian(&tree, &directory, time, architecture)?);
    fs::remove_dir_all(directory.join("tree"))?;
    for path in made {
        println!("{:>9} KB  {}", fs::metadata(&path)?.len() / 1024, path.display());
    }
    if tests {
        let script = workspace::root().join("packaging/test.py");
        run::finish(std::process::Command::new("python3").arg(script).arg(&directory))?;
    }
    Ok(())
}

/// Reads a file in `packaging/`.
fn source(name: &str) -> Outcome<String> {
    let path = workspace::root().join("packaging").join(name);
    fs::read_to_string(&path).during(|| workspace::name_of(&path))
}

/// The version and help texts that the binary prints.
struct HelpTexts {
    version: String,
    help: Help,
    commands: Vec<(String, Help)>,
    settings: Help,
}

impl HelpTexts {
    fn query(program: &Path) -> Outcome<HelpTexts> {
        let output = |words: &[&str]| run::output(std::process::Command::new(program).args(words));
        let version = output(&["--version"])?;
        let version = version.trim().rsplit(' ').next().unwrap_or_default().to_owned();
        let help = Help::parse(&output(&["--help"])?);
        let mut commands = Vec::new();
        for (name, _) in help.words().filter(|(name, _)| *name != ELSEWHERE) {
            let mut help = Help::parse(&output(&[name, "--help"])?);
            help.blocks.retain(|block| *block != Block::Text(format!("redoubt-{name} {version}")));
            commands.push((name.to_owned(), help));
        }
        let settings = Help::of_settings(&output(&["internal-docs", "redoubt.conf"])?);
        Ok(HelpTexts { version, help, commands, settings })
    }

    /// Returns the one-line description of a subcommand.
    fn summary(&self, command: &str) -> String {
        let found = self.help.words().find(|(name, _)| *name == command);
        let (_, meaning) = found.unwrap_or_default();
        meaning.split(": redoubt").next().unwrap_or_default().to_owned()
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
        let commands = self.completions();
        let share = |path: &str| format!("usr/share/{path}");
        tree.file(&share("bash-completion/completions/redoubt"), completion::bash(&commands))?;
        tree.file(&share("zsh/site-functions/_redoubt"), completion::zsh(&commands))?;
        // Debian's zsh searches this directory.
        tree.link(&share("zsh/vendor-completions/_redoubt"), "../site-functions/_redoubt")?;
        tree.file(&share("fish/vendor_completions.d/redoubt.fish"), completion::fish(&commands))?;
        self.pages(&tree, time)?;
        Ok(tree)
    }

    fn pages(&self, tree: &Tree, time: u64) -> Outcome {
        let day = metadata::day(time)?;
        let version = format!("redoubt {}", self.version);
        let write = |name: &str, section: u8, summary: &str, help: &Help| {
            let page = Page { name, section, summary, version: &version, day: &day };
            tree.file(&format!("usr/share/man/man{section}/{name}.{section}"), page.render(help))
        };
        write("redoubt", 1, "highly available in-memory data platform", &self.help)?;
        for (name, help) in &self.commands {
            write(&format!("redoubt-{name}"), 1, &self.summary(name), help)?;
        }
        write("redoubt.conf", 5, "settings of a Redoubt server", &self.settings)
    }

    fn completions(&self) -> Vec<Command> {
        let commands = self.commands.iter().map(|(name, help)| {
            let mut options = help.options();
            if name == "server" {
                // Every setting is also a command-line option.
                options.extend(self.settings.words().map(|(setting, meaning)| {
                    let name = setting.split(' ').next().unwrap_or_default();
                    (format!("--{name}"), meaning.to_owned())
                }));
                options.dedup_by(|(next, _), (name, _)| next == name);
            }
            Command { name: name.clone(), summary: self.summary(name), options }
        });
        commands.collect()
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
        let control = |name: &str, size: u64| -> Outcome<String> {
            let text = source(name)?.replace("{version}", &self.version);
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
        for (name, command) in LINKS {
            links.link(&format!("usr/bin/{name}"), "redoubt")?;
            let page = format!("redoubt-{command}.1");
            links.link(&format!("usr/share/man/man1/{name}.1"), &page)?;
            let completion = format!("usr/share/bash-completion/completions/{name}");
            links.link(&completion, "redoubt")?;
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
