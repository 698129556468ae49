//! Compiles the targets in `fuzz` as plain functions, so that they keep up with the code that they test.
//!
//! `fuzz` is outside the workspace, and building it compiles all its dependencies again. This crate takes the place of
//! `libfuzzer-sys` instead, and shares the workspace's build. `build.rs` lists the targets.

#![allow(unused, clippy::all, reason = "each target is written as the root of its own crate")]

extern crate self as libfuzzer_sys;

// The `bus` target includes a file of `cluster`, which refers to the crate root.
use cluster::*;

/// Defines the function `fuzz_one` of a target.
#[macro_export]
macro_rules! fuzz_target {
    (|$input:ident: $kind:ty| $body:expr) => {
        pub fn fuzz_one(text: &str) {
            let $input: $kind = text.as_ref();
            $body;
        }
    };
}

include!(concat!(env!("OUT_DIR"), "/targets.rs"));
