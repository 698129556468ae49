//! `cargo xtask release`: builds everything that a release publishes, and lists it in `SHA256SUMS`.
//!
//! The packages and the image come from the same binaries, through the code of `package` and `image`.

use super::binaries::{Arguments, Binaries, version_of};
use super::{build, image, print_sizes};
use harness::failure::{Outcome, ensure};
use harness::image::metadata;
use harness::image::tree::Tree;
use harness::{run, setup, workspace};
use std::fs;
use std::path::{Path, PathBuf};

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The charts in `deploy/helm`.
const CHARTS: [&str; 2] = ["redoubt", "redoubt-operator"];
const CHECKSUMS: &str = "SHA256SUMS";

/// Runs the task.
///
/// # Errors
/// Returns an error if a prerequisite is missing, or a build or a test fails.
pub fn task(arguments: &Arguments) -> Outcome {
    // Everything that can fail quickly precedes the builds.
    let changelog = fs::read_to_string(workspace::root().join("CHANGELOG.md"))?;
    ensure(changelog.lines().any(|line| line == format!("## {VERSION}")), || {
        format!("CHANGELOG.md has no section for {VERSION}")
    })?;
    let python = setup::release::cyclonedx()?;
    let tools = arguments.tests.then(setup::release::deployment_tools).transpose()?;
    let changes = run::output(&mut run::command("git", &["status", "--porcelain"]));
    if changes.is_ok_and(|changes| !changes.is_empty()) {
        eprintln!("warning: the release includes uncommitted changes, but reports the last commit");
    }

    let binaries = Binaries::new(arguments)?;
    let (version, _) = version_of(&build::runnable(&binaries.target, &binaries.server)?)?;
    ensure(version == VERSION, || format!("the server has version {version}, not {VERSION}"))?;
    let packages = super::write(&binaries)?;
    let image = image::write(&binaries)?;
    let charts = CHARTS.into_iter().map(|name| chart(name, &binaries.directory));
    let charts = charts.collect::<Outcome<Vec<_>>>()?;
    let mut files = [&packages[..], &charts, &[image.clone(), sbom(&python, &binaries)?]].concat();
    if let Some(profile) = &binaries.profile {
        let copy = file_name(&binaries, "profdata");
        fs::copy(profile, &copy)?;
        files.push(copy);
    }
    files.push(checksums(&binaries.directory, &files)?);
    print_sizes(&files)?;

    let Some(tools) = tools else { return Ok(()) };
    super::test(&binaries, &packages)?;
    image::test(&binaries, &image)?;
    image::test_compose(&image, &tools.join("docker-compose"))?;
    test_charts(&charts, &tools.join("helm"))
}

fn file_name(binaries: &Binaries, extension: &str) -> PathBuf {
    binaries.directory.join(format!("redoubt-{VERSION}-{}.{extension}", binaries.architecture()))
}

/// Writes the archive of a chart. Unlike that of `helm package`, it does not depend on the times of the source files.
fn chart(name: &str, directory: &Path) -> Outcome<PathBuf> {
    let source = workspace::root().join("deploy/helm").join(name);
    let staging = directory.join("chart");
    let tree = Tree::new(&staging, metadata::commit_time()?)?;
    for file in workspace::files()? {
        if let Ok(path) = file.strip_prefix(&source) {
            tree.file(&path.to_string_lossy(), fs::read(&file)?)?;
        }
    }
    let archive = directory.join(format!("{name}-{VERSION}.tgz"));
    tree.archive(&archive, name)?;
    fs::remove_dir_all(staging)?;
    Ok(archive)
}

/// Writes the software bill of materials of both binaries.
fn sbom(python: &Path, binaries: &Binaries) -> Outcome<PathBuf> {
    let path = file_name(binaries, "cdx.json");
    let time = metadata::commit_time()?.to_string();
    let commit = binaries.commit.as_deref().unwrap_or_default();
    let arguments = ["packaging/sbom.py", &binaries.target, VERSION, commit, &time];
    let mut script = run::command(python, &arguments);
    run::finish(script.arg(&path).arg(&binaries.server).arg(binaries.operator()?))?;
    Ok(path)
}

/// Writes the checksums of `files`, which are in `directory`.
fn checksums(directory: &Path, files: &[PathBuf]) -> Outcome<PathBuf> {
    let mut names: Vec<_> = files.iter().filter_map(|file| file.file_name()).collect();
    names.sort();
    let sums = run::output(run::command("sha256sum", &[]).args(names).current_dir(directory))?;
    let path = directory.join(CHECKSUMS);
    fs::write(&path, sums)?;
    Ok(path)
}

/// Checks that Helm accepts the archives, and that the operator's chart selects the image of this release.
fn test_charts(charts: &[PathBuf], helm: &Path) -> Outcome {
    let mut manifests = String::new();
    for chart in charts {
        run::output(run::command(helm, &["lint", "--strict"]).arg(chart))?;
        manifests += &run::output(run::command(helm, &["template"]).arg(chart))?;
    }
    ensure(manifests.contains(&format!("redoubt:{VERSION}")), || {
        format!("the charts do not use the image redoubt:{VERSION}; run `cargo xtask gen`")
    })?;
    println!("ok      charts");
    Ok(())
}
