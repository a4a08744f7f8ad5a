//! What the reply of FT.SEARCH has of each document. Values come from the key, not from the index.

use std::collections::BTreeSet;

use holdfast_formats::DecimalBuffer;
use holdfast_resp::Reply;
use holdfast_search::{Budget, Content, Hit, KeyType, Request, Schema, SearchError};

use crate::commands::output_budget::OutputBudget;
use crate::context::ReadContext;
use crate::error::CommandError;
use crate::value::ValueRef;
use crate::values::hash::UnexpiredFields;
use crate::values::json::{self, Node, Path};

/// What it costs to look a key up, and to look for one value in it.
const KEY_STEPS: usize = 50;
const ITEM_STEPS: usize = 10;

pub(super) struct ContentWriter<'a> {
    context: ReadContext<'a>,
    /// Each with its name in the reply.
    items: Vec<(&'a [u8], Source<'a>)>,
    /// Whether all other fields of the hash follow the items.
    has_all_fields: bool,
    steps: Budget,
    path_steps: json::Budget,
    output: OutputBudget,
}

enum Source<'a> {
    /// A position in [`Hit::distances`].
    Distance(usize),
    HashField(&'a [u8]),
    Path(Path),
}

impl<'a> ContentWriter<'a> {
    pub(super) fn new(
        context: ReadContext<'a>,
        schema: &'a Schema,
        request: &'a Request<'a>,
        mut steps: Budget,
        output: OutputBudget,
    ) -> Result<Self, CommandError> {
        let mut path_steps = json::Budget::new(context.keyspace.options.json);
        let (mut items, mut names) = (Vec::new(), BTreeSet::new());
        let distances: Vec<_> = request.distance_names().collect();
        for (name, source) in wanted(schema, request)
            .into_iter()
            .filter(|it| names.insert(it.0))
        {
            steps.spend(distances.len() + schema.fields.len())?;
            let identifier = schema
                .position(source)
                .map_or(source, |at| &schema.fields[at].identifier[..]);
            if let Some(position) = distances.iter().position(|it| *it == source) {
                items.push((name, Source::Distance(position)));
            } else if schema.key_type == KeyType::Hash {
                items.push((name, Source::HashField(identifier)));
            } else if identifier.starts_with(b"$") {
                std::str::from_utf8(identifier).map_err(|_| SearchError::bad_path(identifier))?;
                items.push((
                    name,
                    Source::Path(Path::parse(identifier, &mut path_steps)?),
                ));
            }
        }
        Ok(Self {
            context,
            items,
            has_all_fields: request.content == Content::Everything,
            steps,
            path_steps,
            output,
        })
    }

    /// Writes the map of one document. It leaves out the items that the document lacks.
    pub(super) fn write(&mut self, hit: &Hit<'_>, reply: &mut Reply) -> Result<(), CommandError> {
        self.steps
            .spend(KEY_STEPS + ITEM_STEPS * self.items.len())?;
        let mut result = Ok(0);
        reply.map_of(|reply| {
            result = self.write_pairs(hit, reply);
            *result.as_ref().unwrap_or(&0)
        });
        result.map(drop)
    }

    fn write_pairs(&mut self, hit: &Hit<'_>, reply: &mut Reply) -> Result<usize, CommandError> {
        let (fields, root) = match self.context.value(self.context.key(hit.key)) {
            Some(ValueRef::Hash(hash)) => (
                Some(UnexpiredFields::new(hash, self.context.now_ms())),
                None,
            ),
            Some(ValueRef::Json(document)) => (None, Some(json::View::new(document))),
            _ => (None, None),
        };
        let mut count = 0;
        let mut write = |name: &[u8], value: Option<&[u8]>| {
            reply.bulk(name);
            reply.bulk_or_null(value);
            count += 1;
            self.output.spend(name.len() + value.map_or(0, <[u8]>::len))
        };
        let (mut name_text, mut value_text) = (DecimalBuffer::new(), DecimalBuffer::new());
        for (name, source) in &self.items {
            match source {
                Source::Distance(at) if let Some(distance) = hit.distances[*at] => {
                    write(name, Some(distance_text(distance).as_bytes()))?;
                }
                Source::HashField(field)
                    if let Some(value) = fields.and_then(|it| it.get(field)) =>
                {
                    write(name, Some(value.to_bytes(&mut value_text)))?;
                }
                Source::Path(path) if let Some(root) = &root => match root
                    .select(path, &mut self.path_steps)?
                    .first()
                {
                    None => {}
                    Some(Node::Null) => write(name, None)?,
                    Some(Node::String(text)) => write(name, Some(text.as_bytes()))?,
                    Some(Node::Bool(value)) => write(name, Some(if *value { b"1" } else { b"0" }))?,
                    Some(Node::Float(number)) if number.fract() == 0.0 && number.abs() < 1e17 => {
                        write(name, Some(number.to_string().as_bytes()))?;
                    }
                    Some(node) => write(name, Some(&node.to_text()))?,
                },
                _ => {}
            }
        }
        for (name, value) in fields
            .filter(|_| self.has_all_fields)
            .into_iter()
            .flat_map(UnexpiredFields::iter)
        {
            self.steps.spend(ITEM_STEPS + self.items.len())?;
            let name = name.to_bytes(&mut name_text);
            if self.items.iter().all(|it| it.0 != name) {
                write(name, Some(value.to_bytes(&mut value_text)))?;
            }
        }
        Ok(count)
    }
}

/// The name and the source of each item.
fn wanted<'a>(schema: &'a Schema, request: &'a Request<'a>) -> Vec<(&'a [u8], &'a [u8])> {
    if let Content::Chosen(items) = &request.content {
        return items.iter().map(|it| (it.name, it.source)).collect();
    }
    let sorted_by = request.sort_field().map(|at| &schema.fields[at].name[..]);
    let root = (schema.key_type == KeyType::Json).then_some(&b"$"[..]);
    request
        .distance_names()
        .chain(sorted_by)
        .chain(root)
        .map(|it| (it, it))
        .collect()
}

/// Twelve significant digits, as in Redis.
fn distance_text(distance: f32) -> String {
    let exact = f64::from(distance);
    format!("{exact:.11e}").parse().unwrap_or(exact).to_string()
}
