//! Parses a query by precedence climbing.
//!
//! The dialects differ mainly in how far an operator reaches. As in Redis's grammars, that depends on the token that
//! follows its operand. An operand that consists only of stop words is dropped.

use super::lexer::{Class, Token, tokens, unescape};
use super::{Kind, Node};
use crate::arguments::{Bytes, is, named, parse, parse_float};
use crate::clock::Clock;
use crate::error::{Code, Error, Result, show};
use crate::schema::definition::{Definition, flag};
use crate::schema::field::{Field, option};
use crate::text::language::Language;
use crate::text::pattern::{self, Form, Pattern};
use crate::text::tokenizer::{Words, folded};

/// The maximum nesting of a query, which bounds every recursion over it.
const DEPTH_MAX: usize = 128;

/// The values of `$name`.
pub(crate) type Parameters = std::collections::BTreeMap<Bytes, Bytes>;

/// What the meaning of a query depends on, and the limits of the parser.
#[derive(Clone, Copy)]
pub(crate) struct Syntax<'a> {
    pub(crate) definition: &'a Definition,
    pub(crate) parameters: &'a Parameters,
    pub(crate) dialect: usize,
    pub(crate) keeps_stop_words: bool,
    pub(crate) clock: &'a Clock<'a>,
}

/// The operator whose operand is being parsed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Operator {
    None,
    Or,
    And,
    Not,
    Optional,
    Field,
}

pub(super) struct Parser<'a> {
    pub(super) syntax: Syntax<'a>,
    tokens: Vec<Token<'a>>,
    at: usize,
    depth: usize,
    /// The operand of a field modifier is being parsed, which in dialect 2 can only be text.
    is_in_field: bool,
}

/// Parses `text`. Words are in lower case, but not yet expanded.
pub(crate) fn parse_query(text: &[u8], syntax: Syntax<'_>) -> Result<Node> {
    let tokens = tokens(text, syntax.dialect >= 2, syntax.clock)?;
    syntax.clock.reserve(tokens.len() * size_of::<Node>())?;
    let mut parser = Parser { syntax, tokens, at: 0, depth: 0, is_in_field: false };
    let root = match parser.peek().class {
        Class::End => None,
        _ if parser.star() => Some(Kind::All.into()),
        _ => parser.expression(Operator::None)?,
    };
    let root = if parser.is_modern() && parser.take(Class::Arrow) {
        Some(parser.nearest(root)?)
    } else {
        root
    };
    parser.expect(Class::End)?;
    Ok(root.unwrap_or_else(|| Kind::Nothing.into()))
}

impl<'a> Parser<'a> {
    pub(super) fn is_modern(&self) -> bool {
        self.syntax.dialect >= 2
    }

