//! `redoubt up`: a highly available group or a cluster on this machine, in one command.
//!
//! N processes, each a server and its own sentinel, run from ordinary configuration files that can
//! also be run by hand. The supervisor starts them, shows them, restarts those that die, and stops
//! them in an order that loses nothing. It decides nothing about roles: that is the sentinels' work.

mod cluster;
mod crew;
mod files;
mod found;
mod group;
mod observe;
mod options;
mod papers;
mod plan;
mod process;
mod rejections;
mod roll;
mod screen;
mod shared;
mod story;
mod supervise;
mod table;
mod welcome;

use options::{Asked, Options};
use std::ffi::OsString;

/// Exit code for a command line that cannot be used.
const UNUSABLE_STATUS: i32 = 2;

/// Runs a group; gives the exit code.
pub(crate) fn main(words: &[OsString]) -> i32 {
    let options = match options::parse(words) {
        Ok(Asked::Group(options)) => options,
        Ok(Asked::Help) => return crate::say(options::HELP),
        Ok(Asked::Version) => {
            return crate::say(&format!("redoubt up {}\n", env!("CARGO_PKG_VERSION")));
        }
        Err(text) => {
            crate::complain(&format!("redoubt up: {text}; see redoubt up --help\n"));
            return UNUSABLE_STATUS;
        }
    };
    let result = if options.roll {
        roll::run(&options)
    } else {
        group::prepare(&options).and_then(|(group, left_behind)| {
            if options.cluster {
                cluster::run(&options, &group, left_behind)
            } else {
                supervise::run(&group, left_behind, !options.no_restart)
            }
        })
    };
    match result {
        Ok(()) => 0,
        Err(text) => crate::complain(&format!("redoubt up: {text}\n")),
    }
}
