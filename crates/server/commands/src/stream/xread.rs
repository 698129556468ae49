//! XREAD [COUNT count] [BLOCK ms] STREAMS key [key ...] id [id ...]: returns the entries after the given IDs.
//!
//! `$` means the last ID that the stream generated, and `+` the ID just before its last entry. A client that blocks
//! waits with the IDs that these resolved to.

use super::budget::Budget;
use super::ids;
use super::reply::write_entries;
use crate::numkeys::positive;
use base::Millis;
use engine::args::OwnedRequest;
use engine::connections::blocking::{TimeoutReply, Wait};
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{
    Arg, BeginSearch, CommandSpec, FindKeys, Flag, Forwarding, Group, KeyFlag, KeySpec, ReplyShape,
};
use values::Kind;
use values::stream::{Stream, StreamId};

/// XREAD.
pub const XREAD: Command = Command {
    spec: CommandSpec {
        name: "xread",
        since: "5.0.0",
        group: Group::Stream,
        summary: "Returns the stream entries after the given IDs, optionally blocking until there are any.",
        complexity: "O(N) in the entries returned.",
        flags: &[Flag::Blocking, Flag::ReadOnly, Flag::MovableKeys, Flag::BlocksWithOption],
        keys: &[streams(1)],
        args: &[
            Arg::integer("count").token("COUNT").optional(),
            Arg::integer("maxcount").token("MAXCOUNT").optional(),
            Arg::integer("maxsize").token("MAXSIZE").optional(),
            Arg::integer("milliseconds").token("BLOCK").optional(),
            STREAMS,
        ],
        reply: &[
            ReplyShape::Map("The key and the entries of each stream that has any."),
            ReplyShape::Array(
                "In RESP2: an array of the key and the entries for each such stream.",
            ),
            ReplyShape::Null("There are no entries to read, or the timeout expired."),
        ],
        history: &[("8.10.0", "Accepts `MAXCOUNT` and `MAXSIZE`.")],
        forwarding: Forwarding::PerStream,
        ..CommandSpec::EMPTY
    },
    run: xread,
    subcommands: &[],
};

/// Specifies the keys after STREAMS, which is searched for starting at argument `from`.
pub(super) const fn streams(from: i64) -> KeySpec {
    KeySpec::new(
        BeginSearch::Keyword("STREAMS", from),
        FindKeys::Range { last: -1, step: 1, limit: 2 },
        &[KeyFlag::ReadOnly, KeyFlag::Access],
    )
}

/// The specification of the arguments after STREAMS.
pub(super) const STREAMS: Arg =
    Arg::block("streams", &[Arg::key("key").multiple(), Arg::bytes("id").multiple()])
        .token("STREAMS");

/// The default number of entries returned to a client that has blocked.
const COUNT_AFTER_WAIT: usize = 1000;

/// Whether and how long to block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Block {
    No,
    For(Millis),
    Forever,
}

/// The parsed arguments of XREAD and XREADGROUP.
#[derive(Debug)]
pub(super) struct ReadRequest<'a> {
    /// The maximum number of entries per stream; 0 means unlimited.
    pub count: usize,
    /// The limits for all streams together.
    pub budget: Budget,
    pub block: Block,
    pub keys: Vec<&'a [u8]>,
    /// The unparsed ID for each key.
    pub ids: Vec<&'a [u8]>,
    /// Group and consumer.
    pub group: Option<(&'a [u8], &'a [u8])>,
    pub no_ack: bool,
    /// The minimum idle time of pending entries that are claimed before new ones are read.
    pub claim_ms: Option<u64>,
}

fn block(args: &mut Args<'_>, now: Millis) -> Result<Block, CommandError> {
    let timeout = ids::number(args, "ERR timeout is not an integer or out of range")?;
    let negative = || CommandError::text("ERR timeout is negative");
    let timeout = u64::try_from(timeout).map_err(|_| negative())?;
    if timeout.checked_add(now.0).is_none_or(|end| i64::try_from(end).is_err()) {
        return Err(CommandError::text("ERR timeout is out of range"));
    }
    Ok(if timeout == 0 { Block::Forever } else { Block::For(Millis(timeout)) })
}

