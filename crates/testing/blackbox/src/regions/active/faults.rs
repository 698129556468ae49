//! Partitions, kills and failovers while all regions accept writes.
//!
//! A write is *at risk* if its server is killed before any other has confirmed it, and *safe* otherwise. Safe
//! increments add 1 to a counter and the others add 2^32, so the lower half of the counter must be exact.

use super::deployment::{ActiveActiveRegions, LIMIT_MS, send};
use base::random::Random;
use harness::failure::{Failure, Outcome, ensure};
use harness::program::Program;
use harness::wait;

/// The number of counters and of deleted keys, and the number of writes of each kind in a batch.
const BATCH: u64 = 50;
const AT_RISK: u64 = 1 << 32;

struct Run {
    deployment: ActiveActiveRegions,
    random: Random,
    round: u64,
    /// The number of batches so far.
    safe: u64,
    at_risk: u64,
    healing_ms: Vec<u64>,
}

/// The guide's pair, without persistence.
pub(super) fn pair(program: &Program, rounds: u64) -> Outcome {
    Run::new(ActiveActiveRegions::pair(program, "active-pair")?).run(rounds + rounds / 2)
}

/// Three regions with replicas and skewed clocks.
pub(super) fn three_regions(program: &Program, rounds: u64) -> Outcome {
    Run::new(ActiveActiveRegions::groups(program, "active-groups")?).run(rounds)
}

impl Run {
    fn new(deployment: ActiveActiveRegions) -> Run {
        Run {
            deployment,
            random: Random::from_seed(43),
            round: 0,
            safe: 0,
            at_risk: 0,
            healing_ms: Vec::new(),
        }
    }

    fn any_region(&mut self) -> usize {
        usize::try_from(self.random.below(self.deployment.regions.len() as u64)).unwrap_or(0)
    }

    fn run(mut self, rounds: u64) -> Outcome {
        // A snapshot from before the first confirmed write would count as the existing keys of a new region.
        self.write(0, true)?;
        self.deployment.wait_until_confirmed()?;
        for round in 0..rounds {
            self.round = round;
            let creator = self.any_region();
            let deleter = self.any_region();
            let victim = self.any_region();
            send(
                self.deployment.primary(creator),
                (0..BATCH).map(|key| format!("SET doomed:{round}:{key} v")),
            )?;
            self.deployment.heal()?;
            // An older snapshot still has the keys that are deleted next.
            self.deployment.primary(victim).query(&["SAVE"])?;
            send(
                self.deployment.primary(deleter),
                (0..BATCH).map(|key| format!("DEL doomed:{round}:{key}")),
            )?;
            let has_replicas = self.deployment.regions[0].group.nodes.len() > 1;
            match round % 3 {
                0 => self.interrupt(),
                1 if has_replicas => self.fail_over(victim)?,
                _ => self.restart(victim)?,
            }
            // A new primary must accept writes although it is partitioned.
            let primary = self.deployment.primary(victim);
            primary.query(&["CONFIG", "SET", "region-catch-up-timeout", "0"])?;
            (0..self.deployment.regions.len()).try_for_each(|region| self.write(region, true))?;
            self.healing_ms.push(self.deployment.heal()?);
            self.check()?;
        }
        self.deployment.wait_until_confirmed()?;
        self.healing_ms.sort_unstable();
        let median = self.healing_ms.get(self.healing_ms.len() / 2);
        let longest = self.healing_ms.last();
        let median = median.unwrap_or(&0);
        let longest = longest.unwrap_or(&0);
        println!(
            "{rounds} rounds: equal {median} ms after healing, at most {longest} ms (target: 2000 ms)"
        );
        Ok(())
    }

    /// Partitions one region from the others, or interrupts a single path.
    fn interrupt(&mut self) {
        let region = self.any_region();
        let closes = self.random.one_in(2);
        let is_partial = self.random.one_in(3);
        let next = (region + 1) % self.deployment.regions.len();
        self.deployment.partition(closes, |from, to| {
            if is_partial { (from, to) == (region, next) } else { from == region || to == region }
        });
    }

