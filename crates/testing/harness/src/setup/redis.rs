//! Unpacks Redis 7.0.15 from Debian's packages into `target/stock`.
//!
//! `apt-get download` and `dpkg -x` do not require root and start no service. Missing shared libraries are unpacked
//! into the same directory and found through `LD_LIBRARY_PATH`.

use super::once;
use crate::failure::{During, Failure, Outcome, ensure};
use crate::{run, workspace};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The version for which interoperability is documented.
const VERSION: &str = "7.0.15";
/// The Debian packages that contain the executables.
const PACKAGES: [&str; 2] = ["redis-server", "redis-tools"];
/// Shared libraries that may be missing, and their packages.
const LIBRARIES: [(&str, &str); 14] = [
    ("libatomic.so.1", "libatomic1"),
    ("liblzf.so.1", "liblzf1"),
    ("libjemalloc.so.2", "libjemalloc2"),
    ("libsystemd.so.0", "libsystemd0"),
    ("libssl.so.3", "libssl3"),
    ("libcrypto.so.3", "libssl3"),
    ("libstdc++.so.6", "libstdc++6"),
    ("libgcc_s.so.1", "libgcc-s1"),
    ("libcap.so.2", "libcap2"),
    ("libgcrypt.so.20", "libgcrypt20"),
    ("liblzma.so.5", "liblzma5"),
    ("libzstd.so.1", "libzstd1"),
    ("liblz4.so.1", "liblz4-1"),
    ("libgpg-error.so.0", "libgpg-error0"),
];
/// The maximum number of rounds for fetching transitive library dependencies.
const ROUNDS_MAX: usize = 5;

/// The unpacked Redis installation.
#[derive(Clone, Debug)]
pub struct Redis {
    root: PathBuf,
}

impl Redis {
    /// Returns the installation, fetching it if necessary.
    ///
    /// # Errors
    /// Returns an error if the packages cannot be fetched.
    pub fn find() -> Outcome<Redis> {
        let redis = Redis { root: workspace::target().join("stock") };
        if !redis.works() {
            let name = || format!("Redis {VERSION}");
            once("stock", || redis.fetch().during(name).map_err(Failure::missing))?;
        }
        Ok(redis)
    }

    /// Returns the path of the server, which runs as a sentinel with `--sentinel`.
    pub fn server(&self) -> PathBuf {
        self.root.join("usr/bin/redis-server")
    }

    /// Returns a command that runs `program` with the unpacked libraries.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.env("LD_LIBRARY_PATH", self.library_path());
        command
    }

    /// Returns the value of `LD_LIBRARY_PATH` for the installation.
    pub fn library_path(&self) -> String {
        let mut directories = Vec::new();
        for base in ["usr/lib", "lib"] {
            let inside = fs::read_dir(self.root.join(base)).into_iter().flatten().flatten();
            directories.extend(inside.map(|entry| entry.path().display().to_string()));
        }
        directories.join(":")
    }

    fn works(&self) -> bool {
        let queried = self.command(&self.server()).arg("--version").output();
        queried.is_ok_and(|output| {
            String::from_utf8_lossy(&output.stdout).contains(&format!("v={VERSION}"))
        })
    }

    fn fetch(&self) -> Outcome {
        for tool in ["apt-get", "dpkg", "ldd"] {
            ensure(run::exists(tool), || {
                format!("{tool} is missing; the packages come from Debian 12, or unpack them there")
            })?;
        }
        unpack(&PACKAGES, &self.root)?;
        for _ in 0..ROUNDS_MAX {
            let missing = self.missing_libraries()?;
            if missing.is_empty() {
                break;
            }
            unpack(&missing, &self.root)?;
        }
        ensure(self.works(), || {
            format!("the package that apt-get offers is not version {VERSION} or does not run")
        })
    }

    fn missing_libraries(&self) -> Outcome<Vec<&'static str>> {
        let mut ldd = Command::new("ldd");
        ldd.env("LD_LIBRARY_PATH", self.library_path()).arg(self.server());
        let listing = run::output(&mut ldd)?;
        let mut packages = Vec::new();
        for line in listing.lines().filter(|line| line.contains("not found")) {
            let name = line.split_whitespace().next().unwrap_or_default();
            let known = LIBRARIES.iter().find(|(library, _)| *library == name);
            let (_, package) =
                known.ok_or_else(|| Failure::new(format!("library {name} is missing")))?;
            packages.push(*package);
        }
        packages.sort_unstable();
        packages.dedup();
        Ok(packages)
    }
}

/// Downloads packages and unpacks them into `root`. If the download fails, updates the package lists and retries.
pub(super) fn unpack(packages: &[&str], root: &Path) -> Outcome {
    let directory = root.join("packages");
    fs::create_dir_all(&directory)?;
    println!("  fetching {}", packages.join(" "));
    let download = || {
        let mut command = Command::new("apt-get");
        run::output(command.arg("download").args(packages).current_dir(&directory))
    };
    if download().is_err() {
        run::quietly("apt-get", &["update", "-qq"])?;
        download()?;
    }
    for entry in fs::read_dir(&directory)? {
        let path = entry?.path();
        run::output(Command::new("dpkg").arg("-x").arg(&path).arg(root))?;
        fs::remove_file(&path)?;
    }
    Ok(())
}