fn only_of_group(option: &str) -> CommandError {
    CommandError::Text(format!(
        "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
    ))
}

impl<'a> ReadRequest<'a> {
    pub(super) fn parse(
        args: &mut Args<'a>,
        cx: &Context<'_>,
        of_group: bool,
    ) -> Result<ReadRequest<'a>, CommandError> {
        let keys = Vec::new();
        let ids = Vec::new();
        let group = None;
        let no_ack = false;
        let claim_ms = None;
        let block_for = Block::No;
        let mut read_request = ReadRequest {
            count: 0,
            budget: Budget::default(),
            block: block_for,
            keys,
            ids,
            group,
            no_ack,
            claim_ms,
        };
        while args.left() > 0 {
            let more = args.left() >= 2;
            if more && args.take_token("BLOCK") {
                read_request.block = block(args, cx.now)?;
            } else if more && args.take_token("COUNT") {
                read_request.count = ids::count(args)?;
            } else if more && args.take_token("MAXCOUNT") {
                read_request.budget.entries =
                    Some(positive(args, "ERR MAXCOUNT must be a positive integer")?);
            } else if more && args.take_token("MAXSIZE") {
                read_request.budget.bytes =
                    Some(positive(args, "ERR MAXSIZE must be a positive integer")?);
            } else if more && args.take_token("STREAMS") {
                read_request.streams(args, of_group)?;
            } else if args.left() >= 3 && args.take_token("GROUP") {
                if !of_group {
                    return Err(only_of_group("GROUP"));
                }
                read_request.group = Some((args.bytes()?, args.bytes()?));
            } else if args.take_token("NOACK") {
                if !of_group {
                    return Err(only_of_group("NOACK"));
                }
                read_request.no_ack = true;
            } else if more && args.take_token("CLAIM") {
                if !of_group {
                    return Err(only_of_group("CLAIM"));
                }
                let text = "ERR min-idle-time is not an integer or out of range";
                let idle = ids::number(args, text)?;
                let negative =
                    || CommandError::text("ERR min-idle-time must be a positive integer");
                read_request.claim_ms = Some(u64::try_from(idle).map_err(|_| negative())?);
            } else {
                return Err(CommandError::Syntax);
            }
        }
        if read_request.keys.is_empty() {
            return Err(CommandError::Syntax);
        }
        if read_request.budget.entries.is_some_and(|entries| entries < read_request.count) {
            return Err(CommandError::text("ERR MAXCOUNT must be greater than or equal to COUNT"));
        }
        Ok(read_request)
    }

    fn streams(&mut self, args: &mut Args<'a>, of_group: bool) -> CommandResult {
        if args.left() % 2 == 1 {
            let (name, marks) =
                if of_group { ("xreadgroup", " or '>'") } else { ("xread", ", '+', or '$'") };
            return Err(CommandError::Text(format!(
                "ERR Unbalanced '{name}' list of streams: for each stream key an ID{marks} \
                 must be specified."
            )));
        }
        let count = args.left() / 2;
        while let Some(word) = args.next() {
            let words = if self.keys.len() < count { &mut self.keys } else { &mut self.ids };
            words.push(word);
        }
        Ok(())
    }

    /// Returns the maximum number of entries per stream.
    pub(super) fn limit(&self) -> usize {
        if self.count == 0 { usize::MAX } else { self.count }
    }

    /// Blocks the connection until there are entries after `ids` or `again_in` has elapsed. Replies with null if the
    /// command may not block.
    pub(super) fn wait(
        &self,
        cx: &mut Context<'_>,
        args: &Args<'_>,
        ids: &[Vec<u8>],
        again_in: Option<Millis>,
    ) {
        if self.block == Block::No || !cx.may_block() {
            cx.reply.null_array();
            return;
        }
        let count = if self.count == 0 {
            self.budget.entries.unwrap_or(COUNT_AFTER_WAIT)
        } else {
            self.count
        };
        let count = count.to_string();
        let limits = [("MAXCOUNT", self.budget.entries), ("MAXSIZE", self.budget.bytes)]
            .map(|(name, limit)| limit.map(|limit| (name, limit.to_string())));
        let idle = self.claim_ms.map(|idle| idle.to_string());
        let mut words = vec![args.request().argument(0)];
        if let Some((group, consumer)) = self.group {
            words.extend([&b"GROUP"[..], group, consumer]);
        }
        words.extend([&b"COUNT"[..], count.as_bytes(), b"BLOCK", b"0"]);
        words.extend(
            limits.iter().flatten().flat_map(|(name, limit)| [name.as_bytes(), limit.as_bytes()]),
        );
        if self.no_ack {
            words.push(b"NOACK");
        }
        if let Some(idle) = &idle {
            words.extend([&b"CLAIM"[..], idle.as_bytes()]);
        }
        words.push(b"STREAMS");
        words.extend(&self.keys);
        words.extend(ids.iter().map(Vec::as_slice));
        let timeout = match self.block {
            Block::For(timeout) => Some(timeout),
            Block::No | Block::Forever => None,
        };
        let wait = Wait {
            keys: &self.keys,
            kind: Some(Kind::Stream),
            timeout,
            on_timeout: TimeoutReply::NullArray,
            request: Some(OwnedRequest::from_arguments(words)),
            wakes_on_delete: self.group.is_some(),
            again_in,
        };
        cx.block(args.request(), wait);
    }
}

