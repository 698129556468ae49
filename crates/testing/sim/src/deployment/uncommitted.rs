//! A round in which a lossless primary cannot commit. Nothing outside its group may observe its writes meanwhile.

use super::connection::Connection;
use super::faults::Fault;
use super::setup::PORT;
use super::world::{Checked, Violation, World};
use crate::kernel::HostId;
use futures_util::future::try_join_all;
use std::time::Duration;

/// How long the observers receive data. The primary steps down within that time.
const WATCH: Duration = Duration::from_secs(4);

impl World<'_> {
    pub(super) async fn write_uncommitted(&self, contact: HostId) -> Checked {
        let (tag, primary) = self.draw_tag(contact).await;
        self.round.borrow_mut().push(format!("{:?} on {primary}", Fault::UncommittedWrite));
        let members = &self.setup.shard_of(primary).members;
        // Of 5 voters, a second one receives the writes, and is observed instead in half of the rounds.
        let mut minority = vec![primary];
        minority.extend(members.iter().find(|&&node| node != primary && members.len() > 3));
        let majority = || members.iter().copied().filter(|node| !minority.contains(node));
        let source = self.pick(&minority);
        // A snapshot does not compress a key that is this short.
        let name = format!("undone{}", self.now().as_secs());
        let stream = self.send(source, &["SYNC"]).await;
        let cache = self
            .send(source, &["HELLO 3", &format!("CLIENT TRACKING ON BCAST PREFIX {tag}undone")])
            .await;
        self.sleep(1_000).await;
        let mut result = Ok(());
        let observation = async {
            let _writer = self.send(primary, &[&format!("SET {tag}{name} 1")]).await;
            self.sleep(100).await;
            let snapshot = self.send(source, &["SYNC"]).await;
            let mut observers = vec![
                ("the replication stream", stream),
                ("an invalidation", cache),
                ("a snapshot", snapshot),
            ];
            if self.setup.has("acl-replication yes") {
                let change = format!("ACL SETUSER {name} on >password +@all");
                observers.push(("a reply", self.send(primary, &[&change, "ACL USERS"]).await));
                self.sleep(200).await;
                for node in self.setup.nodes() {
                    let login =
                        self.send(node, &[&format!("AUTH {name} password"), "ACL WHOAMI"]).await;
                    observers.push(("a login", login));
                }
            }
            let watches = observers.into_iter().map(|(what, one)| self.watch(one, what, &name));
            result = try_join_all(watches).await.map(drop);
        };
        self.block(minority.iter().flat_map(|&node| Self::paths(node, majority())), observation)
            .await;
        result
    }

    /// Sends commands on a new connection, and leaves their replies unread.
    async fn send(&self, node: HostId, commands: &[&str]) -> Connection<'_> {
        let mut connection = self.connect(self.setup.admin(), node, PORT);
        connection.text("PING").await;
        connection.timeout = Duration::ZERO;
        connection.call(commands).await;
        connection
    }

    /// Fails if `name` arrives on a connection, which carries `what`.
    async fn watch(&self, mut connection: Connection<'_>, what: &str, name: &str) -> Checked {
        let deadline = self.now() + WATCH;
        let mut input = Vec::new();
        connection.timeout = WATCH / 8;
        while self.now() < deadline
            && let Some(bytes) = connection.receive().await
        {
            input.extend(bytes);
        }
        if String::from_utf8_lossy(&input).contains(name) {
            return Err(Violation::Safety(format!(
                "node {} reveals an uncommitted write in {what}",
                connection.node
            )));
        }
        Ok(())
    }
}
