//! Sets the OOM score according to the node's role. The score determines how readily the kernel kills the process when
//! memory runs out.
//!
//! `oom-score-adj` selects the mode. The values of `oom-score-adj-values` are added to the original score (`relative`,
//! `yes`) or replace it (`absolute`). The original score is saved while the setting is enabled, and restored when it is
//! disabled. There is no background process, so the third value is unused.

use base::lock::{Mutex, Rank};
use conf::{OomScoreAdj, Settings};
use std::io;

const FILE: &str = "/proc/self/oom_score_adj";
/// The kernel's limit on the magnitude of the score.
const BOUND: i64 = 1000;

/// The state of the process's OOM score.
#[derive(Debug)]
pub(crate) struct OomScore(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The original score, while it is overridden.
    before: Option<i64>,
    is_replica: bool,
}

impl Default for OomScore {
    fn default() -> OomScore {
        OomScore(Mutex::new(Rank::Leaf, State::default()))
    }
}

impl OomScore {
    /// Updates the score after a role change.
    pub(crate) fn set_role(&self, settings: &Settings, is_replica: bool) {
        self.0.lock().is_replica = is_replica;
        if let Err(error) = self.apply(settings) {
            tracing::warn!("Unable to write {FILE}: {error}");
        }
    }

    /// Sets the score according to the settings.
    ///
    /// # Errors
    /// Returns the kernel's error. The score and the saved state are then unchanged.
    pub(crate) fn apply(&self, settings: &Settings) -> io::Result<()> {
        let values = settings.oom_score_adj_values.get();
        let mut state = self.0.lock();
        let mode = settings.oom_score_adj.get();
        if mode == OomScoreAdj::No {
            if let Some(before) = state.before {
                write(before)?;
                state.before = None;
            }
            return Ok(());
        }
        let before = state.before.map_or_else(read, Ok)?;
        let value = values.get(usize::from(state.is_replica)).map_or(0, |word| number(word));
        write(if mode == OomScoreAdj::Absolute { value } else { before + value })?;
        state.before = Some(before);
        Ok(())
    }
}

/// Parses a value that has already been validated.
fn number(word: &[u8]) -> i64 {
    std::str::from_utf8(word).ok().and_then(|text| text.parse().ok()).unwrap_or(0)
}

fn read() -> io::Result<i64> {
    Ok(number(std::fs::read_to_string(FILE)?.trim().as_bytes()))
}

fn write(score: i64) -> io::Result<()> {
    std::fs::write(FILE, score.clamp(-BOUND, BOUND).to_string())
}
