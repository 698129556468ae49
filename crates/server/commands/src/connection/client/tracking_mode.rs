//! The options of client-side caching: their syntax, their conflicts and their description. Sentinels accept them too.

use engine::connections::tracking::flag;
use engine::{Args, CommandError, CommandResult};
use resp::reply::Writer;
use std::collections::BTreeSet;
use std::ops::Bound;

/// The parsed options of `CLIENT TRACKING ON`.
#[derive(Debug, Default)]
pub struct TrackingOptions<'a> {
    /// The bits of [`flag`], without `ON`.
    pub flags: u32,
    /// The ID of the client that receives the invalidations, or 0.
    pub redirect: u64,
    /// The prefixes to add.
    pub prefixes: Vec<&'a [u8]>,
}

/// The current tracking settings of a connection.
#[derive(Clone, Copy, Debug)]
pub struct TrackingMode<'s> {
    /// The bits of [`flag`].
    pub flags: u32,
    /// The ID of the client that receives the invalidations, or 0.
    pub redirect: u64,
    /// The prefixes in BCAST mode.
    pub prefixes: &'s BTreeSet<Box<[u8]>>,
}

impl TrackingMode<'_> {
    /// Parses the arguments of CLIENT TRACKING. Returns `None` for OFF. `exists` reports whether a client ID is in use.
    ///
    /// # Errors
    /// Returns the error reply for invalid or conflicting options.
    pub fn parse<'a>(
        self,
        args: &mut Args<'a>,
        exists: impl Fn(u64) -> bool,
    ) -> Result<Option<TrackingOptions<'a>>, CommandError> {
        let status = args.bytes()?;
        let options = parse_options(args, exists)?;
        if status.eq_ignore_ascii_case(b"on") {
            self.check(&options).map(|()| Some(options))
        } else if status.eq_ignore_ascii_case(b"off") {
            Ok(None)
        } else {
            Err(CommandError::Syntax)
        }
    }

    /// Checks the argument of CLIENT CACHING.
    ///
    /// # Errors
    /// Returns the error reply if the argument is not valid in this mode.
    pub fn check_caching(self, args: &mut Args<'_>) -> CommandResult {
        if self.flags & flag::ON == 0 {
            return Err(CommandError::text(
                "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or \
             OPTOUT mode enabled",
            ));
        }
        let (mode, text) = if args.take_token("yes") {
            (
                flag::OPTIN,
                "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
            )
        } else if args.take_token("no") {
            (
                flag::OPTOUT,
                "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
            )
        } else {
            return Err(CommandError::Syntax);
        };
        if self.flags & mode == 0 {
            return Err(CommandError::text(text));
        }
        Ok(())
    }

    /// Returns the ID of the client that receives invalidations: -1 without tracking, 0 for the connection itself.
    pub fn redirect_id(self) -> i64 {
        if self.flags & flag::ON == 0 {
            -1
        } else {
            i64::try_from(self.redirect).unwrap_or(i64::MAX)
        }
    }

    /// Writes the reply to CLIENT TRACKINGINFO.
    pub fn write(self, reply: &mut Writer<'_>) {
        let flags = self.flags;
        let rows = [
            (flag::BCAST, "bcast"),
            (flag::OPTIN, "optin"),
            (flag::OPTIN | flag::CACHING, "caching-yes"),
            (flag::OPTOUT, "optout"),
            (flag::OPTOUT | flag::CACHING, "caching-no"),
            (flag::NOLOOP, "noloop"),
            (flag::BROKEN, "broken_redirect"),
        ];
        let mut names = vec![if flags & flag::ON != 0 { "on" } else { "off" }];
        names.extend(rows.iter().filter(|(bits, _)| flags & bits == *bits).map(|(_, name)| *name));
        reply.map(3);
        reply.bulk("flags");
        reply.set(names.len());
        for name in names {
            reply.bulk(name);
        }
        reply.bulk("redirect");
        reply.integer(self.redirect_id());
        reply.bulk("prefixes");
        reply.array(self.prefixes.len());
        for prefix in self.prefixes {
            reply.bulk(prefix);
        }
    }

    /// Rejects options that conflict with each other or with the connection's current mode.
    fn check(self, options: &TrackingOptions<'_>) -> CommandResult {
        let has = |flags: u32| options.flags & flags != 0;
        let had = |flags: u32| self.flags & flags != 0;
        let text = if !has(flag::BCAST) && !options.prefixes.is_empty() {
            "ERR PREFIX option requires BCAST mode to be enabled"
        } else if had(flag::ON) && had(flag::BCAST) != has(flag::BCAST) {
            "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then \
         re-enabling it with a different mode."
        } else if has(flag::BCAST) && has(flag::OPTIN | flag::OPTOUT) {
            "ERR OPTIN and OPTOUT are not compatible with BCAST"
        } else if has(flag::OPTIN) && has(flag::OPTOUT) {
            "ERR You can't specify both OPTIN mode and OPTOUT mode"
        } else if (has(flag::OPTIN) && had(flag::OPTOUT)) || (has(flag::OPTOUT) && had(flag::OPTIN))
        {
            "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then \
         re-enabling it with a different mode."
        } else {
            return self.check_prefixes(&options.prefixes);
        };
        Err(CommandError::text(text))
    }

    /// Checks that no prefix of the connection is a prefix of another. Overlapping prefixes are adjacent when sorted.
    fn check_prefixes(self, prefixes: &[&[u8]]) -> CommandResult {
        let overlap = |a: &[u8], b: &[u8]| a.starts_with(b) || b.starts_with(a);
        let refuse = |prefix: &[u8], which: &str, other: &[u8]| {
            Err(CommandError::Text(format!(
                "ERR Prefix '{}' overlaps with {which} prefix '{}'. Prefixes for a single client must not \
             overlap.",
                String::from_utf8_lossy(prefix),
                String::from_utf8_lossy(other),
            )))
        };
        let existing = self.prefixes;
        for &prefix in prefixes {
            // The empty prefix overlaps with every prefix, and may be in the set.
            let before = (Bound::Unbounded, Bound::Excluded(prefix));
            let after = (Bound::Included(prefix), Bound::Unbounded);
            let near = [
                existing.first(),
                existing.range::<[u8], _>(before).next_back(),
                existing.range::<[u8], _>(after).next(),
            ];
            if let Some(other) = near.into_iter().flatten().find(|other| overlap(prefix, other)) {
                return refuse(prefix, "an existing", other);
            }
        }
        let mut ordered: Vec<(&[u8], usize)> = prefixes.iter().copied().zip(0..).collect();
        ordered.sort_unstable();
        let pairs = ordered.windows(2).filter(|pair| overlap(pair[0].0, pair[1].0));
        let first = pairs.map(|pair| (pair[0].1.min(pair[1].1), pair[0].1.max(pair[1].1))).min();
        first
            .map_or(Ok(()), |(at, other)| refuse(prefixes[at], "another provided", prefixes[other]))
    }
}

fn parse_options<'a>(
    args: &mut Args<'a>,
    exists: impl Fn(u64) -> bool,
) -> Result<TrackingOptions<'a>, CommandError> {
    let mut options = TrackingOptions::default();
    while args.left() > 0 {
        if args.left() > 1 && args.take_token("redirect") {
            if options.redirect != 0 {
                let text = "ERR A client can only redirect to a single other client";
                return Err(CommandError::text(text));
            }
            let id = u64::try_from(args.integer()?).ok().filter(|&id| exists(id));
            options.redirect = id.ok_or_else(|| {
                CommandError::text("ERR The client ID you want redirect to does not exist")
            })?;
        } else if args.left() > 1 && args.take_token("prefix") {
            options.prefixes.push(args.bytes()?);
        } else {
            let words = [
                ("bcast", flag::BCAST),
                ("optin", flag::OPTIN),
                ("optout", flag::OPTOUT),
                ("noloop", flag::NOLOOP),
            ];
            let found = words.iter().find(|(word, _)| args.take_token(word));
            options.flags |= found.ok_or(CommandError::Syntax)?.1;
        }
    }
    Ok(options)
}
