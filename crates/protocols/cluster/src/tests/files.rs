//! Tests of nodes.conf in the formats of Redis 7.0 and later versions.

use super::net::{Net, settings};
use crate::{Cluster, SavedConfig};
use base::Millis;
use base::random::Random;

const ME: &str = "fd3a0e8e3a9d07ee33f13b6e0a5a3f6f4d6c7b81";
const OTHER: &str = "07c37dfeb235213a872192d90877d0cd55635b91";

fn read(text: &str) -> Result<Option<SavedConfig>, String> {
    SavedConfig::parse(text, Millis(0)).map_err(|error| error.to_string())
}

fn reopened(text: &str) -> String {
    let saved = read(text).unwrap();
    let mut cluster = Cluster::new(settings(), saved, Random::from_seed(1), Millis(0));
    cluster.file().unwrap()
}

#[test]
fn redis_file_is_loaded() {
    let text = format!(
        "{OTHER} 127.0.0.1:7001@17001,b.example slave {ME} 0 1426238317239 4 connected\n\
         {ME} 127.0.0.1:7000@17000 myself,master - 0 0 4 connected 0-5460 7000 [93->-{OTHER}]\n\
         vars currentEpoch 6 lastVoteEpoch 5\n"
    );
    let saved = read(&text).unwrap().unwrap();
    assert_eq!(saved.myself.id.as_str(), ME);
    assert_eq!(saved.myself.slots.to_string(), "0-5460 7000");
    assert_eq!((saved.current_epoch, saved.voted_epoch), (6, 5));
    let other = saved.peers.values().next().unwrap();
    assert_eq!((other.host_name.as_str(), other.address.bus_port), ("b.example", 17001));
    assert!(other.follows(saved.myself.id));
    let again = reopened(&text);
    assert!(
        again.contains(&format!("myself,master - 0 0 4 connected 0-5460 7000 [93->-{OTHER}]\n"))
    );
    assert!(again.contains(&format!("{OTHER} 127.0.0.1:7001@17001,b.example slave {ME} ")));
    assert!(again.ends_with("vars currentEpoch 6 lastVoteEpoch 5\n"));
}

#[test]
fn newer_fields_are_retained_and_not_parsed_as_host_names() {
    let shard = "69bc080733d1355567173199cff4a6a039a2f024";
    let text = format!(
        "{ME} 127.0.0.1:7000@17000,,tls-port=0,shard-id={shard} myself,master - 0 0 1 connected 0-16383\n"
    );
    let saved = read(&text).unwrap().unwrap();
    assert_eq!(saved.myself.host_name, "");
    assert_eq!(saved.myself.shard.unwrap().as_str(), shard);
    assert!(reopened(&text).contains(&format!("@0,,shard-id={shard} myself,master")));
}

#[test]
fn slots_with_stale_keys_are_persisted() {
    let text = format!(
        "{ME} :0@0 myself,master - 0 0 1 connected 0-5460\n\
         vars currentEpoch 1 lastVoteEpoch 0 left 5461-5470,7000\n"
    );
    assert!(reopened(&text).ends_with(" left 5461-5470,7000\n"));
    assert!(read(&text.replace("7000", "7x")).is_err());
}

#[test]
fn grants_are_persisted_while_the_node_owns_their_slots() {
    let name = "1".repeat(40);
    let target = "2".repeat(40);
    let grant = format!(" granted {name}:{target}:2:0-9,70");
    let text = format!(
        "{ME} :0@0 myself,master - 0 0 1 connected 0-5460\n\
         vars currentEpoch 2 lastVoteEpoch 0{grant} granted {target}:{target}:2:7000\n"
    );
    assert!(reopened(&text).ends_with(&format!("lastVoteEpoch 0{grant}\n")));
    for (good, bad) in [(":2:0-9", ":0-9"), (":2:0-9", ":x:0-9"), (",70", ",70000"), ("11:", ":")] {
        assert!(read(&text.replace(good, bad)).is_err(), "{bad}");
    }
}

#[test]
fn a_node_without_a_file_is_new_and_one_with_an_empty_file_too() {
    assert!(read("").unwrap().is_none());
}

#[test]
fn epochs_are_never_behind_those_of_nodes() {
    let text =
        format!("{ME} :0@0 myself,master - 0 0 9 connected\nvars currentEpoch 3 lastVoteEpoch 0\n");
    assert_eq!(read(&text).unwrap().unwrap().current_epoch, 9);
}

