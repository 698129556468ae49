//! Parses the steps of a pipeline. They are read first and resolved afterwards, because the properties that the query
//! yields depend on options that can follow the steps.

use super::group::Grouping;
use super::reducer::{Columns, Reducer, sort_keys};
use super::{Order, Pipeline, Step};
use crate::arguments::{Arguments, Bytes};
use crate::clock::Clock;
use crate::error::{Code, Result, show};
use crate::expression::{self, Expression, MATCHED_TERMS};
use crate::rows::{Output, Source};
use crate::schema::definition::{Definition, KEY_PROPERTY};
use crate::schema::field::option;
use crate::schema::locator::KeyType;
use crate::selection::Window;
use crate::settings;
use conf::Settings;

/// The maximum number of columns and of steps.
const PARTS_MAX: usize = 4_096;
/// The maximum number of steps that nest values in others, which bounds every recursion over a value.
const NESTING_STEPS_MAX: usize = 32;

/// The hidden property of WITHRAWIDS.
const ID_PROPERTY: &[u8] = b"\0id";

/// The name, the arguments and the alias of a reducer.
type Reduce<'a> = (&'a [u8], Arguments<'a>, Option<&'a [u8]>);

enum Clause<'a> {
    /// `None` loads all fields.
    Load(Option<Arguments<'a>>),
    Apply(&'a [u8], &'a [u8]),
    Filter(&'a [u8]),
    Group(Arguments<'a>, Vec<Reduce<'a>>),
    Arrange(Option<Arguments<'a>>, Option<Window>),
}

/// The steps of a request.
#[derive(Default)]
pub(crate) struct Clauses<'a> {
    all: Vec<Clause<'a>>,
    /// The options WITHRAWIDS and WITHSORTKEYS.
    pub(crate) has_ids: bool,
    pub(crate) has_sort_keys: bool,
}

impl<'a> Clauses<'a> {
    /// Parses the step `name`, which is in upper case. Returns false if it is not a step.
    pub(crate) fn parse(
        &mut self,
        name: &[u8],
        arguments: &mut Arguments<'a>,
        rows_max: usize,
    ) -> Result<bool> {
        match name {
            b"LOAD" if arguments.take("*") => self.all.push(Clause::Load(None)),
            b"LOAD" => self.all.push(Clause::Load(Some(arguments.counted("LOAD")?))),
            b"FILTER" => self.all.push(Clause::Filter(arguments.word("FILTER")?)),
            b"APPLY" => {
                let text = arguments.word("APPLY")?;
                self.all.push(Clause::Apply(text, arguments.alias()?.unwrap_or(text)));
            }
            b"GROUPBY" => {
                let keys = arguments.counted("GROUPBY")?;
                let mut reducers = Vec::new();
                while arguments.take("REDUCE") {
                    let name = arguments.word("REDUCE")?;
                    reducers.push((name, arguments.counted(&show(name))?, arguments.alias()?));
                }
                self.all.push(Clause::Group(keys, reducers));
            }
            b"LIMIT" => self.arrange(None, Some(Window::parse(arguments, rows_max)?))?,
            b"SORTBY" => {
                let keys = arguments.counted("SORTBY")?;
                let count = arguments
                    .take("MAX")
                    .then(|| arguments.within("MAX", 0, rows_max))
                    .transpose()?;
                self.arrange(
                    Some(keys),
                    count.filter(|&count| count > 0).map(|count| Window { offset: 0, count }),
                )?;
            }
            _ => return Ok(false),
        }
        if self.all.len() > PARTS_MAX {
            return Code::Limit.fail(format_args!("A pipeline is limited to {PARTS_MAX} steps"));
        }
        Ok(true)
    }

    /// Returns the last SORTBY or LIMIT after the last GROUPBY.
    fn last_arrangement(&mut self) -> Option<&mut Clause<'a>> {
        let last = self
            .all
            .iter_mut()
            .rfind(|clause| matches!(clause, Clause::Arrange(..) | Clause::Group(..)));
        last.filter(|clause| matches!(clause, Clause::Arrange(..)))
    }

    /// As in Redis, SORTBY and LIMIT form one step, at the place of the first of them.
    fn arrange(&mut self, keys: Option<Arguments<'a>>, window: Option<Window>) -> Result<()> {
        match self.last_arrangement() {
            Some(Clause::Arrange(Some(_), _)) if keys.is_some() => {
                return Code::Argument.fail(
                    "Multiple SORTBY steps are not allowed. Sort multiple fields in a single step",
                );
            }
            Some(Clause::Arrange(own_keys, own_window)) => {
                (*own_keys, *own_window) = (keys.or(*own_keys), window.or(*own_window));
            }
            _ => self.all.push(Clause::Arrange(keys, window)),
        }
        Ok(())
    }

    /// Limits the result to the default number of rows, unless it has a limit.
    pub(crate) fn limit_by_default(&mut self) {
        if self.last_arrangement().is_none() {
            self.all.push(Clause::Arrange(None, None));
        }
    }

    pub(crate) fn has_load(&self) -> bool {
        self.all.iter().any(|clause| matches!(clause, Clause::Load(_)))
    }
}

