//! Tests that scripts that exceed a limit fail with an error and leave the Lua state usable.

#![allow(clippy::unwrap_used, reason = "a failed setup should fail the test")]

#[allow(dead_code, reason = "each test uses some of it")]
mod mock;

use base::random::Random;
use mock::Mock;
use resp::{Protocol, Writer};
use scripting::{Completion, Level, Libraries, LibraryError, Options, Scripts, Targets};

const OPTIONS: Options = Options { memory_bytes: 32 << 20, seed: 1, version: "7.0.15" };

fn reply_of(scripts: &mut Scripts, script: &str, host: &mut Mock) -> (String, Completion) {
    let sha = scripts.load(script.as_bytes()).unwrap();
    let mut out = Vec::new();
    let ending =
        scripts.run(&sha, &[], &[], host, &mut Writer::new(&mut out, Protocol::Resp2)).unwrap();
    (String::from_utf8_lossy(&out).into_owned(), ending)
}

/// Runs each script with a kill after `checks_left` stop checks, and then checks that the state still works.
fn check(checks_left: Option<u32>, rows: &[(&str, &str)]) {
    let mut scripts = Scripts::new(OPTIONS).unwrap();
    for (script, expected) in rows {
        let mut host = Mock { checks_left, ..Mock::default() };
        let (answer, _) = reply_of(&mut scripts, script, &mut host);
        assert!(
            answer.contains(expected),
            "{script}: {}",
            answer.chars().take(300).collect::<String>()
        );
        let (after, _) =
            reply_of(&mut scripts, "return cjson.encode({#KEYS})", &mut Mock::default());
        assert_eq!(after, "$3\r\n[0]\r\n", "after {script}");
    }
}

#[test]
fn nothing_survives_a_kill() {
    let killed = "-ERR Script killed by user with SCRIPT KILL... script: ";
    check(
        Some(2),
        &[
            ("while true do end", killed),
            ("while true do pcall(function() while true do end end) end", killed),
            ("while true do pcall(pcall, function() while true do end end) end", killed),
            ("local function f() while true do end end while true do xpcall(f, f) end", killed),
            (
                "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
                killed,
            ),
            (
                "local f = coroutine.wrap(function() while true do end end) while true do pcall(f) end",
                killed,
            ),
            ("while true do redis.pcall('GET', 'a') end", killed),
            ("table.sort({1, 2}, function() while true do end end)", killed),
            ("string.gsub('a', 'a', function() while true do end end)", killed),
            ("return setmetatable({}, {__index = function() while true do end end}).x", killed),
            ("return string.find(string.rep('a', 5000), string.rep('a*', 50) .. 'b')", killed),
            ("return string.find(string.rep('a', 3000000), '.-.-.-b')", killed),
            (
                "while true do string.find(string.rep('a', 4e6), string.rep('a', 2e6) .. 'b', 1, true) end",
                killed,
            ),
        ],
    );
}

#[test]
fn memory_is_limited() {
    let full = "not enough memory";
    check(
        None,
        &[
            ("return string.rep('x', 1e9)", full),
            ("local t = {} while true do t[#t + 1] = {} end", full),
            ("local s = 'x' while true do s = s .. s end", full),
            ("local t = {} for i = 1, 1e9 do t[i] = i end", full),
            (
                "return table.concat({string.rep('x', 1e7), string.rep('y', 1e7), string.rep('z', 1e7)})",
                full,
            ),
            (
                "local t = {} for i = 1, 100 do t[i] = string.rep('x', 1e5) end return cjson.encode({t, t, t, t, t})",
                full,
            ),
            ("return cmsgpack.unpack(string.rep('\\144', 1e7))", ""),
            ("return {pcall(string.rep, 'x', 1e9)}", full),
            (
                "local kept = {} for i = 1, 180 do kept[i] = string.rep('x', 1e5) .. i end \
                 for i = 1, 600 do local s = string.rep('y', 1e5) .. i end return #kept",
                ":180",
            ),
        ],
    );
}

#[test]
fn memory_is_limited_after_a_stack_overflow() {
    let fill =
        "local t = {} for i = 1, 150 do t[i] = string.rep('x', 1e5) .. i end return 'unlimited'";
    let by_c =
        "local function f(n) if n > 0 then return pcall(f, n - 1) end redis.call('GET', 'a') end f";
    let by_lua = "local function f(n) if n > 0 then return (f(n - 1)) end return (redis.call('GET', 'a')) end \
                  coroutine.resume(coroutine.create(f), ";
    let mut scripts = Scripts::new(Options { memory_bytes: 8 << 20, ..OPTIONS }).unwrap();
    // At one of these depths, the stack overflows during a call to the host, while the memory limit is off.
    let overflows = (180..200).map(|depth| format!("{by_c}({depth})"));
    let overflows = overflows.chain((16_376..16_386).map(|depth| format!("{by_lua}{depth})")));
    for overflow in overflows {
        let (answer, _) =
            reply_of(&mut scripts, &format!("{overflow} {fill}"), &mut Mock::default());
        assert!(answer.starts_with('-'), "{overflow}: {answer}");
    }
}

