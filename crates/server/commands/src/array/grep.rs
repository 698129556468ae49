//! `ARGREP key start end predicate... [AND | OR] [LIMIT limit] [WITHVALUES] [NOCASE]`: searches the elements in a
//! range.
//!
//! Predicates and options can be in any order. NOCASE applies to all predicates, and only to ASCII letters.

use super::posix_regex::{PATTERN_BYTES_MAX, PosixRegex};
use super::{IndexRange, READ, parse_index, parse_limit, write_matches};
use engine::{Args, Command, CommandError, CommandResult, Context};
use memchr::memmem::Finder;
use spec::{Arg, CommandSpec, ReplyShape};
use values::Array;

/// The most predicates in one request.
const PREDICATES_MAX: usize = 250;

/// ARGREP.
pub const ARGREP: Command = Command {
    spec: CommandSpec {
        name: "argrep",
        summary: "Finds the elements in a range of an array that match text predicates.",
        complexity: "O(N*M), where N is the size of the elements in the range and M is that of the predicates.",
        args: &[
            Arg::key("key"),
            Arg::bytes("start"),
            Arg::bytes("end"),
            Arg::one_of(
                "predicate",
                &[
                    Arg::block("exact", &[Arg::word("exact", "EXACT"), Arg::bytes("string")]),
                    Arg::block("match", &[Arg::word("match", "MATCH"), Arg::bytes("string")]),
                    Arg::block("glob", &[Arg::word("glob", "GLOB"), Arg::bytes("pattern")]),
                    Arg::block("re", &[Arg::word("re", "RE"), Arg::bytes("pattern")]),
                ],
            )
            .multiple(),
            Arg::one_of(
                "options",
                &[
                    Arg::word("and", "AND"),
                    Arg::word("or", "OR"),
                    Arg::integer("limit").token("LIMIT"),
                    Arg::word("withvalues", "WITHVALUES"),
                    Arg::word("nocase", "NOCASE"),
                ],
            )
            .optional()
            .multiple(),
        ],
        reply: &[ReplyShape::Array(
            "The matching indexes, or index-element pairs with WITHVALUES.",
        )],
        ..READ
    },
    run: argrep,
    subcommands: &[],
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Keyword {
    Exact,
    Match,
    Glob,
    Re,
}

/// The arguments after the range.
#[derive(Debug, Default)]
struct Search<'a> {
    predicates: Vec<(Keyword, &'a [u8])>,
    requires_all: bool,
    limit: Option<usize>,
    with_values: bool,
    ignores_case: bool,
}

/// A compiled predicate.
#[derive(Debug)]
enum Predicate<'a> {
    Exact(&'a [u8]),
    /// The finder is for lower-case text if case is ignored.
    Substring(Box<Finder<'static>>),
    Glob(&'a [u8]),
    Regex(PosixRegex),
}

impl<'a> Search<'a> {
    fn parse(args: &mut Args<'a>) -> Result<Search<'a>, CommandError> {
        let mut search = Search::default();
        while let Some(word) = args.next() {
            match &word.to_ascii_uppercase()[..] {
                b"EXACT" => search.add(Keyword::Exact, args.bytes()?)?,
                b"MATCH" => search.add(Keyword::Match, args.bytes()?)?,
                b"GLOB" => search.add(Keyword::Glob, args.bytes()?)?,
                b"RE" => search.add(Keyword::Re, args.bytes()?)?,
                b"AND" => search.requires_all = true,
                b"OR" => search.requires_all = false,
                b"LIMIT" => search.limit = Some(parse_limit(args.bytes()?)?),
                b"WITHVALUES" => search.with_values = true,
                b"NOCASE" => search.ignores_case = true,
                _ => return Err(CommandError::Syntax),
            }
        }
        if search.predicates.is_empty() { Err(CommandError::Syntax) } else { Ok(search) }
    }

    fn add(&mut self, keyword: Keyword, pattern: &'a [u8]) -> CommandResult {
        if self.predicates.len() == PREDICATES_MAX {
            return Err(CommandError::Text(format!(
                "ERR too many predicates, maximum is {PREDICATES_MAX}"
            )));
        }
        if keyword == Keyword::Re && pattern.len() > PATTERN_BYTES_MAX {
            return Err(CommandError::Text(format!(
                "ERR regular expression is too long, maximum is {PATTERN_BYTES_MAX} bytes"
            )));
        }
        self.predicates.push((keyword, pattern));
        Ok(())
    }

    fn compile(&self) -> Result<Vec<Predicate<'a>>, CommandError> {
        let compile = |&(keyword, pattern): &(Keyword, &'a [u8])| match keyword {
            Keyword::Exact => Ok(Predicate::Exact(pattern)),
            Keyword::Glob => Ok(Predicate::Glob(pattern)),
            Keyword::Match => {
                let text =
                    if self.ignores_case { pattern.to_ascii_lowercase() } else { pattern.to_vec() };
                Ok(Predicate::Substring(Box::new(Finder::new(&text).into_owned())))
            }
            Keyword::Re => PosixRegex::new(pattern, self.ignores_case)
                .map(Predicate::Regex)
                .map_err(|error| CommandError::Text(format!("ERR {error}"))),
        };
        self.predicates.iter().map(compile).collect()
    }
}

impl Predicate<'_> {
    fn matches(&self, element: &[u8], ignores_case: bool) -> bool {
        match self {
            Predicate::Exact(text) if ignores_case => element.eq_ignore_ascii_case(text),
            Predicate::Exact(text) => element == *text,
            Predicate::Substring(finder) if ignores_case => {
                finder.find(&element.to_ascii_lowercase()).is_some()
            }
            Predicate::Substring(finder) => finder.find(element).is_some(),
            Predicate::Glob(pattern) => base::glob::matches(pattern, element, ignores_case),
            Predicate::Regex(regex) => regex.matches(element),
        }
    }
}

/// Parses a bound of the range. `None` stands for the highest index in use.
fn parse_bound(word: &[u8]) -> Result<Option<u64>, CommandError> {
    match word {
        b"-" => Ok(Some(0)),
        b"+" => Ok(None),
        _ => parse_index(word).map(Some),
    }
}

fn argrep(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let (start, end) = (parse_bound(args.bytes()?)?, parse_bound(args.bytes()?)?);
    let search = Search::parse(args)?;
    let predicates = search.compile()?;
    let array = cx.keys.read::<Array>(key)?;
    let last = array.map_or(0, Array::span).saturating_sub(1);
    let range = IndexRange { start: start.unwrap_or(last), end: end.unwrap_or(last) };
    let matches = range.elements(array).filter(|(_, element)| {
        let holds = |predicate: &Predicate<'_>| predicate.matches(element, search.ignores_case);
        if search.requires_all {
            predicates.iter().all(holds)
        } else {
            predicates.iter().any(holds)
        }
    });
    write_matches(
        &mut cx.reply,
        matches.take(search.limit.unwrap_or(usize::MAX)),
        search.with_values,
    );
    Ok(())
}
