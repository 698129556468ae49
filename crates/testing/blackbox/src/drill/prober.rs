//! Attempts a write on every surviving node every 2 ms until one accepts it.

use base::clock;
use harness::failure::{Failure, Outcome};
use harness::wait;
use harness::wire::Wire;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

/// The pause between two passes over the nodes.
const ROUND_EVERY: Duration = Duration::from_millis(2);
/// The reply timeout, after which a write counts as rejected.
const REPLY_MS: u64 = 200;

/// A running prober.
pub struct Prober {
    accepted: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
}

impl Prober {
    /// Starts probing the servers at `ports`.
    pub fn start(ports: Vec<u16>, password: Option<String>) -> Prober {
        let accepted = Arc::new(AtomicU64::new(0));
        let stop = Arc::new(AtomicBool::new(false));
        let prober = Prober { accepted: Arc::clone(&accepted), stop: Arc::clone(&stop) };
        thread::spawn(move || {
            let mut wires: Vec<(u16, Option<Wire>)> =
                ports.iter().map(|&port| (port, None)).collect();
            while !stop.load(SeqCst) {
                for (port, wire) in &mut wires {
                    if accepts(*port, wire, password.as_deref()) {
                        accepted.store(clock::unix().0, SeqCst);
                        return;
                    }
                }
                wait::pause(ROUND_EVERY);
            }
        });
        prober
    }

    /// Returns the Unix time in milliseconds of the first accepted write.
    ///
    /// # Errors
    /// Returns an error if no write is accepted within `limit_ms`.
    pub fn finish(self, limit_ms: u64) -> Outcome<u64> {
        wait::until("a write that any node accepts", limit_ms, || {
            let at = self.accepted.load(SeqCst);
            (at > 0).then_some(at)
        })
    }
}

impl Drop for Prober {
    fn drop(&mut self) {
        self.stop.store(true, SeqCst);
    }
}

/// Makes one attempt. A failed connection is reopened on the next attempt.
fn accepts(port: u16, wire: &mut Option<Wire>, password: Option<&str>) -> bool {
    let answer = match wire {
        None => {
            Wire::open(port, REPLY_MS, password).map(|fresh| *wire = Some(fresh)).map(|()| false)
        }
        Some(wire) => wire
            .call(&["SET", "drill:probe", "1"])
            .and_then(|reply| if reply.is_error() { readonly(&reply) } else { Ok(true) }),
    };
    answer.unwrap_or_else(|_| {
        *wire = None;
        false
    })
}

/// Treats `READONLY` and `MASTERDOWN` as a rejected write. Any other error causes a reconnect.
fn readonly(reply: &resp::Value) -> Outcome<bool> {
    let text = reply.as_error().unwrap_or_default();
    let is_rejected = text.starts_with("READONLY") || text.starts_with("MASTERDOWN");
    if is_rejected { Ok(false) } else { Err(Failure::new(text)) }
}
