//! Tests that the ACL check covers every key that a command looks up.

use crate::harness::Server;
use crate::malformed::{FILLING, KEYS, rows};
use acl::AccessCheck;
use engine::Command;
use engine::args::OwnedRequest;
use engine::context::Outcome;
use engine::keys::lookups;
use keyspace::DbId;
use spec::Flag;
use testnode::{ArgGenerator, Contents};

/// The number of requests per command, and the maximum for a command that has not yet looked up a key.
const REQUESTS: [usize; 2] = [15, 4000];

/// Returns whether the command itself looks up keys. The commands of a script are checked individually.
fn looks_for_keys(command: &Command) -> bool {
    let runs_script = command.spec.flag_set().has(Flag::RunsScript);
    command.spec.keys.iter().any(|keys| !keys.is_no_key()) && !runs_script
}

/// Flushes the server and populates the keys in [`crate::malformed::KEYS`].
fn fill(server: &mut Server) -> Contents {
    server.line("flushall");
    for line in FILLING {
        server.line(line);
    }
    server.contents()
}

/// No command may give a user access to a forbidden key. Every key that a handler looks up must be checked, and every
/// key that it changes must be checked for write access.
#[test]
fn commands_look_up_only_checked_keys() {
    let mut server = Server::new();
    let mut generator = ArgGenerator::new(13, &KEYS);
    let mut before = fill(&mut server);
    for (name, command) in rows().into_iter().filter(|(_, command)| looks_for_keys(command)) {
        // WATCH locks the shards itself, and clients cannot run REGION PATCH.
        let mut has_looked = name == "watch" || name == "region patch";
        for round in 0..REQUESTS[1] {
            if round >= REQUESTS[0] && has_looked {
                break;
            }
            let mut words: Vec<String> = name.split(' ').map(str::to_owned).collect();
            generator.all(command.spec.args, &mut words);
            if name == "bitop" {
                // The generator never produces this keyword.
                words[1] = "AND".to_owned();
            }
            let owned = OwnedRequest::from_arguments(words.iter().map(String::as_bytes));
            let Some(found) = server.node().table().resolve(owned.request()) else { continue };
            let wanted = found.acl_request(owned.request(), server.node(), DbId::ZERO);
            let checked_keys: Vec<(&[u8], acl::Access)> = wanted.keys().collect();
            let bytes: Vec<&[u8]> = words.iter().map(String::as_bytes).collect();
            let mut outcome = Outcome::Done;
            let sought = lookups::during(|| outcome = server.run(&bytes).1);
            has_looked |= !sought.is_empty();
            if !matches!(outcome, Outcome::Done) {
                server = Server::new();
                before = fill(&mut server);
                continue;
            }
            let is_checked = |key: &[u8]| checked_keys.iter().any(|(known, _)| *known == key);
            // SORT with BY or GET needs the right to read every key.
            let reads_any = name.starts_with("sort")
                && words.iter().any(|word| ["by", "get"].contains(&&*word.to_ascii_lowercase()));
            let missed = sought.iter().find(|key| !reads_any && !is_checked(key));
            assert_eq!(missed, None, "{words:?}");
            if found.may_change {
                let after = server.contents();
                // PFCOUNT caches its result, which is not a logical change.
                let is_written = |key: &[u8]| {
                    checked_keys.iter().any(|(known, access)| *known == key && access.writes)
                        || name == "pfcount"
                };
                let differs = |key: &&(u32, Vec<u8>)| before.get(*key) != after.get(*key);
                let changed: Vec<_> = before.keys().chain(after.keys()).filter(differs).collect();
                for (_, key) in &changed {
                    assert!(is_written(key), "{words:?} changes {key:?}");
                }
                if !changed.is_empty() {
                    before = fill(&mut server);
                }
            }
        }
        assert!(has_looked, "{name} never looks for a key");
    }
}
