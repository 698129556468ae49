//! The workloads of the production benchmark, in the [notation](crate::broad::notation) of the broad benchmark.

use crate::broad::cases::JOB_QUEUE;
use crate::{CONNECTIONS, Plan};

/// The configuration of a workload's servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Setup {
    /// A primary and two replicas, each with an AOF.
    Replicated,
    /// That group with automatic AOF rewrites.
    Rewriting,
    /// That group at its memory limit, with an eviction policy.
    Cache,
    /// That group with mTLS for clients and replicas. Clients log in as an ACL user.
    Tls,
    /// That group as the only shard of a cluster.
    Cluster,
    /// One server without an AOF, so that only the load generator competes with it for CPUs.
    Saturated,
}

/// The clients of a workload.
#[derive(Clone, Copy, Debug)]
pub(super) enum Traffic {
    /// The load generator. `rate` is the number of pipelines per second at which latency is measured.
    Requests { connections: usize, pipeline: usize, rate: Option<u64> },
    /// A Node.js process runs this step of `tests/workers/bullmq_bench.js`.
    BullMq(&'static str),
}

/// A workload.
#[derive(Debug)]
pub(super) struct Case {
    pub(super) name: &'static str,
    pub(super) setup: Setup,
    /// The request that creates the data, which is sent once for each key, or empty.
    pub(super) data: &'static str,
    /// The requests with their weights, which add up to 10.
    pub(super) requests: &'static [(u64, &'static str)],
    /// A script to load, or empty.
    pub(super) script: &'static str,
    pub(super) traffic: Traffic,
    /// The number of keys, if it does not depend on `--keys`.
    keys: Option<u64>,
}

impl Case {
    /// Adapts the benchmark's plan to this workload.
    pub(super) fn plan(&self, plan: Plan) -> Plan {
        // Peak throughput is a steady state, so a server gets time to spread the load over its threads.
        let extra_ms = if self.setup == Setup::Saturated { plan.window_ms } else { 0 };
        // A measurement has to cover several rewrites.
        let windows = if self.setup == Setup::Rewriting { 3 } else { 1 };
        Plan {
            keys: self.keys.unwrap_or(plan.keys),
            warm_ms: plan.warm_ms + extra_ms,
            window_ms: windows * plan.window_ms,
            ..plan
        }
    }
}

const fn clients(connections: usize, pipeline: usize, rate: u64) -> Traffic {
    Traffic::Requests { connections, pipeline, rate: Some(rate) }
}

const SET: &str = "SET key:{key} {bytes:100} EX 3600";
const GET: &str = "GET key:{key}";
const MIXED: &[(u64, &str)] = &[(5, GET), (5, SET)];
const SET_CACHED: &str = "SET key:{key} {bytes:500}";
const SET_PAGE: &str = "SET key:{key} {bytes:1024}";
const QUEUE_JOB: &str = "EVALSHA {sha} 3 q:id q:wait q:events {bytes:100}";
const SATURATING: Traffic =
    Traffic::Requests { connections: CONNECTIONS, pipeline: 16, rate: None };

/// The fixed-window rate limiter of `docs/data/scripting.md`.
const RATE_LIMITER: &str = "local count = redis.call('INCR', KEYS[1])
if count == 1 then redis.call('EXPIRE', KEYS[1], ARGV[1]) end
return count";

/// The workload that the others vary.
const SESSIONS: Case = Case {
    name: "SET EX, 50 clients",
    setup: Setup::Replicated,
    data: SET,
    requests: &[(10, SET)],
    script: "",
    traffic: clients(CONNECTIONS, 1, 10_000),
    keys: None,
};
const NO_DATA: Case = Case { data: "", requests: &[], ..SESSIONS };

/// All workloads. Neighbors with the same setup share their servers.
pub(super) const CASES: &[Case] = &[
    Case { name: "SET EX, 1 client", traffic: clients(1, 1, 2_000), ..SESSIONS },
    SESSIONS,
    Case { name: "SET EX, pipelines of 16", traffic: clients(CONNECTIONS, 16, 2_000), ..SESSIONS },
    Case { name: "GET, 50 clients", requests: &[(10, GET)], ..SESSIONS },
    Case { name: "INCR of one key", requests: &[(10, "INCR counter")], ..NO_DATA },
    Case {
        name: "Rate limiter script",
        requests: &[(10, "EVALSHA {sha} 1 limit:{key} 60")],
        script: RATE_LIMITER,
        keys: Some(10_000),
        ..NO_DATA
    },
    Case {
        name: "Queue script",
        // The queue is full from the start, so every job does the same work.
        data: QUEUE_JOB,
        requests: &[(10, QUEUE_JOB)],
        script: JOB_QUEUE,
        traffic: clients(CONNECTIONS, 1, 3_000),
        keys: Some(10_000),
        ..SESSIONS
    },
    Case { name: "BullMQ, adding jobs", traffic: Traffic::BullMq("add"), ..NO_DATA },
    Case { name: "BullMQ, processing jobs", traffic: Traffic::BullMq("process"), ..NO_DATA },
    // The last of its setup, so that its large AOFs are deleted before the next workload.
    Case {
        name: "SET of 10 KB",
        requests: &[(10, "SET key:{key} {bytes:10240}")],
        traffic: clients(CONNECTIONS, 1, 1_000),
        keys: Some(1_000),
        ..NO_DATA
    },
    Case {
        name: "SET of 1 KB with AOF rewrites",
        setup: Setup::Rewriting,
        data: SET_PAGE,
        requests: &[(10, SET_PAGE)],
        ..SESSIONS
    },
    Case {
        name: "Full cache with eviction",
        setup: Setup::Cache,
        data: SET_CACHED,
        requests: &[(5, GET), (5, SET_CACHED)],
        keys: Some(100_000),
        ..SESSIONS
    },
    Case { name: "TLS with an ACL user", setup: Setup::Tls, requests: MIXED, ..SESSIONS },
    Case { name: "Cluster node", setup: Setup::Cluster, requests: MIXED, ..SESSIONS },
    Case {
        name: "Saturated server, GET and SET",
        setup: Setup::Saturated,
        requests: MIXED,
        traffic: SATURATING,
        ..SESSIONS
    },
    // Costs the load generator so little that the server can use every CPU.
    Case {
        name: "Saturated server, LPOS",
        setup: Setup::Saturated,
        data: "RPUSH key:{key} <1000 element#>",
        requests: &[(10, "LPOS key:{key} element999")],
        traffic: SATURATING,
        keys: Some(500),
        ..SESSIONS
    },
];
