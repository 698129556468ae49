//! Whether the gate asks about every key that a command comes to look for.

use crate::harness::{Contents, Server};
use crate::malformed::{Draw, FILLING, rows};
use acl::Demand;
use base::random::Random;
use engine::Command;
use engine::args::OwnedRequest;
use engine::context::Outcome;
use engine::keys::sought;
use spec::Flag;

/// Requests of each command, and of one that has not come to look for a key by then.
const REQUESTS: [usize; 2] = [15, 4000];

/// Whether the command itself does: those of a script are asked about one by one.
fn looks_for_keys(command: &Command) -> bool {
    let runs_script = command.spec.flag_set().has(Flag::RunsScript);
    command.spec.keys.iter().any(|keys| !keys.is_no_key()) && !runs_script
}

/// Empties the server and gives each key of [`crate::malformed::KEYS`] something to hold.
fn fill(server: &mut Server) -> Contents {
    server.line("flushall");
    for line in FILLING {
        server.line(line);
    }
    server.contents()
}

/// Whoever may not use a key must not reach it through any command: what a handler looks for is among what the
/// gate asks about, and what it changes is asked about as written.
#[test]
fn commands_look_for_no_key_that_nobody_was_asked_about() {
    let (mut server, mut draw) = (Server::new(), Draw(Random::from_seed(13)));
    let mut before = fill(&mut server);
    for (name, command) in rows().into_iter().filter(|(_, command)| looks_for_keys(command)) {
        // WATCH takes the shards itself.
        let mut has_looked = name == "watch";
        for round in 0..REQUESTS[1] {
            if round >= REQUESTS[0] && has_looked {
                break;
            }
            let mut words: Vec<String> = name.split(' ').map(str::to_owned).collect();
            draw.all(command.spec.args, &mut words);
            if name == "bitop" {
                // No such word is ever drawn.
                words[1] = "AND".to_owned();
            }
            let owned = OwnedRequest::from_words(words.iter().map(String::as_bytes));
            let Some(found) = server.node().table.resolve(owned.request()) else { continue };
            let wanted = found.wanted(owned.request(), server.node(), 0);
            let asked: Vec<(&[u8], acl::Access)> = wanted.keys().collect();
            let bytes: Vec<&[u8]> = words.iter().map(String::as_bytes).collect();
            let mut outcome = Outcome::Done;
            let sought = sought::during(|| outcome = server.run(&bytes).1);
            has_looked |= !sought.is_empty();
            if !matches!(outcome, Outcome::Done) {
                server = Server::new();
                before = fill(&mut server);
                continue;
            }
            let is_asked = |key: &[u8]| asked.iter().any(|(known, _)| *known == key);
            // SORT with BY or GET needs the right to read every key.
            let reads_any = name.starts_with("sort")
                && words.iter().any(|word| ["by", "get"].contains(&&*word.to_ascii_lowercase()));
            let missed = sought.iter().find(|key| !reads_any && !is_asked(key));
            assert_eq!(missed, None, "{words:?}");
            if found.may_change {
                let after = server.contents();
                // PFCOUNT keeps what it has worked out, which is no change for anybody.
                let is_written = |key: &[u8]| {
                    asked.iter().any(|(known, access)| *known == key && access.writes)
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
