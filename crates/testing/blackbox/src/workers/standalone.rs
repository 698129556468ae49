//! The applications in `tests/workers/standalone`, and what each of them guarantees when a connection closes.
//!
//! The exceptions in this table are limits of the frameworks, on any server. For example, the workers of RQ and arq also exit
//! when a single Redis 8.8 is killed and restarted.

use super::application::Launcher;
use harness::failure::Outcome;
use harness::setup::standalone::{self as setup, arq, asynq, node, python, ruby};
use harness::setup::workers;
use std::path::PathBuf;

/// What a framework does with a job that is in transit when its connection closes.
#[derive(Clone, Copy)]
pub enum Delivery {
    /// The job runs.
    AtLeastOnce,
    /// A job that the worker is fetching is lost, or delivered again only after the run. Each kill can affect one.
    UnacknowledgedPop,
    /// Pub/Sub stores nothing.
    AtMostOnce,
}

/// An application that connects to a single address.
#[derive(Clone, Copy)]
pub struct Standalone {
    pub name: &'static str,
    /// Installs the application, and returns its interpreter or executable.
    pub install: fn() -> Outcome<PathBuf>,
    /// The source file, unless the application is an executable.
    script: Option<&'static str>,
    pub delivery: Delivery,
    /// Whether the application needs `endpoint-split-transactions`.
    pub needs_split: bool,
    /// Whether the worker exits on a connection error, so that it needs a supervisor.
    pub exits_on_disconnect: bool,
}

/// All applications.
pub const ALL: [Standalone; 18] = [
    Standalone::new("celery", workers::python, "celery_app.py").with_unacknowledged_pop(),
    Standalone::new("rq", python, "rq_app.py").with_unacknowledged_pop().with_supervisor(),
    Standalone::new("bullmq", node, "bullmq_app.js"),
    Standalone::new("arq", arq, "arq_app.py").with_supervisor(),
    // Dramatiq delivers such a job again, but only after the worker has exited.
    Standalone::new("dramatiq", python, "dramatiq_app.py").with_unacknowledged_pop(),
    Standalone::new("sidekiq", ruby, "sidekiq_app.rb").with_unacknowledged_pop(),
    Standalone::new("channels", python, "channels_app.py").with_unacknowledged_pop(),
    Standalone::new("huey", python, "huey_app.py").with_unacknowledged_pop(),
    Standalone { script: None, ..Standalone::new("asynq", asynq, "") },
    Standalone {
        delivery: Delivery::AtMostOnce,
        ..Standalone::new("socket.io", node, "../socketio_broadcasts.js")
    },
    Standalone::new("limits", python, "limits_app.py"),
    Standalone::new("cachelib", python, "cachelib_app.py"),
    Standalone::new("connect-redis", node, "connect_redis_app.js"),
    Standalone::new("rate-limiter-flexible", node, "rate_limiter_app.js"),
    Standalone::new("rails", ruby, "rails_app.rb"),
    Standalone::new("django", python, "django_app.py").with_split(),
    Standalone::new("redis-py", python, "redis_py_app.py").with_split(),
    Standalone::new("node-redis", node, "node_redis_app.js").with_split(),
];

impl Standalone {
    /// Returns the commands that run the application with `program` on database 1 of the endpoint at `port`.
    pub fn launcher(self, program: PathBuf, port: u16) -> Launcher {
        let arguments = |role: &str| match self.script {
            Some(script) => format!("{script} {role}"),
            None => role.to_owned(),
        };
        Launcher {
            program,
            arguments: ["worker", "producer"].map(arguments),
            directory: setup::programs(),
            address: ("REDIS_URL", format!("redis://127.0.0.1:{port}/1")),
            first_job: 1,
        }
    }

    const fn new(
        name: &'static str,
        install: fn() -> Outcome<PathBuf>,
        script: &'static str,
    ) -> Standalone {
        Standalone {
            name,
            install,
            script: Some(script),
            delivery: Delivery::AtLeastOnce,
            needs_split: false,
            exits_on_disconnect: false,
        }
    }

    const fn with_unacknowledged_pop(self) -> Standalone {
        Standalone { delivery: Delivery::UnacknowledgedPop, ..self }
    }

    const fn with_supervisor(self) -> Standalone {
        Standalone { exits_on_disconnect: true, ..self }
    }

    const fn with_split(self) -> Standalone {
        Standalone { needs_split: true, ..self }
    }
}
