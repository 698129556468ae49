//! The BF.* commands.

use super::value::{Bloom, GrowthError, Parameters};
use crate::arguments::{after, arity_error, double, integer};
use crate::filter::{self, Filter, FilterError};
use crate::row::{self, KEY, KEY_ITEM, KEY_ITEMS, READ_FAST, WRITE_FAST, command};
use crate::settings::{self, BLOOM_CAPACITY, BLOOM_EXPANSION, ERROR_RATE_MAX, is_probability};
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, ReplyShape};

const READ: CommandSpec = CommandSpec { flags: READ_FAST, ..row::reader("bloom", "1.0.0") };
const WRITE: CommandSpec = row::writer("bloom", "1.0.0");

const EXPANSION: Arg = Arg::integer("expansion").token("EXPANSION").optional();
const NONSCALING: Arg = Arg::word("nonscaling", "NONSCALING").optional();
const PER_ITEM: &str = "O(K) per item, where K is the number of hash functions of all sub-filters.";
const ADDED: &[ReplyShape] =
    &[ReplyShape::Array("For each item, whether it was added, or an error.")];

pub(crate) const COMMANDS: &[Command] = &[
    command(
        reserve,
        CommandSpec {
            name: "bf.reserve",
            summary: "Creates an empty Bloom filter.",
            complexity: "O(N), where N is the capacity.",
            flags: WRITE_FAST,
            args: &[
                KEY,
                Arg::double("error_rate"),
                Arg::integer("capacity"),
                EXPANSION,
                NONSCALING,
            ],
            ..WRITE
        },
    ),
    command(
        add,
        CommandSpec {
            name: "bf.add",
            summary: "Adds an item to a Bloom filter. Creates the key if it does not exist.",
            complexity: PER_ITEM,
            args: KEY_ITEM,
            reply: &[ReplyShape::Any(
                "1 if the item was added, or 0 if it may have been added before.",
            )],
            ..WRITE
        },
    ),
    command(
        add_many,
        CommandSpec {
            name: "bf.madd",
            summary: "Adds items to a Bloom filter. Creates the key if it does not exist.",
            complexity: PER_ITEM,
            args: KEY_ITEMS,
            reply: ADDED,
            ..WRITE
        },
    ),
    command(
        insert,
        CommandSpec {
            name: "bf.insert",
            summary: "Adds items to a Bloom filter, which is created with the given parameters if it does not exist.",
            complexity: PER_ITEM,
            args: &[
                KEY,
                Arg::integer("capacity").token("CAPACITY").optional(),
                Arg::double("error").token("ERROR").optional(),
                EXPANSION,
                Arg::word("nocreate", "NOCREATE").optional(),
                NONSCALING,
                Arg::word("items", "ITEMS"),
                Arg::bytes("item").multiple(),
            ],
            reply: ADDED,
            ..WRITE
        },
    ),
    command(
        filter::exists::<Bloom>,
        CommandSpec {
            name: "bf.exists",
            summary: "Tests whether an item may be in a Bloom filter.",
            complexity: PER_ITEM,
            args: KEY_ITEM,
            reply: &[ReplyShape::Any("1 if the item may have been added, or 0 if it has not.")],
            ..READ
        },
    ),
    command(
        filter::exists_many::<Bloom>,
        CommandSpec {
            name: "bf.mexists",
            summary: "Tests whether items may be in a Bloom filter.",
            complexity: PER_ITEM,
            args: KEY_ITEMS,
            reply: &[ReplyShape::Array("For each item, whether it may have been added.")],
            ..READ
        },
    ),
    command(
        cardinality,
        CommandSpec {
            name: "bf.card",
            since: "2.4.4",
            summary: "Returns the number of items that were added to a Bloom filter.",
            reply: &[ReplyShape::Integer("The number of items, or 0 if the key does not exist.")],
            ..READ
        },
    ),
    command(
        info,
        CommandSpec {
            name: "bf.info",
            summary: "Returns the parameters and counters of a Bloom filter.",
            args: &[
                KEY,
                Arg::one_of(
                    "single_value",
                    &[
                        Arg::word("capacity", "CAPACITY"),
                        Arg::word("size", "SIZE"),
                        Arg::word("filters", "FILTERS"),
                        Arg::word("items", "ITEMS"),
                        Arg::word("expansion", "EXPANSION"),
                    ],
                )
                .optional(),
            ],
            reply: &[
                ReplyShape::Map("Names and values."),
                ReplyShape::Array("The requested value, in RESP2."),
            ],
            ..READ
        },
    ),
    command(
        debug,
        CommandSpec {
            name: "bf.debug",
            summary: "Describes the sub-filters of a Bloom filter.",
            reply: &[ReplyShape::Array("The number of items, and one line per sub-filter.")],
            ..READ
        },
    ),
    command(
        scan_dump,
        CommandSpec {
            name: "bf.scandump",
            summary: "Returns the next chunk of the dump of a Bloom filter.",
            ..filter::scan_dump_row("bloom")
        },
    ),
    command(
        load_chunk,
        CommandSpec {
            name: "bf.loadchunk",
            summary: "Restores a chunk that BF.SCANDUMP returned.",
            ..filter::load_chunk_row("bloom")
        },
    ),
];

