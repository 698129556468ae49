//! FT.HYBRID: fuses the results of a text query and of a vector query, and passes them through a pipeline.

use super::Target;
use super::aggregate::SCORE_PROPERTY;
use crate::aggregate::plan::{Clauses, Planner};
use crate::aggregate::{Order, Pipeline};
use crate::arguments::{Arguments, Bytes, is, parse};
use crate::clock::Clock;
use crate::cursors::{self, Cursor, CursorOptions, Cursors, Rest};
use crate::error::{Code, Error, Result, TIMEOUT, show};
use crate::execution::Query;
use crate::page::Page;
use crate::query::{Kind, Node, Reach, VectorQuery};
use crate::ranking::Top;
use crate::rows::{self, Reader, Row, Source};
use crate::run::Run;
use crate::schema::definition::KEY_PROPERTY;
use crate::schema::field::FieldType;
use crate::selection::{Common, Selection, Window};
use crate::settings;
use crate::table::Table;
use crate::value::Value;
use engine::CommandError;
use hnsw::Metric;
use resp::reply::Writer;
use std::sync::Arc;

/// The columns that follow the key. A shard's row has a text score or a distance.
const TEXT_SCORE: usize = 1;
const VECTOR_SCORE: usize = 2;
const SCORE: usize = 3;

/// The names of those scores, unless `YIELD_SCORE_AS` shows them.
const HIDDEN_TEXT_SCORE: &[u8] = b"\0text";
const HIDDEN_VECTOR_SCORE: &[u8] = b"\0vector";

#[derive(Clone, Copy)]
enum Fusion {
    /// Reciprocal rank fusion, with its constant.
    Rank(f64),
    /// The weights of the text score and of the vector score.
    Linear([f64; 2]),
}

