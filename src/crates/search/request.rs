//! Parses the arguments of FT.SEARCH.

use std::ops::Range;

use crate::arguments::Arguments;
use crate::error::{SearchError, excerpt};
use crate::limits::Budget;
use crate::query::{self, Dialect, Match, Query, Syntax};
use crate::schema::{FieldKind, Schema};

const UNSUPPORTED: &[&str] = &[
    "FILTER",
    "GEOFILTER",
    "INKEYS",
    "INFIELDS",
    "SUMMARIZE",
    "HIGHLIGHT",
    "SLOP",
    "INORDER",
    "EXPANDER",
    "EXPLAINSCORE",
    "PAYLOAD",
    "WITHPAYLOADS",
    "WITHSORTKEYS",
    "NOSTOPWORDS",
    "WITHCURSOR",
    "WITHOUTCOUNT",
    "FORMAT",
];

/// What an argument costs to read.
const ARGUMENT_STEPS: usize = 20;

/// The ranks in a reply without LIMIT.
pub(crate) const DEFAULT_PAGE: Range<usize> = 0..10;

/// One search of an index.
#[derive(Debug)]
pub struct Request<'a> {
    /// What the reply has of each document.
    pub content: Content<'a>,
    /// Whether the reply has scores.
    pub has_scores: bool,
    pub(crate) query: Query,
    pub(crate) order: Order,
    /// Whether SORTBY has DESC.
    pub(crate) is_descending: bool,
    /// The ranks of the documents in the reply.
    pub(crate) page: Range<usize>,
}

/// What a reply has of each document, besides its key.
#[derive(Debug, PartialEq, Eq)]
pub enum Content<'a> {
    /// NOCONTENT.
    Nothing,
    /// The distances, the field of SORTBY, and the whole document.
    Everything,
    /// RETURN.
    Chosen(Vec<Returned<'a>>),
}

/// An item of RETURN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Returned<'a> {
    /// The name of a distance or an indexed field, a hash field, or a JSONPath.
    pub source: &'a [u8],
    /// Its name in the reply.
    pub name: &'a [u8],
}

/// What results are sorted by, before their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// None, not even by key. It differs between nodes, so it must not reach a reply.
    Any,
    Key,
    Score,
    Field(usize),
    /// The distance from the probe at a position.
    Distance(usize),
}

/// The options as they are given.
struct Options<'a> {
    syntax: Syntax<'a>,
    content: Content<'a>,
    has_scores: bool,
    sort_by: Option<&'a [u8]>,
    is_descending: bool,
    page: Range<usize>,
}

impl<'a> Request<'a> {
    /// Parses the query and the options that follow it, for an index with this schema.
    ///
    /// # Errors
    /// They are malformed, unsupported or too large, or do not fit the schema.
    pub fn parse(
        words: &'a [&'a [u8]],
        schema: &Schema,
        budget: &mut Budget,
    ) -> Result<Self, SearchError> {
        budget.spend(words.len() * ARGUMENT_STEPS)?;
        budget.spend_bytes(words.iter().map(|it| it.len()).sum())?;
        let mut args = Arguments(words);
        let text = args.value("the query")?;
        let mut options = Options {
            syntax: Syntax::default(),
            content: Content::Everything,
            has_scores: false,
            sort_by: None,
            is_descending: false,
            page: DEFAULT_PAGE,
        };
        while !args.is_done() {
            options.read(&mut args, budget)?;
        }
        let query = query::parse(text, schema, &options.syntax, budget)?;
        let order = match (options.sort_by, query.nearest) {
            (Some(name), _) => order_named(name, &query, schema)?,
            (None, Some((probe, _))) => Order::Distance(probe),
            (None, None) => Order::Score,
        };
        Ok(Self {
            content: options.content,
            has_scores: options.has_scores,
            query,
            order,
            is_descending: options.is_descending,
            page: options.page,
        })
    }

    /// The names of the distances in [`crate::Hit::distances`].
    pub fn distance_names(&self) -> impl Iterator<Item = &[u8]> {
        self.query.probes.iter().filter_map(|it| it.name.as_deref())
    }

    /// The position of the field of SORTBY.
    #[must_use]
    pub const fn sort_field(&self) -> Option<usize> {
        match self.order {
            Order::Field(position) => Some(position),
            _ => None,
        }
    }
}

