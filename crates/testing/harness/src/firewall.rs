//! Drops or rejects packets between loopback addresses with nftables, in a private network namespace.
//!
//! A task first runs itself again in a new namespace, so that its rules cannot affect the host. This requires root.

use crate::failure::{Failure, Outcome, ensure};
use crate::process::Process;
use crate::{run, setup};
use std::os::unix::process::parent_id;
use std::process::Command;
use std::{env, fs};

/// The option with which a task runs itself inside the network namespace.
pub const INSIDE: &str = "--inside";

/// The packet filter of the task's namespace.
pub struct Firewall(());

/// Runs the current task again in a new network namespace, with the additional option [`INSIDE`].
///
/// # Errors
/// Returns an error if the task fails, or if this host cannot create network namespaces, which skips the task.
pub fn rerun_in_namespace() -> Outcome {
    let is_root = rustix::process::geteuid().is_root();
    ensure(is_root, || "partitioning networks requires root".to_owned())
        .map_err(Failure::missing)?;
    run::quietly("unshare", &["--net", "true"]).map_err(Failure::missing)?;
    setup::nftables()?;
    let mut again = Command::new("unshare");
    again.arg("--net").arg(env::current_exe()?).args(env::args().skip(1)).arg(INSIDE);
    let status = Process::spawn(again)?.wait(u64::MAX)?;
    ensure(status.success(), || format!("the task in the network namespace failed: {status}"))
}

impl Firewall {
    /// Enables the loopback interface, and creates a filter that drops nothing.
    ///
    /// # Errors
    /// Returns an error unless the task was started by [`rerun_in_namespace`].
    pub fn new() -> Outcome<Firewall> {
        let parent = fs::read_link(format!("/proc/{}/ns/net", parent_id()))?;
        ensure(fs::read_link("/proc/self/ns/net")? != parent, || {
            format!("the task has no network namespace of its own; omit {INSIDE}")
        })?;
        run::quietly("ip", &["link", "set", "lo", "up"])?;
        let table = "table ip faults { chain input { type filter hook input priority 0; }; }";
        run::quietly("nft", &[table]).map(|()| Firewall(()))
    }

    /// Atomically replaces the rules. A packet is dropped if it matches one of the nftables expressions `matches`.
    ///
    /// # Errors
    /// Returns an error if `nft` fails.
    pub fn drop_only(&self, matches: &[String]) -> Outcome {
        self.drop_except(matches, &[])
    }

    /// Like [`Firewall::drop_only`], but passes the packets that match one of `exemptions`.
    ///
    /// # Errors
    /// Returns an error if `nft` fails.
    pub fn drop_except(&self, matches: &[String], exemptions: &[String]) -> Outcome {
        let exemptions = exemptions.iter().map(|one| format!("{one} accept"));
        self.replace_rules(exemptions.chain(matches.iter().map(|one| format!("{one} drop"))))
    }

    /// Like [`Firewall::drop_only`], but replies to each matching packet with a TCP reset.
    ///
    /// # Errors
    /// Returns an error if `nft` fails.
    pub fn reject_only(&self, matches: &[String]) -> Outcome {
        self.replace_rules(matches.iter().map(|one| format!("{one} reject with tcp reset")))
    }

    #[allow(clippy::unused_self, reason = "a `Firewall` proves that the namespace is private")]
    fn replace_rules(&self, rules: impl Iterator<Item = String>) -> Outcome {
        let mut script = vec!["flush chain ip faults input".to_owned()];
        script.extend(rules.map(|rule| format!("add rule ip faults input {rule}")));
        run::quietly("nft", &[&script.join("; ")])
    }
}
