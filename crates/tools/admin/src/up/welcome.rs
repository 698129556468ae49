//! The output once clients can connect: the ready line, the live page, and connection examples.
//!
//! The examples are longer than a terminal is wide, so they are written to `clients.txt`, and a terminal shows only its path.
//! Other outputs, such as logs and pipes, also get the examples, one per line. Passwords are never printed.

use super::certificates::Certificates;
use super::files::cannot;
use super::group::{Group, Node};
use super::screen::Screen;
use base::HostPort;
use client::{Address, shell_word};

/// The file with the examples, in the group's directory.
const EXAMPLES_FILE: &str = "clients.txt";
/// The indentation of a continuation line.
const INDENT: &str = "            ";

/// Prints that the group is ready, with the node `primary` as its primary.
pub(super) fn show_group(group: &Group, primary: usize, screen: &mut Screen) {
    let node = &group.nodes[primary];
    let heading = format!("group {} ready: primary {}", group.name, node.server);
    show(group, node, heading, group_examples(group, node), screen);
}

/// Prints that the cluster is ready.
pub(super) fn show_cluster(group: &Group, shards: usize, screen: &mut Screen) {
    let Some(node @ Node { server: Address::Tcp(first), .. }) = group.nodes.first() else { return };
    let heading = format!("cluster ready: {shards} shards, {} nodes", group.nodes.len());
    show(group, node, heading, cluster_examples(node, first), screen);
}

/// Prints the shell command that connects to the node `index`.
pub(super) fn show_cli(group: &Group, index: usize, screen: &mut Screen) {
    screen.print_lines(&cli(group, &group.nodes[index], screen.wrap_columns()));
}

/// Returns the options, each with its value, that `redoubt cli` requires for any node, apart from the password.
pub(super) fn cli_options(group: &Group) -> Vec<Vec<String>> {
    let mut options = Vec::new();
    if let Some(node) = group.nodes.first().filter(|node| !node.user.is_empty()) {
        options.push(vec!["--user".to_owned(), node.user.clone()]);
    }
    if let Some(certificates) = &group.certificates {
        options.push(vec!["--tls".to_owned()]);
        let files = ["--cacert", "--cert", "--key"].into_iter().zip(client_files(certificates));
        options.extend(files.map(|(option, path)| vec![option.to_owned(), path]));
    }
    options
}

fn show(group: &Group, node: &Node, heading: String, clients: [String; 3], screen: &mut Screen) {
    let mut lines = vec![heading];
    let mut examples = Vec::from(clients);
    let page = page(node);
    if let (Address::Tcp(server), port @ 1..) = (&node.server, node.endpoint_port) {
        lines.push(format!(
            "  endpoint  {}, for clients without cluster support",
            HostPort::new(server.host.clone(), port)
        ));
    }
    lines.extend(page.iter().map(|page| format!("  page      {page}")));
    if let Some(certificates) = &group.certificates {
        examples = tls_examples(certificates)
            .into_iter()
            .zip(examples)
            .flat_map(<[String; 2]>::from)
            .collect();
        if let Some(page) = &page {
            let note =
                format!("requires a client certificate; {EXAMPLES_FILE} shows how to import it");
            lines.push(format!("{INDENT}{note}"));
            examples.extend(page_access(certificates, page));
        }
    }
    lines.extend(cli(group, node, screen.wrap_columns()));
    let path = group.dir.join(EXAMPLES_FILE);
    let written = std::fs::write(&path, examples.join("\n") + "\n");
    lines.push(match &written {
        Ok(()) => format!("  clients   {}", path.display()),
        Err(error) => cannot("write", &path, error),
    });
    if !screen.is_live() || written.is_err() {
        lines.extend(examples);
    }
    screen.print_lines(&lines);
}

/// Returns the URL of the live page of `node`.
fn page(node: &Node) -> Option<String> {
    let Address::Tcp(at) = &node.server else { return None };
    let scheme = if node.tls.is_some() { "https" } else { "http" };
    let address = HostPort::new(at.host.clone(), node.metrics_port);
    (node.metrics_port > 0).then(|| format!("{scheme}://{address}/"))
}

/// Returns the shell command for `node`, continued with backslashes between options so that it fits into `columns`.
fn cli(group: &Group, node: &Node, columns: usize) -> Vec<String> {
    let redirects = if node.sentinel.is_none() { "-c " } else { "" };
    let mut line = match &node.server {
        Address::Tcp(at) => {
            format!("  cli       redoubt cli {redirects}-h {} -p {}", at.host, at.port)
        }
        Address::Unix(path) => format!("  cli       redoubt cli -s {}", path.display()),
    };
    let mut lines = Vec::new();
    for option in cli_options(group) {
        let option = option.iter().map(|word| shell_word(word)).collect::<Vec<_>>().join(" ");
        if format!("{line} {option} \\").chars().count() > columns {
            lines.push(format!("{line} \\"));
            line = format!("{INDENT}{option}");
        } else {
            line = format!("{line} {option}");
        }
    }
    lines.push(line);
    lines
}

/// Returns `text` if the condition holds, and an empty string otherwise.
fn text_if(holds: bool, text: &str) -> &str {
    if holds { text } else { "" }
}

/// Returns the credentials of a server as arguments for redis-py, ioredis and go-redis.
fn credentials(node: &Node) -> [String; 3] {
    let user = !node.user.is_empty();
    let password = !node.passwords.0.is_empty();
    [
        (", username=USER", ", password=PASSWORD"),
        (", username: USER", ", password: PASSWORD"),
        (", Username: USER", ", Password: PASSWORD"),
    ]
    .map(|(first, second)| [text_if(user, first), text_if(password, second)].concat())
}

