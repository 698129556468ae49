//! Atomic slot migration with Redis and Valkey nodes (`CLUSTER SYNCSLOTS`): the connections that they open, and the
//! imports. Exports are in `mover/foreign.rs`.
//!
//! The products share only the command's name. In Valkey 9 the source connects to the target; in Redis 8.4 the target
//! opens two connections to the source. After the handshake, both sides send commands and neither replies, so the
//! connections leave the event loops. They are served by a few threads that are retained, because each has a worker.

mod channel;
mod import;
pub(super) mod redis;
mod valkey;

pub(super) use channel::{Channel, signal_of};

use super::shared::Shared;
use crate::cluster::error::MigrationError;
use ::cluster::MigrationTask;
use base::thread::{self, OnPanic};
use engine::Session;
use engine::connections::session::MigrationLink;
use engine::pipeline::Worker;
use std::sync::Arc;
use std::sync::mpsc::{SendError, Sender, channel};
use transport::Socket;

/// Maximum number of concurrent imports and handshakes.
const THREADS_MAX: usize = 4;

/// The work of one thread.
pub(super) enum Job {
    /// Serves a connection that a Redis or Valkey node has opened.
    Accepted(Box<Session>, Box<Channel>),
    /// Imports slots from a Redis node.
    RedisImport(Box<MigrationTask>),
}

/// The threads that run jobs.
#[derive(Default)]
pub(super) struct Threads {
    idle: Vec<Sender<Job>>,
    count: usize,
}

impl Job {
    /// Creates the job for a connection that has left its event loop.
    pub(super) fn accepted(
        shared: &Shared,
        session: Box<Session>,
        socket: Socket,
        unread: Vec<u8>,
    ) -> Job {
        let channel = Channel::accepted(&shared.node, &session.info, socket, unread);
        Job::Accepted(session, Box::new(channel))
    }

    /// Runs the job on an idle thread, or refuses it if there is none.
    pub(super) fn start(self, shared: &Arc<Shared>) {
        match idle_thread(shared) {
            Ok(thread) => {
                if let Err(SendError(job)) = thread.send(self) {
                    job.refuse(shared, &MigrationError::ThreadStopped);
                }
            }
            Err(why) => self.refuse(shared, &why),
        }
    }

    fn refuse(self, shared: &Shared, why: &MigrationError) {
        match self {
            Job::Accepted(_, mut channel) => channel.refuse(why),
            Job::RedisImport(task) => {
                shared.machine.lock().refuse_import(task.name, &why.to_string());
            }
        }
    }

    fn run(self, shared: &Shared, worker: &mut Worker<'_>) {
        match self {
            Job::Accepted(mut session, channel) => match session.migration_link.take().as_deref() {
                Some(MigrationLink::Valkey(request)) => {
                    valkey::import(shared, worker, *session, *channel, request.request());
                }
                Some(MigrationLink::Redis) | None => redis::accept(shared, *channel),
            },
            Job::RedisImport(task) => {
                if let Err(why) = redis::import(shared, worker, &task) {
                    shared.machine.lock().refuse_import(task.name, &why.to_string());
                }
            }
        }
        shared.wake.wake();
    }
}

/// Reserves an idle thread, and starts one if necessary.
fn idle_thread(shared: &Arc<Shared>) -> Result<Sender<Job>, MigrationError> {
    let mut threads = shared.import_threads.lock();
    if let Some(thread) = threads.idle.pop() {
        return Ok(thread);
    }
    if threads.count == THREADS_MAX {
        return Err(MigrationError::TooManyImports(THREADS_MAX));
    }
    let (sender, jobs) = channel::<Job>();
    let shared = Arc::clone(shared);
    let own = sender.clone();
    let body = move || {
        let mut worker = Worker::new(&shared.node);
        for job in jobs {
            match &mut worker {
                Some(worker) => job.run(&shared, worker),
                None => job.refuse(&shared, &MigrationError::NoWorker),
            }
            shared.import_threads.lock().idle.push(own.clone());
        }
    };
    let started = thread::spawn("slots-in", OnPanic::ExitProcess, body);
    started.map_err(MigrationError::Thread)?;
    threads.count += 1;
    Ok(sender)
}
