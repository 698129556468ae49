//! Groups whose addresses have changed, and groups that a recovery has replaced.

use crate::support::lossless::{
    TIMEOUTS, address, assert_refused, elected, field, group, restart, say, wait_for,
};
use crate::support::server::{Server, wait_until};

#[test]
fn voters_that_have_all_moved_need_no_recovery() {
    let servers = group(3);
    assert_eq!(say(&servers[0], "set k v"), "OK");
    let group = field(&servers[0], "group");
    let directories = servers.into_iter().map(Server::kill);
    let moved: Vec<_> = directories
        .collect::<Vec<_>>()
        .into_iter()
        .map(|dir| {
            Server::start_in(dir, &TIMEOUTS).unwrap_or_else(|(_, output)| panic!("{output}"))
        })
        .collect();
    let voters: Vec<_> =
        moved.iter().map(|one| format!("{} {}", field(one, "id"), address(one))).collect();
    assert_refused(
        &moved[0],
        &format!("lossless relocate {}", voters[1]),
        "must include this voter",
    );
    assert_refused(&moved[0], &format!("lossless relocate {group} h:1"), "no voter has this ID");
    assert_refused(&moved[0], &format!("lossless relocate {0} {0}", voters[0]), "listed twice");
    for server in &moved {
        let relocate = || say(server, &format!("lossless relocate {}", voters.join(" ")));
        wait_until(|| relocate() == "OK", relocate);
    }
    let primary = &moved[elected(moved.iter())];
    wait_for(primary, "voters_in_sync", "3");
    assert_eq!((say(primary, "get k").as_str(), field(primary, "group")), ("v", group));
}

#[test]
fn a_majority_that_returns_after_a_recovery_is_fenced_and_retains_its_writes() {
    let mut servers = group(3);
    let stop = |server: Server| (server.port, server.kill());
    let (port, dir) = stop(servers.remove(2));
    assert_eq!(say(&servers[0], "set missed write"), "OK");
    let lost: Vec<_> = servers.into_iter().map(stop).collect();
    let survivor = restart(dir, port, &["--lossless-election-timeout", "200"]);
    let recover = || say(&survivor, "lossless recover force");
    wait_until(|| recover().starts_with("This server has the log"), recover);
    survivor.connect().set("lossless-election-timeout", "20000");
    assert_eq!(say(&survivor, "set later write"), "OK");
    for (port, dir) in lost {
        let old = restart(dir, port, &[]);
        wait_for(&old, "state", "new");
        assert_refused(&old, "get missed", "MASTERDOWN");
        let is_preserved =
            || old.names().iter().any(|name| name.starts_with("appendonlydir.kept-"));
        wait_until(is_preserved, || format!("{:?}", old.names()));
        assert_eq!(say(&survivor, &format!("lossless add {}", address(&old))), "OK");
        assert_eq!(say(&survivor, &format!("lossless remove {}", field(&old, "id"))), "OK");
    }
}

#[test]
fn the_later_of_two_recoveries_fences_the_earlier_one() {
    let stop = |server: Server| (server.port, server.kill());
    let mut stopped: Vec<_> = group(3).into_iter().map(stop).collect();
    let mut recover = || {
        let (port, dir) = stopped.remove(0);
        let survivor = restart(dir, port, &["--lossless-election-timeout", "200"]);
        let recover = || say(&survivor, "lossless recover force");
        wait_until(|| recover().starts_with("This server has the log"), recover);
        survivor.connect().set("lossless-election-timeout", "2000");
        assert_eq!(say(&survivor, "set k v"), "OK");
        survivor
    };
    let (port, dir) = stop(recover());
    let later = recover();
    let earlier = restart(dir, port, &[]);
    wait_for(&earlier, "state", "new");
    earlier.wait_for_log("append-only file is preserved");
    assert_refused(&earlier, "get k", "MASTERDOWN");
    assert_eq!(say(&later, "get k"), "v");
}
