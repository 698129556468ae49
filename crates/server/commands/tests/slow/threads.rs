//! Runs commands on several threads at once. Checks that no command is lost, that no thread deadlocks, and that the
//! replication log is a serial order of the changes, so that a replica that applies it ends up with the same data.

use crate::harness::Server;
use crate::string_model::CommandGenerator;
use base::random::Random;
use engine::args::OwnedRequest;
use engine::connections::client::Origin;
use engine::connections::session::Blocked;
use engine::context::Outcome;
use engine::data::expiry::Expirer;
use engine::pipeline::{Worker, prepare};
use engine::{Node, Session};
use keyspace::DbId;
use std::thread;

/// The number of threads that run commands.
const THREADS: usize = 3;
/// The number of rounds per thread.
const ROUNDS: usize = 3_000;
/// The database that holds only the counters.
const COUNTERS: u32 = 9;

/// One thread's connection.
struct Client {
    worker: Worker<'static>,
    session: Session,
    generator: CommandGenerator,
    counted: usize,
}

impl Client {
    fn new(node: &'static Node, seed: u64) -> Client {
        Client {
            worker: Worker::new(node).expect("a reader slot for each thread"),
            session: Session::new(node.connections().connect(Origin::default())),
            generator: CommandGenerator(Random::from_seed(seed)),
            counted: 0,
        }
    }

    /// Runs a request as an event loop does: retries it if it is parked, and waits if it runs on another thread.
    fn run(&mut self, words: &[&str]) -> Vec<u8> {
        let owned = OwnedRequest::from_arguments(words.iter().map(|word| word.as_bytes()));
        let request = owned.request();
        let mut out = Vec::new();
        self.worker.enter();
        let prepared = prepare(self.worker.node().table(), request);
        let mut outcome = self.worker.execute(&mut self.session, &prepared, request, &mut out);
        while matches!(outcome, Outcome::Parked) {
            self.worker.leave();
            base::poll::pause();
            self.worker.enter();
            outcome = self.worker.execute(&mut self.session, &prepared, request, &mut out);
        }
        self.worker.leave();
        if let Some(Blocked::Keys(waiting)) = self.session.blocked.take() {
            base::poll::until(|| !waiting.is_waiting());
        }
        out
    }

    fn run_random_command(&mut self) {
        let words = self.generator.command();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        self.run(&words);
    }

    fn count(&mut self) {
        self.session.db = DbId::client(COUNTERS);
        self.run(&["incr", "total"]);
        self.session.db = DbId::ZERO;
        self.counted += 1;
    }

    fn round(&mut self, expirer: &mut Expirer) {
        self.run_random_command();
        match self.generator.0.below(60) {
            0 => drop(self.run(&["flushdb"])),
            1 => drop(self.run(&["swapdb", "0", "2"])),
            2 => drop(self.run(&["keys", "*"])),
            3 => drop(self.run(&["scan", "0", "count", "5"])),
            4 => drop(self.run(&["dbsize"])),
            5 => drop(self.run(&["randomkey"])),
            6 => drop(self.run(&["move", "k1", "2"])),
            7 => drop(self.run(&["copy", "k1", "k2", "db", "2"])),
            8..=12 => {
                self.run(&["watch", "k1", "k2"]);
                self.run(&["multi"]);
                self.run_random_command();
                self.run_random_command();
                let last =
                    self.generator.one(&["dbsize", "incr k1", "scan 0", "set k2 1", "keys *"]);
                self.run(&last.split(' ').collect::<Vec<_>>());
                self.run(&["exec"]);
            }
            // The last two keys are undeclared, so another thread may hold their shards.
            17..=22 => {
                let script = "redis.call('append', KEYS[1], 'x') redis.call('incr', ARGV[1]) \
                              return redis.call('copy', KEYS[1], ARGV[2], 'replace')";
                self.run(&["eval", script, "1", "k1", "k2", "k3"]);
            }
            // This script takes too long to run on an event loop.
            23 => {
                let script = "redis.call('incr', KEYS[1]) for i = 1, 300000 do end \
                              return redis.call('append', ARGV[1], redis.call('incr', KEYS[1]))";
                self.run(&["eval", script, "1", "n", "k1"]);
            }
            13..=16 => {
                self.worker.enter();
                expirer.step(&mut self.worker);
                self.worker.leave();
            }
            _ => self.count(),
        }
    }
}

#[test]
fn the_log_is_a_serial_order() {
    let mut server = Server::new();
    let node = server.node();
    let counted: usize = thread::scope(|scope| {
        let clients: Vec<_> = (0..THREADS)
            .map(|index| {
                scope.spawn(move || {
                    let mut client = Client::new(node, index as u64);
                    let mut expirer = Expirer::new(index, THREADS);
                    (0..ROUNDS).for_each(|_| client.round(&mut expirer));
                    client.counted
                })
            })
            .collect();
        clients.into_iter().map(|client| client.join().expect("no panic")).sum()
    });
    assert!(node.data().failure().panics.get() == 0);
    let held = server.contents();
    let total = held.get(&(COUNTERS, b"total".to_vec())).map(|(text, _)| text.clone());
    assert_eq!(total, Some(counted.to_string().into_bytes()));

    let mut replica = Server::new();
    replica.follow("127.0.0.1", 1);
    let mut link = replica.session_of_primary();
    replica.apply_stream(&mut link, &server.logged_args());
    assert_eq!(replica.contents(), held);
}