    /// Kills a region's primary during a partition, so that Sentinel promotes its replica.
    fn fail_over(&mut self, victim: usize) -> Outcome {
        self.interrupt();
        self.write(victim, true)?;
        let region = &self.deployment.regions[victim];
        let (old, new) = (region.primary, 1 - region.primary);
        let end: u64 = region.group.nodes[old]
            .info("replication", "master_repl_offset")
            .parse()
            .unwrap_or(u64::MAX);
        wait::until("the replica to have the writes", LIMIT_MS, || {
            let offset: u64 =
                region.group.nodes[new].info("replication", "master_repl_offset").parse().ok()?;
            (offset >= end).then_some(())
        })?;
        self.write(victim, false)?;
        self.deployment.regions[victim].fail_over()
    }

    /// Kills all servers of a region, and restarts them with older data or none, behind a partition.
    fn restart(&mut self, victim: usize) -> Outcome {
        self.write(victim, true)?;
        if self.random.one_in(2) {
            self.deployment.wait_until_confirmed()?;
        } else {
            self.deployment.confirm(victim)?;
        }
        self.write(victim, false)?;
        self.deployment.regions[victim].group.nodes.iter_mut().for_each(harness::node::Node::kill);
        self.deployment.partition(true, |from, to| from == victim || to == victim);
        let region = &mut self.deployment.regions[victim];
        let is_empty = self.random.one_in(2);
        for (index, node) in region.group.nodes.iter_mut().enumerate() {
            if is_empty || index != region.primary {
                // The file exists only if the node has saved.
                let _ = std::fs::remove_file(node.directory.join("dump.rdb"));
            }
            node.start()?;
        }
        let port = region.group.nodes[region.primary].port;
        region
            .group
            .nodes
            .iter()
            .filter(|node| node.port != port)
            .try_for_each(|node| node.follow(port))
    }

    fn write(&mut self, region: usize, is_safe: bool) -> Outcome {
        let (batch, amount) = if is_safe { (self.safe, 1) } else { (self.at_risk, AT_RISK) };
        *(if is_safe { &mut self.safe } else { &mut self.at_risk }) += 1;
        let kind = if is_safe { "safe" } else { "risky" };
        let random = &mut self.random;
        let commands = (0..BATCH).flat_map(|key| {
            let other = random.below(10);
            let contended = match random.below(6) {
                0 => format!("DEL hash:{other} scores:{other}"),
                1 => format!("HSET hash:{other} {key} {region}"),
                2 => format!("ZINCRBY scores:{other} 0.1 {}", key % 3),
                3 => format!("SET string:{other} {region} EX 1000"),
                4 => format!("{} queue {}", if key % 2 == 0 { "LPUSH" } else { "RPOP" }, key + 1),
                _ => format!("XADD log:{other} MAXLEN 20 * from {region}"),
            };
            let adds =
                [format!("SADD set:{kind} {batch}:{key}"), format!("RPUSH list:{kind} {batch}")];
            adds.into_iter().chain([format!("INCRBY count:{key} {amount}"), contended])
        });
        send(self.deployment.primary(region), commands)
    }

    /// Checks the first region, which the others equal.
    fn check(&self) -> Outcome {
        let node = self.deployment.primary(0);
        let round = self.round;
        let number = |arguments: &[&str]| -> Outcome<u64> {
            node.query(arguments)?
                .parse()
                .map_err(|_| Failure::new(format!("{arguments:?} is not a number")))
        };
        for key in 0..BATCH {
            let count = number(&["GET", &format!("count:{key}")])?;
            let is_exact = count % AT_RISK == self.safe && count / AT_RISK <= self.at_risk;
            ensure(is_exact, || {
                format!(
                    "round {round}: counter {key} is {count:#x} after {} safe increments",
                    self.safe
                )
            })?;
        }
        for arguments in [["SCARD", "set:safe"], ["LLEN", "list:safe"]] {
            let len = number(&arguments)?;
            let expected = self.safe * BATCH;
            ensure(len == expected, || {
                format!("round {round}: {arguments:?} is {len} instead of {expected}")
            })?;
        }
        let back = number(&["EVAL", "return #redis.call('KEYS', 'doomed:*')", "0"])?;
        ensure(back == 0, || format!("round {round}: {back} deleted keys are back"))
    }
}
