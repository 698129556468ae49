//! Embeds the commit ID, and links the string functions of `musl/string.c` into the static x86-64 binary, in place of
//! those of musl.

#[path = "build/commit.rs"]
mod commit;

use std::env;

fn main() {
    commit::embed("../..".as_ref());
    println!("cargo:rerun-if-changed=musl/string.c");
    if env::var("TARGET").as_deref() != Ok("x86_64-unknown-linux-musl") {
        // glibc has fast string functions, and so has musl for copying and filling on ARM.
        return;
    }
    cc::Build::new()
        .file("musl/string.c")
        .opt_level(2)
        .flag("-fno-builtin")
        // musl copies memory before it has set up the thread-local storage with the stack canary.
        .flag("-fno-stack-protector")
        .flag("-falign-functions=64")
        // Defines all functions before the linker searches musl for any of them.
        .link_lib_modifier("+whole-archive")
        .compile("redoubt_string");
}