#[test]
fn garbage_of_arguments_and_native_functions_is_collected() {
    let mut scripts = Scripts::new(OPTIONS).unwrap();
    for script in ["return 1", "return #cjson.decode(ARGV[1])"] {
        let sha = scripts.load(script.as_bytes()).unwrap();
        for round in 0..200 {
            let mut words = vec![format!("[{}0]", "[],".repeat(1_000))];
            words.extend((0..1_000).map(|at| format!("{round} {at}")));
            let words: Vec<&[u8]> = words.iter().map(String::as_bytes).collect();
            let mut out = Vec::new();
            scripts.run(
                &sha,
                &[],
                &words,
                &mut Mock::default(),
                &mut Writer::new(&mut out, Protocol::Resp2),
            );
            assert!(
                out.starts_with(b":1") && scripts.memory_bytes() < 4 << 20,
                "{script}, round {round}"
            );
        }
    }
}

#[test]
fn garbage_does_not_make_a_decoder_fail() {
    let mut scripts = Scripts::new(Options { memory_bytes: 2 << 20, ..OPTIONS }).unwrap();
    let script = "local text = '[' .. string.rep('[],', 16000) .. '0]' \
                  for i = 1, 10 do cjson.decode(text) end return 'fits'";
    assert_eq!(reply_of(&mut scripts, script, &mut Mock::default()).0, "$4\r\nfits\r\n");
}

/// Scripts whose small input expands to a large output.
const BOMBS: [&str; 5] = [
    "return cmsgpack.unpack('\\221\\255\\255\\255\\255' .. string.rep('\\144', 5e5))",
    "return cjson.decode('[' .. string.rep('[],', 2e5) .. ']')",
    "local t = {1} for i = 1, 40 do t = {t, t} end return t",
    "local t = {1} for i = 1, 40 do t = {t, t} end return cjson.encode(t)",
    "local t = {string.rep('x', 1e5)} for i = 1, 14 do t = {t, t} end return cmsgpack.pack(t)",
];

#[test]
fn expansion_is_limited() {
    for (memory_bytes, checks_left, expected) in
        [(2 << 20, None, "not enough memory"), (1 << 30, Some(0), "Script killed by user")]
    {
        for script in &BOMBS[..if checks_left.is_some() { 4 } else { 5 }] {
            let mut scripts = Scripts::new(Options { memory_bytes, ..OPTIONS }).unwrap();
            let (answer, _) =
                reply_of(&mut scripts, script, &mut Mock { checks_left, ..Mock::default() });
            assert!(answer.contains(expected), "{script}: {}", &answer[..answer.len().min(200)]);
        }
    }
}

#[test]
fn nesting_is_limited() {
    check(
        None,
        &[
            ("local function f() return f() + 1 end return f()", "stack overflow"),
            ("local function f() return pcall(f) end return f()", ""),
            (
                "local function f(s) return string.gsub(s, '.', f) end return f('x')",
                "stack overflow",
            ),
            ("local t = {} for i = 1, 5000 do t = {t} end return t", "reached lua stack limit"),
            (
                "local t = {} for i = 1, 5000 do t = {map = {a = t}} end return t",
                "reached lua stack limit",
            ),
            (
                "return string.find(string.rep('a', 9000), string.rep('a?', 9000))",
                "pattern too complex",
            ),
            ("return string.match('x', string.rep('(', 9000))", "too many captures"),
            ("return loadstring('return ' .. string.rep('(', 9000))()", ""),
            ("return loadstring(string.rep('{', 9000))()", ""),
            ("return cmsgpack.unpack(string.rep('\\145', 9000))", "stack overflow"),
            ("return unpack({}, 1, 1e7)", "too many results to unpack"),
            ("return unpack({}, -2147483648, 2147483647)", "too many results to unpack"),
            ("return string.format('%99999d', 1)", "invalid format"),
        ],
    );
}

