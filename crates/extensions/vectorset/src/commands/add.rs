//! VADD: adds an element to a vector set, or replaces its vector.
//!
//! With CAS, the neighbors of a new element are searched without the shard lock, so searches of the same set continue.

use super::vector::{self, dimension_mismatch, invalid_vector};
use super::{EF_MAX, ELEMENT, KEY, WRITE, invalid, is_single_threaded, positive, take_option};
use crate::names::Names;
use crate::projection::Projection;
use crate::set::{DIMENSIONS_MAX, M_DEFAULT, M_RANGE, VectorSet};
use engine::keys::extension_value;
use engine::{Args, Command, CommandError, CommandResult, Context};
use hnsw::{Graph, NodeId, Quantization, Space};
use spec::{Arg, CommandSpec, Flag, ReplyShape};

/// The number of candidates for the links of a new node, unless EF is specified.
const EF_DEFAULT: usize = 200;

/// The maximum number of weights in a new projection matrix.
const WEIGHTS_MAX: usize = 1 << 26;

pub(super) const VADD: Command = Command {
    spec: CommandSpec {
        name: "vadd",
        summary: "Adds an element to a vector set, or replaces its vector.",
        complexity: "O(log N), where N is the number of elements.",
        flags: &[Flag::Write, Flag::DenyOom],
        args: &[
            KEY,
            Arg::integer("dim").token("REDUCE").optional(),
            Arg::one_of("format", &[Arg::word("fp32", "FP32"), Arg::word("values", "VALUES")]),
            Arg::bytes("vector"),
            ELEMENT,
            Arg::word("cas", "CAS").optional(),
            Arg::one_of(
                "quant_type",
                &[Arg::word("noquant", "NOQUANT"), Arg::word("bin", "BIN"), Arg::word("q8", "Q8")],
            )
            .optional(),
            Arg::integer("build-exploration-factor").token("EF").optional(),
            Arg::bytes("attributes").token("SETATTR").optional(),
            Arg::integer("numlinks").token("M").optional(),
        ],
        reply: &[ReplyShape::Any("Whether the element is new.")],
        ..WRITE
    },
    run: vadd,
    subcommands: &[],
};

/// The arguments after the key.
struct Addition<'a> {
    reduce: Option<usize>,
    values: Vec<f32>,
    name: &'a [u8],
    quantization: Quantization,
    m: usize,
    ef: usize,
    attributes: Option<&'a [u8]>,
    is_cas: bool,
}

fn parse<'a>(args: &mut Args<'a>) -> Result<Addition<'a>, CommandError> {
    let reduce = take_option(args, "REDUCE").map(|text| positive(text, DIMENSIONS_MAX));
    let reduce = reduce.map(|count| count.ok_or_else(invalid_vector)).transpose()?;
    let values = vector::parse(args).filter(|values| reduce <= Some(values.len()));
    let mut addition = Addition {
        reduce,
        values: values.ok_or_else(invalid_vector)?,
        name: args.next().ok_or_else(|| CommandError::Arity("VADD".into()))?,
        quantization: Quantization::Q8,
        m: M_DEFAULT,
        ef: EF_DEFAULT,
        attributes: None,
        is_cas: false,
    };
    while args.left() > 0 {
        if let Some(text) = take_option(args, "EF") {
            addition.ef = positive(text, EF_MAX).ok_or_else(|| invalid("EF"))?;
        } else if let Some(text) = take_option(args, "M") {
            let m = positive(text, usize::MAX).filter(|m| M_RANGE.contains(m));
            addition.m = m.ok_or_else(|| invalid("M"))?;
        } else if let Some(text) = take_option(args, "SETATTR") {
            addition.attributes = Some(text);
        } else if args.take_token("NOQUANT") {
            addition.quantization = Quantization::None;
        } else if args.take_token("BIN") {
            addition.quantization = Quantization::Binary;
        } else if args.take_token("Q8") {
            addition.quantization = Quantization::Q8;
        } else if args.take_token("CAS") {
            addition.is_cas = true;
        } else {
            return Err(invalid("option after element"));
        }
    }
    Ok(addition)
}

impl Addition<'_> {
    fn new_set(&self) -> VectorSet {
        let dimensions = self.reduce.unwrap_or(self.values.len());
        let space = Space { dimensions, quantization: self.quantization };
        let graph = Graph::new(space, self.m);
        let projection = self.reduce.map(|rows| Projection::new(self.values.len(), rows));
        VectorSet::new(space, graph, Names::new(), projection)
    }

    /// Checks the options against `set`, and returns the vector in its dimensions.
    fn values_for(&self, set: &VectorSet) -> Result<Vec<f32>, CommandError> {
        let Space { dimensions, quantization } = set.space;
        let refuse = |text: &str| Err(CommandError::text(text));
        if quantization != self.quantization {
            return refuse("ERR asked quantization mismatch with existing vector set");
        }
        if set.graph.m() != self.m {
            return refuse("ERR asked M value mismatch with existing vector set");
        }
        if set.graph.len() >= NodeId::MAX - 1 {
            return refuse("ERR vector set has the maximum number of elements");
        }
        match (&set.projection, self.reduce) {
            (Some(projection), Some(rows)) if rows == dimensions => {
                vector::project(projection, &self.values)
            }
            (None, None) if self.values.len() == dimensions => Ok(self.values.clone()),
            (None, Some(_)) if self.values.len() == dimensions => {
                refuse("ERR cannot add projection to existing set without projection")
            }
            _ => Err(dimension_mismatch(self.values.len(), dimensions)),
        }
    }
}

fn vadd(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let addition = parse(args)?;
    let mut prepared = None;
    if addition.is_cas
        && !is_single_threaded(cx)
        && let Some(value) = cx.keys.peek(key).and_then(extension_value).cloned()
        && let Some(set) = value.get::<VectorSet>()
        && set.names.find(addition.name).is_none()
        && let Ok(values) = addition.values_for(set)
        && cx.unlock_key()
    {
        prepared = Some(set.prepare(addition.name, &values, addition.ef));
        if !cx.relock_key(key) {
            // The request is parked and runs again.
            return Ok(());
        }
    }
    let add = |set: &mut VectorSet, values: &[f32]| {
        set.add(addition.name, values, addition.ef, addition.attributes, prepared)
    };
    let existing = cx.keys.peek(key).map(extension_value);
    let is_new = if let Some(value) = existing {
        let set = value.and_then(|value| value.get()).ok_or(CommandError::WrongType)?;
        let values = addition.values_for(set)?;
        cx.keys.edit_extension(key, |set| add(set, &values))?.ok_or(CommandError::Internal)?
    } else {
        let weights = addition.reduce.unwrap_or(0).saturating_mul(addition.values.len());
        if weights > WEIGHTS_MAX && !cx.session.is_replaying {
            return Err(CommandError::text(format!(
                "ERR projection matrix exceeds {WEIGHTS_MAX} weights"
            )));
        }
        let matrix_bytes = weights.saturating_mul(size_of::<f32>()) as u64;
        cx.budget.approve_value(matrix_bytes).ok_or(CommandError::OutOfMemory)?;
        let mut set = addition.new_set();
        let values = addition.values_for(&set)?;
        add(&mut set, &values);
        cx.keys.put_extension(key, set);
        true
    };
    cx.effects.changed_silently();
    cx.reply.boolean(is_new);
    Ok(())
}
