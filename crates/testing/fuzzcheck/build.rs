//! Declares a module for each fuzz target, and the list `TARGETS`.

use std::fmt::Write;
use std::{env, error::Error, fs};

const DIRECTORY: &str = "../../../fuzz/fuzz_targets";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={DIRECTORY}");
    let mut modules = String::new();
    let mut list = String::new();
    for entry in fs::read_dir(fs::canonicalize(DIRECTORY)?)? {
        let entry = entry?;
        if let Some(name) = entry.file_name().to_string_lossy().strip_suffix(".rs") {
            writeln!(modules, "#[path = {:?}] mod {name}_target;", entry.path())?;
            write!(list, "{name}_target::fuzz_one, ")?;
        }
    }
    let text = format!("{modules}pub const TARGETS: &[fn(&str)] = &[{list}];");
    Ok(fs::write(env::var("OUT_DIR")? + "/targets.rs", text)?)
}
