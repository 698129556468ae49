//! The text formats of messages, markers and the vote file.

use crate::{
    Heartbeat, Marker, Position, Primary, Request, RequestBody, Response, ResponseBody, Vote,
    VoteFile, Voter,
};
use base::{HostPort, Millis, Offset, RunId};
use std::fmt::{Debug, Display};

const POSITION: Position = Position { term: 3, end: Offset(400) };

fn id(digit: u8) -> RunId {
    RunId::parse(&[digit; 40]).unwrap()
}

fn primary() -> Primary {
    Primary { id: id(b'b'), address: HostPort::new("h", 1), node: id(b'd'), term: 4 }
}

/// Checks that `value` survives a round trip, and that no truncated or altered text causes a panic.
fn check<T: Debug + Display + PartialEq>(value: &T, parse: fn(&[u8]) -> Option<T>) {
    let text = value.to_string().into_bytes();
    assert_eq!(parse(&text).as_ref(), Some(value));
    for at in 0..text.len() {
        parse(&text[..at]);
        for byte in [b' ', b'9', b':', 0xff] {
            let mut altered = text.clone();
            altered[at] = byte;
            parse(&altered);
        }
    }
}

#[test]
fn requests_survive_a_round_trip() {
    let heartbeat = |host, invitation| {
        RequestBody::Heartbeat(Heartbeat {
            address: HostPort::new(host, 6379),
            node: id(b'd'),
            lease: Millis(500),
            lease_end: Millis(12_345),
            commit: Offset(77),
            in_sync: 2,
            invitation,
            is_read_only: invitation.is_some(),
            settings: invitation.map(|_| crate::LogSettings::new(16, "del")),
            limits: crate::Limits { databases: invitation.map(|_| 4), is_short_of_space: false },
            earlier: invitation.map(|_| POSITION).into_iter().collect(),
        })
    };
    for body in [
        RequestBody::PreVote(POSITION),
        RequestBody::Vote { position: POSITION, is_switchover: true },
        heartbeat("::1", None),
        heartbeat("db-0.example", Some(id(b'e'))),
        RequestBody::TakeOver,
        RequestBody::Switchover,
        RequestBody::Leave,
        RequestBody::Disable(primary()),
    ] {
        check(
            &Request { group: id(b'a'), from: id(b'b'), to: id(b'c'), term: 4, body },
            Request::parse,
        );
    }
}

#[test]
fn responses_survive_a_round_trip() {
    let response = |body| Response { group: id(b'a'), from: id(b'b'), term: 4, body };
    let accepted = |fault: &str| ResponseBody::Accepted {
        lease_end: Millis(9),
        is_voter: true,
        is_idle: fault.len() < 10,
        is_disk_full: !fault.is_empty(),
        limits: crate::Limits {
            databases: fault.is_empty().then_some(4),
            is_short_of_space: fault.is_empty(),
        },
        fault: fault.to_owned(),
    };
    for body in [
        ResponseBody::PreVote { term: 5, is_granted: false, position: POSITION },
        ResponseBody::Voted,
        ResponseBody::Abstains(POSITION),
        accepted(""),
        accepted("the disk is full"),
        ResponseBody::Unknown,
        ResponseBody::Replaced(POSITION),
        ResponseBody::Disabled(primary()),
        ResponseBody::Refused("it has other data".to_owned()),
        ResponseBody::Nothing,
    ] {
        check(&response(body), Response::parse);
    }
    let line = response(accepted("two\nlines")).to_string();
    assert_eq!(Response::parse(line.as_bytes()), Some(response(accepted("two lines"))));
}

#[test]
fn markers_have_the_documented_format() {
    let a = id(b'a');
    let b = id(b'b');
    let voters = vec![Voter { id: b, address: HostPort::new("::1", 7000) }];
    let marker = Marker { at: Offset(30), ..Marker::new(a, 2, voters) };
    assert_eq!(marker.to_string(), format!("redoubt-quorum {a} 2 30 false 1 {b} [::1]:7000"));
    check(&marker, Marker::parse);
    for invalid in [
        format!("redoubt-quorum {a} 2 30 false 0"),
        format!("redoubt-quorum {a} 2 30 false 2 {b} h:1"),
        format!("redoubt-quorum {a} {} 30 false 1 {b} h:1", u64::MAX),
        format!("other {a} 2 30 false 1 {b} h:1"),
    ] {
        assert_eq!(Marker::parse(invalid.as_bytes()), None, "{invalid}");
    }
}

#[test]
fn vote_files_have_the_documented_format() {
    let a = id(b'a');
    let b = id(b'b');
    let vote =
        Vote { group: a, id: b, term: 7, voted_for: Some(b), lease: Millis(500), lost: None };
    let text = format!("state voter\ngroup {a}\nid {b}\nterm 7\nvoted-for {b}\nlease 500\n");
    let written = VoteFile::Voter(vote).to_string();
    assert!(written.starts_with(&format!("{text}checksum ")), "{written}");
    assert_eq!(VoteFile::parse(text.as_bytes()), Some(VoteFile::Voter(vote)), "an older release");
    assert_eq!(VoteFile::parse(written.replace("term 7", "term 3").as_bytes()), None);
    for file in [
        VoteFile::New,
        VoteFile::Voter(vote),
        VoteFile::Voter(Vote { voted_for: None, lost: Some(POSITION), ..vote }),
    ] {
        check(&file, VoteFile::parse);
    }
    let voters = vec![Voter { id: id(b'b'), address: HostPort::new("h", 1) }];
    let marker = Marker { at: Offset(400), is_final: true, ..Marker::new(id(b'a'), 3, voters) };
    check(&VoteFile::Disabled(marker.into()), VoteFile::parse);
    assert_eq!(VoteFile::parse(b""), None, "an empty file is damaged, not absent");
}
