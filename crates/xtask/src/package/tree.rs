//! A folder that looks like the root of a machine on which a package is installed, and what is made of
//! it: a `.tar.gz`, a `.deb`, the layer of an image.
//!
//! `tar`, `gzip` and `ar` do it: every machine that links programs has them. Times, owners, modes and the
//! order of files are fixed, so that one commit gives the same bytes everywhere.

use crate::failure::{During, Outcome};
use crate::run;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The folder.
pub struct Tree {
    root: PathBuf,
    /// What every file is said to have been changed at, in Unix seconds.
    time: u64,
}

impl Tree {
    /// An empty one at `root`.
    ///
    /// # Errors
    /// When it cannot be made.
    pub fn new(root: &Path, time: u64) -> Outcome<Tree> {
        if root.exists() {
            fs::remove_dir_all(root)?;
        }
        fs::create_dir_all(root).during(|| root.display().to_string())?;
        Ok(Tree { root: root.to_path_buf(), time })
    }

    /// Puts a file at `path`, below the root.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn file(&self, path: &str, bytes: impl AsRef<[u8]>) -> Outcome {
        let path = self.place(path)?;
        fs::write(&path, bytes).during(|| path.display().to_string())
    }

    /// Makes a folder at `path`.
    ///
    /// # Errors
    /// When it cannot be made.
    pub fn folder(&self, path: &str) -> Outcome {
        Ok(fs::create_dir_all(self.root.join(path))?)
    }

    /// Makes a folder at `path` that anybody may write to, as into `/tmp`.
    ///
    /// # Errors
    /// When it cannot be made.
    pub fn open_folder(&self, path: &str) -> Outcome {
        self.folder(path)?;
        Ok(fs::set_permissions(self.root.join(path), fs::Permissions::from_mode(0o1777))?)
    }

    /// As [`Tree::file`], for a program.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn program(&self, path: &str, bytes: impl AsRef<[u8]>) -> Outcome {
        self.file(path, bytes)?;
        Ok(fs::set_permissions(self.root.join(path), fs::Permissions::from_mode(0o755))?)
    }

    /// Puts a link to `target` at `path`.
    ///
    /// # Errors
    /// When it cannot be made.
    pub fn link(&self, path: &str, target: &str) -> Outcome {
        Ok(symlink(target, self.place(path)?)?)
    }

    /// Adds the shared libraries that a program needs, if any. `library_path` is searched first.
    ///
    /// # Errors
    /// When a library cannot be copied.
    pub fn libraries_of(&self, program: &Path, library_path: &str) -> Outcome {
        // It fails for a static program.
        let listing =
            Command::new("ldd").arg(program).env("LD_LIBRARY_PATH", library_path).output()?;
        for line in String::from_utf8_lossy(&listing.stdout).lines() {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                [name, "=>", path, _] => self.program(&format!("lib/{name}"), fs::read(path)?)?,
                [loader, _] if loader.starts_with('/') => {
                    self.program(&loader[1..], fs::read(loader)?)?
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

    /// The paths of all files, links left out, in order.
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
    /// When a tool is missing or fails.
    pub fn archive(&self, archive: &Path, top: &str) -> Outcome {
        let mut tar = self.tar("u=rwX,go=rX");
        tar.args(["--transform", &format!("s,^\\.,{top},rSh"), "--use-compress-program=gzip -9n"]);
        run::output(tar.arg("-cf").arg(archive).arg(".")).map(drop)
    }

    /// Writes `archive`, not compressed and without a folder above the files. Into the folders of `open` anybody may
    /// write, as into `/tmp`.
    ///
    /// # Errors
    /// When a tool is missing or fails.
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

    /// `tar` in the root, with all fixed that would tell one machine or hour from another.
    fn tar(&self, mode: &str) -> Command {
        let mut tar = Command::new("tar");
        tar.args(["--sort=name", "--format=gnu", "--owner=0", "--group=0", "--numeric-owner"]);
        tar.args([&format!("--mode={mode}"), &format!("--mtime=@{}", self.time)]);
        tar.arg("-C").arg(&self.root);
        tar
    }

    /// Writes the Debian package `package`. `control` holds its control file and its scripts; what is
    /// below `etc` counts as configuration, which people may change.
    ///
    /// # Errors
    /// When a tool is missing or fails.
    pub fn debian(&self, package: &Path, control: &Tree) -> Outcome {
        let files = self.files()?;
        let mut sums = Command::new("md5sum");
        sums.args(files.iter().filter(|file| !file.starts_with("etc/"))).current_dir(&self.root);
        if files.iter().any(|file| !file.starts_with("etc/")) {
            control.file("md5sums", run::output(&mut sums)?)?;
        }
        let kept = files.iter().filter(|file| file.starts_with("etc/"));
        let kept: Vec<String> = kept.map(|file| format!("/{file}\n")).collect();
        if !kept.is_empty() {
            control.file("conffiles", kept.concat())?;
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

    /// Kilobytes of all files, as a package tells them.
    ///
    /// # Errors
    /// When a file cannot be looked at.
    pub fn kilobytes(&self) -> Outcome<u64> {
        let mut bytes = 0;
        for file in self.files()? {
            bytes += fs::metadata(self.root.join(file))?.len();
        }
        Ok(bytes.div_ceil(1024))
    }
}