impl<'a> Options<'a> {
    fn read(&mut self, args: &mut Arguments<'a>, budget: &mut Budget) -> Result<(), SearchError> {
        if args.accept("NOCONTENT") {
            self.content = Content::Nothing;
        } else if args.accept("RETURN") {
            let content = read_returned(Arguments(args.list("RETURN")?))?;
            if self.content != Content::Nothing {
                self.content = content;
            }
        } else if args.accept("WITHSCORES") {
            self.has_scores = true;
        } else if args.accept("SCORER") {
            args.choice("SCORER", &[("BM25STD", ())])?;
        } else if args.accept("SORTBY") {
            self.sort_by = Some(args.value("SORTBY")?);
            self.is_descending = !args.accept("ASC") && args.accept("DESC");
        } else if args.accept("LIMIT") {
            self.page = read_page(args)?;
        } else if !read_query_option(args, &mut self.syntax, budget)? {
            return Err(args.refusal(UNSUPPORTED));
        }
        Ok(())
    }
}

/// Reads an option that FT.AGGREGATE has too, and returns whether one was next.
pub(crate) fn read_query_option<'a>(
    args: &mut Arguments<'a>,
    syntax: &mut Syntax<'a>,
    budget: &mut Budget,
) -> Result<bool, SearchError> {
    if args.accept("VERBATIM") {
        syntax.word_mode = Match::Exact;
    } else if args.accept("LANGUAGE") {
        args.choice("LANGUAGE", &[("english", ())])?;
    } else if args.accept("PARAMS") {
        let mut pairs = Arguments(args.list("PARAMS")?);
        while !pairs.is_done() {
            let (name, value) = (pairs.value("PARAMS")?, pairs.value("PARAMS")?);
            if syntax.parameters.insert(name, value).is_some() {
                return Err(SearchError::BadValue("PARAMS"));
            }
        }
    } else if args.accept("TIMEOUT") {
        budget.limit_to_ms(args.number("TIMEOUT")?);
    } else if args.accept("DIALECT") {
        syntax.dialect = args.choice("DIALECT", &[("1", Dialect::One), ("2", Dialect::Two)])?;
    } else {
        return Ok(args.accept("WITHCOUNT"));
    }
    Ok(true)
}

pub(crate) fn read_page(args: &mut Arguments<'_>) -> Result<Range<usize>, SearchError> {
    let offset: usize = args.number("LIMIT")?;
    Ok(offset..offset.saturating_add(args.number("LIMIT")?))
}

pub(crate) fn read_returned(mut args: Arguments<'_>) -> Result<Content<'_>, SearchError> {
    let mut items = Vec::new();
    while !args.is_done() {
        let source = args.value("RETURN")?;
        let name = if args.accept("AS") {
            args.value("AS")?
        } else {
            source
        };
        items.push(Returned { source, name });
    }
    Ok(if items.is_empty() {
        Content::Nothing
    } else {
        Content::Chosen(items)
    })
}

fn order_named(name: &[u8], query: &Query, schema: &Schema) -> Result<Order, SearchError> {
    let name = name.trim_prefix(b"@");
    if let Some(probe) = query
        .probes
        .iter()
        .position(|it| it.name.as_deref() == Some(name))
    {
        return Ok(Order::Distance(probe));
    }
    let position = schema
        .position(name)
        .ok_or_else(|| SearchError::NotSortable(excerpt(name)))?;
    match schema.fields[position].kind {
        FieldKind::Vector(_) => Err(SearchError::unsupported("SORTBY of the vector field", name)),
        _ => Ok(Order::Field(position)),
    }
}
