//! `redoubt up`: runs a highly available replication group or a cluster on the local host with one command.
//!
//! Each node of a group is a server process with an embedded sentinel. Nodes use ordinary configuration files, so they
//! can also be started manually. The supervisor starts the nodes, shows their status, restarts those that exit, and
//! stops them in an order that loses no data. It does not assign roles; the sentinels do.

mod certificates;
mod cluster;
mod cross_region;
mod existing;
mod files;
mod group;
mod lossless;
mod observe;
mod options;
mod plan;
mod process;
mod process_set;
mod rejections;
mod requirements;
mod roll;
mod screen;
mod shared;
mod supervise;
mod table;
mod tracker;
mod voters;
mod welcome;

pub use options::command;

use base::output::print_error;
use options::Options;
use std::ffi::OsString;

/// Runs `redoubt up` and returns the exit code.
pub fn main(args: &[OsString]) -> i32 {
    let options = match options::parse(args) {
        Ok(options) => options,
        Err(error) => return arguments::report(&error).into(),
    };
    let result = if options.roll {
        roll::run(&options)
    } else if let Err(error) = requirements::check_modes(&options) {
        Err(error)
    } else if let Some(count) = options.regions {
        cross_region::run(&options, count)
    } else if options.dir.join("region-1").exists() {
        Err(format!("{} contains several regions: add --regions", options.dir.display()))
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
        Err(text) => print_error(&format!("redoubt up: {text}\n")),
    }
}