#[test]
fn finalizers_and_hidden_states_are_out_of_reach() {
    check(
        None,
        &[
            ("return type(newproxy)", "nonexistent global variable 'newproxy'"),
            ("return type(getfenv)", "nonexistent global variable 'getfenv'"),
            ("return type(lock)", "nonexistent global variable 'lock'"),
            ("return type(native)", "nonexistent global variable 'native'"),
            ("return type(words)", "nonexistent global variable 'words'"),
            ("return type(debug)", "nonexistent global variable 'debug'"),
            ("return {os.time}", "*0"),
            ("os.clock = nil", "readonly"),
            ("return type(os.clock())", "number"),
            ("return loadstring(string.dump(function() end))()", "attempt to call a nil value"),
        ],
    );
}

/// Returns random bytes from `alphabet`, so that some of the inputs are meaningful.
fn random_bytes(random: &mut Random, alphabet: &[u8]) -> Vec<u8> {
    let len = random.below(40);
    let mut letter = || alphabet[usize::try_from(random.below(alphabet.len() as u64)).unwrap()];
    (0..len).map(|_| letter()).collect()
}

#[test]
fn codecs_accept_arbitrary_bytes() {
    let mut scripts = Scripts::new(OPTIONS).unwrap();
    let script = "local json = {pcall(cjson.decode, ARGV[1])} pcall(cjson.encode, json) \
                  pcall(cmsgpack.pack, pcall(cmsgpack.unpack, ARGV[2])) pcall(struct.size, ARGV[3]) \
                  pcall(struct.pack, ARGV[3], 1, 2.5, 'three', 4) pcall(struct.unpack, ARGV[3], ARGV[2]) \
                  return 'done'";
    let sha = scripts.load(script.as_bytes()).unwrap();
    let mut random = Random::from_seed(1);
    let all: Vec<u8> = (0..=255).collect();
    for _ in 0..5_000 {
        let json = random_bytes(&mut random, b"[]{}\",:0123456789.eE+-xnultrfaseNIi\\u \0");
        let data = random_bytes(&mut random, &all);
        let format = random_bytes(&mut random, b"bBhHlLTiIfdxcs0123456789<>! ?");
        let mut out = Vec::new();
        let mut writer = Writer::new(&mut out, Protocol::Resp2);
        scripts.run(&sha, &[], &[&json, &data, &format], &mut Mock::default(), &mut writer);
        assert_eq!(out, b"$4\r\ndone\r\n", "{json:?} {data:?} {format:?}");
    }
}

#[test]
fn line_breaks_are_removed_from_reply_lines() {
    let written = [
        ("return {ok = 'a\\r\\nb'}", "+a  b\r\n"),
        ("return {err = 'A b\\r\\n-c'}", "-A b  -c\r\n"),
        ("return {big_number = '1\\r\\n2'}", "$4\r\n1  2\r\n"),
        ("error({err = 'A b\\nc'})", "-A b c script: "),
        ("error('two\\r\\nlines', 0)", "-ERR two  lines script: "),
        ("error({err = 'MY ends\\r\\n'})", "-MY ends   script: "),
        ("error({})", "-ERR unknown error script: "),
    ];
    check(None, &written);
}

#[test]
fn settings_do_not_outlive_a_script() {
    let mut scripts = Scripts::new(OPTIONS).unwrap();
    let mut answer = |script| reply_of(&mut scripts, script, &mut Mock::default()).0;
    answer("cjson.encode_invalid_numbers(true) cjson.decode_max_depth(1) return 1");
    assert!(answer("return cjson.encode(1/0)").contains("must not be NaN or Inf"));
    assert_eq!(answer("return #cjson.decode('[[1]]')"), ":1\r\n");
    let random_bytes = "return math.random(1000000)";
    let first = answer(random_bytes);
    answer("math.randomseed(5) return 1");
    let second = answer(random_bytes);
    answer("math.randomseed(5) return 1");
    assert!(first != second && second != answer(random_bytes));
}

#[test]
fn host_receives_requests() {
    let mut scripts = Scripts::new(OPTIONS).unwrap();
    let mut host = Mock::default();
    let script = "redis.log(redis.LOG_WARNING, 'a', 5, {}, 'b') redis.set_repl(redis.REPL_AOF) \
                  redis.set_repl(redis.REPL_REPLICA) return redis.acl_check_cmd('get', 'x')";
    assert_eq!(reply_of(&mut scripts, script, &mut host).0, ":1\r\n");
    assert_eq!(host.lines, [(Level::Warning, "a 5 b".to_owned())]);
    let targets =
        [Targets { file: true, replicas: false }, Targets { file: false, replicas: true }];
    assert_eq!(host.targets, targets);
}

