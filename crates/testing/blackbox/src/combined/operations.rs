//! What happens to the servers while clients write: an upgrade, failures and maintenance.

use super::combination::Feature;
use super::system::{FORMER, System};
use harness::deployment::Deployment;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::Node;
use harness::process::Process;
use harness::program::Program;
use harness::wait::{self, retry};
use harness::wire::ValueExt;

/// How long a requested switchover may take before it is requested again, as the manual advises.
const SWITCHOVER_MS: u64 = 15_000;
/// The number of slots that each round of maintenance migrates.
const MIGRATED_SLOTS: &str = "2000";

/// Restarts all servers with `program`, in the order of the manual: a passive region first, and each primary after a switchover.
pub(super) fn upgrade(system: &mut System, program: &Program) -> Outcome {
    for region in system.regions.iter_mut().rev() {
        for shard in 0..region.topology.shards.len() {
            let old = retry("a primary", || region.primary(shard))?;
            for port in
                region.topology.shards[shard].clone().into_iter().filter(|port| *port != old)
            {
                restart_with(region, port, program)?;
                region.ready()?;
            }
            switch_over(region, shard, old)?;
            restart_with(region, old, program)?;
            region.ready()?;
        }
        if region.topology.is_cluster {
            on_all_servers(region, &["CONFIG", "SET", "cluster-fast-failover", "yes"])?;
        }
        on_all_servers(region, &["CONFIG", "REWRITE"])?;
    }
    system.program = program.clone();
    Ok(())
}

/// Revokes a user: with one command per region if users are replicated, and otherwise on every server.
pub(super) fn change_users(system: &mut System) -> Outcome {
    let revoke = ["ACL", "DELUSER", FORMER[0]];
    if system.combination.has(Feature::Users) {
        system.write(&revoke)?;
    } else {
        for region in &system.regions {
            on_all_servers(region, &revoke)?;
            on_all_servers(region, &["CONFIG", "REWRITE"])?;
        }
    }
    system.has_revoked = true;
    Ok(())
}

/// Kills one primary in each region, and starts it again once it has been replaced.
pub(super) fn kill_primaries(system: &mut System) -> Outcome {
    for region in &mut system.regions {
        region.crash_primary(region.primary(0)?)?;
        watch_closely(region)?;
        region.ready()?;
    }
    Ok(())
}

/// Makes the passive region active, and the active one passive.
pub(super) fn swap_regions(system: &mut System) -> Outcome {
    // The tool gives up if the load keeps the passive region behind for longer than its timeout.
    system.run_tool(&["region", "switchover", &system.address(1), "--timeout", "60000"])?;
    system.regions.swap(0, 1);
    Ok(())
}

/// Runs a switchover, a resharding and a snapshot in each region. No process exits.
///
/// All rounds involve the same servers. Once these have started the threads of each role, any growth is a leak.
pub(super) fn maintain(system: &mut System, round: usize) -> Outcome {
    for region in &system.regions {
        switch_over(region, 0, region.primary(0)?)?;
        region.ready()?;
    }
    for region in system.writable().iter().filter(|region| region.topology.is_cluster) {
        if system.combination.has(Feature::Active) {
            await_zero(region, region.primary(0)?, "region", "region_catching_up")?;
        }
        // Slots move back and forth, so that the shards retain their sizes.
        let id = |shard| {
            Ok::<_, Failure>(
                region.topology.query(region.primary(shard)?, &["CLUSTER", "MYID"])?.text(),
            )
        };
        let source = id(round % 2)?;
        let target = id(1 - round % 2)?;
        let address = format!("127.0.0.1:{}", region.port);
        let reshard = [
            "cli",
            "--cluster",
            "reshard",
            &address,
            "--cluster-yes",
            "--cluster-slots",
            MIGRATED_SLOTS,
        ];
        system.run_tool(
            &[&reshard[..], &["--cluster-from", &source, "--cluster-to", &target]].concat(),
        )?;
    }
    system.regions.iter().try_for_each(|region| {
        region.primaries()?.into_iter().try_for_each(|port| save(region, port))
    })
}

/// Kills all servers at once, and starts them from their files.
pub(super) fn restart_all(system: &mut System) -> Outcome {
    let nodes = |system: &'_ mut System, action: fn(&mut Node) -> Outcome| {
        system.regions.iter_mut().flat_map(|region| &mut region.nodes).try_for_each(action)
    };
    nodes(system, |node| {
        node.kill();
        Ok(())
    })?;
    nodes(system, Node::launch_only)?;
    for region in &system.regions {
        watch_closely(region)?;
        region.ready()?;
    }
    Ok(())
}

/// Rewrites the AOF of a server, and waits until that is complete.
pub(super) fn rewrite_aof(region: &Deployment, port: u16) -> Outcome {
    retry("an AOF rewrite to start", || region.topology.query(port, &["BGREWRITEAOF"]))?;
    await_zero(region, port, "persistence", "aof_rewrite_scheduled")?;
    await_zero(region, port, "persistence", "aof_rewrite_in_progress")
}

/// Takes a snapshot, and waits until it is complete.
fn save(region: &Deployment, port: u16) -> Outcome {
    retry("a snapshot to start", || region.topology.query(port, &["BGSAVE"]))?;
    await_zero(region, port, "persistence", "rdb_bgsave_in_progress")
}

/// Waits until a field of INFO is 0.
fn await_zero(region: &Deployment, port: u16, section: &str, field: &str) -> Outcome {
    retry(field, || {
        ensure(region.statistic(port, section, field)? == 0, || format!("it is set on port {port}"))
    })
}

/// Replaces the primary `old` of a shard with one of its replicas.
fn switch_over(region: &Deployment, shard: usize, old: u16) -> Outcome {
    let topology = &region.topology;
    let is_replaced = || region.primary(shard).ok().filter(|new| *new != old);
    retry("a switchover", || {
        match topology.shards[shard].iter().find(|port| **port != old) {
            Some(replica) if topology.is_cluster => {
                topology.query(*replica, &["CLUSTER", "FAILOVER"])
            }
            _ => topology.query(topology.sentinels[0], &["SENTINEL", "FAILOVER", "mymaster"]),
        }
        .map(drop)
        .or_else(|failure| is_replaced().map(drop).ok_or(failure))?;
        wait::until("a new primary", SWITCHOVER_MS, is_replaced).map(drop)
    })
}

fn restart_with(region: &mut Deployment, port: u16, program: &Program) -> Outcome {
    let node = region.node_at(port);
    let status =
        node.process().map(Process::terminate).transpose().during(|| format!("port {port}"))?;
    ensure(status.is_some_and(|status| status.success()), || {
        format!("port {port} has exited with {status:?}")
    })?;
    node.set_program(program);
    node.start()?;
    watch_closely(region)
}

fn watch_closely(region: &Deployment) -> Outcome {
    if region.topology.is_cluster {
        Ok(())
    } else {
        retry("all sentinels", || region.watch_closely())
    }
}

fn on_all_servers(region: &Deployment, command: &[&str]) -> Outcome {
    region.topology.ports().try_for_each(|port| region.topology.query(port, command).map(drop))
}
