//! Fails the build with a clear message on any system other than Linux, before individual crates fail to compile.

use std::env;

fn main() {
    emit("cargo::rerun-if-changed=build.rs");
    if env::var("CARGO_CFG_TARGET_OS").as_deref() != Ok("linux") {
        emit(
            "cargo::error=Redoubt supports only Linux. Build it on a Linux host, container or virtual machine.",
        );
    }
}

#[allow(clippy::print_stdout, reason = "build scripts send instructions to cargo on stdout")]
fn emit(line: &str) {
    println!("{line}");
}
