//! Up to when everything is kept.
//!
//! The stream does not tell: what arrives now may be old, after a lost connection, a sleep of this process, or because more
//! is written than it can read. So the server is asked how far it has come, on a connection of its own. Once the log is kept
//! up to there, so is everything that had happened when the question was put.

use base::{HostPort, Millis, Offset, clock};
use std::time::Duration;
use wireclient::{Client, Way, info};

/// How long the server may take to answer; the stream is not read meanwhile.
const PATIENCE: Duration = Duration::from_secs(1);

/// The questions to the server whose stream is read.
pub(crate) struct Watermark {
    server: HostPort,
    client: Option<Client>,
    /// A Unix time, and an offset beyond which the server was not then.
    mark: Option<(Millis, Offset)>,
}

impl Watermark {
    pub(crate) fn new(server: HostPort) -> Watermark {
        Watermark { server, client: None, mark: None }
    }

    /// Asks the server, unless the last answer is still to be reached.
    pub(crate) fn ask(&mut self, way: &Way) {
        if self.mark.is_none() {
            let time = clock::unix();
            self.mark = self.offset(way).map(|offset| (time, offset));
        }
    }

    /// The log is kept up to `reach`. Gives the time of the question, if that is as far as the answer.
    pub(crate) fn pass(&mut self, reach: Offset) -> Option<Millis> {
        self.mark.take_if(|(_, offset)| *offset <= reach).map(|(time, _)| time)
    }

    fn offset(&mut self, way: &Way) -> Option<Offset> {
        let mut client = self.client.take().or_else(|| way.connect(&self.server, PATIENCE).ok())?;
        let told = client.call(&["INFO", "replication"]).ok()?;
        self.client = Some(client);
        // Where INFO is forbidden or renamed, what has arrived has to pass for all.
        let is_forbidden =
            |text: &str| text.starts_with("NOPERM") || text.starts_with("ERR unknown");
        if told.as_error().is_some_and(|text| is_forbidden(&text)) {
            return Some(Offset(0));
        }
        info::field(&told.as_text()?, "master_repl_offset")?.parse().ok().map(Offset)
    }
}