/// Writes the header of one stream's part of the reply.
pub(super) fn begin(cx: &mut Context<'_>, key: &[u8]) {
    if !cx.reply.is_resp3() {
        cx.reply.array(2);
    }
    cx.reply.bulk(key);
}

/// Resolves an ID argument, including `$` and `+`.
fn after(stream: Option<&Stream>, word: &[u8]) -> Result<StreamId, CommandError> {
    match (word, stream) {
        (b"$", stream) => Ok(stream.map_or(StreamId::MIN, |stream| stream.last_id)),
        (b"+", None) => Ok(StreamId::MIN),
        (b"+", Some(stream)) => {
            let before = stream.last().and_then(|last| last.id.previous());
            Ok(before.unwrap_or(stream.last_id))
        }
        (b">", _) => Err(CommandError::text(
            "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> \
             <consumer> option.",
        )),
        (word, _) => ids::strict(word, 0),
    }
}

fn xread(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let read_request = ReadRequest::parse(args, cx, false)?;
    let mut after_ids = Vec::with_capacity(read_request.keys.len());
    let mut ready = Vec::new();
    for (&key, word) in read_request.keys.iter().zip(&read_request.ids) {
        let stream = cx.keys.read::<Stream>(key)?;
        let id = after(stream, word)?;
        if stream.and_then(Stream::last).is_some_and(|last| last.id > id) {
            ready.push((key, id));
        }
        after_ids.push(id);
    }
    if ready.is_empty() {
        let ids: Vec<Vec<u8>> = after_ids.into_iter().map(StreamId::to_bytes).collect();
        read_request.wait(cx, args, &ids, None);
        return Ok(());
    }
    let header = cx.reply.deferred();
    let mut written = 0;
    let mut budget = read_request.budget;
    for (key, id) in ready {
        if budget.is_exhausted() {
            break;
        }
        written += 1;
        cx.budget.status()?;
        begin(cx, key);
        let from = id.next().unwrap_or(StreamId::MAX);
        let stream = cx.keys.peek_at::<Stream>(key)?;
        let entries = stream.into_iter().flat_map(|stream| stream.range(from, StreamId::MAX));
        let entries = entries.take(read_request.limit());
        write_entries(&mut cx.reply, entries.take_while(|entry| budget.admit(Some(entry))));
    }
    if cx.reply.is_resp3() {
        cx.reply.finish_map(header, written);
    } else {
        cx.reply.finish_array(header, written);
    }
    Ok(())
}
