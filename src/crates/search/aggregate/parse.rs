//! Parses the arguments of FT.AGGREGATE, and turns the names of properties into columns.

use std::collections::{BTreeMap, BTreeSet};

use super::arrange::{Arrangement, SortKey};
use super::condition::Condition;
use super::group::{Function, Grouping, Reducer};
use super::source::Source;
use super::{Aggregation, KEY, Stage};
use crate::arguments::Arguments;
use crate::error::{SearchError, excerpt};
use crate::limits::Budget;
use crate::query::{self, Query, Syntax};
use crate::request::{
    Content, DEFAULT_PAGE, Order, Request, read_page, read_query_option, read_returned,
};
use crate::schema::Schema;

const UNSUPPORTED: &[&str] = &["APPLY", "ADDSCORES", "WITHSCHEMA", "WITHOUTCOUNT", "FORMAT"];

const FUNCTIONS: [(&str, Function); 5] = [
    ("count", Function::Count),
    ("sum", Function::Sum),
    ("min", Function::Min),
    ("max", Function::Max),
    ("avg", Function::Avg),
];

/// What an argument costs to read and to look up, besides its bytes.
const ARGUMENT_STEPS: usize = 100;

impl<'a> Aggregation<'a> {
    /// Parses the query and the arguments that follow it, for an index with this schema.
    ///
    /// # Errors
    /// They are malformed, unsupported or too large, or do not fit the schema.
    pub fn parse(
        words: &'a [&'a [u8]],
        schema: &Schema,
        budget: &mut Budget,
    ) -> Result<Self, SearchError> {
        budget.spend(words.iter().map(|it| ARGUMENT_STEPS + it.len() / 8).sum())?;
        let mut args = Arguments(words);
        let text = args.value("the query")?;
        let (mut syntax, mut pipeline) = (Syntax::default(), Pipeline::default());
        while !args.is_done() {
            if !read_query_option(&mut args, &mut syntax, budget)? {
                pipeline.read(&mut args, budget)?;
            }
        }
        // As in Redis, a final SORTBY gives one page.
        if let Some(Stage::Arrange(last)) = pipeline.stages.last_mut() {
            last.page.get_or_insert(DEFAULT_PAGE);
        }
        let request = pipeline.request(query::parse(text, schema, &syntax, budget)?);
        pipeline.complete_columns(&request, schema)?;
        let mut sources = Vec::new();
        for name in pipeline.columns.sources {
            budget.spend_comparisons(&name, schema.fields.len() + request.query.probes.len())?;
            sources.push(Source::new(name, schema, &request));
        }
        for column in pipeline.columns.used {
            sources[column].require()?;
        }
        for column in pipeline.columns.operands {
            sources[column].is_operand = true;
        }
        let mut names = Vec::from_iter(pipeline.columns.positions);
        names.sort_unstable_by_key(|it| it.1);
        Ok(Self {
            request,
            has_cursor: pipeline.has_cursor,
            sources,
            reduced: pipeline.columns.reduced,
            stages: pipeline.stages,
            names: names.into_iter().map(|it| it.0).collect(),
        })
    }
}

/// What has been read so far.
#[derive(Default)]
struct Pipeline {
    columns: Columns,
    stages: Vec<Stage>,
    loads_all: bool,
    has_cursor: bool,
}

impl Pipeline {
    fn read(&mut self, args: &mut Arguments<'_>, budget: &mut Budget) -> Result<(), SearchError> {
        if args.accept("LOAD") {
            self.read_load(args)?;
        } else if args.accept("GROUPBY") {
            self.read_grouping(args)?;
        } else if args.accept("FILTER") {
            let condition = Condition::parse(args.value("FILTER")?, &mut self.columns, budget)?;
            self.stages.push(Stage::Filter(condition));
        } else if args.accept("SORTBY") {
            self.read_sort(args)?;
        } else if args.accept("LIMIT") {
            let mut arrangement = self.take_arrangement();
            arrangement.page = Some(read_page(args)?);
            self.stages.push(Stage::Arrange(arrangement));
        } else if args.accept("WITHCURSOR") {
            self.has_cursor = true;
            while let Some(hint) = ["COUNT", "MAXIDLE"].iter().find(|it| args.accept(it)) {
                args.number::<f64>(hint)?;
            }
        } else if args.accept("SCORER") {
            // redis-py always names one. Without ADDSCORES it has no effect.
            args.value("SCORER")?;
        } else {
            return Err(args.refusal(UNSUPPORTED));
        }
        Ok(())
    }