/// Resolves clauses to steps.
pub(crate) struct Planner<'a> {
    definition: &'a Definition,
    clock: &'a Clock<'a>,
    sources: Vec<Source>,
    /// The names of the current columns, each with whether a reply shows it. `None` stands for all fields.
    columns: Vec<(Option<Bytes>, bool)>,
    is_grouped: bool,
    groups_max: usize,
}

impl<'a> Planner<'a> {
    pub(crate) fn new(
        definition: &'a Definition,
        settings: &Settings,
        clock: &'a Clock<'a>,
    ) -> Planner<'a> {
        Planner {
            definition,
            clock,
            sources: vec![Source::Key],
            columns: vec![(Some(KEY_PROPERTY.to_vec()), false)],
            is_grouped: false,
            groups_max: settings::number(settings, settings::AGGREGATE_GROUPS),
        }
    }

    /// Adds a property, or shows the one of that name. Returns its column.
    pub(crate) fn provide(&mut self, name: &[u8], source: Source, is_shown: bool) -> usize {
        let column = self.find(name).unwrap_or_else(|| self.push(Some(name), source));
        self.columns[column].1 |= is_shown;
        column
    }

    fn push(&mut self, name: Option<&[u8]>, source: Source) -> usize {
        self.sources.extend((!self.is_grouped).then_some(source));
        self.columns.push((name.map(Bytes::from), name.is_none()));
        self.columns.len() - 1
    }

    fn find(&self, name: &[u8]) -> Option<usize> {
        self.columns.iter().position(|column| column.0.as_deref() == Some(name))
    }

    /// Returns the source of a field or path. A sortable text is in lower case, so LOAD does not use it.
    fn source(&self, name: &[u8], is_explicit: bool) -> Source {
        let is_exact = |options| {
            self.definition.key_type == KeyType::Hash && options & option::UNNORMALIZED != 0
        };
        match self.definition.field(name) {
            Some((number, field))
                if field.has(option::SORTABLE) && (!is_explicit || is_exact(field.options)) =>
            {
                Source::sortable(number, field)
            }
            _ => Source::field(self.definition, name, true),
        }
    }

    fn load(&mut self, list: Option<Arguments<'_>>) -> Result<()> {
        if self.is_grouped {
            return Code::BadQuery.fail("LOAD cannot be applied after projectors or reducers");
        }
        let Some(mut list) = list else {
            if self.columns.iter().all(|column| column.0.is_some()) {
                self.push(None, Source::Document);
            }
            return Ok(());
        };
        while let Some(word) = list.next() {
            let name = word.strip_prefix(b"@").unwrap_or(word);
            let provided = self.find(name).map(|column| &self.sources[column]).filter(|source| {
                !matches!(source, Source::Number(_) | Source::Stored(_) | Source::Computed)
            });
            let source = provided.cloned().unwrap_or_else(|| self.source(name, true));
            self.provide(list.alias()?.unwrap_or(name), source, true);
            self.check_width()?;
        }
        Ok(())
    }

    fn expression(&mut self, text: &[u8]) -> Result<Expression> {
        self.clock.allocate(expression::parsed_bytes(text))?;
        expression::parse(text, &mut |name| self.column(name))
    }

    /// Checks the number of columns, and accounts for a lookup among them.
    pub(crate) fn check_width(&self) -> Result<()> {
        self.clock.spend(self.columns.len() + self.definition.fields.len())?;
        if self.columns.len() > PARTS_MAX {
            return Code::Limit.fail(format_args!("A row is limited to {PARTS_MAX} properties"));
        }
        Ok(())
    }

    fn group(&mut self, keys: Arguments<'_>, reduces: Vec<Reduce<'_>>) -> Result<Step> {
        let mut names = Vec::new();
        let mut grouping =
            Grouping { keys: Vec::new(), reducers: Vec::new(), groups_max: self.groups_max };
        for key in keys.0 {
            let Some(name) = key.strip_prefix(b"@") else {
                return Code::Argument.fail(format_args!(
                    "Bad arguments for GROUPBY: Unknown property `{0}`. Did you mean `@{0}`?",
                    show(key)
                ));
            };
            grouping.keys.push(self.column(name)?);
            names.push(name.to_vec());
        }
        for (function, list, alias) in reduces {
            grouping.reducers.push(Reducer::parse(function, list, self)?);
            let words: Vec<_> =
                list.0.iter().map(|word| word.strip_prefix(b"@").unwrap_or(word)).collect();
            names.push(alias.map_or_else(
                || {
                    [b"__generated_alias", function, &words.join(&b',')]
                        .concat()
                        .to_ascii_lowercase()
                },
                Bytes::from,
            ));
        }
        (self.columns, self.is_grouped) = (Vec::new(), true);
        for name in names {
            if self.find(&name).is_some() {
                return Code::DuplicateField
                    .fail(format_args!("Property `{}` specified more than once", show(&name)));
            }
            self.provide(&name, Source::Computed, true);
            self.check_width()?;
        }
        Ok(Step::Group(grouping))
    }

    pub(crate) fn plan(mut self, clauses: Clauses<'_>) -> Result<Pipeline> {
        let mut steps = Vec::new();
        if clauses.has_ids {
            self.provide(ID_PROPERTY, Source::Id, false);
        }
        for clause in clauses.all {
            steps.push(match clause {
                Clause::Load(list) => {
                    self.load(list)?;
                    continue;
                }
                Clause::Filter(text) => Step::Filter(self.expression(text)?),
                Clause::Apply(text, name) => {
                    let expression = self.expression(text)?;
                    Step::Apply(expression, self.provide(name, Source::Computed, true))
                }
                Clause::Group(keys, reduces) => self.group(keys, reduces)?,
                Clause::Arrange(keys, window) => {
                    let keys = keys
                        .map(|keys| sort_keys(keys, &mut self))
                        .transpose()?
                        .unwrap_or_default();
                    Step::Arrange(Order { keys, window: window.unwrap_or(Window::DEFAULT) })
                }
            });
        }
        let nests = |step: &&Step| matches!(step, Step::Group(grouping) if grouping.reducers.iter().any(Reducer::nests));
        if steps.iter().filter(nests).count() > NESTING_STEPS_MAX {
            return Code::Limit.fail(format_args!(
                "A pipeline is limited to {NESTING_STEPS_MAX} GROUPBY steps with COLLECT or RANDOM_SAMPLE"
    ));
        }
        let sort_column = steps.iter().rev().find_map(|step| match step {
            Step::Arrange(order) => Some(order.keys.first().map(|key| key.0)),
            Step::Group(_) => Some(None),
            _ => None,
        });
        let pipeline = Pipeline {
            outputs: self.outputs()?,
            id_column: clauses.has_ids.then(|| self.find(ID_PROPERTY).unwrap_or(usize::MAX)),
            sort_column: clauses.has_sort_keys.then(|| sort_column.flatten().unwrap_or(usize::MAX)),
            sources: self.sources,
            steps,
            inputs: Vec::new(),
            deferred: Vec::new(),
            has_direct_order: false,
        };
        Ok(pipeline.analyze())
    }
}