fn group_examples(group: &Group, node: &Node) -> [String; 3] {
    let name = &group.name;
    let list = |form: fn(&HostPort) -> String| {
        let sentinels = group.nodes.iter().filter_map(|node| node.sentinel.as_ref());
        let sentinels = sentinels.map(|sentinel| match sentinel {
            Address::Tcp(at) => form(at),
            Address::Unix(path) => path.display().to_string(),
        });
        sentinels.collect::<Vec<_>>().join(", ")
    };
    let is_encrypted = node.tls.is_some();
    let has_password = !node.passwords.1.is_empty();
    let of_sentinel = match (is_encrypted, has_password) {
        (false, false) => "",
        (false, true) => ", sentinel_kwargs={'password': PASSWORD}",
        (true, false) => ", sentinel_kwargs=tls, **tls",
        (true, true) => ", sentinel_kwargs=dict(tls, password=PASSWORD), **tls",
    };
    let [python, javascript, go] = credentials(node);
    [
        format!(
            "  redis-py  Sentinel([{}]{of_sentinel}).master_for('{name}'{python})",
            list(|at| format!("('{}', {})", at.host, at.port))
        ),
        format!(
            "  ioredis   new Redis({{ sentinels: [{}], name: '{name}'{javascript}{}{} }})",
            list(|at| format!("{{ host: '{}', port: {} }}", at.host, at.port)),
            text_if(has_password, ", sentinelPassword: PASSWORD"),
            text_if(is_encrypted, ", tls, sentinelTLS: tls, enableTLSForSentinelMode: true"),
        ),
        format!(
            "  go-redis  redis.NewFailoverClient(&redis.FailoverOptions{{MasterName: \"{name}\", \
             SentinelAddrs: []string{{{}}}{go}{}{}}})",
            list(|at| format!("\"{at}\"")),
            text_if(has_password, ", SentinelPassword: PASSWORD"),
            text_if(is_encrypted, ", TLSConfig: config"),
        ),
    ]
}

fn cluster_examples(node: &Node, address: &HostPort) -> [String; 3] {
    let host = &address.host;
    let port = address.port;
    let is_encrypted = node.tls.is_some();
    let [python, javascript, go] = credentials(node);
    let javascript = javascript + text_if(is_encrypted, ", tls");
    let javascript = javascript.strip_prefix(',');
    let javascript = javascript.map(|options| format!(", {{ redisOptions: {{{options} }} }}"));
    [
        format!(
            "  redis-py  RedisCluster(host='{host}', port={port}{python}{})",
            text_if(is_encrypted, ", **tls")
        ),
        format!(
            "  ioredis   new Redis.Cluster([{{ host: '{host}', port: {port} }}]{})",
            javascript.unwrap_or_default()
        ),
        format!(
            "  go-redis  redis.NewClusterClient(&redis.ClusterOptions{{Addrs: []string{{\"{address}\"}}{go}{}}})",
            text_if(is_encrypted, ", TLSConfig: config")
        ),
    ]
}

/// Returns the paths of the CA certificate, the client certificate and its key.
fn client_files(certificates: &Certificates) -> [String; 3] {
    ["ca.crt", "client.crt", "client.key"].map(|name| certificates.path(name).display().to_string())
}

/// Returns instructions for opening the live page, which requires a client certificate like every other port.
fn page_access(certificates: &Certificates, page: &str) -> [String; 3] {
    let [ca, certificate, key] = client_files(certificates).map(|path| shell_word(&path));
    [
        format!("  curl      curl --cacert {ca} --cert {certificate} --key {key} {page}"),
        format!(
            "  browser   openssl pkcs12 -export -in {certificate} -inkey {key} -out client.p12"
        ),
        format!(
            "  browser   import client.p12 as a personal certificate, and {ca} as a trusted CA"
        ),
    ]
}

/// Returns the line that loads the client certificate for each library. The library's connection example uses the
/// result.
fn tls_examples(certificates: &Certificates) -> [String; 3] {
    let [ca, certificate, key] = client_files(certificates);
    [
        format!(
            "  redis-py  tls = dict(ssl=True, ssl_ca_certs='{ca}', ssl_certfile='{certificate}', \
             ssl_keyfile='{key}')"
        ),
        format!(
            "  ioredis   const tls = {{ ca: fs.readFileSync('{ca}'), cert: \
             fs.readFileSync('{certificate}'), key: fs.readFileSync('{key}') }}"
        ),
        format!(
            "  go-redis  config := &tls.Config{{RootCAs: pool, Certificates: []tls.Certificate{{pair}}}} \
             // pool with {ca}, pair of {certificate} and {key}"
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::up::group;
    use std::path::Path;

    #[test]
    fn the_shell_command_wraps_between_options() {
        let mut group = group::tests::group(6379, 3);
        group.certificates = Some(Certificates::of(Path::new("/srv/app/my project/redoubt-group")));
        let command = cli(&group, &group.nodes[0], usize::MAX).concat();
        assert!(command.ends_with(" --key '/srv/app/my project/redoubt-group/tls/client.key'"));
        for columns in [80, 100, 132] {
            let lines = cli(&group, &group.nodes[0], columns);
            assert!(lines.iter().all(|line| line.len() <= columns), "{lines:#?}");
            assert_eq!(lines.join("\n").replace(&format!("\\\n{INDENT}"), ""), command);
        }
    }
}
