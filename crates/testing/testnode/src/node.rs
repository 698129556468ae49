//! The node, its sessions and its replication log.

use crate::shapes;
use base::{HostPort, Millis, Offset};
use conf::Settings;
use engine::args::OwnedRequest;
use engine::connections::blocking::Waiter;
use engine::connections::client::Origin;
use engine::connections::mailbox::{Answer, Mailbox, Message};
use engine::connections::session::Blocked;
use engine::context::Outcome;
use engine::data::expiry::Expirer;
use engine::data::image;
use engine::extension::Registry;
use engine::keys::{Text, kind_of};
use engine::pipeline::{ApplyResult, Worker, prepare};
use engine::scripts::debug_session::Console;
use engine::telemetry::stats::LoopStats;
use engine::{Command, CommandTable, Extension, Node, NodeConfig, Session};
use keyspace::{Slot, StoredEntry};
use oplog::Reader;
use spec::{Flag, FlagSet};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver};
use values::ValueDigest;

/// The number of bytes of the replication log retained for tests to read.
const LOG_BYTES: u64 = 64 << 20;

/// A node's data: the value and expiry of each key, by database.
pub type Contents = BTreeMap<(u32, Vec<u8>), (Vec<u8>, Option<Millis>)>;

/// A node with one session.
pub struct TestNode {
    node: &'static Arc<Node>,
    built_in: Vec<&'static Command>,
    extensions: Vec<&'static Extension>,
    worker: Worker<'static>,
    log: Reader,
    /// The offset of the first logged command.
    log_start: Offset,
    /// Signaled when a message arrives in the event loop's mailbox.
    woken: Receiver<()>,
    /// Received messages other than the replies to commands that ran on another thread.
    pub mail: Vec<Message>,
    /// The connection on which `run` executes commands.
    pub session: Session,
}

impl TestNode {
    /// Creates an empty primary with the `built_in` commands and with `extensions`.
    pub fn new(built_in: &[&'static Command], extensions: &[&'static Extension]) -> TestNode {
        let registry = Registry::new(extensions.to_vec().leak());
        let settings = Arc::new(Settings::with_extensions(registry.settings()));
        // The expected logs assume the Redis defaults.
        for setting in [
            &settings.lazyfree_lazy_expire,
            &settings.lazyfree_lazy_server_del,
            &settings.lazyfree_lazy_user_del,
            &settings.lazyfree_lazy_user_flush,
        ] {
            setting.set(false);
        }
        // FLUSHALL would write a file into the directory of the tests.
        settings.save.set(Arc::default());
        let commands: Vec<_> = built_in.iter().copied().chain(registry.commands()).collect();
        let config = NodeConfig { settings, modules: registry.modules(), ..NodeConfig::default() };
        let node = Node::with_config(CommandTable::new(&commands, &[]), config);
        let node: &'static Arc<Node> = Box::leak(Box::new(Arc::new(node)));
        let (wake, woken) = mpsc::channel();
        let wake = move || wake.send(()).unwrap_or_default();
        node.set_mailboxes(vec![Arc::new(Mailbox::new(Box::new(wake)))]);
        let worker = Worker::new(node).expect("the only worker");
        node.role().log().retain(LOG_BYTES);
        let log_start = node.role().log().end();
        let log = node.role().log().reader(log_start).expect("the end of the log");
        let built_in = built_in.to_vec();
        let extensions = extensions.to_vec();
        let mail = Vec::new();
        let session = TestNode::session_of(node);
        TestNode { node, built_in, extensions, worker, log, log_start, woken, mail, session }
    }

    /// Creates an empty primary with the same commands and extensions, and default settings.
    pub fn another(&self) -> TestNode {
        TestNode::new(&self.built_in, &self.extensions)
    }

    /// Retries the blocked command of `waiting`, as its event loop does when the retry is due.
    pub fn serve_again(&mut self, waiting: &Arc<Waiter>) {
        self.worker.serve_again(waiting);
    }

    /// Runs active expiry over all shards, as an event loop does periodically.
    pub fn expire(&mut self) {
        let mut expirer = Expirer::new(0, 1);
        loop {
            self.worker.enter();
            let continues = expirer.step(&mut self.worker);
            self.worker.leave();
            if !continues {
                break;
            }
        }
    }

