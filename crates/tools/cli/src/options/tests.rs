//! Tests of command-line parsing.

use super::*;

fn read(line: &str) -> Result<Request, OptionError> {
    let args: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
    parse(&args, false)
}

fn run(line: &str) -> Options {
    match read(line) {
        Ok(Request::Run(options)) => *options,
        other => panic!("{line}: {other:?}"),
    }
}

#[test]
fn reads_options_up_to_the_command() {
    let options = run("-h h -p 7 -a p --user u -n 3 -r -1 -i 0.5 -x -c -e -3 --no-raw get -h");
    assert_eq!((options.host.as_str(), options.port, options.db), ("h", 7, 3));
    assert_eq!((options.user.as_deref(), options.password.as_deref()), (Some("u"), Some("p")));
    assert_eq!((options.repeat, options.interval), (-1, Duration::from_millis(500)));
    assert!(options.last_argument_from_stdin && options.follows_redirects);
    assert!(options.exits_on_error && options.output == Output::Standard);
    assert_eq!(options.protocol, Some(Protocol::Resp3));
    assert_eq!(options.command, [b"get".to_vec(), b"-h".to_vec()]);
    assert_eq!(run("-u redis://u:p@h:7/3 ping").db, 3);
    assert_eq!(run("-s /tmp/s ping").socket, Some(PathBuf::from("/tmp/s")));
    assert_eq!(run("ping").output, Output::Raw);
    assert_eq!(run("-h [::1]").command.len(), 0);
    let secure = run("--tls --cacert ca --insecure --sni name ping").secure;
    assert!(secure.is_on && secure.name.as_deref() == Some("name"));
    assert!(run("-u rediss://h ping").secure.is_on && !run("-u redis://h").secure.is_on);
}

#[test]
fn json_defaults_to_resp3() {
    for (line, protocol, falls_back) in [
        ("--json", Some(Protocol::Resp3), true),
        ("--json -2", Some(Protocol::Resp2), false),
        ("-2 --json", Some(Protocol::Resp2), false),
        ("-3 --quoted-json", Some(Protocol::Resp3), false),
    ] {
        let options = run(line);
        assert_eq!((options.protocol, options.protocol_may_fall_back), (protocol, falls_back));
    }
}

#[test]
fn errors_are_one_line() {
    for (line, expected) in [
        ("--bogus", "Unrecognized option or bad number of args for: '--bogus'"),
        ("-p", "Unrecognized option or bad number of args for: '-p'"),
        ("-", "Unrecognized option or bad number of args for: '-'"),
        ("-p x", "Invalid server port."),
        ("-p 70000", "Invalid server port."),
        ("-n x", "Invalid value for -n: 'x'"),
        ("-i -1", "Invalid value for -i: '-1'"),
        ("-u foo", "Invalid URI scheme"),
        ("--ldb", "Options --ldb and --ldb-sync-mode require --eval."),
        ("--cluster", "Unrecognized option or bad number of args for: '--cluster'"),
        ("--cluster a --cluster b", "--cluster can be specified only once"),
        ("--cluster-slots x", "Invalid value for --cluster-slots: 'x'"),
        ("--cacert", "Unrecognized option or bad number of args for: '--cacert'"),
    ] {
        match read(line) {
            Err(error) => assert_eq!(error.to_string(), expected),
            Ok(other) => panic!("{line}: {other:?}"),
        }
    }
}

#[test]
fn help_and_version_win() {
    assert!(matches!(read("-p 1 --help"), Ok(Request::Help)));
    assert!(matches!(read("-h"), Ok(Request::Help)));
    assert!(matches!(read("--version ping"), Ok(Request::Version)));
}

#[test]
fn cluster_arguments_may_appear_between_options() {
    for (line, args) in [
        ("--cluster create a:1 b:2 --cluster-replicas 1 -a p", "a:1 b:2"),
        ("--cluster create --cluster-replicas 1 a:1 b:2 -a p", "a:1 b:2"),
        ("--cluster-yes --cluster-replicas 1 --cluster create a:1 b:2 -a p c:3", "a:1 b:2"),
        ("--cluster call a:1 get k -a p", "a:1 get k"),
        ("--cluster help -a p", ""),
    ] {
        let options = run(line);
        assert_eq!(options.mode, Some(Mode::Cluster), "{line}");
        assert_eq!(options.password.as_deref(), Some("p"), "{line}");
        assert_eq!(options.command.join(&b' '), args.as_bytes(), "{line}");
    }
    let options = run("--cluster rebalance a:1 --cluster-weight x=1 y=2.5 --cluster-yes");
    assert_eq!(options.cluster.weights, ["x=1", "y=2.5"]);
    assert!(options.cluster.assumes_yes);
}

#[test]
fn mode_with_highest_precedence_wins() {
    for (line, expected) in [
        ("--latency --latency-history", Mode::LatencyHistory),
        ("--scan --bigkeys", Mode::Sizes(Measure::Elements)),
        ("--memkeys-samples 5", Mode::Sizes(Measure::Memory)),
        ("--slave", Mode::Stream),
    ] {
        assert_eq!(run(line).mode, Some(expected), "{line}");
    }
}
