//! Measures VADD and VSIM on one vector set with the default quantization and graph parameters.
//!
//! Like text embeddings, the vectors have far fewer degrees of freedom than dimensions. Recall is the share of the 10
//! nearest neighbors, found by a full scan of the original vectors, that VSIM returns. Each server is measured at the
//! lowest `EF` at which it reaches the same recall.

use super::{REPLY_MS, Row, start, used_memory};
use crate::report::{check_target, float};
use crate::server::Server;
use crate::{BenchContext, SERVER_CPU};
use base::clock;
use base::random::Random;
use harness::failure::{Failure, Outcome, ensure};
use harness::program::Program;
use harness::verdicts::Verdicts;
use harness::wire::{ValueExt, Wire};
use std::thread;

/// The number of dimensions.
const DIMENSIONS: usize = 384;
/// The number of degrees of freedom.
const FACTORS: usize = 48;
/// The ratio of `--keys` to the number of elements.
const DIVISOR: u64 = 20;
/// The number of distinct queries.
const QUERIES: usize = 200;
/// The number of neighbors that a query requests.
const NEIGHBORS: usize = 10;
/// The recall at which VSIM is measured.
const RECALL: f64 = 0.95;
/// The largest `EF` that is tried.
const EF_MAX: usize = 2_000;
/// The amount by which Redoubt's recall at the default `EF` may be lower than that of Redis.
const RECALL_TOLERANCE: f64 = 0.01;
/// The maximum ratio of the elapsed time on two CPUs to that on one.
const SCALING_TARGET: f64 = 0.7;
/// The number of connections.
const CONNECTIONS: usize = 8;
/// The pipeline depth.
const PIPELINE: usize = 16;

type Command = Vec<Vec<u8>>;

/// The elements, the queries, and the indexes of each query's nearest elements.
struct Vectors {
    elements: Vec<Vec<f32>>,
    queries: Vec<Vec<f32>>,
    nearest: Vec<Vec<usize>>,
}

/// The cost of a list of commands.
struct Cost {
    cpu_us: f64,
    per_second: f64,
}

/// The results of one server. Costs are on one CPU and on all CPUs.
struct Results {
    bytes: f64,
    default_recall: f64,
    ef: usize,
    recall: f64,
    add: [Cost; 2],
    search: [Cost; 2],
    /// The cost of VSIM with `NOTHREAD`, on one CPU.
    inline_search: Cost,
}

/// Measures both programs, checks recall and scaling, and returns the rows of the table.
pub(super) fn measure(
    with: &BenchContext<'_>,
    programs: [&Program; 2],
    verdicts: &mut Verdicts,
) -> Outcome<Vec<Row>> {
    eprintln!("vadd");
    let count = usize::try_from(with.plan.keys / DIVISOR)?;
    let vectors = Vectors::generate(count, with.plan.seed);
    let [redoubt, redis] = programs.map(|program| measure_one(with, program, &vectors));
    let redoubt = redoubt?;
    let redis = redis?;
    let loss = redis.default_recall - redoubt.default_recall;
    check_target(verdicts, "types: recall below that of Redis by", loss, RECALL_TOLERANCE);
    for (name, [one, two]) in [("VADD", &redoubt.add), ("VSIM", &redoubt.search)] {
        let name = format!("types: {name}: elapsed time on 2 CPUs vs 1");
        check_target(verdicts, &name, one.per_second / two.per_second, SCALING_TARGET);
    }
    let row = |name: &str, precision, target, result: fn(&Results) -> f64| Row {
        name: name.to_owned(),
        results: vec![result(&redoubt), result(&redis)],
        precision,
        target,
    };
    let memory =
        format!("Memory of a vector set element, {count} × {DIMENSIONS} dimensions, bytes");
    Ok(vec![
        row(&memory, 0, Some(0.65), |of| of.bytes),
        row("VADD, µs", 0, Some(0.8), |of| of.add[0].cpu_us),
        row("Recall at the default EF", 3, None, |of| of.default_recall),
        row(&format!("Lowest EF with a recall of {RECALL}"), 0, None, |of| float(of.ef as u64)),
        row("Recall at that EF", 3, None, |of| of.recall),
        row("VSIM at that EF, µs", 0, Some(0.8), |of| of.search[0].cpu_us),
        row("VSIM with NOTHREAD at that EF, µs", 0, None, |of| of.inline_search.cpu_us),
        row("VADD per second, 1 CPU", 0, None, |of| of.add[0].per_second),
        row("VADD with CAS per second, 2 CPUs", 0, None, |of| of.add[1].per_second),
        row("VSIM per second, 1 CPU", 0, None, |of| of.search[0].per_second),
        row("VSIM per second, 2 CPUs", 0, None, |of| of.search[1].per_second),
    ])
}

