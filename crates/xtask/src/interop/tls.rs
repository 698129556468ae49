//! Encrypted links: stock and Redoubt at their two ends, and client libraries that go through a failover.

use super::load::Load;
use super::replication::progress;
use super::{Stage, compare, up};
use crate::drill::writers::Writer;
use crate::failure::{During, Outcome, ensure};
use crate::group::{self, NODES};
use crate::node::{self, Node};
use crate::program::Program;
use crate::setup::clients;
use crate::wire::Wire;
use crate::{papers, process, wait};
use base::clock;
use rustix::process::Signal;

/// How long a client may take to write again, and to report.
const LIMIT_MS: u64 = 30_000;
/// The password of servers and sentinels.
const PASSWORD: &str = "group_password";
/// The user of the clients, and what it may.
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
/// The password of that.
const USER_PASSWORD: &str = "app_password";
/// Who signs the certificates of a group of `redoubt up`.
const AUTHORITY: &str = "authority of mymaster";

/// A stock replica of our primary.
pub fn stock_follows(stage: &Stage) -> Outcome {
    replicates(stage, &stage.ours, &stage.stock)
}

/// Our replica of a stock primary.
pub fn follows_stock(stage: &Stage) -> Outcome {
    replicates(stage, &stage.stock, &stage.ours)
}

fn replicates(stage: &Stage, primary: &Program, replica: &Program) -> Outcome {
    papers::certify(&stage.folder)?;
    let (primary, tls_port) = server(stage, primary, "primary")?;
    let (replica, _) = server(stage, replica, "replica")?;
    let load = Load::start(primary.wire()?, 1);
    replica.follow(tls_port)?;
    progress(&load)?;
    load.finish()?;
    compare::settled(&primary, &replica)
}

/// A server that can be asked at its plain port, and its port for encrypted links.
fn server(stage: &Stage, program: &Program, name: &str) -> Outcome<(Node, u16)> {
    let (port, tls_port) = (ports::free(1)?, ports::free(1)?);
    let mut settings = papers::settings(&stage.folder, tls_port);
    settings.push("tls-replication yes".to_owned());
    Ok((Node::server(program, &stage.folder.join(name), port, &settings)?, tls_port))
}

/// Clients in three languages that show certificates to sentinels and servers, and may do no more than their user. They
/// write on while all certificates are replaced, and lose nothing when the primary dies.
pub fn clients(stage: &Stage) -> Outcome {
    let clients = clients::present()?;
    let folder = stage.folder.join("group");
    let certificates = folder.join("tls");
    let (port, sentinel_port) = (ports::free(NODES)?, ports::free(NODES)?);
    let options = ["--tls", "--password", PASSWORD];
    let _group = up::started(stage, &folder, (port, sentinel_port), &options)?;
    let connector = papers::connector(&certificates, "client")?;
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
        let log = stage.folder.join(format!("{}.log", client.library()));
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
        papers::renew(&certificates, AUTHORITY, name)?;
    }
    wait::until("new certificates at every node", LIMIT_MS, || {
        let now = serials().ok()?;
        now.iter().zip(&before).all(|(now, before)| now != before).then_some(())
    })?;
    // The primary of a new group is its first node. Whoever goes to another meets the new certificates.
    let primary = group::pid_of(&folder, port)?;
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
