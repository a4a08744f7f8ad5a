//! Reads chosen values of documents. They come from the key, not from the index.

use holdfast_formats::DecimalBuffer;
use holdfast_search::{Budget, KeyType, Loaded, Request, Schema};

use super::json::{Paths, with_loaded};
use crate::context::ReadContext;
use crate::error::CommandError;
use crate::value::ValueRef;
use crate::values::hash::UnexpiredFields;
use crate::values::json::{Path, View};

/// What it costs to look a key up, and to look for one value in it.
const KEY_STEPS: usize = 50;
pub(super) const ITEM_STEPS: usize = 10;
/// The search of a compact hash pays for each field beyond this many.
const INCLUDED_FIELDS_COUNT: usize = 4;
/// A command also passes one field for each step of its budget without paying, and up to this many
/// in one hash. So a few names cost no more in hashes of an ordinary width than in narrow ones.
const FREE_FIELDS_PER_KEY_MAX: usize = 256;
/// What it costs to print a distance.
const DISTANCE_STEPS: usize = 40;

/// Each item has a label, by which the caller knows it.
pub(super) struct Loader<'a, Label> {
    context: ReadContext<'a>,
    items: Vec<(Label, Source<'a>)>,
    paths: Paths,
    /// How many more fields of compact hashes it passes without paying.
    free_fields_count: usize,
}

enum Source<'a> {
    /// A position among the distances of a hit.
    Distance(usize),
    HashField(&'a [u8]),
    Path(Path),
}

impl<'a, Label: Copy> Loader<'a, Label> {
    /// `wanted` names distances, indexed fields, hash fields or JSONPaths.
    pub(super) fn new(
        context: ReadContext<'a>,
        schema: &'a Schema,
        request: &Request<'_>,
        wanted: impl IntoIterator<Item = (Label, &'a [u8])>,
        steps: &mut Budget,
    ) -> Result<Self, CommandError> {
        let mut paths = Paths::new(context.keyspace.options.json);
        let mut items = Vec::new();
        let distances: Vec<_> = request.distance_names().collect();
        for (label, source) in wanted {
            steps.spend_comparisons(source, distances.len() + schema.fields.len())?;
            let identifier = schema
                .position(source)
                .map_or(source, |at| &schema.fields[at].identifier[..]);
            if let Some(position) = distances.iter().position(|it| *it == source) {
                items.push((label, Source::Distance(position)));
            } else if schema.key_type == KeyType::Hash {
                items.push((label, Source::HashField(identifier)));
            } else if identifier.starts_with(b"$") {
                items.push((label, Source::Path(paths.parse(identifier, steps)?)));
            }
        }

        Ok(Self {
            context,
            items,
            paths,
            free_fields_count: steps.steps_left(),
        })
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Visits the items that a document has, each with its first value and the number of its values.
    /// `visit` pays for what it copies. Returns the document's fields, if it is a hash.
    pub(super) fn load(
        &mut self,
        key: &[u8],
        distances: &[Option<f32>],
        steps: &mut Budget,
        mut visit: impl FnMut(Label, Loaded<'_>, usize, &mut Budget) -> Result<(), CommandError>,
    ) -> Result<Option<UnexpiredFields<'a>>, CommandError> {
        steps.spend(KEY_STEPS + ITEM_STEPS * self.items.len())?;
        steps.spend_bytes(key.len())?;
        let (fields, root) = match self.context.value(self.context.key(key)) {
            Some(ValueRef::Hash(hash)) => (
                Some(UnexpiredFields::new(hash, self.context.now_ms())),
                None,
            ),
            Some(ValueRef::Json(document)) => (None, Some(View::new(document))),
            _ => (None, None),
        };
        let free_floor = self
            .free_fields_count
            .saturating_sub(FREE_FIELDS_PER_KEY_MAX);
        for &(label, ref source) in &self.items {
            match source {
                Source::Distance(at) if let Some(&Some(distance)) = distances.get(*at) => {
                    steps.spend(DISTANCE_STEPS)?;
                    let text = distance_text(distance);
                    visit(label, Loaded::Number(text.as_bytes()), 1, steps)?;
                }
                Source::HashField(field) if let Some(fields) = fields => {
                    let passed_count = fields.lookup_len().saturating_sub(INCLUDED_FIELDS_COUNT);
                    let free_count = passed_count.min(self.free_fields_count - free_floor);
                    self.free_fields_count -= free_count;
                    steps.spend_comparisons(field, passed_count - free_count)?;
                    steps.spend_bytes(field.len())?;
                    if let Some(value) = fields.get(field) {
                        let mut text = DecimalBuffer::new();
                        visit(label, Loaded::Text(value.to_bytes(&mut text)), 1, steps)?;
                    }
                }
                Source::Path(path) if let Some(root) = &root => {
                    let nodes = self.paths.select(root, path, steps)?;
                    if let Some(node) = nodes.first() {
                        with_loaded(node, steps, |value, steps| {
                            visit(label, value, nodes.len(), steps)
                        })?;
                    }
                }
                _ => {}
            }
        }
        Ok(fields)
    }
}

/// Twelve significant digits, as in Redis.
fn distance_text(distance: f32) -> String {
    let exact = f64::from(distance);
    format!("{exact:.11e}").parse().unwrap_or(exact).to_string()
}
