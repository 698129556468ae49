//! The options of XADD and XTRIM: trimming and the ID of a new entry.

use super::idempotence::Sender;
use super::ids;
use engine::changes::Change;
use engine::{Args, CommandError, Context};
use smallvec::SmallVec;
use spec::Arg;
use std::borrow::Cow;
use values::stream::{Stream, StreamId, Trim, TrimTo};

/// The cap on the default number of entries that one approximate trim removes.
const LIMIT_MAX: u64 = 1_000_000;
/// The default limit of an approximate trim if blocks have no entry limit.
const LIMIT_WITHOUT_NODES: u64 = 10_000;

/// The specification of the trim arguments.
pub(super) const TRIM: &[Arg] = &[
    Arg::one_of("strategy", &[Arg::word("maxlen", "MAXLEN"), Arg::word("minid", "MINID")]),
    Arg::one_of("operator", &[Arg::word("equal", "="), Arg::word("approximately", "~")]).optional(),
    Arg::bytes("threshold"),
    Arg::integer("count").token("LIMIT").optional(),
];

/// The policy for consumer group references to deleted entries (Redis 8.2).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Condition {
    /// References remain, so consumers can have pending entries that no longer exist.
    #[default]
    KeepReferences,
    /// References are deleted with the entries.
    DeleteReferences,
    /// Only entries that every group has read and acknowledged are deleted.
    Acknowledged,
}

/// The specification of the condition argument.
pub(super) const CONDITION: Arg = Arg::one_of(
    "condition",
    &[Arg::word("keepref", "KEEPREF"), Arg::word("delref", "DELREF"), Arg::word("acked", "ACKED")],
)
.optional();

impl Condition {
    /// Consumes the next argument if it is a condition.
    pub(super) fn take(args: &mut Args<'_>) -> Option<Condition> {
        let words = [
            ("KEEPREF", Condition::KeepReferences),
            ("DELREF", Condition::DeleteReferences),
            ("ACKED", Condition::Acknowledged),
        ];
        words.into_iter().find_map(|(word, condition)| args.take_token(word).then_some(condition))
    }
}

/// A trim and the position of its arguments.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trimming {
    pub trim: Trim,
    /// The index of the threshold argument. `~` precedes it if the trim is approximate.
    threshold_at: usize,
}

/// The ID requested for a new entry: explicit, with a generated sequence number, or fully generated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestedId {
    Explicit(StreamId),
    AutoSequence(u64),
    Any,
}

/// The parsed options.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Options<'a> {
    pub trimming: Option<Trimming>,
    pub condition: Condition,
    /// The index of the condition argument, if any.
    pub condition_at: Option<usize>,
    pub no_create: bool,
    pub sender: Option<Sender<'a>>,
    pub id: Option<RequestedId>,
    /// The index of the ID argument.
    pub id_at: usize,
    /// A change listener needs the IDs of the trimmed entries.
    lists_trimmed: bool,
}

fn strategy(args: &mut Args<'_>) -> Option<bool> {
    if args.left() < 2 {
        return None;
    }
    let by_len = args.take_token("MAXLEN");
    (by_len || args.take_token("MINID")).then_some(by_len)
}

fn trimming(args: &mut Args<'_>, by_len: bool) -> Result<Trimming, CommandError> {
    let has_two = args.left() >= 2;
    let approximate = has_two && args.take_token("~");
    if has_two && !approximate {
        args.take_token("=");
    }
    let threshold_at = args.request().len() - args.left();
    let to = if by_len {
        let len = args.integer()?;
        let negative = || CommandError::text("ERR The MAXLEN argument must be >= 0.");
        TrimTo::Len(u64::try_from(len).map_err(|_| negative())?)
    } else {
        TrimTo::MinId(ids::strict(args.bytes()?, 0)?)
    };
    Ok(Trimming { trim: Trim { to, approximate, limit: None }, threshold_at })
}

