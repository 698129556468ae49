//! What follows when the link fails: when the next attempt is made, and what is told of it.

use super::{Action, Fault, Replica, State, printable};
use crate::Level;
use crate::failover::Step;
use base::{HostPort, Millis};

/// The pause before a new attempt after a failed one. It doubles with each full sync that led to nothing.
pub const RETRY_PERIOD: Millis = Millis(1000);

/// The longest pause after attempts that have cost the primary one full sync after the other.
pub const RETRY_PERIOD_MAX: Millis = Millis(60_000);

impl Replica {
    /// Gives the link up and arranges for the next attempt: at once if it had worked, unless it had
    /// only just begun to after several full syncs.
    pub(super) fn fail(&mut self, now: Millis, fault: &Fault) {
        self.actions.push_back(Action::Log(Level::Warning, fault.to_string()));
        self.last_fault = Some(printable(fault.to_string().as_bytes()));
        if self.hands_over.is_some() {
            self.actions.push_back(Action::HandOver(Step::OutOfReach));
        }
        let worked = matches!(self.state, State::Online { .. });
        if worked {
            self.down_since = Some(now);
            if now.since(self.online_since) >= RETRY_PERIOD_MAX {
                self.syncs = 0;
            }
        }
        let may_continue = worked && self.resume.is_some();
        if may_continue {
            self.notice("Caching the disconnected master state.".to_owned());
        }
        self.close(&fault.to_string());
        if may_continue
            && self.syncs <= 1
            && let Some(HostPort { host, port }) = &self.target
        {
            self.notice(format!("Reconnecting to MASTER {host}:{port}"));
            self.connect(now);
            return;
        }
        let pause = match fault {
            // It has cost the primary nothing, and in the end the order to follow it is obeyed.
            Fault::OlderPrimary { .. } | Fault::ReplacedPrimary | Fault::PoorerPrimary { .. } => {
                RETRY_PERIOD
            }
            _ => self.pause(),
        };
        if pause > RETRY_PERIOD {
            let text = format!(
                "{} full syncs in a row have led to nothing: the next attempt is in {} seconds",
                self.syncs,
                pause.0 / 1000
            );
            self.actions.push_back(Action::Log(Level::Warning, text));
        }
        self.state = State::Waiting { until: now + pause };
    }

    /// The number of full syncs that were started since the link last stayed up for [`RETRY_PERIOD_MAX`].
    pub fn recent_full_syncs(&self, now: Millis) -> u32 {
        let is_steady = self.is_link_up() && now.since(self.online_since) >= RETRY_PERIOD_MAX;
        if is_steady { 0 } else { self.syncs }
    }

    /// How long to wait before the next attempt.
    pub(super) fn pause(&self) -> Millis {
        let doublings = self.syncs.saturating_sub(1).min(u64::BITS / 2);
        Millis(RETRY_PERIOD.0 << doublings).min(RETRY_PERIOD_MAX)
    }

    pub(super) fn forget_setbacks(&mut self) {
        (self.syncs, self.hands_over, self.last_fault) = (0, None, None);
        (self.followed, self.refused_since, self.is_meant) = (None, None, false);
    }
}
