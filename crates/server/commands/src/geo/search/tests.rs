//! Tests of geo searches. The expected replies come from Redis.

use crate::harness::Server;

const SYNTAX: &str = "-ERR syntax error\r\n";

fn nyc() -> Server {
    let mut server = Server::new();
    server.check(
        "geoadd nyc -73.9454966 40.747533 lic -73.9733487 40.7648057 park -73.9903085 40.7362513 \
         square -74.0131604 40.7126674 wtc -73.7858139 40.6428986 jfk -73.9375699 40.7498929 q4 \
         -73.9564142 40.7480973 4545",
        ":7\r\n",
    );
    server
}

fn list(members: &[&str]) -> String {
    let bulks = members.iter().map(|member| format!("${}\r\n{member}\r\n", member.len()));
    format!("*{}\r\n{}", members.len(), bulks.collect::<String>())
}

#[test]
fn circles_and_boxes() {
    let mut server = nyc();
    for (line, expected) in [
        ("georadius nyc -73.9798091 40.7598464 3 km asc", &["park", "4545", "square"][..]),
        ("georadius_ro nyc -73.9798091 40.7598464 3 km asc", &["park", "4545", "square"]),
        (
            "geosearch nyc fromlonlat -73.9798091 40.7598464 bybox 6 6 km asc",
            &["park", "4545", "square", "lic"],
        ),
        ("georadius nyc -73.9798091 40.7598464 10 km COUNT 3", &["park", "4545", "square"]),
        ("georadius nyc -73.9798091 40.7598464 10 km COUNT 3 ANY", &["wtc", "square", "park"]),
        ("georadius nyc -73.9798091 40.7598464 10 km COUNT 3 ANY ASC", &["park", "square", "wtc"]),
        ("georadius nyc -73.9798091 40.7598464 10 km COUNT 2 DESC", &["wtc", "q4"]),
        ("georadiusbymember nyc wtc 7 km", &["wtc", "square", "park", "4545", "lic"]),
        ("georadiusbymember_ro nyc wtc 7 KM", &["wtc", "square", "park", "4545", "lic"]),
        (
            "GEOSEARCH nyc frommember wtc bybox 14 14 km",
            &["wtc", "square", "park", "4545", "lic", "q4"],
        ),
        ("geosearch nyc fromlonlat 0 0 byradius 1 km", &[]),
        ("geosearch nope fromlonlat 0 0 byradius 1 km", &[]),
        ("geosearch nope frommember x byradius 1 km", &[]),
        ("georadiusbymember nope x y z", &[]),
    ] {
        server.check(line, &list(expected));
    }
}

#[test]
fn details_are_returned_with_members() {
    let mut server = nyc();
    server.check(
        "georadius nyc -73.9798091 40.7598464 3 km withdist asc count 1",
        "*1\r\n*2\r\n$4\r\npark\r\n$6\r\n0.7750\r\n",
    );
    server.check(
        "georadius nyc -73.9798091 40.7598464 10 km WITHCOORD WITHHASH WITHDIST COUNT 1",
        "*1\r\n*4\r\n$4\r\npark\r\n$6\r\n0.7750\r\n:1791875761332224\r\n*2\r\n\
         $18\r\n-73.97334784269333\r\n$17\r\n40.76480639569882\r\n",
    );
}

#[test]
fn requests_that_are_refused() {
    let mut server = nyc();
    server.check("set s x", "+OK\r\n");
    let wrong = "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n";
    let member = "-ERR could not decode requested zset member\r\n";
    let unit = "-ERR unsupported unit provided. please use M, KM, FT, MI\r\n";
    let with = "is not compatible with WITHDIST, WITHHASH and WITHCOORD options\r\n";
    for (line, expected) in [
        ("geosearch s foo bar baz 1 2 3", wrong),
        ("georadius s 1 1 1 km", wrong),
        ("geosearch nyc fromlonlat 0 0 frommember wtc bybox 6 6 km", SYNTAX),
        ("geosearch nyc frommember wtc fromlonlat 0 0 bybox 6 6 km", SYNTAX),
        (
            "geosearch nyc bybox 3 3 km asc desc",
            "-ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for geosearch\r\n",
        ),
        (
            "GeoSearch nyc fromlonlat 1 1 asc desc withhash",
            "-ERR exactly one of BYRADIUS and BYBOX can be specified for GeoSearch\r\n",
        ),
        ("geosearch nyc fromlonlat 0 0 byradius 3 km bybox 3 3 km", SYNTAX),
        ("geosearch nyc fromlonlat 0 0 bybox 3 3 km byradius 3 km", SYNTAX),
        ("geosearch nyc fromlonlat 0 0 bybox 6 6 km asc storedist", SYNTAX),
        ("geosearch nyc fromlonlat 0 0 bybox 6 6 km store x", SYNTAX),
        ("geosearch nyc frommember zz bybox 1 1 km", member),
        ("georadiusbymember nyc zz 1 km", member),
        ("georadius nyc 0 0 10 km ANY", "-ERR the ANY argument requires COUNT argument\r\n"),
        ("georadius nyc 0 0 10 km COUNT", SYNTAX),
        ("georadius nyc 0 0 10 km COUNT 0", "-ERR COUNT must be > 0\r\n"),
        ("georadius nyc 0 0 1 km store", SYNTAX),
        ("georadius nyc 0 0 1 km withcoords", SYNTAX),
        ("georadius_ro nyc 0 0 1 km store d", SYNTAX),
        ("geosearch nyc fromlonlat 0 0 byradius -1 km", "-ERR radius cannot be negative\r\n"),
        ("geosearch nyc fromlonlat nan 0 byradius 1 km", "-ERR value is not a valid float\r\n"),
        ("geosearch nyc fromlonlat 0 0 byradius x km", "-ERR need numeric radius\r\n"),
        ("geosearch nyc fromlonlat 0 0 byradius 1 x", unit),
        ("geosearch nyc fromlonlat 0 0 bybox 1 x km", "-ERR need numeric height\r\n"),
        ("geosearch nyc fromlonlat 0 0 bybox x 1 km", "-ERR need numeric width\r\n"),
        (
            "geosearch nyc fromlonlat 0 0 bybox -1 1 km",
            "-ERR height or width cannot be negative\r\n",
        ),
        (
            "geosearch nyc fromlonlat 181 0 bybox -1 1 km",
            "-ERR invalid longitude,latitude pair 181.000000,0.000000\r\n",
        ),
        (
            "geosearchstore d nyc fromlonlat 0 0 bybox 1 1 km withdist",
            &format!("-ERR GEOSEARCHSTORE {with}"),
        ),
        (
            "georadius nyc 0 0 1 km withdist store d",
            &format!("-ERR STORE option in GEORADIUS {with}"),
        ),
    ] {
        server.check(line, expected);
    }
}