    fn read_load(&mut self, args: &mut Arguments<'_>) -> Result<(), SearchError> {
        if self.columns.is_grouped {
            return Err(SearchError::Unsupported("LOAD after GROUPBY".into()));
        }
        if args.accept("*") {
            self.loads_all = true;
        } else if let Content::Chosen(items) = read_returned(Arguments(args.list("LOAD")?))? {
            for item in items {
                self.columns
                    .load(property(item.source), property(item.name))?;
            }
        }
        Ok(())
    }

    fn read_grouping(&mut self, args: &mut Arguments<'_>) -> Result<(), SearchError> {
        let mut names: Vec<_> = args
            .list("GROUPBY")?
            .iter()
            .map(|it| property(it).to_vec())
            .collect();
        let columns: Vec<usize> = names
            .iter()
            .map(|it| self.columns.position(it))
            .collect::<Result<_, _>>()?;
        let mut reducers = Vec::new();
        while args.accept("REDUCE") {
            let (name, function) = args.choice("REDUCE", &FUNCTIONS.map(|it| (it.0, it)))?;
            let operand = match (function == Function::Count, args.list("REDUCE")?) {
                (true, []) => None,
                (false, [operand]) => Some(property(operand)),
                _ => return Err(SearchError::BadValue("REDUCE")),
            };
            let column = operand.map(|it| self.columns.operand(it)).transpose()?;
            if !self.columns.is_grouped {
                self.columns.reduced.extend(column);
            }
            reducers.push(Reducer { function, column });
            names.push(match args.accept("AS") {
                true => args.value("AS")?.to_vec(),
                false => [
                    b"__generated_alias",
                    name.as_bytes(),
                    operand.unwrap_or_default(),
                ]
                .concat()
                .to_ascii_lowercase(),
            });
        }
        self.columns.origins = columns.iter().map(|&it| self.columns.origin(it)).collect();
        self.stages
            .push(Stage::Group(Grouping { columns, reducers }));
        self.columns.positions.clear();
        self.columns.is_grouped = true;
        names
            .iter()
            .try_for_each(|it| self.columns.add(it).map(drop))
    }

    fn read_sort(&mut self, args: &mut Arguments<'_>) -> Result<(), SearchError> {
        let mut arrangement = self.take_arrangement();
        if !arrangement.keys.is_empty() {
            return Err(SearchError::Unsupported("SORTBY after SORTBY".into()));
        }
        let mut keys = Arguments(args.list("SORTBY")?);
        while !keys.is_done() {
            arrangement.keys.push(SortKey {
                column: self.columns.position(property(keys.value("SORTBY")?))?,
                is_descending: !keys.accept("ASC") && keys.accept("DESC"),
            });
        }
        if args.accept("MAX")
            && let count @ 1.. = args.number::<usize>("MAX")?
        {
            arrangement.page = Some(0..count);
        }
        self.stages.push(Stage::Arrange(arrangement));
        Ok(())
    }

    /// As in Redis, adjacent SORTBY and LIMIT are one stage, whichever comes first.
    fn take_arrangement(&mut self) -> Arrangement {
        match self.stages.pop_if(|it| matches!(it, Stage::Arrange(_))) {
            Some(Stage::Arrange(arrangement)) => arrangement,
            _ => Arrangement::default(),
        }
    }