    pub(super) fn ahead(&self, distance: usize) -> Token<'a> {
        self.tokens[(self.at + distance).min(self.tokens.len() - 1)]
    }

    pub(super) fn peek(&self) -> Token<'a> {
        self.ahead(0)
    }

    pub(super) fn next(&mut self) -> Token<'a> {
        let token = self.peek();
        self.at += 1;
        token
    }

    pub(super) fn take(&mut self, class: Class) -> bool {
        self.expect(class).is_ok()
    }

    pub(super) fn expect(&mut self, class: Class) -> Result<Token<'a>> {
        if self.peek().class == class { Ok(self.next()) } else { Err(self.peek().syntax_error()) }
    }

    /// Consumes `*`, which from dialect 2 may be in parentheses.
    fn star(&mut self) -> bool {
        let open = (0..self.tokens.len())
            .take_while(|&at| self.is_modern() && self.ahead(at).class == Class::Symbol(b'('))
            .count();
        let is_star = self.ahead(open).class == Class::Symbol(b'*')
            && (1..=open).all(|at| self.ahead(open + at).class == Class::Symbol(b')'));
        self.at += if is_star { 2 * open + 1 } else { 0 };
        is_star
    }

    /// Returns whether the next token continues the operand of `operator`.
    fn continues(&self, operator: Operator) -> bool {
        use Operator::{And, Field, None, Not, Optional, Or};
        let class = self.peek().class;
        let reaches: &[Operator] = match (class, self.is_modern()) {
            (Class::End | Class::Symbol(b')'), _) => &[],
            (Class::Arrow, _) if self.ahead(1).class == Class::Symbol(b'[') => &[],
            (Class::Arrow, true) => &[None, Or, And, Not, Optional],
            (Class::Symbol(b'|'), true) | (Class::Symbol(b'~'), false) => &[None],
            (Class::Number | Class::Pattern(..) | Class::Parameter | Class::Symbol(b'%'), true) => {
                &[None, Or, Not, Optional, Field]
            }
            (Class::Arrow, false) => return true,
            (_, true) => &[None, Or],
            (Class::Symbol(b'|'), false) => &[None, And, Not, Optional, Field],
            (Class::Symbol(b'-' | b'"'), false) => &[None, Optional],
            (_, false) => &[None, Not, Optional],
        };
        reaches.contains(&operator)
    }

    fn expression(&mut self, operator: Operator) -> Result<Option<Node>> {
        self.depth += 1;
        check_depth(self.depth)?;
        self.syntax.clock.spend(16 + self.syntax.definition.fields.len())?;
        let mut left = self.operand()?;
        while self.continues(operator) {
            if self.take(Class::Arrow) {
                self.attributes(left.as_mut())?;
                continue;
            }
            let (kind, operator) = if self.take(Class::Symbol(b'|')) {
                (Kind::Or, Operator::Or)
            } else {
                (Kind::And, Operator::And)
            };
            let right = self.expression(operator)?;
            left = match (left, right) {
                (Some(left), Some(right)) => Some(join(kind, left, right)?),
                (left, right) => left.or(right),
            };
        }
        self.depth -= 1;
        Ok(left)
    }

    fn operand(&mut self) -> Result<Option<Node>> {
        let token = self.next();
        let is_text_only = self.is_in_field && self.is_modern();
        Ok(match token.class {
            Class::Symbol(b'(') => {
                let inner = self.expression(Operator::None)?;
                self.expect(Class::Symbol(b')'))?;
                inner
            }
            Class::Symbol(b'-') => {
                self.expression(Operator::Not)?.map(|child| Node::new(Kind::Not, vec![child]))
            }
            Class::Symbol(b'~') => self
                .expression(Operator::Optional)?
                .map(|child| Node::new(Kind::Optional, vec![child])),
            Class::Symbol(b'%') => Some(self.fuzzy()?),
            Class::Symbol(b'"') if !self.is_modern() => {
                let words = self.word_list();
                self.expect(Class::Symbol(b'"'))?;
                (!words.is_empty()).then(|| Node::new(Kind::Phrase, words))
            }
            Class::Quoted => self.phrase(token)?,
            Class::Pattern(form, _) => {
                Some(Self::pattern(token, form, folded(&self.text(token)?))?)
            }
            Class::Field if !is_text_only => self.field(token)?,
            Class::Word
                if self.is_modern()
                    && is(token.text, "ismissing")
                    && self.ahead(1).class == Class::Field
                    && !is_text_only =>
            {
                Some(self.missing()?)
            }
            Class::Word | Class::Number if !self.is_modern() => {
                self.at -= 1;
                let mut words = self.word_list();
                if words.len() > 1 { Some(Node::new(Kind::And, words)) } else { words.pop() }
            }
            Class::Word | Class::Number => self.word(token),
            Class::Parameter => Some(self.term(token, folded(&self.text(token)?))?),
            _ => return Err(token.syntax_error()),
        })
    }

    /// Returns the text of a token or the value of its parameter, without escapes.
    pub(super) fn text(&self, token: Token<'a>) -> Result<Bytes> {
        match token.class {
            Class::Pattern(Form::Wildcard, _) => self.value(token).map(<[u8]>::to_vec),
            _ => self.value(token).map(unescape),
        }
    }

    /// Returns the text of a token, or the value of its parameter.
    pub(super) fn value(&self, token: Token<'a>) -> Result<&'a [u8]> {
        match token.class {
            Class::Parameter | Class::Pattern(_, true) if self.is_modern() => {
                let missing = || {
                    Code::NoParameter
                        .error(format_args!("Parameter not found `{}`", show(token.text)))
                };
                let value = self.syntax.parameters.get(token.text).ok_or_else(missing)?;
                // Each use copies the value.
                self.syntax.clock.allocate(value.len())?;
                Ok(value)
            }
            Class::Word | Class::Number | Class::Quoted | Class::Pattern(_, false) => {
                Ok(token.text)
            }
            _ => Err(token.syntax_error()),
        }
    }

    fn is_stop_word(&self, word: &[u8]) -> bool {
        !self.syntax.keeps_stop_words && self.syntax.definition.stop_words.contains(word)
    }

    fn word(&self, token: Token<'_>) -> Option<Node> {
        Some(folded(&unescape(token.text)))
            .filter(|word| !self.is_stop_word(word))
            .map(|word| Kind::Term(word).into())
    }

    fn word_list(&mut self) -> Vec<Node> {
        let mut words = Vec::new();
        while matches!(self.peek().class, Class::Word | Class::Number) {
            let token = self.next();
            words.extend(self.word(token));
        }
        words
    }

    fn term(&self, token: Token<'_>, word: Bytes) -> Result<Node> {
        let definition = self.syntax.definition;
        if word.is_empty() && definition.mask_of(|field| field.has(option::INDEX_EMPTY)) == 0 {
            return Err(token.empty_error());
        }
        Ok(Kind::Term(word).into())
    }

    fn phrase(&self, token: Token<'_>) -> Result<Option<Node>> {
        if token.text.is_empty() {
            return self.term(token, Vec::new()).map(Some);
        }
        self.syntax.clock.allocate(token.text.len() / 2 * size_of::<Node>())?;
        let words = Words::new(token.text, Language::default()).collect().into_iter();
        let words: Vec<Node> = words
            .filter(|word| !self.is_stop_word(word))
            .map(|word| Kind::Term(word).into())
            .collect();
        if words.len() > 1 && self.syntax.definition.has(flag::NO_OFFSETS) {
            return Code::BadQuery
                .fail("Phrase queries are not supported by an index with NOOFFSETS");
        }
        Ok((!words.is_empty()).then(|| Node::new(Kind::Phrase, words)))
    }

    pub(super) fn pattern(token: Token<'_>, form: Form, text: Bytes) -> Result<Node> {
        if text.len() > pattern::BYTES_MAX {
            return Err(
                token.error(&format!("Pattern is longer than {} bytes", pattern::BYTES_MAX))
            );
        }
        Ok(Kind::Pattern(Pattern { form, text }).into())
    }

    fn fuzzy(&mut self) -> Result<Node> {
        let distance = 1 + (0..2).take_while(|_| self.take(Class::Symbol(b'%'))).count();
        let token = self.next();
        let text = folded(&self.text(token)?);
        (0..distance).try_for_each(|_| self.expect(Class::Symbol(b'%')).map(drop))?;
        Self::pattern(token, Form::Fuzzy(distance), text)
    }

    /// Looks up a field of the type `kind`. Dialect 1 has no error for a field that does not fit.
    pub(super) fn lookup(
        &self,
        token: Token<'_>,
        kind: &str,
    ) -> Result<Option<(usize, &'a Field)>> {
        match self.syntax.definition.field(&unescape(token.text)) {
            Some(found) if found.1.kind.name() == kind || kind.is_empty() => Ok(Some(found)),
            _ if !self.is_modern() => Ok(None),
            Some(_) => Err(token.error(&format!("Expected a {kind} field"))),
            None => Err(token.error("Unknown field")),
        }
    }

    fn missing(&mut self) -> Result<Node> {
        self.expect(Class::Symbol(b'('))?;
        let token = self.next();
        let found = self.lookup(token, "")?.filter(|(_, field)| field.has(option::INDEX_MISSING));
        let (field, _) = found.ok_or_else(|| {
            token.error("'ismissing' requires defining the field with 'INDEXMISSING'")
        })?;
        self.expect(Class::Symbol(b')'))?;
        Ok(Kind::Missing(field).into())
    }

    fn field(&mut self, token: Token<'a>) -> Result<Option<Node>> {
        self.lookup(token, "")?;
        if self.peek().class == Class::Comparison {
            return self.comparison(token).map(Some);
        }
        let mut names = vec![token];
        while self.take(Class::Symbol(b'|')) {
            names.push(self.expect(Class::Word).or_else(|_| self.expect(Class::Number))?);
        }
        self.expect(Class::Symbol(b':'))?;
        if names.len() == 1 && self.take(Class::Symbol(b'{')) {
            return self.tags(token).map(Some);
        }
        if names.len() == 1 && self.take(Class::Symbol(b'[')) {
            return self.brackets(token).map(Some);
        }
        let outer = std::mem::replace(&mut self.is_in_field, true);
        let mut operand = self.expression(Operator::Field)?;
        self.is_in_field = outer;
        let mut mask = 0;
        for name in names {
            mask |= self.lookup(name, "TEXT")?.map_or(0, |(_, field)| field.mask);
        }
        let indexes_empty = self.syntax.definition.mask_of(|field| field.has(option::INDEX_EMPTY));
        if let Some(node) = &mut operand {
            if mask & indexes_empty == 0
                && node
                    .words()
                    .iter()
                    .any(|word| matches!(&word.kind, Kind::Term(term) if term.is_empty()))
            {
                return Err(token.empty_error());
            }
            node.restrict(mask);
        }
        Ok(operand)
    }

    /// Parses `{$name: value; ...}`.
    pub(super) fn attributes(&mut self, mut node: Option<&mut Node>) -> Result<()> {
        self.expect(Class::Symbol(b'{'))?;
        while !self.take(Class::Symbol(b'}')) {
            let name = self.expect(Class::Parameter)?.text;
            self.expect(Class::Symbol(b':'))?;
            let token = self.next();
            let value = self.value(token)?;
            node.iter_mut().try_for_each(|node| set_attribute(node, name, value))?;
            if self.peek().class != Class::Symbol(b'}') {
                self.expect(Class::Symbol(b';'))?;
            }
        }
        Ok(())
    }
}