fn measure_one(with: &BenchContext<'_>, program: &Program, vectors: &Vectors) -> Outcome<Results> {
    let count = vectors.elements.len();
    let (mut server, mut wire) = start(with, program, Some(SERVER_CPU))?;
    let add = run(&mut server, &vectors.additions(""))?;
    let default_recall = vectors.recall(&mut wire, "")?;
    let mut ef = NEIGHBORS;
    let recall = loop {
        let recall = vectors.recall(&mut wire, &format!("EF {ef}"))?;
        if recall >= RECALL {
            break recall;
        }
        ef += ef / 10;
        ensure(ef <= EF_MAX, || format!("{} only reaches a recall of {recall}", program.label()))?;
    };
    let repeated = |options: &str| -> Vec<Command> {
        vectors.searches(&format!("EF {ef} {options}")).into_iter().cycle().take(count).collect()
    };
    let inline_search = run(&mut server, &repeated("NOTHREAD"))?;
    let searches = repeated("");
    let search = run(&mut server, &searches)?;
    // Measuring what the deletion frees excludes the buffers that the server retains after the first requests.
    let with_set = used_memory(&mut wire)?;
    wire.ok(&["FLUSHALL", "SYNC"])?;
    let bytes = (with_set - used_memory(&mut wire)?) / float(count as u64);
    drop(server);

    // Redis adds vectors on several threads only with CAS.
    let (mut server, _) = start(with, program, None)?;
    let add = [add, run(&mut server, &vectors.additions("CAS"))?];
    let search = [search, run(&mut server, &searches)?];
    Ok(Results { bytes, default_recall, ef, recall, add, search, inline_search })
}

/// Sends the commands over several connections.
fn run(server: &mut Server, commands: &[Command]) -> Outcome<Cost> {
    let port = server.port();
    let send = move |share: &[Command]| -> Outcome {
        let mut wire = Wire::open(port, REPLY_MS, None)?;
        for batch in share.chunks(PIPELINE) {
            for reply in wire.replies(batch.iter())? {
                reply.as_error().map_or(Ok(()), |error| Err(Failure::new(error)))?;
            }
        }
        Ok(())
    };
    let cpu_before = server.process_cpu_us()?;
    let started = clock::monotonic_us();
    thread::scope(|scope| {
        let shares = commands.chunks(commands.len().div_ceil(CONNECTIONS));
        let threads: Vec<_> = shares.map(|share| scope.spawn(move || send(share))).collect();
        let mut results = threads.into_iter().map(thread::ScopedJoinHandle::join);
        results.try_for_each(|result| result.map_err(|_| Failure::new("a thread panicked"))?)
    })?;
    let count = float(commands.len() as u64);
    let elapsed_us = clock::monotonic_us() - started;
    Ok(Cost {
        cpu_us: float(server.process_cpu_us()? - cpu_before) / count,
        per_second: count * 1e6 / float(elapsed_us),
    })
}

impl Vectors {
    fn generate(count: usize, seed: u64) -> Vectors {
        let mut random = Random::from_seed(seed);
        let mut uniform = |len: usize| -> Vec<f32> {
            let mut next = || u16::try_from(random.below(1 << 16)).unwrap_or_default();
            (0..len).map(|_| f32::from(next()) / 32_768.0 - 1.0).collect()
        };
        let basis: Vec<Vec<f32>> = (0..DIMENSIONS).map(|_| uniform(FACTORS)).collect();
        let mut unit_vector = || -> Vec<f32> {
            let factors = uniform(FACTORS);
            let vector: Vec<f32> = basis.iter().map(|row| dot(row, &factors)).collect();
            let norm = dot(&vector, &vector).sqrt();
            vector.iter().map(|component| component / norm).collect()
        };
        let elements: Vec<_> = (0..count).map(|_| unit_vector()).collect();
        let queries: Vec<_> = (0..QUERIES).map(|_| unit_vector()).collect();
        let nearest = queries.iter().map(|query| nearest(&elements, query)).collect();
        Vectors { elements, queries, nearest }
    }

    fn additions(&self, options: &str) -> Vec<Command> {
        let elements = self.elements.iter().enumerate();
        elements.map(|(index, one)| command("VADD", one, &format!("{index} {options}"))).collect()
    }

    fn searches(&self, options: &str) -> Vec<Command> {
        let options = format!("COUNT {NEIGHBORS} {options}");
        self.queries.iter().map(|query| command("VSIM", query, &options)).collect()
    }

    fn recall(&self, wire: &mut Wire, options: &str) -> Outcome<f64> {
        let mut found = 0;
        for (search, nearest) in self.searches(options).iter().zip(&self.nearest) {
            for element in wire.bytes(search)?.items() {
                found += u64::from(nearest.contains(&element.text().parse()?));
            }
        }
        Ok(float(found) / float((QUERIES * NEIGHBORS) as u64))
    }
}

fn command(name: &str, vector: &[f32], rest: &str) -> Command {
    let blob = vector.iter().flat_map(|component| component.to_le_bytes()).collect();
    let head = [name.into(), "vectors".into(), "FP32".into(), blob];
    head.into_iter().chain(rest.split_whitespace().map(Vec::from)).collect()
}

/// Returns the indexes of the unit vectors that are nearest to `query`.
fn nearest(elements: &[Vec<f32>], query: &[f32]) -> Vec<usize> {
    let mut scores: Vec<_> = elements.iter().map(|one| dot(one, query)).enumerate().collect();
    scores.sort_by(|a, b| b.1.total_cmp(&a.1));
    scores.iter().take(NEIGHBORS).map(|(index, _)| *index).collect()
}

fn dot(left: &[f32], right: &[f32]) -> f32 {
    left.iter().zip(right).map(|(a, b)| a * b).sum()
}
