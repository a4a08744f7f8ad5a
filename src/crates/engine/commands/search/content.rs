//! What a reply has of each document or row: a map of names and values.

use std::borrow::Cow;
use std::collections::BTreeSet;

use holdfast_formats::DecimalBuffer;
use holdfast_resp::Reply;
use holdfast_search::{Budget, Content, Hit, KeyType, Request, Schema};

use super::loader::{ITEM_STEPS, Loader};
use crate::commands::output_budget::OutputBudget;
use crate::context::ReadContext;
use crate::error::CommandError;
use crate::values::hash::UnexpiredFields;

/// A name and its value, which may be null.
type Pair<'a> = (&'a [u8], Option<Cow<'a, [u8]>>);

pub(super) struct ContentWriter<'a> {
    loader: Loader<'a, &'a [u8]>,
    /// The names of the loader's items.
    names: BTreeSet<&'a [u8]>,
    /// Whether all other fields of the hash follow the items.
    has_all_fields: bool,
    steps: Budget,
    output: OutputBudget,
}

impl<'a> ContentWriter<'a> {
    pub(super) fn new(
        context: ReadContext<'a>,
        schema: &'a Schema,
        request: &'a Request<'a>,
        mut steps: Budget,
        output: OutputBudget,
    ) -> Result<Self, CommandError> {
        let mut names = BTreeSet::new();
        let items = wanted(schema, request)
            .into_iter()
            .filter(|it| names.insert(it.0));
        Ok(Self {
            loader: Loader::new(context, schema, request, items, &mut steps)?,
            names,
            has_all_fields: request.content == Content::Everything,
            steps,
            output,
        })
    }

    /// Writes the map of one document. It leaves out the items that the document lacks.
    pub(super) fn write(&mut self, hit: &Hit<'_>, reply: &mut Reply) -> Result<(), CommandError> {
        write_map(reply, |reply| {
            self.write_document(hit.key, &hit.distances, &[], reply)
        })
    }

    /// Writes the map of a row, and for `LOAD *` the rest of its document.
    pub(super) fn write_row(
        &mut self,
        pairs: &[Pair<'_>],
        key: Option<&[u8]>,
        reply: &mut Reply,
    ) -> Result<(), CommandError> {
        write_map(reply, |reply| {
            for (name, value) in pairs {
                write_pair(
                    name,
                    value.as_deref(),
                    &mut self.steps,
                    &mut self.output,
                    reply,
                )?;
            }
            match key.filter(|_| self.has_all_fields) {
                Some(key) => Ok(pairs.len() + self.write_document(key, &[], pairs, reply)?),
                None => Ok(pairs.len()),
            }
        })
    }

    /// Returns the number of pairs that it adds to those that are `written`.
    fn write_document(
        &mut self,
        key: &[u8],
        distances: &[Option<f32>],
        written: &[Pair<'_>],
        reply: &mut Reply,
    ) -> Result<usize, CommandError> {
        let mut count = 0;
        let mut write =
            |name: &[u8], value: Option<&[u8]>, steps: &mut Budget| -> Result<(), CommandError> {
                steps.spend_comparisons(name, written.len())?;
                if written.iter().any(|it| it.0 == name) {
                    return Ok(());
                }
                count += 1;
                write_pair(name, value, steps, &mut self.output, reply)
            };
        let fields =
            self.loader
                .load(key, distances, &mut self.steps, |name, value, _, steps| {
                    write(name, value.text(), steps)
                })?;
        let others = fields.filter(|_| self.has_all_fields).into_iter();
        let (mut name_text, mut value_text) = (DecimalBuffer::new(), DecimalBuffer::new());
        for (name, value) in others.flat_map(UnexpiredFields::iter) {
            let name = name.to_bytes(&mut name_text);
            self.steps.spend(ITEM_STEPS)?;
            self.steps.spend_comparisons(name, self.names.len())?;
            if !self.names.contains(name) {
                write(name, Some(value.to_bytes(&mut value_text)), &mut self.steps)?;
            }
        }
        Ok(count)
    }
}

fn write_map(
    reply: &mut Reply,
    write_pairs: impl FnOnce(&mut Reply) -> Result<usize, CommandError>,
) -> Result<(), CommandError> {
    let mut result = Ok(0);
    reply.map_of(|reply| {
        result = write_pairs(reply);
        *result.as_ref().unwrap_or(&0)
    });
    result.map(drop)
}

fn write_pair(
    name: &[u8],
    value: Option<&[u8]>,
    steps: &mut Budget,
    output: &mut OutputBudget,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let bytes = name.len() + value.map_or(0, <[u8]>::len);
    output.spend(bytes)?;
    steps.spend_bytes(bytes)?;
    reply.bulk(name);
    reply.bulk_or_null(value);
    Ok(())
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
