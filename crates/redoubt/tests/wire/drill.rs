//! The basic cases of `redoubt drill`.

use crate::support::server::Server;
use std::process::Command;

#[test]
fn a_drill_reports_no_lost_writes_and_the_write_downtime() {
    let mut drill = Command::new(Server::program());
    drill.args(["drill", "--on-up", "--json", "--fault", "handover,kill", "--count", "2"]);
    let output = drill.output().unwrap();
    let report = output.stdout;
    let errors = output.stderr;
    let report = String::from_utf8(report).unwrap() + &String::from_utf8(errors).unwrap();
    assert!(output.status.success(), "{report}");
    for part in ["[{\"fault\":\"handover\"", "},{\"fault\":\"kill\"", "\"lost\":0}\n"] {
        assert!(report.contains(part), "{report}");
    }
}

#[test]
fn a_group_without_redundancy_is_not_drilled() {
    let server = Server::start(&[]);
    let address = format!("127.0.0.1:{}", server.port);
    let output = Command::new(Server::program()).args(["drill", &address]).output().unwrap();
    let report = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(report.contains("has no replica: a fault would be an outage"), "{report}");
    assert_eq!(server.connect().call(&["dbsize"]), resp::value::Value::Integer(0));
}