#[test]
fn results_are_stored() {
    let mut server = Server::new();
    let sicily = "geoadd s 13.361389 38.115556 Palermo 15.087269 37.502669 Catania";
    server.check(sicily, ":2\r\n");
    for (line, expected) in [
        ("georadius s 13.361389 38.115556 500 km store d", ":2\r\n"),
        ("zscore d Palermo", "$16\r\n3479099956230698\r\n"),
        ("georadiusbymember s Catania 500 km storedist d", ":2\r\n"),
        ("zrank d Palermo", ":1\r\n"),
        ("georadius s 13.361389 38.115556 500 km storedist d desc count 1", ":1\r\n"),
        ("zrank d Catania", ":0\r\n"),
        ("geosearchstore d s fromlonlat 13.361389 38.115556 byradius 500 km", ":2\r\n"),
        ("zcard d", ":2\r\n"),
        ("geosearchstore d s frommember Palermo bybox 1 1 km storedist", ":1\r\n"),
        ("zscore d Palermo", "$1\r\n0\r\n"),
        ("geosearchstore d s fromlonlat 0 0 byradius 1 km", ":0\r\n"),
        ("exists d", ":0\r\n"),
        ("geosearchstore d nope fromlonlat 0 0 byradius 1 km", ":0\r\n"),
    ] {
        server.check(line, expected);
    }
    let line = "georadius s 13 38 500 km store d";
    server.check_log(line, &[line]);
    let line = "geosearchstore d nope fromlonlat 0 0 byradius 1 km";
    server.check_log(line, &[line]);
    server.check_log(line, &[]);
    server.check_log("georadius s 13 38 500 km", &[]);
}

/// The scores are those that Redis 8.8 stores.
#[test]
fn a_result_that_a_replica_may_not_reproduce_is_logged_instead_of_the_search() {
    let mut server = Server::new();
    server.line("geoadd s 13.361389 38.115556 Palermo 15.087269 37.502669 Catania");
    let palermo = "ZADD d 3479099956230698 Palermo";
    server.check_log("georadius s 13 38 500 km count 1 store d", &[palermo]);
    let replaced = |added| ["MULTI", "DEL d", added, "EXEC"];
    server.check_log("geosearchstore d s bypolygon 3 12 37 14 37 13.5 40", &replaced(palermo));
    server.check_log("georadiusbymember s Catania 1 km storedist d", &replaced("ZADD d 0 Catania"));
    let nothing = "geosearchstore d s fromlonlat 0 0 byradius 1 km storedist";
    server.check_log(nothing, &["DEL d"]);
    server.check_log(nothing, &[]);
}

#[test]
fn logged_distances_reproduce_a_large_result_exactly() {
    let mut primary = Server::new();
    for at in 0..2_500 {
        primary.line(&format!("geoadd s {} {} m{at}", f64::from(at) / 97.0, f64::from(at) / 89.0));
    }
    primary.logged();
    primary.check("geosearchstore d s fromlonlat 1 1 byradius 9000 km storedist", ":2500\r\n");
    let mut replica = Server::new();
    for line in primary.logged().iter().filter(|line| line.starts_with("ZADD")) {
        replica.line(line);
    }
    let all = "zrange d 0 -1 withscores";
    assert_eq!(replica.line(all), primary.line(all));
}

/// The expected replies come from Valkey 9.1.
#[test]
fn members_within_a_polygon() {
    let mut server = crate::harness::Server::new();
    server.line("geoadd g 13.361389 38.115556 P 15.087269 37.502669 C 17.241510 38.788135 e");
    for (tail, expected) in [
        ("3 12 37 16 37 14 40 withdist asc", "*2 *2 $1 P $10 57112.6019 *2 $1 C $11 111096.0599 "),
        ("5 12 37 16 37 16 39 14 37.2 12 39", "*1 $1 C "),
        ("4 12 37 16 37 14 40", "-ERR GEOSEARCH BYPOLYGON must have at least 3 vertices "),
        ("3 12 37 16 37 14 40 frommember P", "-ERR syntax error "),
    ] {
        let reply = server.line(&format!("geosearch g bypolygon {tail}"));
        assert_eq!(reply.replace("\r\n", " "), expected);
    }
}