#[derive(Clone, Copy, Debug, thiserror::Error)]
enum BloomError {
    #[error("ERR bad error rate")]
    ErrorRate,
    #[error("ERR error rate must be in the range (0.000000, 1.000000)")]
    ErrorRateRange,
    #[error("ERR bad capacity")]
    Capacity,
    #[error("ERR capacity must be in the range [{}, {}]", BLOOM_CAPACITY.min, BLOOM_CAPACITY.max)]
    CapacityRange,
    #[error("ERR no expansion")]
    MissingExpansion,
    #[error("ERR bad expansion")]
    Expansion,
    #[error("ERR expansion must be in the range [{}, {}]", BLOOM_EXPANSION.min, BLOOM_EXPANSION.max)]
    ExpansionRange,
    #[error("Nonscaling filters cannot expand")]
    ExpansionWithoutScaling,
    #[error("Bad error rate")]
    InsertErrorRate,
    #[error("Bad expansion")]
    InsertExpansion,
    #[error("ERR could not create filter")]
    Shape,
    #[error("ERR non scaling filter is full")]
    Full,
    #[error("ERR problem inserting into filter")]
    Growth,
    #[error("Invalid information value")]
    InfoField,
    #[error("Second argument must be numeric")]
    ScanCursor,
    #[error("ERR Second argument must be numeric")]
    LoadCursor,
    #[error("ERR received bad data")]
    BadData,
    #[error("ERR invalid offset - no link found")]
    ChunkOffset,
    #[error("ERR invalid chunk - Too big for current filter")]
    ChunkSize,
}

impl From<BloomError> for CommandError {
    fn from(error: BloomError) -> CommandError {
        CommandError::text(error.to_string())
    }
}

/// The options of a command that adds items. Missing parameters come from the settings.
#[derive(Clone, Copy, Default)]
struct Options {
    capacity: Option<i64>,
    error_rate: Option<f64>,
    expansion: Option<i64>,
    is_nonscaling: bool,
    requires_key: bool,
}

fn reserve(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if args.left() > 6 {
        return Err(arity_error(args));
    }
    let key = args.key()?;
    let error_rate = double(args).ok_or(BloomError::ErrorRate)?;
    if !is_probability(error_rate) {
        return Err(BloomError::ErrorRateRange.into());
    }
    let capacity = integer(args).ok_or(BloomError::Capacity)?;
    if !BLOOM_CAPACITY.range().contains(&capacity) {
        return Err(BloomError::CapacityRange.into());
    }
    let mut options = Options {
        capacity: Some(capacity),
        error_rate: Some(error_rate),
        is_nonscaling: after(args, "NONSCALING").is_some(),
        ..Options::default()
    };
    if let Some(mut rest) = after(args, "EXPANSION") {
        rest.peek().ok_or(BloomError::MissingExpansion)?;
        let expansion = integer(&mut rest).ok_or(BloomError::Expansion)?;
        let is_disabled = BLOOM_EXPANSION.get(cx) == 0 && !cx.session.is_replaying;
        if expansion != 0 && (options.is_nonscaling || is_disabled) {
            return Err(BloomError::ExpansionWithoutScaling.into());
        }
        if !BLOOM_EXPANSION.range().contains(&expansion) {
            return Err(BloomError::ExpansionRange.into());
        }
        options.expansion = Some(expansion);
    }
    if filter::peek::<Bloom>(cx, key)?.is_some() {
        return Err(FilterError::Exists.into());
    }
    create(cx, key, options)?;
    cx.reply.ok();
    Ok(())
}

