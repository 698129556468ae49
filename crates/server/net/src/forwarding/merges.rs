//! The thread that combines large replies, so that they do not delay the other clients of an event loop.

use base::thread::{self, OnPanic};
use engine::Node;
use engine::connections::mailbox::Message;
use engine::forwarding::{Forward, Reply, StagingNode, Step};
use std::cell::OnceCell;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Weak};

struct Task {
    forward: Box<Forward>,
    replies: Vec<Reply>,
    result: Sender<(Box<Forward>, Step)>,
}

/// The handle of the thread, which is started on first use.
pub(super) struct Merges {
    node: Weak<Node>,
    tasks: Option<Sender<Task>>,
}

impl Merges {
    pub(super) fn new(node: &Arc<Node>) -> Merges {
        Merges { node: Arc::downgrade(node), tasks: None }
    }

    /// Ends a round of `forward`. The client's event loop gets a message when the result has been sent.
    pub(super) fn combine(
        &mut self,
        node: &Node,
        forward: Box<Forward>,
        replies: Vec<Reply>,
    ) -> Receiver<(Box<Forward>, Step)> {
        let (result, receiver) = channel();
        let task = Task { forward, replies, result };
        let weak = self.node.clone();
        let tasks = self.tasks.get_or_insert_with(|| {
            let (sender, tasks) = channel::<Task>();
            let body = move || {
                let staging = OnceCell::new();
                while let (Ok(task), Some(node)) = (tasks.recv(), weak.upgrade()) {
                    task.run(&node, &staging);
                }
            };
            if let Err(error) = thread::spawn("merge", OnPanic::ExitProcess, body) {
                tracing::error!("Cannot start the thread that merges replies: {error}. Other clients will be delayed");
            }
            sender
        });
        if let Err(unsent) = tasks.send(task) {
            // The next task tries to start the thread again.
            self.tasks = None;
            unsent.0.run(node, &OnceCell::new());
        }
        receiver
    }
}

impl Task {
    fn run(mut self, node: &Node, staging: &OnceCell<StagingNode>) {
        let step = self.forward.combine(node, staging, self.replies);
        let client = Arc::clone(&self.forward.waiting.client);
        // The result is sent before the message, or the event loop could check too early and never be woken again.
        // Sending fails only if the job has been dropped.
        if self.result.send((self.forward, step)).is_ok() {
            node.connections().loops().send(&client, Message::Merged(client.id));
        }
    }
}
