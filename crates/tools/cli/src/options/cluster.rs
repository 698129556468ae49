//! The options that start with `--cluster-`.

use std::str::FromStr;

/// The default MIGRATE timeout, in milliseconds.
const TIMEOUT_MS: u64 = 60_000;
/// The default number of keys per MIGRATE.
const KEYS_AT_ONCE: usize = 10;
/// The default imbalance, in percent, above which slots are rebalanced.
const THRESHOLD: f64 = 2.0;

/// The subcommand and options of `--cluster`.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "each is an independent option")]
pub(crate) struct ClusterOptions {
    /// The subcommand, such as `create` or `check`.
    pub(crate) subcommand: String,
    pub(crate) replicas: usize,
    /// The unparsed placement rules of a new cluster.
    pub(crate) placement: Option<String>,
    pub(crate) from: Option<String>,
    pub(crate) from_user: Option<String>,
    pub(crate) from_password: Option<String>,
    pub(crate) asks_from_password: bool,
    pub(crate) to: Option<String>,
    pub(crate) slots: Option<usize>,
    pub(crate) primary_id: Option<String>,
    /// The unparsed `ID=WEIGHT` arguments.
    pub(crate) weights: Vec<String>,
    pub(crate) timeout_ms: u64,
    pub(crate) keys_at_once: usize,
    pub(crate) threshold: f64,
    pub(crate) assumes_yes: bool,
    pub(crate) adds_replica: bool,
    pub(crate) replaces: bool,
    pub(crate) copies: bool,
    pub(crate) simulates: bool,
    pub(crate) uses_empty_primaries: bool,
    pub(crate) searches_owners: bool,
    pub(crate) fixes_without_primaries: bool,
    pub(crate) only_primaries: bool,
    pub(crate) only_replicas: bool,
}

impl Default for ClusterOptions {
    fn default() -> ClusterOptions {
        ClusterOptions {
            subcommand: String::new(),
            replicas: 0,
            placement: None,
            from: None,
            from_user: None,
            from_password: None,
            asks_from_password: false,
            to: None,
            slots: None,
            primary_id: None,
            weights: Vec::new(),
            timeout_ms: TIMEOUT_MS,
            keys_at_once: KEYS_AT_ONCE,
            threshold: THRESHOLD,
            assumes_yes: false,
            adds_replica: false,
            replaces: false,
            copies: false,
            simulates: false,
            uses_empty_primaries: false,
            searches_owners: false,
            fixes_without_primaries: false,
            only_primaries: false,
            only_replicas: false,
        }
    }
}

impl ClusterOptions {
    /// Applies an option without a value. Returns false if `name` is not such an option.
    pub(crate) fn set_flag(&mut self, name: &str) -> bool {
        let flag = match name {
            "--cluster-copy" => &mut self.copies,
            "--cluster-fix-with-unreachable-masters" => &mut self.fixes_without_primaries,
            "--cluster-from-askpass" => &mut self.asks_from_password,
            "--cluster-only-masters" => &mut self.only_primaries,
            "--cluster-only-replicas" => &mut self.only_replicas,
            "--cluster-replace" => &mut self.replaces,
            "--cluster-search-multiple-owners" => &mut self.searches_owners,
            "--cluster-simulate" => &mut self.simulates,
            "--cluster-slave" => &mut self.adds_replica,
            "--cluster-use-empty-masters" => &mut self.uses_empty_primaries,
            "--cluster-yes" => &mut self.assumes_yes,
            _ => return false,
        };
        *flag = true;
        true
    }

    /// Applies an option with a value. Returns `None` if `name` is not such an option, and false if the value is
    /// invalid.
    pub(crate) fn set_value(&mut self, name: &str, value: &str) -> Option<bool> {
        match name {
            "--cluster-from" => self.from = Some(value.to_owned()),
            "--cluster-from-pass" => self.from_password = Some(value.to_owned()),
            "--cluster-from-user" => self.from_user = Some(value.to_owned()),
            "--cluster-master-id" => self.primary_id = Some(value.to_owned()),
            "--cluster-pipeline" => return Some(set(&mut self.keys_at_once, value)),
            "--cluster-placement" => self.placement = Some(value.to_owned()),
            "--cluster-replicas" => return Some(set(&mut self.replicas, value)),
            "--cluster-slots" => {
                self.slots = value.parse().ok();
                return Some(self.slots.is_some());
            }
            "--cluster-threshold" => return Some(set(&mut self.threshold, value)),
            "--cluster-timeout" => return Some(set(&mut self.timeout_ms, value)),
            "--cluster-to" => self.to = Some(value.to_owned()),
            _ => return None,
        }
        Some(true)
    }
}

fn set<N: FromStr>(field: &mut N, value: &str) -> bool {
    value.parse().map(|number| *field = number).is_ok()
}