    /// The search takes over a leading LIMIT, and orders its matches only if no stage does.
    fn request<'a>(&mut self, query: Query) -> Request<'a> {
        let order = match self
            .stages
            .iter()
            .find(|it| !matches!(it, Stage::Filter(_)))
        {
            Some(Stage::Group(_)) => Order::Any,
            Some(Stage::Arrange(it)) if !it.keys.is_empty() => Order::Any,
            _ => query.nearest.map_or(Order::Key, |it| Order::Distance(it.0)),
        };
        let mut page = 0..usize::MAX;
        if let Some(Stage::Arrange(first)) = self.stages.first()
            && first.keys.is_empty()
        {
            page = first.page.clone().unwrap_or(page);
            self.stages.remove(0);
        }
        Request {
            content: if self.loads_all {
                Content::Everything
            } else {
                Content::Nothing
            },
            has_scores: false,
            query,
            order,
            is_descending: false,
            page,
        }
    }

    /// Adds the distances, and checks the properties that were used without LOAD.
    fn complete_columns(
        &mut self,
        request: &Request<'_>,
        schema: &Schema,
    ) -> Result<(), SearchError> {
        for name in request.distance_names() {
            self.columns.implied.remove(name);
            if !self.columns.is_grouped {
                self.columns.load(name, name)?;
            }
        }
        let mut implied = self.columns.implied.iter();
        match implied.find(|it| *it != KEY && schema.position(it).is_none()) {
            Some(unknown) if !self.loads_all => Err(SearchError::NotSortable(excerpt(unknown))),
            _ => Ok(()),
        }
    }
}

/// The properties that the next stage can use.
#[derive(Default)]
pub(super) struct Columns {
    positions: BTreeMap<Vec<u8>, usize>,
    /// What is loaded into the columns before the first GROUPBY.
    sources: Vec<Vec<u8>>,
    /// Those of the sources that LOAD has not named.
    implied: BTreeSet<Vec<u8>>,
    /// Those of their columns that a stage uses.
    used: BTreeSet<usize>,
    /// Those that a reducer uses.
    reduced: BTreeSet<usize>,
    /// Those that a reducer or a comparison uses, also by way of a group.
    operands: BTreeSet<usize>,
    /// For each column by which the rows are grouped, the source of its values.
    origins: Vec<Option<usize>>,
    is_grouped: bool,
}

impl Columns {
    /// The column of a name that a reducer or a comparison uses.
    pub(super) fn operand(&mut self, name: &[u8]) -> Result<usize, SearchError> {
        let position = self.position(name)?;
        let origin = self.origin(position);
        self.operands.extend(origin);
        Ok(position)
    }

    /// The source of a column's values, unless a reducer has computed them.
    fn origin(&self, column: usize) -> Option<usize> {
        match self.is_grouped {
            true => *self.origins.get(column)?,
            false => Some(column),
        }
    }

    fn position(&mut self, name: &[u8]) -> Result<usize, SearchError> {
        let position = match self.positions.get(name) {
            Some(&position) => position,
            None if self.is_grouped => return Err(SearchError::NotSortable(excerpt(name))),
            None => {
                self.implied.insert(name.to_vec());
                self.load(name, name)?
            }
        };
        if !self.is_grouped {
            self.used.insert(position);
        }
        Ok(position)
    }

    fn load(&mut self, source: &[u8], name: &[u8]) -> Result<usize, SearchError> {
        match self.positions.get(name) {
            Some(&position) if self.sources[position] == source => Ok(position),
            _ => {
                self.sources.push(source.to_vec());
                self.add(name)
            }
        }
    }

    fn add(&mut self, name: &[u8]) -> Result<usize, SearchError> {
        let position = self.positions.len();
        match self.positions.insert(name.to_vec(), position) {
            Some(_) => Err(SearchError::DuplicateProperty(excerpt(name))),
            None => Ok(position),
        }
    }
}

fn property(word: &[u8]) -> &[u8] {
    word.trim_prefix(b"@")
}
