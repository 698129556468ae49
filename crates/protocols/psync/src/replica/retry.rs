//! Handles link failures: logs them and schedules the next attempt with backoff.

use super::{Action, Fault, Replica, Requester, State};
use crate::Level;
use crate::failover::PromotionStatus;
use base::{HostPort, Millis};

/// The delay before a failed attempt is retried. It doubles with each failed full sync.
pub const RETRY_PERIOD: Millis = Millis(1000);

/// The maximum retry delay after repeated full syncs.
pub const RETRY_PERIOD_MAX: Millis = Millis(60_000);

impl Replica {
    /// Closes the link and schedules the next attempt. If the link was up, reconnects immediately, unless it had only
    /// recently come up after several full syncs.
    pub(super) fn fail(&mut self, now: Millis, fault: &Fault) {
        self.actions.push_back(Action::Log(Level::Warning, fault.to_string()));
        self.last_fault = Some(fault.clone());
        if self.promotion_requests.is_some() {
            self.actions.push_back(Action::Switchover(PromotionStatus::Unreachable));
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
            self.notice("Retaining the replication ID and offset for a partial resync".to_owned());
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
            // A refusal costs the primary nothing, and the sync is accepted eventually, so do not back off.
            Fault::OlderPrimary { .. } | Fault::ReplacedPrimary | Fault::PrimaryLostData { .. } => {
                RETRY_PERIOD
            }
            _ => self.pause(),
        };
        if pause > RETRY_PERIOD {
            let text = format!(
                "{} consecutive full syncs did not result in a stable link; retrying in {} seconds",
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

    /// Returns the delay before the next attempt.
    pub(super) fn pause(&self) -> Millis {
        let doublings = self.syncs.saturating_sub(1).min(u64::BITS / 2);
        Millis(RETRY_PERIOD.0 << doublings).min(RETRY_PERIOD_MAX)
    }

    pub(super) fn reset_failures(&mut self) {
        (self.syncs, self.promotion_requests, self.last_fault) = (0, None, None);
        self.followed = None;
        self.refused_since = None;
        self.requester = Requester::default();
    }
}
