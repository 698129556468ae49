//! The CF.* commands.

use super::codec::HEADER_BYTES;
use super::value::{Cuckoo, Insertion, Shape};
use crate::arguments::{after, arity_error, integer};
use crate::filter::{self, Filter, FilterError};
use crate::row::{self, KEY, KEY_ITEM, KEY_ITEMS, READ_FAST, WRITE_FAST, command};
use crate::settings::{
    CUCKOO_BUCKET_SIZE, CUCKOO_CAPACITY, CUCKOO_EXPANSION, CUCKOO_ITERATIONS, CUCKOO_TABLES,
    Setting,
};
use engine::budget::Exceeded;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, ReplyShape};

const READ: CommandSpec = CommandSpec { flags: READ_FAST, ..row::reader("cuckoo", "1.0.0") };
const WRITE: CommandSpec = row::writer("cuckoo", "1.0.0");

const LOOKUP: &str = "O(K) per item, where K is the number of sub-filters.";
const ADD: CommandSpec = CommandSpec {
    complexity: "O(K + I) per item, where K is the number of sub-filters and I is MAXITERATIONS.",
    args: KEY_ITEM,
    reply: &[ReplyShape::Any("1 if the item was added, and otherwise 0.")],
    ..WRITE
};
const INSERT: CommandSpec = CommandSpec {
    args: &[
        KEY,
        Arg::integer("capacity").token("CAPACITY").optional(),
        Arg::word("nocreate", "NOCREATE").optional(),
        Arg::word("items", "ITEMS"),
        Arg::bytes("item").multiple(),
    ],
    reply: &[ReplyShape::Array(
        "For each item, 1 if it was added, 0 if it exists, or -1 if the filter is full.",
    )],
    ..ADD
};

pub(crate) const COMMANDS: &[Command] = &[
    command(
        reserve,
        CommandSpec {
            name: "cf.reserve",
            summary: "Creates an empty cuckoo filter.",
            complexity: "O(N), where N is the capacity.",
            flags: WRITE_FAST,
            args: &[
                KEY,
                Arg::integer("capacity"),
                Arg::integer("bucketsize").token("BUCKETSIZE").optional(),
                Arg::integer("maxiterations").token("MAXITERATIONS").optional(),
                Arg::integer("expansion").token("EXPANSION").optional(),
            ],
            ..WRITE
        },
    ),
    command(
        add::<false>,
        CommandSpec {
            name: "cf.add",
            summary: "Adds a copy of an item to a cuckoo filter. Creates the key if it does not exist.",
            ..ADD
        },
    ),
    command(
        add::<true>,
        CommandSpec {
            name: "cf.addnx",
            summary: "Adds an item to a cuckoo filter, unless the filter may contain it.",
            ..ADD
        },
    ),
    command(
        insert::<false>,
        CommandSpec {
            name: "cf.insert",
            summary: "Adds items to a cuckoo filter, which is created with the given capacity if it does not exist.",
            ..INSERT
        },
    ),
    command(
        insert::<true>,
        CommandSpec {
            name: "cf.insertnx",
            summary: "Adds those items to a cuckoo filter that it does not contain.",
            ..INSERT
        },
    ),
    command(
        filter::exists::<Cuckoo>,
        CommandSpec {
            name: "cf.exists",
            summary: "Tests whether an item may be in a cuckoo filter.",
            complexity: LOOKUP,
            args: KEY_ITEM,
            reply: &[ReplyShape::Any("1 if the item may be in the filter, or 0 if it is not.")],
            ..READ
        },
    ),
    command(
        filter::exists_many::<Cuckoo>,
        CommandSpec {
            name: "cf.mexists",
            summary: "Tests whether items may be in a cuckoo filter.",
            complexity: LOOKUP,
            args: KEY_ITEMS,
            reply: &[ReplyShape::Array("For each item, whether it may be in the filter.")],
            ..READ
        },
    ),
    command(
        count,
        CommandSpec {
            name: "cf.count",
            summary: "Estimates the number of copies of an item in a cuckoo filter.",
            complexity: LOOKUP,
            args: KEY_ITEM,
            reply: &[ReplyShape::Integer("The estimate, which is never too low.")],
            ..READ
        },
    ),
    command(
        delete,
        CommandSpec {
            name: "cf.del",
            summary: "Deletes one copy of an item from a cuckoo filter.",
            complexity: LOOKUP,
            flags: &[Flag::Write, Flag::Fast, Flag::FreesMemory],
            args: KEY_ITEM,
            reply: &[ReplyShape::Any("1 if a copy was deleted, and otherwise 0.")],
            ..WRITE
        },
    ),
    command(
        compact,
        CommandSpec {
            name: "cf.compact",
            summary: "Moves the items of a cuckoo filter to older sub-filters, and frees empty ones.",
            complexity: "O(N), where N is the size of the filter.",
            flags: &[Flag::Write, Flag::FreesMemory],
            ..WRITE
        },
    ),
    command(
        info,
        CommandSpec {
            name: "cf.info",
            summary: "Returns the parameters and counters of a cuckoo filter.",
            reply: &[ReplyShape::Map("Names and values.")],
            ..READ
        },
    ),
    command(
        debug,
        CommandSpec {
            name: "cf.debug",
            summary: "Describes a cuckoo filter in one line.",
            reply: &[ReplyShape::Bulk("The parameters and counters.")],
            ..READ
        },
    ),
    command(
        scan_dump,
        CommandSpec {
            name: "cf.scandump",
            summary: "Returns the next chunk of the dump of a cuckoo filter.",
            ..filter::scan_dump_row("cuckoo")
        },
    ),
    command(
        load_chunk,
        CommandSpec {
            name: "cf.loadchunk",
            summary: "Restores a chunk that CF.SCANDUMP returned.",
            ..filter::load_chunk_row("cuckoo")
        },
    ),
];

