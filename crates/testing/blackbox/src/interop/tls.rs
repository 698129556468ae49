//! Tests TLS: replication between Redis and Redoubt, and client libraries during a failover.

use super::load;
use super::replication::progress;
use super::{CaseContext, compare, up};
use crate::drill::writers::Writer;
use base::clock;
use harness::deployment::{self, NODES};
use harness::failure::{During, Outcome, ensure};
use harness::node::{self, Node};
use harness::program::Program;
use harness::setup::clients;
use harness::wire::Wire;
use harness::{certificates, process, wait};
use rustix::process::Signal;

/// The timeout for a client to recover, and to report.
const LIMIT_MS: u64 = 30_000;
/// The password of servers and sentinels.
const PASSWORD: &str = "group_password";
/// The clients' ACL user and its rules.
const USER: [&str; 9] = [
    "app",
    "on",
    ">app_password",
    "~drill:*",
    "+@read",
    "+@write",
    "+@connection",
    "-@dangerous",
    "+info",
];
/// The password of that user.
const USER_PASSWORD: &str = "app_password";
/// The name of the CA that `redoubt up` creates for a group.
const AUTHORITY: &str = "authority of mymaster";

/// A Redis replica replicates from a Redoubt primary.
pub fn redis_replica(context: &CaseContext) -> Outcome {
    replicates(context, &context.redoubt, &context.redis)
}

/// A Redoubt replica replicates from a Redis primary.
pub fn redis_primary(context: &CaseContext) -> Outcome {
    replicates(context, &context.redis, &context.redoubt)
}

fn replicates(context: &CaseContext, primary: &Program, replica: &Program) -> Outcome {
    certificates::certify(&context.directory)?;
    let (primary, tls_port) = server(context, primary, "primary")?;
    let (replica, _) = server(context, replica, "replica")?;
    let load = load::start(primary.wire()?, 1);
    replica.follow(tls_port)?;
    progress(&load)?;
    load.stop()?;
    compare::after_catch_up(&primary, &replica)
}

/// Starts a server with a plaintext port and a TLS port. Returns the server and the TLS port.
fn server(context: &CaseContext, program: &Program, name: &str) -> Outcome<(Node, u16)> {
    let port = ports::free(1)?;
    let tls_port = ports::free(1)?;
    let mut settings = certificates::settings(&context.directory, tls_port);
    settings.push("tls-replication yes".to_owned());
    Ok((Node::server(program, &context.directory.join(name), port, &settings)?, tls_port))
}

/// Runs clients in three languages with client certificates and a restricted ACL user. They must keep writing while all
/// certificates are rotated, and lose no write when the primary is killed.
pub fn clients(context: &CaseContext) -> Outcome {
    let clients = clients::present()?;
    let directory = context.directory.join("group");
    let certificates = directory.join("tls");
    let port = ports::free(NODES)?;
    let sentinel_port = ports::free(NODES)?;
    let options = ["--tls", "--password", PASSWORD];
    let _group = up::started(context, &directory, port, sentinel_port, &options)?;
    let connector = certificates::connector(&certificates, "client")?;
    let open =
        |node| Wire::open_over(port + node, node::REPLY_MS, Some(PASSWORD), Some(&connector));
    for node in 0..NODES {
        open(node)?.ok(&[&["ACL", "SETUSER"], &USER[..]].concat())?;
    }
    let mut writers = Vec::new();
    for client in clients {
        let mut command = client.command();
        command.args(["--sentinels", &format!("127.0.0.1:{sentinel_port}"), "--tls"]);
        command.arg(&certificates).args(["--user", USER[0], "--password", USER_PASSWORD]);
        command.args(["--sentinel-password", PASSWORD]);
        let log = context.directory.join(format!("{}.log", client.library()));
        writers.push((client.library(), Writer::of(command, &log)?));
    }
    for (library, writer) in &mut writers {
        writer.ready().during(|| (*library).to_owned())?;
    }
    let serials = || -> Outcome<Vec<String>> {
        (0..NODES).map(|node| open(node)?.info("tls", "tls_server_cert_serial")).collect()
    };
    let before = serials()?;
    for name in ["node", "client"] {
        certificates::renew(&certificates, AUTHORITY, name)?;
    }
    wait::until("new certificates at every node", LIMIT_MS, || {
        let now = serials().ok()?;
        now.iter().zip(&before).all(|(now, before)| now != before).then_some(())
    })?;
    // The primary of a new group is its first node. Clients that reconnect to another node receive the new
    // certificates.
    let primary = deployment::pid_of(&directory, port)?;
    let killed = clock::unix().0;
    ensure(process::signal_process(primary, Signal::KILL), || format!("no process {primary}"))?;
    for (library, writer) in &mut writers {
        writer.returned(killed, LIMIT_MS).during(|| (*library).to_owned())?;
    }
    for (library, writer) in writers {
        let report = writer.finish(LIMIT_MS).during(|| library.to_owned())?;
        let is_fine = report.acknowledged > 0 && report.lost == 0;
        ensure(is_fine, || format!("{library}: {report:?}"))?;
    }
    Ok(())
}