    fn session_of(node: &Node) -> Session {
        Session::new(node.connections().connect(Origin::default()))
    }

    /// Returns the node.
    pub fn node(&self) -> &'static Arc<Node> {
        self.node
    }

    /// Returns the thread's statistics.
    pub fn stats(&self) -> &LoopStats {
        self.worker.stats()
    }

    /// Opens another connection to the same node.
    pub fn other_session(&self) -> Session {
        TestNode::session_of(self.node)
    }

    /// Deletes the keys of slots, as a node does after losing them.
    pub fn drop_slots(&mut self, slots: &[Slot]) -> usize {
        self.worker.drop_slots(slots.iter().copied())
    }

    /// Makes the node a replica.
    pub fn follow(&self, host: &str, port: u16) {
        let exclusive = self.node.data().keyspace().global_lock.exclusive();
        self.node
            .change_role(&exclusive, Some(HostPort::new(host, port)), engine::role::Actor::Startup)
            .expect("a legal change");
    }

    /// Creates a session for the link to the node's primary.
    pub fn session_of_primary(&self) -> Session {
        let origin = Origin { primary: true, ..Origin::default() };
        Session::new(self.node.connections().clients().add(origin))
    }

    /// Applies a line of the primary's stream.
    #[track_caller]
    pub fn apply(&mut self, link: &mut Session, line: &str) {
        let words = resp::inline::split(line.as_bytes()).expect("a well-quoted line");
        self.apply_stream(link, &[words]);
    }

    /// Applies requests from the replication stream. Every transaction must be complete.
    #[track_caller]
    pub fn apply_stream(&mut self, link: &mut Session, stream: &[Vec<Vec<u8>>]) {
        let mut raw = Vec::new();
        for words in stream {
            let owned = OwnedRequest::from_arguments(words.iter().map(Vec::as_slice));
            resp::command_into(&mut raw, words);
            self.worker.enter();
            let applied = self.worker.apply(link, owned.request(), &raw, &|| true);
            self.worker.leave();
            match applied {
                ApplyResult::Done => raw.clear(),
                ApplyResult::Queued => {}
                ApplyResult::Overtaken | ApplyResult::Failed(_) => panic!("{applied:?}: {words:?}"),
            }
        }
        assert!(raw.is_empty(), "an incomplete transaction");
    }

    /// Runs a request and checks that the reply has a shape that the command's row declares.
    #[track_caller]
    pub fn run(&mut self, words: &[&[u8]]) -> (Vec<u8>, Outcome) {
        let (mut out, mut outcome) = self.begin(words);
        let owned = OwnedRequest::from_arguments(words.iter().copied());
        let command = self.node.table().resolve(owned.request());
        let uses_script_thread =
            |flags: &FlagSet| flags.has(Flag::RunsScript) || flags.has(Flag::RunsQueued);
        if matches!(outcome, Outcome::Blocked)
            && command.is_some_and(|one| uses_script_thread(&one.flags))
        {
            (out, outcome) = self.end();
        }
        if let (Some(command), Outcome::Done) = (command, &outcome) {
            shapes::check(command, self.session.protocol, &out);
        }
        (out, outcome)
    }

    /// Waits for the session's command to finish on another thread.
    pub fn end(&mut self) -> (Vec<u8>, Outcome) {
        let Some(Blocked::Keys(own)) = self.session.blocked.clone() else {
            panic!("no command is running on the script thread");
        };
        loop {
            let mut result = None;
            for message in self.node.connections().loops().mailboxes()[0].take() {
                match message {
                    Message::Answer(waiting, Answer::Ran(session, outcome, reply), _)
                        if Arc::ptr_eq(&waiting, &own) =>
                    {
                        self.session = *session;
                        result = Some((reply, outcome));
                    }
                    other => self.mail.push(other),
                }
            }
            if let Some(answer) = result {
                return answer;
            }
            self.woken.recv().expect("the node is still alive");
        }
    }

    /// Debugs the script for which the session was detached from its event loop, on copies or on the real keys, with
    /// the client at `console`.
    pub fn debug_script(&mut self, console: Box<dyn Console>) {
        let is_synchronous =
            self.session.debug.as_ref().is_some_and(|follow| follow.is_synchronous);
        if is_synchronous {
            return self.worker.debug_script(&mut self.session, console, None);
        }
        let own = self.node.for_copies();
        let mut worker = Worker::new(&own).expect("the only worker");
        worker.debug_script(&mut self.session, console, Some(Arc::clone(self.node)));
    }

    /// Like [`TestNode::run`], but does not wait for a command that runs on another thread.
    #[track_caller]
    pub fn begin(&mut self, words: &[&[u8]]) -> (Vec<u8>, Outcome) {
        let owned = OwnedRequest::from_arguments(words.iter().copied());
        let request = owned.request();
        let prepared = prepare(self.node.table(), request);
        let mut out = Vec::new();
        self.worker.enter();
        let outcome = self.worker.execute(&mut self.session, &prepared, request, &mut out);
        self.worker.leave();
        (out, outcome)
    }

    /// Runs a line (inline syntax, so arguments may be quoted) and returns the reply as text.
    #[track_caller]
    pub fn line(&mut self, line: &str) -> String {
        let words = resp::inline::split(line.as_bytes()).expect("a well-quoted line");
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        String::from_utf8_lossy(&self.run(&words).0).into_owned()
    }

    /// Runs a line and compares the reply bytes.
    #[track_caller]
    pub fn check(&mut self, line: &str, expected: &str) {
        assert_eq!(self.line(line), expected, "{line}");
    }

    /// Returns every stored key, expired or not, by database, with its string (or the digest of another type) and its
    /// expiry.
    pub fn contents(&self) -> Contents {
        let mut held = BTreeMap::new();
        self.node.data().keyspace().each_shard(|_, shard| {
            for (id, db) in shard.all_dbs() {
                for entry in db.iter().filter_map(StoredEntry::resident) {
                    let digest = || {
                        let begun = ValueDigest::new(kind_of(entry));
                        image::digest(begun, entry, self.node.data_types())
                            .finish(false)
                            .as_bytes()
                            .to_vec()
                    };
                    let value = Text::of(entry).map_or_else(|_| digest(), |text| text.to_vec());
                    held.insert((id.number(), entry.key().to_vec()), (value, entry.expire_at()));
                }
            }
        });
        held
    }

    /// Returns the commands logged since the last call.
    pub fn logged_args(&mut self) -> Vec<Vec<Vec<u8>>> {
        read_commands(&mut self.log)
    }

    /// Returns the commands logged since the node was created.
    pub(crate) fn complete_log(&self) -> Vec<Vec<Vec<u8>>> {
        read_commands(&mut self.node.role().log().reader(self.log_start).expect("a retained log"))
    }

    /// Returns the commands logged since the last call, with their arguments joined by spaces.
    pub fn logged(&mut self) -> Vec<String> {
        let joined = |words: Vec<Vec<u8>>| String::from_utf8_lossy(&words.join(&b' ')).into_owned();
        self.logged_args().into_iter().map(joined).collect()
    }

    /// Runs a line and compares the commands that it logged, ignoring a leading SELECT 0.
    #[track_caller]
    pub fn check_log(&mut self, line: &str, expected: &[&str]) {
        self.logged();
        self.line(line);
        let logged = self.logged();
        let from = usize::from(logged.first().is_some_and(|first| first == "SELECT 0"));
        assert_eq!(logged[from..], *expected, "{line}");
    }
}

/// Reads `log` to its end.
fn read_commands(log: &mut Reader) -> Vec<Vec<Vec<u8>>> {
    let mut bytes = Vec::new();
    while log.read(usize::MAX, &mut bytes).expect("a retained log") > 0 {}
    let mut rest = &bytes[..];
    let mut commands = Vec::new();
    while let Some((command, len)) = resp::value::decode(rest).expect("requests") {
        let words = command.as_array().expect("a request").iter();
        commands.push(words.map(|word| word.as_bytes().expect("a word").to_vec()).collect());
        rest = &rest[len..];
    }
    commands
}
