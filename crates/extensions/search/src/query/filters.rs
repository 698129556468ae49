//! Parses the conditions on fields other than TEXT.

use super::lexer::{Class, Token};
use super::parser::Parser;
use super::{Bound, Circle, Kind, Node, Range, Reach, VectorQuery};
use crate::arguments::{is, named, parse, parse_float};
use crate::error::{Code, Result, show};
use crate::schema::field::{Field, FieldType, option};
use crate::schema::vector::{Algorithm, EF_MAX};
use crate::shape::{RELATIONS, UNITS};
use crate::text::tokenizer::fold;
use geoshape::Shape;
use std::sync::Arc;
use values::geo::Position;

/// The fraction by which a range query looks beyond its radius, unless the field or the query sets it.
const EPSILON_DEFAULT: f64 = 0.01;

impl<'a> Parser<'a> {
    /// Parses the rest of `@field:{...}`.
    pub(super) fn tags(&mut self, name: Token<'a>) -> Result<Node> {
        let found = self.lookup(name, "TAG")?;
        let keeps_case = found.is_some_and(|(_, field)| {
            matches!(field.kind, FieldType::Tag { is_case_sensitive: true, .. })
        });
        let mut tags = Vec::new();
        loop {
            let token = self.next();
            let mut text = self.text(token)?;
            while matches!(self.peek().class, Class::Word | Class::Number | Class::Parameter)
                && !matches!(token.class, Class::Pattern(..))
            {
                let next = self.next();
                text.push(b' ');
                text.extend(self.text(next)?);
            }
            if !keeps_case {
                fold(&mut text);
            }
            tags.push(match token.class {
                Class::Pattern(form, _) => Self::pattern(token, form, text)?,
                _ if text.is_empty()
                    && found.is_some_and(|(_, field)| !field.has(option::INDEX_EMPTY)) =>
                {
                    return Err(token.empty_error());
                }
                _ => Kind::Term(text).into(),
            });
            if !self.take(Class::Symbol(b'|')) {
                self.expect(Class::Symbol(b'}'))?;
                return Ok(found.map_or(Kind::Nothing.into(), |(field, _)| {
                    Node::new(Kind::Tags(field), tags)
                }));
            }
        }
    }

    fn bound(&mut self) -> Result<Bound> {
        let is_exclusive = self.take(Class::Symbol(b'('));
        let is_negated = self.take(Class::Symbol(b'-'));
        let token = self.next();
        let mut bound = match token.class {
            Class::Number | Class::Parameter => Bound::parse(self.value(token)?),
            _ => return Err(token.syntax_error()),
        }
        .ok_or_else(|| {
            Code::Syntax
                .error(format_args!("Invalid numeric value for parameter `{}`", show(token.text)))
        })?;
        bound.is_exclusive |= is_exclusive;
        bound.value *= if is_negated { -1.0 } else { 1.0 };
        Ok(bound)
    }

    fn range(&self, name: Token<'_>, min: Bound, max: Bound) -> Result<Node> {
        let Some((field, _)) = self.lookup(name, "NUMERIC")? else {
            return Ok(Kind::Nothing.into());
        };
        if min.value > max.value {
            let name = show(name.text);
            let min = min.value;
            let max = max.value;
            return Code::Syntax.fail(format_args!(
                "Invalid numeric range (min > max): @{name}:[{min:.6} {max:.6}]"
            ));
        }
        Ok(Kind::Range(field, Range { min, max }).into())
    }

    /// Parses the rest of `@field >= 1`.
    pub(super) fn comparison(&mut self, name: Token<'a>) -> Result<Node> {
        let operator = self.next().text;
        let bound = Bound { is_exclusive: operator.len() == 1, ..self.bound()? };
        let open = |value| Bound { value, is_exclusive: false };
        let range = match operator[0] {
            b'>' => self.range(name, bound, open(f64::INFINITY)),
            b'<' => self.range(name, open(f64::NEG_INFINITY), bound),
            _ => self.range(name, bound, bound),
        }?;
        Ok(if operator[0] == b'!' { Node::new(Kind::Not, vec![range]) } else { range })
    }

    /// Parses the rest of `@field:[...]`.
    pub(super) fn brackets(&mut self, name: Token<'a>) -> Result<Node> {
        let is_closed = |parser: &Self| parser.peek().class == Class::Symbol(b']');
        let node = if self.is_modern() && self.peek().class == Class::Word {
            let keyword = self.next();
            if is(keyword.text, "VECTOR_RANGE") {
                let radius = self.bound()?.value;
                Kind::Vector(Box::new(self.vector(name, Reach::Radius(radius))?)).into()
            } else {
                self.shape(name, keyword)?
            }
        } else {
            let first = self.bound()?;
            let second = if self.is_modern() && is_closed(self) && !first.is_exclusive {
                first
            } else {
                self.bound()?
            };
            if is_closed(self) {
                self.range(name, first, second)?
            } else {
                let radius = self.bound()?.value;
                let unit = self.next();
                let circle = Circle::new(first.value, second.value, radius, self.value(unit)?)?;
                self.lookup(name, "GEO")?
                    .map_or(Kind::Nothing, |(field, _)| Kind::Circle(field, circle))
                    .into()
            }
        };
        self.expect(Class::Symbol(b']'))?;
        Ok(node)
    }

    fn shape(&mut self, name: Token<'_>, keyword: Token<'_>) -> Result<Node> {
        let parameter = self.expect(Class::Parameter)?;
        let relation = named(RELATIONS, keyword.text)
            .ok_or_else(|| keyword.error("Syntax error: Expecting a geoshape predicate"))?;
        let Some((number, field)) = self.lookup(name, "GEOSHAPE")? else {
            return Ok(Kind::Nothing.into());
        };
        let text = self.value(parameter)?;
        let shape = Shape::parse(text, field.kind == FieldType::Shape { is_spherical: true })?;
        self.syntax.clock.spend(16 * shape.corners())?;
        Ok(Kind::Shape(number, relation, Arc::new(shape), text.to_vec()).into())
    }

