//! A staging directory with the file system layout of an installed package, from which a `.tar.gz`, a `.deb` or an
//! image layer is created.
//!
//! It uses `tar`, `gzip` and `ar`, which every build host has. Timestamps, owners, modes and file order are fixed, so
//! the output is reproducible.

use crate::failure::{During, Outcome};
use crate::run;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

/// A staging directory.
pub struct Tree {
    root: PathBuf,
    /// The modification time of every file, in Unix seconds.
    time: u64,
}

impl Tree {
    /// Creates an empty tree at `root`.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be created.
    pub fn new(root: &Path, time: u64) -> Outcome<Tree> {
        if root.exists() {
            fs::remove_dir_all(root)?;
        }
        fs::create_dir_all(root).during(|| root.display().to_string())?;
        Ok(Tree { root: root.to_path_buf(), time })
    }

    /// Writes a file at `path`, relative to the root.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn file(&self, path: &str, bytes: impl AsRef<[u8]>) -> Outcome {
        let path = self.place(path)?;
        fs::write(&path, bytes).during(|| path.display().to_string())
    }

    /// Creates a directory at `path`.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be created.
    pub fn directory(&self, path: &str) -> Outcome {
        Ok(fs::create_dir_all(self.root.join(path))?)
    }

    /// Creates a world-writable directory at `path`, like `/tmp`.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be created.
    pub fn open_directory(&self, path: &str) -> Outcome {
        self.directory(path)?;
        Ok(fs::set_permissions(self.root.join(path), fs::Permissions::from_mode(0o1777))?)
    }

    /// Like [`Tree::file`], for an executable.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn program(&self, path: &str, bytes: impl AsRef<[u8]>) -> Outcome {
        self.file(path, bytes)?;
        Ok(fs::set_permissions(self.root.join(path), fs::Permissions::from_mode(0o755))?)
    }

    /// Creates a symlink to `target` at `path`.
    ///
    /// # Errors
    /// Returns an error if the symlink cannot be created.
    pub fn link(&self, path: &str, target: &str) -> Outcome {
        Ok(symlink(target, self.place(path)?)?)
    }

    /// Adds the shared libraries that a program needs, if any. `library_path` is searched first.
    ///
    /// # Errors
    /// Returns an error if a library cannot be copied.
    pub fn libraries_of(&self, program: &Path, library_path: &str) -> Outcome {
        // `ldd` fails for a static binary, so its exit status is ignored.
        let listing =
            Command::new("ldd").arg(program).env("LD_LIBRARY_PATH", library_path).output()?;
        for line in String::from_utf8_lossy(&listing.stdout).lines() {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                [name, "=>", path, _] => self.program(&format!("lib/{name}"), fs::read(path)?)?,
                [loader, _] if loader.starts_with('/') => {
                    self.program(&loader[1..], fs::read(loader)?)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn place(&self, path: &str) -> Outcome<PathBuf> {
        let path = self.root.join(path);
        fs::create_dir_all(path.parent().unwrap_or(&self.root))?;
        Ok(path)
    }

    /// Returns the sorted paths of all regular files.
    fn files(&self) -> Outcome<Vec<String>> {
        let mut find = Command::new("find");
        find.args(["-type", "f", "-printf", "%P\\n"]).current_dir(&self.root);
        let mut files: Vec<String> = run::output(&mut find)?.lines().map(str::to_owned).collect();
        files.sort();
        Ok(files)
    }

    /// Writes `archive`, whose files are all below `top`.
    ///
    /// # Errors
    /// Returns an error if a tool is missing or fails.
    pub fn archive(&self, archive: &Path, top: &str) -> Outcome {
        let mut tar = self.tar("u=rwX,go=rX");
        tar.args(["--transform", &format!("s,^\\.,{top},rSh"), "--use-compress-program=gzip -9n"]);
        run::output(tar.arg("-cf").arg(archive).arg(".")).map(drop)
    }

    /// Writes an uncompressed `archive` without a top-level directory. The directories in `open` are world-writable,
    /// like `/tmp`.
    ///
    /// # Errors
    /// Returns an error if a tool is missing or fails.
    pub fn plain(&self, archive: &Path, open: &[&str]) -> Outcome {
        let entries = fs::read_dir(&self.root)?.collect::<Result<Vec<_>, _>>()?;
        let mut names: Vec<_> = entries.iter().map(fs::DirEntry::file_name).collect();
        names.sort();
        names.retain(|name| open.iter().all(|open| name != open));
        run::output(self.tar("u=rwX,go=rX").arg("-cf").arg(archive).args(names))?;
        if !open.is_empty() {
            run::output(self.tar("a=rwx,+t").arg("-rf").arg(archive).args(open))?;
        }
        Ok(())
    }

    /// Returns a `tar` command for the root, with options that make the output independent of the host and the time.
    fn tar(&self, mode: &str) -> Command {
        let mut tar = Command::new("tar");
        tar.args(["--sort=name", "--format=gnu", "--owner=0", "--group=0", "--numeric-owner"]);
        tar.args([&format!("--mode={mode}"), &format!("--mtime=@{}", self.time)]);
        tar.arg("-C").arg(&self.root);
        tar
    }

    /// Writes the Debian package `package`. `control` contains its control file and maintainer scripts. Files below
    /// `etc` are marked as configuration files.
    ///
    /// # Errors
    /// Returns an error if a tool is missing or fails.
    pub fn debian(&self, package: &Path, control: &Tree) -> Outcome {
        let files = self.files()?;
        let mut sums = Command::new("md5sum");
        sums.args(files.iter().filter(|file| !file.starts_with("etc/"))).current_dir(&self.root);
        if files.iter().any(|file| !file.starts_with("etc/")) {
            control.file("md5sums", run::output(&mut sums)?)?;
        }
        let conffiles = files.iter().filter(|file| file.starts_with("etc/"));
        let conffiles: Vec<String> = conffiles.map(|file| format!("/{file}\n")).collect();
        if !conffiles.is_empty() {
            control.file("conffiles", conffiles.concat())?;
        }
        let parts = package.with_extension("parts");
        fs::create_dir_all(&parts)?;
        fs::write(parts.join("debian-binary"), "2.0\n")?;
        control.archive(&parts.join("control.tar.gz"), ".")?;
        self.archive(&parts.join("data.tar.gz"), ".")?;
        if package.exists() {
            fs::remove_file(package)?;
        }
        let mut ar = Command::new("ar");
        ar.arg("rcD").arg(package).args(["debian-binary", "control.tar.gz", "data.tar.gz"]);
        run::output(ar.current_dir(&parts))?;
        Ok(fs::remove_dir_all(&parts)?)
    }

    /// Returns the installed size in kilobytes.
    ///
    /// # Errors
    /// Returns an error if a file's metadata cannot be read.
    pub fn kilobytes(&self) -> Outcome<u64> {
        let mut bytes = 0;
        for file in self.files()? {
            bytes += fs::metadata(self.root.join(file))?.len();
        }
        Ok(bytes.div_ceil(1024))
    }
}