#[test]
fn errors_are_counted_once() {
    let mut scripts = Scripts::new(OPTIONS).unwrap();
    for (script, is_new) in [
        ("return 1", false),
        ("return {err = 'MINE'}", true),
        ("error('mine')", true),
        ("return redis.error_reply('mine')", true),
        ("return redis.call('nonsense')", false),
        ("return redis.pcall('nonsense')", false),
        ("return redis.call()", true),
    ] {
        let (_, ending) = reply_of(&mut scripts, script, &mut Mock::default());
        assert_eq!(
            ending,
            Completion { has_new_error: is_new, has_changed_library: false },
            "{script}"
        );
    }
}

#[test]
fn scripts_stay_loaded_until_removed() {
    let mut scripts = Scripts::new(OPTIONS).unwrap();
    let sha = scripts.load(b"return 1").unwrap();
    assert_eq!(sha.to_string(), "e0e1f9fabfc9d4800c877a703b823ac0578ff8db");
    assert_eq!(scripting::Sha::parse(b"E0E1F9FABFC9D4800C877A703B823AC0578FF8DB"), Some(sha));
    assert_eq!(scripts.load(b"return 1"), Ok(sha));
    assert!(scripts.contains(&sha) && scripts.flags(&sha).is_none());
    scripts.forget(&sha);
    assert!(!scripts.contains(&sha));
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out, Protocol::Resp2);
    assert!(scripts.run(&sha, &[], &[], &mut Mock::default(), &mut writer).is_none());
    let sha = scripts.load(b"#!lua flags=no-writes,allow-oom\nreturn 1").unwrap();
    let names: Vec<_> = scripts.flags(&sha).unwrap().names().collect();
    assert_eq!(names, ["no-writes", "allow-oom"]);
}

const COUNTER: &str = "#!lua name=counter\nlocal n = 0\nredis.register_function{function_name='next', \
                       callback=function() n = n + 1 return n end, description='counts', flags={'no-writes'}}";

fn call(libraries: &mut Libraries, name: &str) -> Option<String> {
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out, Protocol::Resp2);
    libraries.call(name.as_bytes(), &[], &[], &mut Mock::default(), &mut writer)?;
    Some(String::from_utf8_lossy(&out).into_owned())
}

#[test]
fn libraries_are_listed_replaced_and_deleted() {
    let mut host = Mock::default();
    let mut libraries = Libraries::new(OPTIONS).unwrap();
    let other = "#!lua name=other\nredis.register_function('f', function() return 'f' end)";
    assert_eq!(libraries.load(COUNTER.as_bytes(), false, &mut host), Ok(b"counter".to_vec()));
    assert_eq!(libraries.load(other.as_bytes(), false, &mut host), Ok(b"other".to_vec()));
    let function = libraries.function(b"next").unwrap();
    assert_eq!(function.description.as_deref(), Some(&b"counts"[..]));
    assert!(function.flags.no_writes);
    assert_eq!(call(&mut libraries, "next").unwrap(), ":1\r\n");
    assert_eq!(call(&mut libraries, "next").unwrap(), ":2\r\n");
    let taken = LibraryError::Taken("counter".to_owned());
    assert_eq!(libraries.load(COUNTER.as_bytes(), false, &mut host), Err(taken));
    assert_eq!(call(&mut libraries, "next").unwrap(), ":3\r\n");
    libraries.load(COUNTER.as_bytes(), true, &mut host).unwrap();
    assert_eq!(call(&mut libraries, "next").unwrap(), ":1\r\n");
    let stealing = other.replace("other", "third");
    let taken = LibraryError::FunctionTaken("f".to_owned());
    assert_eq!(libraries.load(stealing.as_bytes(), false, &mut host), Err(taken));

    assert_eq!(
        libraries.iter().map(|(name, _)| name).collect::<Vec<_>>(),
        [&b"counter"[..], b"other"]
    );
    assert!(libraries.delete(b"counter") && !libraries.delete(b"counter"));
    assert_eq!(call(&mut libraries, "next"), None);
    assert!(call(&mut libraries, "F").is_some());
    libraries.clear();
    assert_eq!(call(&mut libraries, "f"), None);
}

#[test]
fn a_library_that_does_not_end_is_not_loaded() {
    let mut host = Mock { checks_left: Some(1), ..Mock::default() };
    let mut libraries = Libraries::new(OPTIONS).unwrap();
    let endless = "#!lua name=endless\nwhile true do end";
    let failed = LibraryError::Failed("ERR FUNCTION LOAD timeout".to_owned());
    assert_eq!(libraries.load(endless.as_bytes(), false, &mut host), Err(failed));
    libraries.load(COUNTER.as_bytes(), false, &mut Mock::default()).unwrap();
    assert_eq!(call(&mut libraries, "next").unwrap(), ":1\r\n");
}