fn check_depth(depth: usize) -> Result<()> {
    if depth > DEPTH_MAX {
        return Code::Syntax
            .fail("Parser stack overflow. Try moving nested parentheses more to the left");
    }
    Ok(())
}

/// Combines two operands. A run of the same operator becomes one node.
fn join(kind: Kind, mut left: Node, right: Node) -> Result<Node> {
    let has_attributes = left.weight.total_cmp(&1.0).is_ne()
        || left.slop.is_some()
        || left.in_order.or(left.phonetic).is_some();
    if left.mask == !0
        && !has_attributes
        && std::mem::discriminant(&left.kind) == std::mem::discriminant(&kind)
    {
        left.height = left.height.max(right.height + 1);
        left.children.push(right);
    } else {
        left = Node::new(kind, vec![left, right]);
    }
    check_depth(left.height).map(|()| left)
}

fn set_attribute(node: &mut Node, name: &[u8], value: &[u8]) -> Result<()> {
    let invalid =
        || Code::Syntax.error(format_args!("Invalid value ({}) for `{}`", show(value), show(name)));
    let flag = || {
        named(&[("true", true), ("1", true), ("false", false), ("0", false)], value)
            .ok_or_else(invalid)
    };
    match (&name.to_ascii_lowercase()[..], &mut node.kind) {
        (b"slop", _) => {
            node.slop =
                u32::try_from(parse::<i32>(value).filter(|&slop| slop >= -1).ok_or_else(invalid)?)
                    .ok();
        }
        (b"inorder", _) => node.in_order = Some(flag()?),
        (b"phonetic", _) => node.phonetic = Some(flag()?),
        (b"weight", _) => {
            node.weight = parse_float(value).filter(|&weight| weight >= 0.0).ok_or_else(invalid)?;
        }
        (b"yield_distance_as", Kind::Vector(query)) => query.yields = Some(value.to_vec()),
        (_, Kind::Vector(query)) => query.set_option(name, value)?,
        _ => return Code::Option.fail(format_args!("Invalid attribute {}", show(name))),
    }
    Ok(())
}

impl Token<'_> {
    pub(super) fn error(self, message: &str) -> Error {
        Code::Syntax.error(format_args!(
            "{message} at offset {} near {}",
            self.offset,
            show(self.text)
        ))
    }

    pub(super) fn syntax_error(self) -> Error {
        self.error("Syntax error")
    }

    pub(super) fn empty_error(self) -> Error {
        self.error(
            "Use `INDEXEMPTY` in field creation in order to index and query for empty strings,",
        )
    }
}