/// The clauses before the pipeline.
struct Head<'a> {
    text: &'a [u8],
    field: &'a [u8],
    vector: &'a [u8],
    reach: Reach,
    vector_options: Vec<[&'a [u8]; 2]>,
    filter: Option<&'a [u8]>,
    fusion: Fusion,
    window: usize,
    /// The names of the text score, the vector score and the combined score.
    aliases: [Option<&'a [u8]>; 3],
}

pub(super) struct Hybrid {
    selections: [Selection; 2],
    pipeline: Pipeline,
    metric: Metric,
    fusion: Fusion,
    /// The number of results of each query that are fused.
    counts: [usize; 2],
    timeout_ms: u64,
    cursor: Option<(Arc<Cursors>, CursorOptions)>,
}

fn require(arguments: &mut Arguments<'_>, keyword: &str) -> Result<()> {
    if arguments.take(keyword) {
        Ok(())
    } else {
        Code::Syntax.fail(format_args!("{keyword} argument is required"))
    }
}

impl<'a> Head<'a> {
    fn parse(arguments: &mut Arguments<'a>, common: &mut Common) -> Result<Head<'a>> {
        // The number of queries is optional.
        arguments.take("2");
        require(arguments, "SEARCH")?;
        let text = arguments.word("SEARCH")?;
        let mut text_alias = None;
        loop {
            if arguments.take("SCORER") {
                common.parse_option(b"SCORER", arguments)?;
            } else if arguments.take("YIELD_SCORE_AS") {
                text_alias = Some(arguments.word("YIELD_SCORE_AS")?);
            } else {
                break;
            }
        }
        require(arguments, "VSIM")?;
        let field = arguments
            .word("VSIM")?
            .strip_prefix(b"@")
            .ok_or_else(|| Code::Syntax.error("Missing @ prefix for vector field name"))?;
        let vector = arguments.word("VSIM")?;
        let aliases = [text_alias, None, None];
        let mut head = Head {
            text,
            field,
            vector,
            reach: Reach::Nearest(10),
            vector_options: Vec::new(),
            filter: None,
            fusion: Fusion::Rank(60.0),
            window: 20,
            aliases,
        };
        head.parse_vector_clauses(arguments)?;
        if arguments.take("COMBINE") {
            head.parse_fusion(arguments)?;
        }
        Ok(head)
    }

    fn parse_vector_clauses(&mut self, arguments: &mut Arguments<'a>) -> Result<()> {
        if arguments.take("KNN") || arguments.take("RANGE") {
            self.parse_vector_options(arguments.counted("VSIM")?)?;
        }
        if arguments.take("FILTER") {
            if arguments.peek().and_then(parse::<usize>).is_some() {
                let mut list = arguments.counted("FILTER")?;
                self.filter = Some(list.word("FILTER")?);
                self.parse_vector_options(list)?;
            } else {
                self.filter = Some(arguments.word("FILTER")?);
            }
        }
        while let Some(list) = arguments.0.get(..2).filter(|list| {
            ["POLICY", "BATCH_SIZE", "YIELD_SCORE_AS"].iter().any(|name| is(list[0], name))
        }) {
            self.parse_vector_options(Arguments(list))?;
            arguments.0 = &arguments.0[2..];
        }
        Ok(())
    }

    fn parse_vector_options(&mut self, mut list: Arguments<'a>) -> Result<()> {
        while let Some(name) = list.next() {
            match &name.to_ascii_uppercase()[..] {
                b"K" => self.reach = Reach::Nearest(list.within("K", 1, usize::MAX)?),
                b"RADIUS" => self.reach = Reach::Radius(list.number("RADIUS")?),
                b"YIELD_SCORE_AS" => self.aliases[1] = Some(list.word("YIELD_SCORE_AS")?),
                _ => self.vector_options.push([name, list.word(&show(name))?]),
            }
        }
        Ok(())
    }

    fn parse_fusion(&mut self, arguments: &mut Arguments<'a>) -> Result<()> {
        self.fusion = arguments
            .choice("COMBINE", &[("RRF", self.fusion), ("LINEAR", Fusion::Linear([0.3, 0.7]))])?;
        let mut list = arguments.counted("COMBINE")?;
        while let Some(name) = list.next() {
            match (&name.to_ascii_uppercase()[..], &mut self.fusion) {
                (b"WINDOW", _) => self.window = list.within("WINDOW", 1, usize::MAX)?,
                (b"YIELD_SCORE_AS", _) => self.aliases[2] = Some(list.word("YIELD_SCORE_AS")?),
                (b"CONSTANT", Fusion::Rank(constant)) => {
                    *constant = list.within("CONSTANT", 0.0, f64::MAX)?;
                }
                (b"ALPHA", Fusion::Linear([alpha, _])) => *alpha = list.number("ALPHA")?,
                (b"BETA", Fusion::Linear([_, beta])) => *beta = list.number("BETA")?,
                _ => return Err(Error::unknown_argument(name)),
            }
        }
        if arguments.take("YIELD_SCORE_AS") {
            self.aliases[2] = Some(arguments.word("YIELD_SCORE_AS")?);
        }
        Ok(())
    }

    fn selections(&self, common: &Common, clock: &Clock<'_>) -> Result<([Selection; 2], Metric)> {
        let select = |text| {
            let selection = common.select(text, clock)?;
            if selection.root.vector_queries().is_empty() {
                return Ok(selection);
            }
            Code::VectorNotAllowed
                .fail("Vector expressions are not allowed in FT.HYBRID SEARCH or VSIM FILTER")
        };
        let (number, field) = common.definition.field(self.field).ok_or_else(|| {
            Code::Syntax.error(format_args!("Unknown field `{}`", show(self.field)))
        })?;
        let name = self.vector.strip_prefix(b"$").ok_or_else(|| {
            Code::Syntax.error("Invalid vector argument, expected a parameter name starting with $")
        })?;
        let blob = common.parameters.get(name).ok_or_else(|| {
            Code::NoParameter.error(format_args!("Parameter not found `{}`", show(name)))
        })?;
        let mut query = VectorQuery::new(number, field, name, blob, self.reach)?;
        self.vector_options.iter().try_for_each(|[name, value]| query.set_option(name, value))?;
        query.yields = Some(HIDDEN_VECTOR_SCORE.to_vec());
        let filter = self.filter.map(select).transpose()?.map(|filter| filter.root);
        let vectors = common
            .selection(Node::new(Kind::Vector(Box::new(query)), filter.into_iter().collect()));
        let metric = if let FieldType::Vector(options) = field.kind {
            options.space.metric
        } else {
            Metric::L2
        };
        Ok(([select(self.text)?, vectors], metric))
    }
}

impl Hybrid {
    pub(super) fn parse(target: &Target<'_>, mut arguments: Arguments<'_>) -> Result<Hybrid> {
        let mut common = target.common();
        (common.dialect, common.options.tag_weight) = (common.dialect.max(2), 0.0);
        let head = Head::parse(&mut arguments, &mut common)?;
        let rows_max = settings::number(target.settings, settings::SEARCH_RESULTS);
        let mut clauses = Clauses::default();
        let mut cursor = None;
        while let Some(word) = arguments.next() {
            match &word.to_ascii_uppercase()[..] {
                b"NOSORT" => {}
                b"WITHCURSOR" => cursor = Some(target.cursor(&mut arguments)?),
                name @ (b"PARAMS" | b"TIMEOUT" | b"FORMAT") => {
                    _ = common.parse_option(name, &mut arguments)?;
                }
                name if clauses.parse(name, &mut arguments, rows_max)? => {}
                _ => return Err(Error::unknown_argument(word)),
            }
        }
        let (selections, metric) = head.selections(&common, &target.clock)?;
        let [text, vector, combined] = head.aliases;
        let is_plain = !clauses.has_load();
        let mut planner = Planner::new(&common.definition, target.settings, &target.clock);
        planner.provide(KEY_PROPERTY, Source::Key, is_plain);
        let columns = [
            planner.provide(text.unwrap_or(HIDDEN_TEXT_SCORE), Source::Score, text.is_some()),
            planner.provide(
                vector.unwrap_or(HIDDEN_VECTOR_SCORE),
                Source::Distance(HIDDEN_VECTOR_SCORE.to_vec()),
                vector.is_some(),
            ),
            planner.provide(
                combined.unwrap_or(SCORE_PROPERTY),
                Source::Computed,
                is_plain || combined.is_some(),
            ),
        ];
        if columns != [TEXT_SCORE, VECTOR_SCORE, SCORE] {
            return Code::DuplicateField.fail("The names of YIELD_SCORE_AS must be distinct");
        }
        clauses.limit_by_default();
        let counts = [
            head.window,
            selections[1].root.nearest().map_or(head.window, |count| count.min(head.window)),
        ];
        Ok(Hybrid {
            pipeline: planner.plan(clauses)?,
            selections,
            metric,
            fusion: head.fusion,
            counts,
            timeout_ms: common.timeout_ms,
            cursor,
        })
    }

    /// Returns the best rows of the text query and of the vector query, with distances converted to similarities.
    fn rank(&self, mut rows: Vec<Row>, clock: &Clock<'_>) -> Result<[Vec<Row>; 2]> {
        rows.retain(|row| row.len() > SCORE);
        let (mut texts, mut vectors): (Vec<Row>, Vec<Row>) =
            rows.into_iter().partition(|row| row[VECTOR_SCORE].is_missing());
        Order {
            keys: vec![(TEXT_SCORE, true)],
            window: Window { offset: 0, count: self.counts[0] },
        }
        .apply(&mut texts, clock)?;
        Order {
            keys: vec![(VECTOR_SCORE, false)],
            window: Window { offset: 0, count: self.counts[1] },
        }
        .apply(&mut vectors, clock)?;
        for row in &mut vectors {
            let distance = row[VECTOR_SCORE].to_number().unwrap_or(f64::INFINITY);
            let similarity = if self.metric == Metric::L2 {
                1.0 / (1.0 + distance)
            } else {
                1.0 - distance / 2.0
            };
            (row[TEXT_SCORE], row[VECTOR_SCORE]) = (Value::Missing, Value::Number(similarity));
        }
        Ok([texts, vectors])
    }

    fn fuse(&self, lists: [Vec<Row>; 2]) -> Vec<Row> {
        let mut fused = Vec::<Row>::new();
        let mut by_key = ahash::AHashMap::<Bytes, usize>::new();
        for (side, list) in lists.into_iter().enumerate() {
            for (rank, row) in (1_u32..).zip(list) {
                let own = row[TEXT_SCORE + side].clone();
                let share = match self.fusion {
                    Fusion::Rank(constant) => 1.0 / (constant + f64::from(rank)),
                    Fusion::Linear(weights) => weights[side] * own.to_number().unwrap_or(0.0),
                };
                let at = *by_key.entry(row[0].to_text().into_owned()).or_insert(fused.len());
                fused.extend((at == fused.len()).then_some(row));
                fused[at][TEXT_SCORE + side] = own;
                fused[at][SCORE] =
                    Value::Number(fused[at][SCORE].to_number().unwrap_or(0.0) + share);
            }
        }
        fused.sort_by(|one, other| other[SCORE].compare(&one[SCORE]));
        fused
    }
}

impl Query for Hybrid {
    fn collect(&self, run: &Run<'_>) -> Result<Table> {
        let sources = &self.pipeline.sources;
        let mut rows = Vec::new();
        let (view, loader) = run.open(&self.selections.each_ref(), Source::fields(sources))?;
        for (side, selection) in self.selections.iter().enumerate() {
            let plan = run.plan(&view, selection, side == 0)?;
            let reader = Reader::new(run, &view, &loader, selection, &plan);
            let mut top = Top::new(vec![(TEXT_SCORE + side, side == 0)], self.counts[side], false);
            top.search(&reader, sources, false)?;
            for hit in top.into_hits() {
                rows.push(reader.row(hit, sources)?);
            }
        }
        Ok(Table { rows, ..Table::default() })
    }

    fn reply(&self, mut table: Table, clock: &Clock<'_>, out: &mut Writer<'_>) -> Result<()> {
        clock.spend(32 * table.rows.len())?;
        let lists = self.rank(std::mem::take(&mut table.rows), clock)?;
        let shown = |rows: &[Row]| {
            rows.iter()
                .map(|row| rows::shown(row, &self.pipeline.outputs, clock))
                .collect::<Result<Vec<_>>>()
        };
        if let Some((cursors, options)) = &self.cursor {
            let page = |rows: Vec<Value>| Page {
                total: Some(rows.len()),
                rows: rows.into(),
                warnings: table.warnings.clone(),
                format: self.selections[0].options.format,
            };
            let pages = [page(shown(&lists[0])?), page(shown(&lists[1])?)];
            let new =
                pages.map(|page| Cursor::new(cursors::new_id(), page, Rest::Nothing, options));
            let ids = new.each_ref().map(|cursor| cursor.id);
            cursors.open(clock.budget().ok_or(CommandError::Internal)?.node(), new)?;
            Value::map(
                ["SEARCH", "VSIM"].into_iter().zip(ids.map(|id| Value::Integer(id.cast_signed()))),
            )
            .write(out);
            return Ok(());
        }
        table.rows = self.fuse(lists);
        self.pipeline.run(&mut table, clock)?;
        // The two queries share one time limit.
        let warnings = table.warnings.iter().flat_map(|warning| match warning.as_text() {
            Some(text) if text == TIMEOUT.as_bytes() => ["SEARCH", "VSIM"]
                .map(|side| format!("{TIMEOUT} ({side})").as_str().into())
                .to_vec(),
            _ => vec![warning.clone()],
        });
        out.map(4);
        for (name, value) in [
            ("total_results", table.total.into()),
            ("results", Value::from_iter(shown(&table.rows)?)),
            ("warnings", warnings.collect()),
        ] {
            out.simple(name);
            value.write(out);
        }
        out.simple("execution_time");
        out.double(clock.elapsed_ms());
        Ok(())
    }

    fn timeout_ms(&self) -> u64 {
        self.timeout_ms
    }

    fn has_warnings(&self, _: bool) -> bool {
        true
    }

    fn selections(&self) -> Vec<&Selection> {
        self.selections.iter().collect()
    }
}