#[derive(Clone, Copy, Debug, thiserror::Error)]
enum CuckooError {
    #[error("Couldn't parse {0}")]
    Option(&'static str),
    #[error("{0}: value must be in the range [{1}, {2}]")]
    OptionRange(&'static str, i64, i64),
    #[error("Capacity must be in the range [2 * BUCKETSIZE, {}]", CUCKOO_CAPACITY.max)]
    ReserveCapacity,
    #[error("Capacity must be in the range [cf-bucket-size * 2, {}]", CUCKOO_CAPACITY.max)]
    InsertCapacity,
    #[error("ERR Could not create filter")]
    Shape,
    #[error("Maximum expansions reached")]
    TooManyTables,
    #[error("Filter is full")]
    Full,
    #[error("ERR Insufficient memory")]
    Growth,
    #[error("Not found")]
    DeleteWithoutFilter,
    #[error("Cuckoo filter was not found")]
    CompactWithoutFilter,
    #[error("Invalid position")]
    Cursor,
    #[error("Invalid header")]
    HeaderLength,
    #[error("Couldn't create filter!")]
    Header,
    #[error("Couldn't load chunk!")]
    Chunk,
}

impl From<CuckooError> for CommandError {
    fn from(error: CuckooError) -> CommandError {
        CommandError::text(error.to_string())
    }
}

fn reserve(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if args.left() % 2 == 1 {
        return Err(arity_error(args));
    }
    let key = args.key()?;
    let capacity = integer(args).ok_or(FilterError::Capacity)?;
    let option = |token: &'static str, setting: &Setting| {
        let Some(mut rest) = after(args, token) else { return Ok(setting.get(cx)) };
        match integer(&mut rest) {
            Some(value) if setting.range().contains(&value) => Ok(value),
            Some(_) => Err(CuckooError::OptionRange(token, setting.min, setting.max)),
            None => Err(CuckooError::Option(token)),
        }
    };
    let moves_max = option("MAXITERATIONS", &CUCKOO_ITERATIONS)?;
    let bucket_size = option("BUCKETSIZE", &CUCKOO_BUCKET_SIZE)?;
    let expansion = option("EXPANSION", &CUCKOO_EXPANSION)?;
    let shape =
        shape(capacity, bucket_size, moves_max, expansion).ok_or(CuckooError::ReserveCapacity)?;
    if filter::peek::<Cuckoo>(cx, key)?.is_some() {
        return Err(FilterError::Exists.into());
    }
    create(cx, key, shape)?;
    cx.reply.ok();
    Ok(())
}

/// Rounds the buckets and the expansion up to powers of 2. Returns `None` if the capacity is out of range.
fn shape(capacity: i64, bucket_size: i64, moves_max: i64, expansion: i64) -> Option<Shape> {
    let expansion = u16::try_from(expansion).ok()?;
    (2 * bucket_size..=CUCKOO_CAPACITY.max).contains(&capacity).then_some(())?;
    Some(Shape {
        buckets: (capacity / bucket_size).unsigned_abs().next_power_of_two(),
        bucket_size: bucket_size.try_into().ok()?,
        moves_max: moves_max.try_into().ok()?,
        expansion: if expansion == 0 { 0 } else { expansion.next_power_of_two() },
    })
}

fn create(cx: &mut Context<'_>, key: &[u8], shape: Shape) -> CommandResult {
    let cuckoo = Cuckoo::new(shape, cx.budget).ok_or(FilterError::Memory)?;
    filter::create(cx, key, cuckoo);
    Ok(())
}

/// The options of a command that adds items.
#[derive(Clone, Copy, Default)]
struct Options {
    capacity: Option<i64>,
    is_unique: bool,
    requires_key: bool,
}

fn add<const IS_UNIQUE: bool>(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let options = Options { is_unique: IS_UNIQUE, ..Options::default() };
    match add_items(cx, key, args, options)?.first() {
        Some(Insertion::Full) => return Err(CuckooError::Full.into()),
        Some(Insertion::OutOfMemory) => return Err(CuckooError::Growth.into()),
        result => cx.reply.boolean(result == Some(&Insertion::Added)),
    }
    Ok(())
}

fn insert<const IS_UNIQUE: bool>(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let mut options = Options { is_unique: IS_UNIQUE, ..Options::default() };
    loop {
        // Redis recognizes an option by its first letter.
        match args.next().ok_or_else(|| arity_error(args))?.first().map(u8::to_ascii_lowercase) {
            Some(b'i' | b'c') if args.left() == 0 => return Err(arity_error(args)),
            Some(b'i') => break,
            Some(b'c') => {
                let capacity = integer(args).ok_or(FilterError::Capacity)?;
                let min = if cx.session.is_replaying { 0 } else { 2 * CUCKOO_BUCKET_SIZE.get(cx) };
                if !(min..=CUCKOO_CAPACITY.max).contains(&capacity) {
                    return Err(CuckooError::InsertCapacity.into());
                }
                options.capacity = Some(capacity);
            }
            Some(b'n') => options.requires_key = true,
            _ => return Err(FilterError::UnknownOption.into()),
        }
    }
    let results = add_items(cx, key, args, options)?;
    cx.reply.array(results.len());
    for result in results {
        match result {
            Insertion::OverBudget => cx.reply.error(Exceeded::Work.to_string()),
            _ if cx.reply.is_resp3() && !IS_UNIQUE => cx.reply.boolean(result == Insertion::Added),
            Insertion::Added => cx.reply.integer(1),
            Insertion::Exists => cx.reply.integer(0),
            Insertion::Full | Insertion::OutOfMemory => cx.reply.integer(-1),
        }
    }
    Ok(())
}

fn add_items(
    cx: &mut Context<'_>,
    key: &[u8],
    items: &Args<'_>,
    options: Options,
) -> Result<Vec<Insertion>, CommandError> {
    let tables = filter::peek::<Cuckoo>(cx, key)?.map(|cuckoo| cuckoo.tables.len());
    if tables.is_none() && options.requires_key {
        return Err(FilterError::NotFound.into());
    }
    if !cx.session.is_replaying
        && tables.unwrap_or(1) as u64 >= CUCKOO_TABLES.get(cx).unsigned_abs()
    {
        return Err(CuckooError::TooManyTables.into());
    }
    if tables.is_none() {
        let capacity = options.capacity.unwrap_or_else(|| CUCKOO_CAPACITY.get(cx));
        let [bucket_size, moves_max, expansion] =
            [CUCKOO_BUCKET_SIZE, CUCKOO_ITERATIONS, CUCKOO_EXPANSION]
                .map(|setting| setting.get(cx));
        create(
            cx,
            key,
            shape(capacity, bucket_size, moves_max, expansion).ok_or(CuckooError::Shape)?,
        )?;
    }
    let slots = &mut 0;
    let results = cx.keys.edit_extension(key, |cuckoo: &mut Cuckoo| {
        items
            .arguments()
            .map(|item| cuckoo.insert(item, options.is_unique, cx.budget, slots))
            .collect()
    })?;
    let results: Vec<Insertion> = results.ok_or(CommandError::Internal)?;
    let depends_on_limits =
        |result| matches!(result, &Insertion::OutOfMemory | &Insertion::OverBudget);
    if tables.is_none() || results.iter().any(depends_on_limits) {
        let added =
            items.arguments().zip(&results).filter(|(_, result)| **result == Insertion::Added);
        filter::log_insertion::<Cuckoo>(cx, key, added.map(|(item, _)| item));
    } else if results.iter().any(|result| *result != Insertion::Full) {
        cx.effects.changed_silently();
    }
    Ok(results)
}

fn count(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let item = args.bytes()?;
    let cuckoo = cx.keys.read_extension::<Cuckoo>(key).unwrap_or_default();
    let copies = cuckoo.map_or(0, |cuckoo| cuckoo.count(item));
    cx.reply.integer(copies.try_into().unwrap_or(i64::MAX));
    Ok(())
}

fn delete(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let item = args.bytes()?;
    let result = cx.keys.edit_extension(key, |cuckoo: &mut Cuckoo| cuckoo.delete(item));
    cx.reply.boolean(result.unwrap_or_default().ok_or(CuckooError::DeleteWithoutFilter)?);
    cx.effects.changed_silently();
    Ok(())
}

fn compact(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let result = cx.keys.edit_extension(args.key()?, |cuckoo: &mut Cuckoo| cuckoo.compact(true));
    result.unwrap_or_default().ok_or(CuckooError::CompactWithoutFilter)?;
    row::reply_changed(cx)
}

fn info(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let cuckoo: &Cuckoo = cx.keys.read_extension(args.key()?)?.ok_or(FilterError::NotFound)?;
    let fields = [
        ("Size", cuckoo.reported_bytes()),
        ("Number of buckets", cuckoo.shape.buckets),
        ("Number of filters", cuckoo.tables.len() as u64),
        ("Number of items inserted", cuckoo.items),
        ("Number of items deleted", cuckoo.deletions),
        ("Bucket size", cuckoo.shape.bucket_size.into()),
        ("Expansion rate", cuckoo.shape.expansion.into()),
        ("Max iterations", cuckoo.shape.moves_max.into()),
    ];
    row::reply_fields(cx, &fields, 0);
    Ok(())
}

fn debug(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let cuckoo: &Cuckoo = cx.keys.read_extension(args.key()?)?.ok_or(FilterError::NotFound)?;
    let Shape { buckets, bucket_size, moves_max, expansion } = cuckoo.shape;
    let items = cuckoo.items;
    let deletions = cuckoo.deletions;
    let tables = cuckoo.tables.len();
    cx.reply.bulk(format!(
        "bktsize:{bucket_size} buckets:{buckets} items:{items} deletes:{deletions} filters:{tables} \
         max_iterations:{moves_max} expansion:{expansion}"
    ));
    Ok(())
}

fn scan_dump(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let cursor = integer(args).filter(|&cursor| cursor >= 0).ok_or(CuckooError::Cursor)?;
    let cuckoo: &Cuckoo = cx.keys.read_extension(key)?.ok_or(FilterError::NotFound)?;
    let chunk = match cursor {
        _ if cuckoo.items == 0 => None,
        0 => Some((1, cuckoo.header())),
        _ => cuckoo.dump_chunk(cursor),
    };
    cx.reply.array(2);
    cx.reply.integer(chunk.as_ref().map_or(0, |(next, _)| *next));
    match chunk {
        Some((_, chunk)) => cx.reply.bulk(chunk),
        None => cx.reply.null(),
    }
    Ok(())
}

fn load_chunk(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let cursor = integer(args).filter(|&cursor| cursor != 0).ok_or(CuckooError::Cursor)?;
    let chunk = args.bytes()?;
    match (filter::peek::<Cuckoo>(cx, key)?, cursor) {
        (Some(_), 1) => return Err(FilterError::Exists.into()),
        (None, 1) if chunk.len() != HEADER_BYTES => return Err(CuckooError::HeaderLength.into()),
        (None, 1) => {
            let cuckoo = Cuckoo::from_header(chunk, cx.budget).ok_or(CuckooError::Header)?;
            cx.keys.put_extension(key, cuckoo);
        }
        (None, _) => return Err(FilterError::NotFound.into()),
        (Some(cuckoo), _) => {
            let position = cuckoo.locate_chunk(cursor, chunk);
            let position = position
                .filter(|&(index, offset)| !chunk.is_empty() && cuckoo.fits(index, offset, chunk));
            let (index, offset) = position.ok_or(CuckooError::Chunk)?;
            cx.keys.edit_extension(key, |cuckoo: &mut Cuckoo| {
                cuckoo.tables[index].slots.write(offset, chunk)
            })?;
        }
    }
    row::reply_changed(cx)
}
