//! The arguments of a request: borrowed from the read buffer during execution, or owned while queued.

use crate::error::CommandError;
use smallvec::SmallVec;
use spec::{CommandSpec, KeySpec};

/// The arguments of a request, as ranges of `bytes`.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The buffer that the ranges refer to.
    pub bytes: &'a [u8],
    /// Start and end of each argument. The first is the command name.
    pub ranges: &'a [(u32, u32)],
    /// `bytes` starts with these arguments, encoded exactly as [`resp::command_into`] encodes them.
    pub(crate) is_canonical: bool,
}

impl<'a> Request<'a> {
    /// Creates a request from the arguments at `ranges` in `bytes`.
    #[inline]
    pub fn new(bytes: &'a [u8], ranges: &'a [(u32, u32)]) -> Request<'a> {
        Request { bytes, ranges, is_canonical: false }
    }

    /// Returns the received bytes if they are already in the encoding of the replication log.
    #[inline]
    pub(crate) fn canonical(self) -> Option<&'a [u8]> {
        let &(_, end) = self.ranges.last().filter(|_| self.is_canonical)?;
        self.bytes.get(..end as usize + b"\r\n".len())
    }

    /// Returns the number of arguments, including the command name.
    #[inline]
    pub fn len(&self) -> usize {
        self.ranges.len()
    }

    /// Returns whether the request has no arguments.
    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Returns argument `at`, or an empty slice if it does not exist.
    #[inline]
    pub fn argument(&self, at: usize) -> &'a [u8] {
        match self.ranges.get(at) {
            Some(&(start, end)) => self.bytes.get(start as usize..end as usize).unwrap_or_default(),
            None => &[],
        }
    }

    /// Returns the bytes from the first argument to the end of the last. This includes the protocol framing for a
    /// borrowed request, but not for an owned one.
    #[inline]
    pub fn span_bytes(&self) -> usize {
        match (self.ranges.first(), self.ranges.last()) {
            (Some(first), Some(last)) => last.1.saturating_sub(first.0) as usize,
            _ => 0,
        }
    }

    /// Returns the size of the request in RESP encoding.
    #[inline]
    pub(crate) fn encoded_bytes(self) -> u64 {
        let lengths = self.ranges.iter().map(|&(start, end)| end.saturating_sub(start) as usize);
        oplog::encoded_bytes(lengths)
    }

    /// Returns the keys in order, according to `row`. Returns no keys if the arguments do not match `row`.
    pub fn keys(
        self,
        row: &'static CommandSpec,
    ) -> impl Iterator<Item = (&'static KeySpec, &'a [u8])> + use<'a> {
        row.keys.iter().filter(|spec| !spec.is_no_key()).flat_map(move |spec| {
            let found = spec.positions(self.len(), |at| self.argument(at));
            found.into_iter().flatten().map(move |at| (spec, self.argument(at)))
        })
    }

    /// Returns all arguments.
    pub fn arguments(&self) -> SmallVec<[&'a [u8]; 8]> {
        (0..self.len()).map(|at| self.argument(at)).collect()
    }
}

/// A request that owns its arguments, for the `MULTI` queue or the slow log.
#[derive(Clone, Debug, Default)]
pub struct OwnedRequest {
    bytes: Vec<u8>,
    ranges: Vec<(u32, u32)>,
}

impl OwnedRequest {
    /// Copies `request`.
    pub fn copy_of(request: Request<'_>) -> OwnedRequest {
        let words = (0..request.len()).map(|at| request.argument(at));
        let mut owned = OwnedRequest {
            bytes: Vec::with_capacity(words.clone().map(<[u8]>::len).sum()),
            ranges: Vec::with_capacity(request.len()),
        };
        words.for_each(|word| owned.push(word));
        owned
    }

    fn push(&mut self, word: &[u8]) {
        let start = u32::try_from(self.bytes.len()).unwrap_or(u32::MAX);
        self.bytes.extend_from_slice(word);
        self.ranges.push((start, u32::try_from(self.bytes.len()).unwrap_or(u32::MAX)));
    }

    /// Creates a request from the given arguments.
    pub fn from_arguments<'a>(words: impl IntoIterator<Item = &'a [u8]>) -> OwnedRequest {
        let mut owned = OwnedRequest::default();
        words.into_iter().for_each(|word| owned.push(word));
        owned
    }

    /// Borrows the request.
    pub fn request(&self) -> Request<'_> {
        Request::new(&self.bytes, &self.ranges)
    }

    /// Returns the memory usage in bytes, including overhead.
    pub fn len_bytes(&self) -> usize {
        size_of::<OwnedRequest>() + self.bytes.len() + size_of_val(&self.ranges[..])
    }
}

/// A cursor over the arguments after the command name, used by command handlers.
#[derive(Clone, Copy, Debug)]
pub struct Args<'a> {
    request: Request<'a>,
    next: usize,
}

impl<'a> Args<'a> {
    /// Creates a cursor that skips the first `name_words` arguments of `request`.
    #[inline]
    pub fn new(request: Request<'a>, name_words: usize) -> Args<'a> {
        Args { request, next: name_words }
    }

    /// Returns the entire request, including the command name.
    pub fn request(&self) -> Request<'a> {
        self.request
    }

    /// Returns the number of remaining arguments.
    pub fn left(&self) -> usize {
        self.request.len().saturating_sub(self.next)
    }

    /// Consumes the next argument, if any.
    #[inline]
    #[allow(clippy::should_implement_trait, reason = "arguments are taken, not iterated over")]
    pub fn next(&mut self) -> Option<&'a [u8]> {
        (self.next < self.request.len()).then(|| {
            self.next += 1;
            self.request.argument(self.next - 1)
        })
    }

    /// Returns the remaining arguments without consuming them.
    pub fn arguments(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let request = self.request;
        (self.next..request.len()).map(move |at| request.argument(at))
    }

    /// Returns the next argument without consuming it.
    pub fn peek(&self) -> Option<&'a [u8]> {
        (self.next < self.request.len()).then(|| self.request.argument(self.next))
    }

    /// Consumes the next argument if it equals `token`, ignoring case.
    pub fn take_token(&mut self, token: &str) -> bool {
        let found = self.peek().is_some_and(|word| word.eq_ignore_ascii_case(token.as_bytes()));
        self.next += usize::from(found);
        found
    }

    /// Consumes the next argument, which is required.
    ///
    /// # Errors
    /// Returns `Syntax` if it is missing.
    #[inline]
    pub fn bytes(&mut self) -> Result<&'a [u8], CommandError> {
        // `ok_or` would construct and drop an error for every argument.
        let Some(word) = self.next() else { return Err(CommandError::Syntax) };
        Ok(word)
    }

    /// Consumes the next argument as a key.
    ///
    /// # Errors
    /// Returns `Syntax` if it is missing.
    #[inline]
    pub fn key(&mut self) -> Result<&'a [u8], CommandError> {
        self.bytes()
    }

    /// Consumes the next argument as an integer.
    ///
    /// # Errors
    /// Returns `Syntax` if it is missing, and `NotInteger` if it is not an integer.
    pub fn integer(&mut self) -> Result<i64, CommandError> {
        let Some(number) = values::string::parse_i64(self.bytes()?) else {
            return Err(CommandError::NotInteger);
        };
        Ok(number)
    }

    /// Finishes parsing.
    ///
    /// # Errors
    /// Returns `Syntax` if arguments remain.
    pub fn end(&self) -> Result<(), CommandError> {
        if self.left() == 0 { Ok(()) } else { Err(CommandError::Syntax) }
    }
}