impl<'a> Options<'a> {
    /// Parses the options that precede the fields of XADD (if `adds`), or the options of XTRIM.
    pub(super) fn parse(
        cx: &Context<'_>,
        args: &mut Args<'a>,
        adds: bool,
    ) -> Result<Options<'a>, CommandError> {
        let mut options = Options { lists_trimmed: cx.keys.is_recording(), ..Options::default() };
        let mut limit = None;
        while let Some(word) = args.peek() {
            if adds && word == b"*" {
                options.take_id(args, RequestedId::Any);
                break;
            } else if let Some(by_len) = strategy(args) {
                if options.trimming.is_some() {
                    return Err(CommandError::text(
                        "ERR syntax error, MAXLEN and MINID options at the same time are not \
                         compatible",
                    ));
                }
                options.trimming = Some(trimming(args, by_len)?);
            } else if args.left() >= 2 && args.take_token("LIMIT") {
                let negative = || CommandError::text("ERR The LIMIT argument must be >= 0.");
                limit = Some(u64::try_from(args.integer()?).map_err(|_| negative())?);
            } else if adds && args.take_token("NOMKSTREAM") {
                options.no_create = true;
            } else if adds && let Some(sender) = Sender::take(args, options.sender.is_some())? {
                options.sender = Some(sender);
            } else if options.condition_at.is_none()
                && let Some(condition) = Condition::take(args)
            {
                options.condition = condition;
                options.condition_at = Some(args.request().len() - args.left() - 1);
            } else if adds {
                let (ms, seq) = StreamId::parse_open(word, 0).ok_or_else(ids::invalid)?;
                if options.sender.is_some() && !cx.session.is_replaying {
                    return Err(CommandError::text(
                        "ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs",
                    ));
                }
                let id = seq.map(|seq| RequestedId::Explicit(StreamId::new(ms, seq)));
                options.take_id(args, id.unwrap_or(RequestedId::AutoSequence(ms)));
                break;
            } else {
                return Err(CommandError::Syntax);
            }
        }
        options.limit(cx, limit, adds)?;
        Ok(options)
    }

    fn take_id(&mut self, args: &mut Args<'_>, id: RequestedId) {
        self.id_at = args.request().len() - args.left();
        self.id = Some(id);
        args.next();
    }

    fn limit(
        &mut self,
        cx: &Context<'_>,
        limit: Option<u64>,
        adds: bool,
    ) -> Result<(), CommandError> {
        let Some(Trimming { trim, .. }) = &mut self.trimming else {
            let text = if limit.is_some_and(|limit| limit > 0) {
                "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"
            } else if adds {
                return Ok(());
            } else {
                "ERR syntax error, XTRIM must be called with a trimming strategy"
            };
            return Err(CommandError::text(text));
        };
        // A trim from the primary already specifies exactly what to remove.
        if cx.session.is_replaying {
            return Ok(());
        }
        if limit.is_some() && !trim.approximate {
            return Err(CommandError::text(
                "ERR syntax error, LIMIT cannot be used without the special ~ option",
            ));
        }
        if trim.approximate {
            let per_node = cx.node.settings().stream_node_max_entries.size() as u64;
            let usual = match per_node.saturating_mul(100) {
                0 => LIMIT_WITHOUT_NODES,
                limit => limit.min(LIMIT_MAX),
            };
            trim.limit = Some(limit.unwrap_or(usual)).filter(|&limit| limit > 0);
        }
        Ok(())
    }
}

/// The result of a trim, for replication.
#[derive(Debug, Default)]
pub(super) struct TrimResult {
    /// The number of entries removed.
    pub removed_count: u64,
    /// The entries removed from the middle, which must be deleted by ID.
    deleted: Vec<StreamId>,
    /// The groups in which removed entries were pending, with those entries.
    released: Vec<(Box<[u8]>, Vec<StreamId>)>,
    /// The removed entries, if a change listener needs them.
    listed: Vec<StreamId>,
}

