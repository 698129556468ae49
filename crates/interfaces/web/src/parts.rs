//! A response body that is produced part by part, as the client reads it.
//!
//! A part is produced on the thread pool of the handlers, and only when the previous one has been sent, so a slow client
//! holds one part and no thread. A failed part closes the connection before the end of the body, which the client detects
//! from `Content-Length` or from the missing last chunk.

use crate::connections::Activity;
use hyper::body::{Body, Bytes, Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::{fmt, io};
use tokio::task::{self, JoinHandle};

type Source = Box<dyn Iterator<Item = io::Result<Vec<u8>>> + Send>;

/// The parts of a body.
pub struct Parts {
    source: Source,
    len: Option<u64>,
}

/// [`Parts`] in the form that `hyper` sends.
pub(crate) struct PartsBody {
    /// The source, unless it is producing a part or has been exhausted.
    source: Option<Source>,
    production: Option<JoinHandle<Production>>,
    len: Option<u64>,
    activity: Arc<Activity>,
}

/// The result of one call of a source, which returns the source to its body.
struct Production {
    source: Source,
    part: Option<io::Result<Vec<u8>>>,
}

impl Parts {
    /// Wraps `source`, which may block. `len` is the length of the body in bytes, if it is known.
    pub fn new(
        source: impl Iterator<Item = io::Result<Vec<u8>>> + Send + 'static,
        len: Option<u64>,
    ) -> Parts {
        Parts { source: Box::new(source), len }
    }

    pub(crate) fn into_body(self, activity: Arc<Activity>) -> PartsBody {
        PartsBody { source: Some(self.source), production: None, len: self.len, activity }
    }
}

impl fmt::Debug for Parts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Parts").field("len", &self.len).finish_non_exhaustive()
    }
}

impl Body for PartsBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let body = self.get_mut();
        if let Some(mut source) = body.source.take() {
            let activity = Arc::clone(&body.activity);
            activity.start_handling();
            body.production = Some(task::spawn_blocking(move || {
                let part = source.next();
                // `hyper` does not poll the body again while the client does not read.
                activity.start_waiting();
                Production { source, part }
            }));
        }
        let Some(production) = &mut body.production else { return Poll::Ready(None) };
        let production = ready!(Pin::new(production).poll(cx));
        body.production = None;
        let Production { source, part } = production.map_err(io::Error::other)?;
        body.source = matches!(part, Some(Ok(_))).then_some(source);
        Poll::Ready(part.map(|part| part.map(|bytes| Frame::data(bytes.into()))))
    }

    fn size_hint(&self) -> SizeHint {
        self.len.map(SizeHint::with_exact).unwrap_or_default()
    }
}
