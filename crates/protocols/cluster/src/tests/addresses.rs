//! The addresses and ports that a node reports, for itself and for other nodes.

use super::net::{Net, settings, text_of};
use crate::{Client, Cluster, SavedConfig, Settings};
use base::Millis;
use base::random::Random;
use std::collections::BTreeMap;

fn own_line(net: &mut Net, host: usize) -> String {
    net.answer(host, "nodes").lines().find(|line| line.contains("myself")).unwrap().to_owned()
}

#[test]
fn a_node_that_restarts_with_a_new_address_reports_and_saves_it() {
    let mut net = Net::cluster(3, 1);
    // A primary, a replica, and the primary again.
    for (host, ip) in [(0, "10.0.0.9"), (3, "fd00::3"), (0, "127.0.0.2")] {
        net.kill(host);
        net.hosts[host].local_ip = ip;
        net.start(host);
        net.run(3_000);
        let address = format!("{} {ip}:700{host}@", net.id(host));
        assert!(own_line(&mut net, host).starts_with(&address), "{}", own_line(&mut net, host));
        assert!(net.hosts[host].disk.as_ref().unwrap().contains(&address));
    }
}

#[test]
fn one_node_on_a_second_interface_does_not_change_the_address() {
    let mut net = Net::cluster(4, 0);
    net.hosts[0].local_ip = "10.0.0.9";
    net.kill(3);
    net.start(3);
    net.run(3_000);
    assert!(own_line(&mut net, 0).contains(" 127.0.0.1:7000@"));
}

/// Redis 8.8 and Valkey 9.1 write the plaintext port first even with `tls-cluster yes`.
#[test]
fn clients_get_the_ports_of_their_connection_type_from_a_loaded_file() {
    let [me, peer] = ["a", "b"].map(|digit| digit.repeat(40));
    for (address, is_encrypted, [plain, tls, between_nodes]) in [
        ("7001@17001,,tls-port=8001", true, [7001, 8001, 8001]),
        ("7001@17001,,tls-port=8001", false, [7001, 8001, 7001]),
        ("8001@17001,,tcp-port=7001", true, [7001, 8001, 8001]),
        ("0@17001,,tls-port=8001", true, [8001; 3]),
        ("7001@17001,,tls-port=0", false, [7001; 3]),
        ("8001@17001", true, [8001; 3]),
    ] {
        let text = format!(
            "{me} :0@0 myself,master - 0 0 0 connected\n\
             {peer} 127.0.0.1:{address} master - 0 0 1 connected 0-16383\n"
        );
        let saved = SavedConfig::parse(&text, Millis(0)).unwrap();
        let settings = Settings { is_encrypted, ..settings() };
        let mut machine = Cluster::new(settings, saved, Random::from_seed(1), Millis(0));
        for (is_encrypted, port) in [(false, plain), (true, tls)] {
            let client = Client { is_encrypted, ..Client::default() };
            let answer = machine.handle_command(Millis(0), &[b"nodes"], &BTreeMap::new(), &client);
            let nodes = text_of(&answer.reply);
            assert!(nodes.contains(&format!("127.0.0.1:{port}@17001 ")), "{address}: {nodes}");
        }
        assert_eq!(machine.server_of(0).unwrap().port, between_nodes, "{address}");
    }
}
