//! The titles and requests of the default tests, in the order of redis-benchmark.

use crate::batch::{Request, value, with_value};
use crate::options::Options;

/// One benchmark test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Workload {
    /// The title shown in the output.
    pub(crate) title: String,
    /// The request that is sent repeatedly.
    pub(crate) request: Request,
}

/// The names for `-t`, the title and the command. `%score` becomes a random number with `-r`, and `%tag` becomes a hash
/// tag placeholder in cluster mode.
type Row = (&'static [&'static str], &'static str, &'static str);

const ROWS: &[Row] = &[
    (&["set"], "SET", "SET key%tag:__rand_int__ __data__"),
    (&["get"], "GET", "GET key%tag:__rand_int__"),
    (&["incr"], "INCR", "INCR counter%tag:__rand_int__"),
    (&["lpush"], "LPUSH", "LPUSH mylist%tag __data__"),
    (&["rpush"], "RPUSH", "RPUSH mylist%tag __data__"),
    (&["lpop"], "LPOP", "LPOP mylist%tag"),
    (&["rpop"], "RPOP", "RPOP mylist%tag"),
    (&["sadd"], "SADD", "SADD myset%tag element:__rand_int__"),
    (&["hset"], "HSET", "HSET myhash%tag element:__rand_int__ __data__"),
    (&["spop"], "SPOP", "SPOP myset%tag"),
    (&["zadd"], "ZADD", "ZADD myzset%tag %score element:__rand_int__"),
    (&["zpopmin"], "ZPOPMIN", "ZPOPMIN myzset%tag"),
    (
        &["lrange", "lrange_100", "lrange_300", "lrange_500", "lrange_600"],
        "LPUSH (needed to benchmark LRANGE)",
        "LPUSH mylist%tag __data__",
    ),
    (&["lrange", "lrange_100"], "LRANGE_100 (first 100 elements)", "LRANGE mylist%tag 0 99"),
    (&["lrange", "lrange_300"], "LRANGE_300 (first 300 elements)", "LRANGE mylist%tag 0 299"),
    (&["lrange", "lrange_500"], "LRANGE_500 (first 500 elements)", "LRANGE mylist%tag 0 499"),
    (&["lrange", "lrange_600"], "LRANGE_600 (first 600 elements)", "LRANGE mylist%tag 0 599"),
];

/// The number of key-value pairs in the MSET test.
const MSET_PAIRS: usize = 10;

/// Returns the tests selected by `options`. `input` is the argument read by `-x`.
pub(crate) fn selected(options: &Options, input: Option<Vec<u8>>) -> Vec<Workload> {
    let value = value(options.value_bytes);
    if !options.command.is_empty() {
        let title = options.command.join(&b' ');
        let title = String::from_utf8_lossy(&title).into_owned();
        let args = options.command.iter().map(|arg| with_value(arg, &value)).chain(input);
        return vec![Workload { title, request: Request::Resp(args.collect()) }];
    }
    let is_selected = |names: &[&str]| {
        let tests = options.tests.as_ref();
        tests.is_none_or(|tests| tests.iter().any(|test| names.contains(&test.as_str())))
    };
    let score = if options.keys.is_some() { "__rand_int__" } else { "0" };
    let tag = if options.is_cluster { ":{tag}" } else { "" };
    let args = |line: &str| {
        let line = line.replace("%score", score).replace("%tag", tag);
        Request::Resp(line.split(' ').map(|arg| with_value(arg.as_bytes(), &value)).collect())
    };
    let mut all = Vec::new();
    let mut add = |names: &[&str], title: &str, request: Request| {
        if is_selected(names) {
            all.push(Workload { title: title.to_owned(), request });
        }
    };
    add(&["ping_inline", "ping"], "PING_INLINE", Request::Inline(b"PING\r\n"));
    add(&["ping_mbulk", "ping"], "PING_MBULK", args("PING"));
    for (names, title, line) in ROWS {
        add(names, title, args(line));
    }
    let pairs = " key%tag:__rand_int__ __data__".repeat(MSET_PAIRS);
    add(&["mset"], "MSET (10 keys)", args(&format!("MSET{pairs}")));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn titles(tests: Option<&[&str]>) -> Vec<String> {
        let tests = tests.map(|tests| tests.iter().map(|&test| test.to_owned()).collect());
        let options = Options { tests, ..Options::default() };
        selected(&options, None).into_iter().map(|workload| workload.title).collect()
    }

    #[test]
    fn default_tests_match_redis_benchmark() {
        // The titles printed by `redis-benchmark -q` 7.0.15.
        let all = "PING_INLINE PING_MBULK SET GET INCR LPUSH RPUSH LPOP RPOP SADD HSET SPOP ZADD \
                   ZPOPMIN LPUSH (needed to benchmark LRANGE) LRANGE_100 (first 100 elements) \
                   LRANGE_300 (first 300 elements) LRANGE_500 (first 500 elements) LRANGE_600 \
                   (first 600 elements) MSET (10 keys)";
        assert_eq!(titles(None).join(" "), all);
        assert_eq!(titles(Some(&["get", "ping_inline"])), ["PING_INLINE", "GET"]);
        let range = ["LPUSH (needed to benchmark LRANGE)", "LRANGE_300 (first 300 elements)"];
        assert_eq!(titles(Some(&["lrange_300"])), range);
        assert!(titles(Some(&["nope"])).is_empty());
    }

    #[test]
    fn scores_and_values() {
        let tests = Some(vec!["zadd".to_owned()]);
        let options = Options { tests, ..Options::default() };
        let request = |options: &Options, input| selected(options, input).remove(0).request;
        let args = |line: &str| {
            Request::Resp(line.split(' ').map(|arg| arg.as_bytes().to_vec()).collect())
        };
        assert_eq!(request(&options, None), args("ZADD myzset 0 element:__rand_int__"));
        let options = Options { keys: Some(9), ..options };
        assert_eq!(request(&options, None), args("ZADD myzset __rand_int__ element:__rand_int__"));
        let led = Options { is_cluster: true, ..options.clone() };
        let expected = "ZADD myzset:{tag} __rand_int__ element:__rand_int__";
        assert_eq!(request(&led, None), args(expected));
        let command = vec![b"set".to_vec(), b"k".to_vec()];
        let options = Options { command, ..options };
        assert_eq!(request(&options, Some(b"v".to_vec())), args("set k v"));
    }
}