fn create(cx: &mut Context<'_>, key: &[u8], options: Options) -> CommandResult {
    let default_expansion = BLOOM_EXPANSION.get(cx);
    let expansion = options.expansion.unwrap_or(default_expansion);
    let is_disabled = default_expansion == 0 && !cx.session.is_replaying;
    let parameters = Parameters {
        capacity: options.capacity.unwrap_or_else(|| BLOOM_CAPACITY.get(cx)).unsigned_abs(),
        error_rate: options
            .error_rate
            .unwrap_or_else(|| settings::error_rate(cx))
            .min(ERROR_RATE_MAX),
        expansion: expansion.try_into().map_err(|_| BloomError::Shape)?,
        is_scaling: expansion != 0 && !options.is_nonscaling && !is_disabled,
    };
    let bloom = Bloom::new(parameters, cx.budget).map_err(|error| match error {
        GrowthError::Memory => CommandError::from(FilterError::Memory),
        _ => BloomError::Shape.into(),
    })?;
    filter::create(cx, key, bloom);
    Ok(())
}

fn add(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let item = args.bytes()?;
    let budget = cx.budget;
    let add = |cx: &mut Context<'_>| {
        cx.keys.edit_extension(key, |bloom: &mut Bloom| bloom.add(item, budget))
    };
    let mut result = add(cx)?;
    if result.is_none() {
        create(cx, key, Options::default())?;
        result = add(cx)?;
        filter::log_insertion::<Bloom>(cx, key, std::iter::once(item));
    }
    cx.reply.boolean(result.ok_or(CommandError::Internal)?.map_err(insertion_error)?);
    cx.effects.changed_silently();
    Ok(())
}

fn insertion_error(error: GrowthError) -> BloomError {
    if error == GrowthError::NoScaling { BloomError::Full } else { BloomError::Growth }
}

fn add_many(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    add_items(cx, key, args, Options::default())
}

fn insert(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let mut options = Options::default();
    // Redis recognizes an option by its first letters.
    while let Some(option) = args.next() {
        let letter = |at: usize| option.get(at).map_or(0, u8::to_ascii_lowercase);
        match [letter(0), letter(1), letter(2)] {
            [b'i' | b'e' | b'c', ..] if args.left() == 0 => break,
            [b'i', ..] => return add_items(cx, key, args, options),
            [b'e', b'r', _] => {
                let rate = double(args).filter(|&rate| is_probability(rate));
                options.error_rate = Some(rate.ok_or(BloomError::InsertErrorRate)?);
            }
            [b'e', ..] => {
                let factor =
                    integer(args).filter(|factor| BLOOM_EXPANSION.range().contains(factor));
                options.expansion = Some(factor.ok_or(BloomError::InsertExpansion)?);
            }
            [b'c', ..] => {
                let items = integer(args).filter(|items| BLOOM_CAPACITY.range().contains(items));
                options.capacity = Some(items.ok_or(FilterError::Capacity)?);
            }
            [b'n', _, b'c'] => options.requires_key = true,
            [b'n', ..] => options.is_nonscaling = true,
            _ => return Err(FilterError::UnknownOption.into()),
        }
    }
    Err(arity_error(args))
}

fn add_items(
    cx: &mut Context<'_>,
    key: &[u8],
    items: &Args<'_>,
    options: Options,
) -> CommandResult {
    let is_new = filter::peek::<Bloom>(cx, key)?.is_none();
    if is_new && options.requires_key {
        return Err(FilterError::NotFound.into());
    } else if is_new {
        create(cx, key, options)?;
    }
    let budget = cx.budget;
    let mut results = Vec::with_capacity(items.left());
    cx.keys.edit_extension(key, |bloom: &mut Bloom| {
        for item in items.arguments() {
            results.push(bloom.add(item, budget));
            if results.last() == Some(&Err(GrowthError::NoScaling)) {
                break;
            }
        }
    })?;
    if is_new || results.contains(&Err(GrowthError::Memory)) {
        let added = items.arguments().zip(&results).filter(|(_, result)| **result == Ok(true));
        filter::log_insertion::<Bloom>(cx, key, added.map(|(item, _)| item));
    } else {
        cx.effects.changed_silently();
    }
    cx.reply.array(results.len());
    for result in results {
        match result {
            Ok(is_added) => cx.reply.boolean(is_added),
            Err(error) => cx.reply.error(insertion_error(error).to_string()),
        }
    }
    Ok(())
}

