//! Code shared by the collection types: writing elements in replies, and the options and iteration loop of SCAN, SSCAN,
//! HSCAN and ZSCAN.

use crate::generic::scan::cursor_of;
use base::glob;
use engine::{Args, CommandError, Context};
use resp::reply::Writer;
use structures::Item;

/// The number of elements that a call examines if COUNT is not given.
const COUNT_DEFAULT: u64 = 10;
/// The maximum number of steps per requested element before a call returns.
const STEPS_PER_ELEMENT: u64 = 10;

/// An element in a reply: a name with an optional value or score.
pub(crate) trait Element: Copy {
    /// The member or field.
    fn name(&self) -> Item<'_>;
    /// Writes the value or score. Set members have neither.
    fn write_value(&self, reply: &mut Writer<'_>);

    /// Writes the element. With `with_value`, name and value are flat in RESP2 and a pair in RESP3.
    fn write(&self, reply: &mut Writer<'_>, with_value: bool) {
        if with_value && reply.is_resp3() {
            reply.array(2);
        }
        reply.bulk(self.name().bytes(&mut itoa::Buffer::new()));
        if with_value {
            self.write_value(reply);
        }
    }
}

impl Element for Item<'_> {
    fn name(&self) -> Item<'_> {
        *self
    }

    fn write_value(&self, _: &mut Writer<'_>) {}
}

impl Element for (Item<'_>, Item<'_>) {
    fn name(&self) -> Item<'_> {
        self.0
    }

    fn write_value(&self, reply: &mut Writer<'_>) {
        reply.bulk(self.1.bytes(&mut itoa::Buffer::new()));
    }
}

impl Element for (Item<'_>, f64) {
    fn name(&self) -> Item<'_> {
        self.0
    }

    fn write_value(&self, reply: &mut Writer<'_>) {
        reply.double(self.1);
    }
}

/// Writes the array header for `len` elements.
pub(crate) fn begin(reply: &mut Writer<'_>, len: usize, with_values: bool) {
    let flat = with_values && !reply.is_resp3();
    reply.array(if flat { len.saturating_mul(2) } else { len });
}

/// Writes an array of elements, with their values or scores if requested.
pub(crate) fn write_all<E: Element>(
    reply: &mut Writer<'_>,
    elements: impl ExactSizeIterator<Item = E>,
    with_values: bool,
) {
    begin(reply, elements.len(), with_values);
    for element in elements {
        element.write(reply, with_values);
    }
}

/// The parsed options of SCAN and related commands.
#[derive(Debug)]
pub(crate) struct Scan<'a> {
    pub(crate) pattern: Option<&'a [u8]>,
    /// The approximate number of elements to examine.
    pub(crate) count: u64,
    /// Names without values or scores (HSCAN, ZSCAN).
    pub(crate) only_names: bool,
}

impl<'a> Scan<'a> {
    /// Parses the arguments after the cursor. `only_names` is the option that requests names without values.
    ///
    /// # Errors
    /// Returns `Syntax`, `NotInteger` for an invalid COUNT, or an error if NOVALUES is not supported.
    pub(crate) fn parse(
        args: &mut Args<'a>,
        only_names: Option<&str>,
    ) -> Result<Scan<'a>, CommandError> {
        let mut found = false;
        let scan = Scan::parse_with(args, |args| {
            let taken = only_names.is_some_and(|token| args.take_token(token));
            found |= taken;
            Ok(taken)
        })?;
        Ok(Scan { only_names: found, ..scan })
    }

    /// Like [`Scan::parse`]. `other` parses command-specific options and returns whether it consumed one.
    ///
    /// # Errors
    /// Returns `Syntax`, `NotInteger` for an invalid COUNT, or the error from `other`.
    pub(crate) fn parse_with(
        args: &mut Args<'a>,
        mut other: impl FnMut(&mut Args<'a>) -> Result<bool, CommandError>,
    ) -> Result<Scan<'a>, CommandError> {
        let mut scan = Scan { pattern: None, count: COUNT_DEFAULT, only_names: false };
        while args.left() > 0 {
            if args.take_token("MATCH") {
                scan.pattern = Some(args.bytes()?).filter(|&pattern| pattern != b"*");
            } else if args.take_token("COUNT") {
                let count = u64::try_from(args.integer()?).ok().filter(|&count| count > 0);
                scan.count = count.ok_or(CommandError::Syntax)?;
            } else if !other(args)? {
                if args.take_token("NOVALUES") {
                    // Redis 7.4 names the command that supports this option.
                    let text = "ERR NOVALUES option can only be used in HSCAN";
                    return Err(CommandError::text(text));
                }
                return Err(CommandError::Syntax);
            }
        }
        Ok(scan)
    }

    /// Returns the maximum number of steps in one call.
    pub(crate) fn steps_max(&self) -> u64 {
        self.count.saturating_mul(STEPS_PER_ELEMENT)
    }

    /// Returns whether `name` matches the pattern.
    pub(crate) fn wants(&self, name: &[u8]) -> bool {
        self.pattern.is_none_or(|pattern| glob::matches(pattern, name, false))
    }

    /// Scans from `cursor` and writes the reply. `step` writes elements and returns the number examined, the number
    /// written and the next cursor.
    pub(crate) fn run(
        &self,
        reply: &mut Writer<'_>,
        mut cursor: u64,
        mut step: impl FnMut(u64, &mut Writer<'_>) -> (u64, usize, u64),
    ) {
        let mut found = Vec::new();
        let mut written = 0;
        let mut examined = 0;
        let mut out = Writer::new(&mut found, reply.protocol());
        let mut steps = self.steps_max();
        loop {
            let (seen, added, next) = step(cursor, &mut out);
            (examined, written, cursor) = (examined + seen, written + added, next);
            steps -= 1;
            if cursor == 0 || examined >= self.count || steps == 0 {
                break;
            }
        }
        reply.array(2);
        reply.bulk(itoa::Buffer::new().format(cursor));
        reply.array(written);
        reply.raw(&found);
    }
}

/// Parses the cursor of SSCAN and related commands.
///
/// # Errors
/// Returns an error if the cursor is invalid.
pub(crate) fn cursor(args: &mut Args<'_>) -> Result<u64, CommandError> {
    cursor_of(args.bytes()?)
}

/// Writes the reply of SSCAN and related commands for a missing key.
pub(crate) fn nothing_scanned(cx: &mut Context<'_>) {
    cx.reply.array(2);
    cx.reply.bulk("0");
    cx.reply.array(0);
}