#[test]
fn current_epoch_is_never_behind_the_last_vote() {
    let text =
        format!("{ME} :0@0 myself,master - 0 0 1 connected\nvars currentEpoch 3 lastVoteEpoch 7\n");
    assert_eq!(read(&text).unwrap().unwrap().current_epoch, 7);
}

#[test]
fn malformed_file_is_rejected_with_the_line_number() {
    for (text, expected) in [
        ("\n\n", "line 2: no node has the \"myself\" flag".to_owned()),
        ("abc\n", "line 1: invalid node ID 'abc'".to_owned()),
        (
            &format!("{ME} 127.0.0.1:7000@17000 myself,master -\n"),
            "line 1: missing ping time".to_owned(),
        ),
        (
            &format!("{ME} x myself,master - 0 0 1 connected\n"),
            "line 1: invalid node address 'x'".to_owned(),
        ),
        (
            &format!("{ME} :1@2 myself,boss - 0 0 1 connected\n"),
            "line 1: unknown node flag 'boss'".to_owned(),
        ),
        (
            &format!("{ME} :1@2 myself,master - 0 0 1 connected 16384\n"),
            "line 1: invalid slot '16384'".to_owned(),
        ),
        (
            &format!("{ME} :1@2 myself,master - 0 0 1 connected\nvars currentEpoch\n"),
            "line 2: 'currentEpoch' has no value".to_owned(),
        ),
        (
            &format!("{OTHER} :1@2 master - 0 0 1 connected\n"),
            "line 1: no node has the \"myself\" flag".to_owned(),
        ),
    ] {
        assert_eq!(read(text).unwrap_err(), expected, "{text}");
    }
}

#[test]
fn restarted_node_retains_its_id_and_role() {
    let mut net = Net::cluster(3, 3);
    let before: Vec<_> = (0..6).map(|host| net.id(host)).collect();
    for host in 0..6 {
        net.kill(host);
    }
    for host in 0..6 {
        net.start(host);
    }
    net.wait(6_000, |net| (0..6).all(|host| net.machine(host).is_up()));
    assert_eq!((0..6).map(|host| net.id(host)).collect::<Vec<_>>(), before);
    assert!(!net.machine(3).is_primary());
}

/// Both files were written by a replica of the primary described in `tests/packets/README.md`.
#[test]
fn files_of_redis_8_and_valkey_9_load() {
    for (text, client_ips, client_ports) in [
        (include_str!("../../tests/files/redis-8.8.conf"), ["", ""], [0, 0]),
        (
            include_str!("../../tests/files/valkey-9.1.conf"),
            ["192.0.2.7", "2001:db8::7"],
            [6380, 6381],
        ),
    ] {
        let renamed = text.replace("master", "primary").replace("slave", "replica");
        for text in [text, &renamed, &reopened(text)] {
            let saved = read(text).unwrap().unwrap();
            let primary = saved.peers.values().next().unwrap();
            assert!(saved.myself.follows(primary.id) && !saved.had_secret);
            assert_eq!((&*primary.host_name, &*primary.human_name), ("a.example", "alpha"));
            assert_eq!(primary.slots.to_string(), "0-16383");
            assert_eq!(primary.client_ips, client_ips);
            assert_eq!(primary.client_ports, client_ports);
        }
    }
}

#[test]
fn an_internal_secret_that_an_earlier_release_stored_is_removed() {
    let secret = "1c4df87048003bb78275480d37ecc75c639db1db";
    for fields in [
        format!(",,client-ipv4={secret}"),
        format!(",b.example,shard-id={ME},nodename=b,client-ipv4={secret}"),
        format!(",,client-ipv4={secret},client-ipv6={secret},client-tcp-port=1"),
    ] {
        let text = format!(
            "{ME} 127.0.0.1:7000@17000 myself,slave {OTHER} 0 0 1 connected\n\
             {OTHER} 127.0.0.1:7001@17001{fields} master - 0 0 1 connected 0-16383\n"
        );
        assert!(read(&text).unwrap().unwrap().had_secret);
        let saved = reopened(&text);
        assert!(saved.contains("127.0.0.1:7001@17001") && !saved.contains(secret), "{saved}");
        assert!(!read(&text.replace(":7001@", ":x@")).unwrap_err().contains(secret));
    }
}
