//! The entry points of the fuzz targets. No input may cause a panic. Each function returns whether its input is valid.

use crate::arguments::Arguments;
use crate::catalog::Catalog;
use crate::clock::Clock;
use crate::query::expansion::{Expander, Expansions};
use crate::query::explain::explain;
use crate::query::parser::{Parameters, Syntax, parse_query};
use crate::schema::definition::Definition;
use crate::value::Value;
use crate::{expression, snapshot};
use keyspace::DbId;
use std::sync::LazyLock;

/// The arguments of FT.CREATE for an index with every field type.
const INDEX: &str = "i FILTER @n>0 SCHEMA t TEXT INDEXEMPTY p TEXT PHONETIC dm:en g TAG INDEXMISSING n NUMERIC \
    l GEO s GEOSHAPE FLAT v VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";

static DEFINITION: LazyLock<Option<Definition>> = LazyLock::new(|| {
    Definition::parse(Arguments(&INDEX.split(' ').map(str::as_bytes).collect::<Vec<_>>())).ok()
});

/// Parses, expands and explains a query in both grammars. The bytes after the first zero byte are the parameter `$x`.
pub fn query(input: &[u8]) -> bool {
    let Some(definition) = &*DEFINITION else { return false };
    let (text, parameter) = split(input);
    let parameters = &Parameters::from([(b"x".to_vec(), parameter.to_vec())]);
    let clock = &Clock::for_filter();
    let is_valid = |dialect| {
        let syntax = Syntax { definition, parameters, dialect, keeps_stop_words: false, clock };
        let language = definition.language;
        let expander =
            Expander { definition, language, expansions: Expansions::All, phonetic: None, clock };
        parse_query(text, syntax)
            .and_then(|mut root| {
                expander.expand(&mut root).and_then(|()| explain(&root, definition, clock))
            })
            .is_ok()
    };
    [1, 2].map(is_valid).contains(&true)
}

/// Parses and evaluates an expression. The bytes after the first zero byte are the property `@x`. `@n` is a number, `@l` is a
/// list, and all other properties are missing.
pub fn expression(input: &[u8]) -> bool {
    let (text, property) = split(input);
    let list = Value::List([Value::Null, property.into()].into());
    let row = [property.into(), Value::Number(-1.5), list, Value::Missing];
    let mut column_of =
        |name: &[u8]| Ok([b"x", b"n", b"l"].iter().position(|one| name == *one).unwrap_or(3));
    expression::parse(text, &mut column_of)
        .and_then(|parsed| parsed.evaluate(&row, &Clock::for_filter()))
        .is_ok()
}

/// Decodes a catalog that another node sent, and a definition in the RDB format, whose version is the first byte.
pub fn definition(input: &[u8]) -> bool {
    let mut catalog = Catalog::default();
    let _ = catalog.apply_encoded(input);
    if let [version, fields @ ..] = input
        && let Some(definition) = snapshot::decode_definition((*version).into(), fields)
    {
        catalog.insert(DbId::ZERO, Definition::clone(&definition));
    }
    !catalog.encode().is_empty()
}

fn split(input: &[u8]) -> (&[u8], &[u8]) {
    let mut parts = input.splitn(2, |&byte| byte == 0);
    (parts.next().unwrap_or_default(), parts.next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::format::{self, Output};
    use base::random::Random;
    use values::Field;

    const CORRUPTIONS: usize = 1_000;

    /// Checks that `run` accepts each sample, and feeds it samples with random bytes and with pieces of other samples.
    fn corrupt(run: fn(&[u8]) -> bool, samples: &[&[u8]]) {
        let mut random = Random::from_seed(41);
        let mut below = |bound: usize| random.below(bound as u64) as usize;
        for sample in samples {
            assert!(run(sample), "{}", sample.escape_ascii());
            for _ in 0..CORRUPTIONS {
                let mut input = sample.to_vec();
                for _ in 0..=below(3) {
                    let at = below(input.len() + 1);
                    let other = samples[below(samples.len())];
                    let end = input.len().min(at + below(3));
                    let piece = &other[below(other.len())..];
                    if below(4) == 0 {
                        input.splice(at..end, [below(256) as u8]);
                    } else {
                        input.splice(at..end, piece.iter().copied().take(below(8)));
                    }
                }
                let result = std::panic::catch_unwind(|| run(&input));
                assert!(result.is_ok(), "{}", input.escape_ascii());
            }
        }
    }

    #[test]
    fn corrupted_queries_cause_no_panic() {
        let samples = [
            r#"(cars|"red bus") -@t|p:wal* ~%%smith%% *ing w'a?\*b*' caf\é"#,
            "(@p:(jon smith))=>{$weight:2.5; $slop:1; $inorder:true; $phonetic:false}",
            "@g:{a b | c\\-d | ef* | $x} ismissing(@g) @t:\"\"\0tag",
            "@n:[(-1e3 +inf] @n>=$x @n!=2 @l:[13.4 52.5 10 km]\x007",
            "(@g:{a})=>[KNN 3 @v $x EF_RUNTIME 10 AS d]\0abcd",
            "@v:[VECTOR_RANGE 0.5 $x]=>{$YIELD_DISTANCE_AS:d; $EPSILON:0.1}\0abcd",
            "@s:[WITHIN $x]\0POLYGON((0 0, 0 4, 4 4, 0 0))",
        ];
        corrupt(query, &samples.map(str::as_bytes));
    }

    #[test]
    fn corrupted_expressions_cause_no_panic() {
        let samples = [
            "(@n + 2e3) * -3 % 7 ^ 2 / 0 >= floor(log2(abs(@n))) && !exists(@m) || @l == 'a'",
            "format(\"%s-%s\", upper(substr(@x, 1, -1)), split(@x, ',', ' '))\0é, b",
            "case(contains(@x, ''), strlen(@x), startswith(to_str(@n), lower(@x)))\0text",
            "timefmt(month(1700000000) + day(99999999999) + dayofyear(0), @x)\0%Y-%m-%d %H:%M",
            "parsetime(@x, '%Y-%m-%d %H:%M') + to_number('1e308')\x002024-02-29 23:59",
            "geodistance(@x, 13.4, 52.5)\x001.5,2.5",
        ];
        corrupt(expression, &samples.map(str::as_bytes));
    }

    #[test]
    fn corrupted_definitions_cause_no_panic() {
        let index = DEFINITION.clone().unwrap();
        let mut stored = vec![26];
        // Each field has an opcode. 0x81 introduces a length of 64 bits.
        let mut write = |field: Field<'_>| {
            let number =
                |opcode, number: u64| [&[opcode, 0x81][..], &number.to_be_bytes()].concat();
            stored.extend(match field {
                Field::Unsigned(value) => number(2, value),
                Field::Double(value) => [&[4][..], &value.to_le_bytes()].concat(),
                Field::Bytes(bytes) => [&number(5, bytes.len() as u64), bytes].concat(),
                other => panic!("{other:?}"),
            });
        };
        format::save(&index, &mut Output(&mut write));
        stored.push(0);
        let mut catalog = Catalog::default();
        catalog.insert(DbId::client(1), index);
        corrupt(definition, &[&stored, &catalog.encode()]);
    }
}