    fn vector(&mut self, name: Token<'_>, reach: Reach) -> Result<VectorQuery> {
        let (number, field) = self.lookup(name, "VECTOR")?.ok_or_else(|| name.syntax_error())?;
        let parameter = self.expect(Class::Parameter)?;
        VectorQuery::new(number, field, parameter.text, self.value(parameter)?, reach)
    }

    /// Parses the rest of `filter=>[KNN ...]`.
    pub(super) fn nearest(&mut self, filter: Option<Node>) -> Result<Node> {
        self.expect(Class::Symbol(b'['))?;
        let keyword = self.expect(Class::Word)?;
        if !is(keyword.text, "KNN") {
            return Err(keyword.error("Syntax error: Expecting Vector Similarity command"));
        }
        let token = self.next();
        let count = parse(self.value(token)?).ok_or_else(|| token.syntax_error())?;
        let name = self.expect(Class::Field)?;
        let mut query = self.vector(name, Reach::Nearest(count))?;
        query.yields =
            Some([b"__", &self.syntax.definition.fields[query.field].name[..], b"_score"].concat());
        while !self.take(Class::Symbol(b']')) {
            let option = self.expect(Class::Word)?.text;
            let value = self.next();
            if is(option, "AS") {
                query.yields = Some(self.text(value)?);
            } else {
                query.set_option(option, self.value(value)?)?;
            }
        }
        let filter = filter.filter(|filter| !matches!(filter.kind, Kind::All));
        let mut node = Node::new(Kind::Vector(Box::new(query)), filter.into_iter().collect());
        if self.take(Class::Arrow) {
            self.attributes(Some(&mut node))?;
        }
        Ok(node)
    }
}

impl Bound {
    /// Parses a number that may follow `(`.
    pub(crate) fn parse(text: &[u8]) -> Option<Bound> {
        let exclusive = text.strip_prefix(b"(");
        Some(Bound {
            value: parse_float(exclusive.unwrap_or(text))?,
            is_exclusive: exclusive.is_some(),
        })
    }
}

impl Circle {
    pub(crate) fn new(longitude: f64, latitude: f64, radius: f64, unit: &[u8]) -> Result<Circle> {
        let invalid = |what: &str| Code::Syntax.error(format_args!("Invalid GeoFilter {what}"));
        let unit = *UNITS.iter().find(|(name, _)| is(unit, name)).ok_or_else(|| invalid("unit"))?;
        let center = Position::new(longitude, latitude).ok_or_else(|| invalid("lat/lon"))?;
        if radius > 0.0 { Ok(Circle { center, radius, unit }) } else { Err(invalid("radius")) }
    }
}

impl VectorQuery {
    pub(crate) fn new(
        number: usize,
        field: &Field,
        parameter: &[u8],
        blob: &[u8],
        reach: Reach,
    ) -> Result<VectorQuery> {
        let FieldType::Vector(options) = field.kind else {
            return Code::Syntax
                .fail(format_args!("Expected a VECTOR field `{}`", show(&field.name)));
        };
        if let Reach::Radius(radius @ ..0.0) = reach {
            return Code::BadQuery.fail(format_args!("Error parsing vector similarity query: negative radius ({radius}) given in a range query"));
        }
        let vector = options.encode(blob).ok_or_else(|| {
            Code::BadQuery.error(format_args!(
                "Error parsing vector similarity query: query vector blob size ({}) does not match index's expected size ({}).",
                blob.len(),
                options.space.blob_bytes()
            ))
        })?;
        Ok(VectorQuery {
            field: number,
            vector,
            parameter: parameter.to_vec(),
            reach,
            yields: None,
            ef: options.ef_runtime,
            epsilon: if options.epsilon > 0.0 { options.epsilon } else { EPSILON_DEFAULT },
            is_exact: options.algorithm == Algorithm::Flat,
            options: Vec::new(),
        })
    }

    pub(crate) fn set_option(&mut self, name: &[u8], value: &[u8]) -> Result<()> {
        let context = "Error parsing vector similarity parameters";
        let invalid = || {
            Code::BadValue
                .error(format_args!("Invalid value was given ({context}): {}", show(name)))
        };
        let positive = || parse_float(value).filter(|&number| number > 0.0).ok_or_else(invalid);
        match (&name.to_ascii_uppercase()[..], self.reach) {
            (b"EF_RUNTIME" | b"SEARCH_WINDOW_SIZE", _) => {
                self.ef =
                    parse(value).filter(|ef| (1..=EF_MAX).contains(ef)).ok_or_else(invalid)?;
            }
            (b"EPSILON", Reach::Radius(_)) => self.epsilon = positive()?,
            (b"HYBRID_POLICY" | b"POLICY", _) => {
                self.is_exact |=
                    named(&[("ADHOC_BF", true), ("ADHOC", true), ("BATCHES", false)], value)
                        .ok_or_else(invalid)?;
            }
            // These tune strategies that Redoubt does not have.
            (b"BATCH_SIZE" | b"SHARD_K_RATIO" | b"SEARCH_BUFFER_CAPACITY", _) => _ = positive()?,
            (b"USE_SEARCH_HISTORY", _) => {}
            _ => {
                return Code::Option
                    .fail(format_args!("Invalid option ({context}): {}", show(name)));
            }
        }
        self.options.push((name.to_vec(), value.to_vec()));
        Ok(())
    }
}