impl Columns for Planner<'_> {
    /// A field of the schema is loaded on demand. After `LOAD *`, so is any other field.
    fn column(&mut self, name: &[u8]) -> Result<usize> {
        let name = name.strip_prefix(b"@").unwrap_or(name);
        let is_loadable = self.definition.field(name).is_some()
            || self.columns.iter().any(|column| column.0.is_none());
        self.check_width()?;
        match self.find(name) {
            Some(column) => Ok(column),
            None if name == MATCHED_TERMS && self.is_grouped => {
                Code::BadQuery.fail("matched_terms() cannot follow GROUPBY")
            }
            None if name == MATCHED_TERMS => Ok(self.provide(name, Source::MatchedTerms, false)),
            None if is_loadable && !self.is_grouped => {
                let source =
                    self.source(name, self.columns.iter().any(|column| column.0.is_none()));
                Ok(self.provide(name, source, true))
            }
            None => Code::NoProperty
                .fail(format_args!("Property `{}` not loaded nor in schema", show(name))),
        }
    }

    fn outputs(&self) -> Result<Vec<Output>> {
        let names = self.columns.iter().filter_map(|column| column.0.as_ref());
        self.clock.allocate(names.map(|name| size_of::<Output>() + name.len()).sum())?;
        Ok(self
            .columns
            .iter()
            .enumerate()
            .filter(|(_, column)| column.1)
            .map(|(at, column)| (column.0.clone(), at))
            .collect())
    }
}