fn cardinality(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let items = cx.keys.read_extension(args.key()?)?.map_or(0, Bloom::items);
    cx.reply.integer(items.cast_signed());
    Ok(())
}

fn info(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if args.left() > 2 {
        return Err(arity_error(args));
    }
    let bloom: &Bloom = cx.keys.read_extension(args.key()?)?.ok_or(FilterError::NotFound)?;
    let all = [
        ("CAPACITY", "Capacity", Some(bloom.capacity())),
        ("SIZE", "Size", Some(bloom.reported_bytes())),
        ("FILTERS", "Number of filters", Some(bloom.layers.len() as u64)),
        ("ITEMS", "Number of items inserted", Some(bloom.items())),
        ("EXPANSION", "Expansion rate", bloom.is_scaling().then_some(bloom.expansion.into())),
    ];
    let fields = if args.left() == 0 {
        &all[..]
    } else {
        let field = all.iter().find(|(token, ..)| args.take_token(token));
        std::slice::from_ref(field.ok_or(BloomError::InfoField)?)
    };
    let has_names = fields.len() > 1 || cx.reply.is_resp3();
    if has_names {
        cx.reply.map(fields.len());
    } else {
        cx.reply.array(1);
    }
    for (_, name, value) in fields {
        if has_names {
            cx.reply.simple(name);
        }
        match value {
            Some(value) => cx.reply.integer(value.cast_signed()),
            None => cx.reply.null(),
        }
    }
    Ok(())
}

fn debug(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let bloom: &Bloom = cx.keys.read_extension(args.key()?)?.ok_or(FilterError::NotFound)?;
    cx.reply.array(1 + bloom.layers.len());
    cx.reply.bulk(format!("size:{}", bloom.items()));
    for layer in &bloom.layers {
        let mut line = format!(
            "bytes:{} bits:{} hashes:{} hashwidth:{} capacity:{} size:{} ratio:",
            layer.table.len(),
            layer.shape.bits,
            layer.shape.hashes,
            bloom.hash_bits(),
            layer.shape.capacity,
            layer.items,
        )
        .into_bytes();
        base::double::write_digits(&mut line, layer.shape.error_rate, 6);
        cx.reply.bulk(line);
    }
    Ok(())
}

fn scan_dump(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let bloom: &Bloom = cx.keys.read_extension(args.key()?)?.ok_or(FilterError::NotFound)?;
    let (next, chunk) = match integer(args).ok_or(BloomError::ScanCursor)? {
        0 => (1, bloom.header()),
        cursor => bloom.dump_chunk(cursor).unwrap_or_default(),
    };
    cx.reply.array(2);
    cx.reply.integer(next);
    cx.reply.bulk(chunk);
    Ok(())
}

fn load_chunk(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let cursor = integer(args).ok_or(BloomError::LoadCursor)?;
    let chunk = args.bytes()?;
    let Some(bloom) = filter::peek::<Bloom>(cx, key)? else {
        if cursor != 1 {
            return Err(FilterError::NotFound.into());
        }
        let bloom = Bloom::from_header(chunk, cx.budget).ok_or(BloomError::BadData)?;
        cx.keys.put_extension(key, bloom);
        return row::reply_changed(cx);
    };
    if cursor <= 0 || cursor.unsigned_abs() < chunk.len() as u64 {
        return Err(BloomError::BadData.into());
    }
    let (index, offset) = bloom.locate_chunk(cursor, chunk).ok_or(BloomError::ChunkOffset)?;
    if !bloom.fits(index, offset, chunk) {
        return Err(BloomError::ChunkSize.into());
    }
    cx.keys
        .edit_extension(key, |bloom: &mut Bloom| bloom.layers[index].table.write(offset, chunk))?;
    row::reply_changed(cx)
}