impl Options<'_> {
    /// Returns the trim to perform. Handling references visits every entry anyway, so `~` then only sets a limit, as in Redis.
    pub(super) fn effective(&self, trimming: Trimming) -> Trim {
        let approximate = trimming.trim.approximate && self.condition == Condition::KeepReferences;
        Trim { approximate, ..trimming.trim }
    }

    /// Trims `stream` if requested, and rewrites `words` to the equivalent exact trim.
    pub(super) fn trim(&self, stream: &mut Stream, words: &mut [Cow<'_, [u8]>]) -> TrimResult {
        let mut trimmed = TrimResult::default();
        let Some(trimming) = self.trimming else { return trimmed };
        let trim = self.effective(trimming);
        if self.condition == Condition::Acknowledged {
            trimmed.deleted = stream.acknowledged_to_trim(trim);
            trimmed.removed_count = trimmed.deleted.len() as u64;
            for &id in &trimmed.deleted {
                stream.delete(id);
            }
            trimmed.listed.extend(trimmed.deleted.iter().filter(|_| self.lists_trimmed));
            return trimmed;
        }
        if self.lists_trimmed {
            stream.each_trimmed(trim, |id| trimmed.listed.push(id));
        }
        if self.condition == Condition::DeleteReferences {
            trimmed.release(stream, trim);
        }
        trimmed.removed_count = stream.trim(trim);
        trimming.rewrite(words, stream);
        trimmed
    }

    /// Returns the arguments in a form that Redis 7.0 accepts: without a condition, and without a trim that depends on
    /// it.
    pub(super) fn plain<'w>(&self, words: &'w [Cow<'_, [u8]>]) -> SmallVec<[&'w [u8]; 8]> {
        let left_out = match (self.condition, self.condition_at) {
            (Condition::Acknowledged, _) => 2..self.id_at,
            (_, Some(at)) => at..at + 1,
            (_, None) => 0..0,
        };
        let sender = self.sender.map_or(0..0, |sender| sender.span.0..sender.span.1);
        let is_kept = |at: &usize| !left_out.contains(at) || sender.contains(at);
        let kept = words.iter().enumerate().filter(|(at, _)| is_kept(at));
        kept.map(|(_, word)| &**word).collect()
    }
}

impl TrimResult {
    /// Declares the removed entries.
    pub(super) fn declare(&self, cx: &mut Context<'_>, key: &[u8]) {
        cx.keys.declare(key, || self.listed.iter().copied().map(Change::Trim));
    }

    /// Removes the entries that a trim will delete from all pending entries lists.
    fn release(&mut self, stream: &mut Stream, trim: Trim) {
        if stream.groups().is_empty() {
            return;
        }
        let mut ids = Vec::new();
        stream.each_trimmed(trim, |id| ids.push(id));
        let names: Vec<Box<[u8]>> = stream.groups().keys().cloned().collect();
        for name in names {
            let Some(group) = stream.group_mut(&name) else { continue };
            let held: Vec<StreamId> =
                ids.iter().copied().filter(|&id| group.acknowledge(id)).collect();
            if !held.is_empty() {
                self.released.push((name, held));
            }
        }
    }

    /// Replicates the effects of a trim other than removing the oldest entries, as XACK and XDEL.
    pub(super) fn log(&self, cx: &mut Context<'_>, key: &[u8]) {
        let db = cx.keys.db;
        let mut log = |head: &[&[u8]], ids: &[StreamId]| {
            let ids: Vec<Vec<u8>> = ids.iter().map(|id| id.to_bytes()).collect();
            let words = head.iter().copied().chain(ids.iter().map(Vec::as_slice));
            cx.effects.log_instead(db, &words.collect::<Vec<_>>());
        };
        for (group, ids) in &self.released {
            log(&[b"XACK", key, group], ids);
        }
        if !self.deleted.is_empty() {
            log(&[b"XDEL", key], &self.deleted);
        }
    }
}

impl Trimming {
    /// Rewrites an approximate trim in `words` to the exact trim that yields `stream`.
    pub(super) fn rewrite(&self, words: &mut [Cow<'_, [u8]>], stream: &Stream) {
        if !self.trim.approximate {
            return;
        }
        let left = match self.trim.to {
            TrimTo::Len(_) => stream.len().to_string().into_bytes(),
            TrimTo::MinId(_) if stream.has_no_entry() => StreamId::MAX.to_bytes(),
            TrimTo::MinId(_) => stream.first_id().to_bytes(),
        };
        let at = self.threshold_at;
        for (at, word) in [(at - 1, b"=".to_vec()), (at, left)] {
            if let Some(old) = words.get_mut(at) {
                *old = Cow::Owned(word);
            }
        }
    }
}
