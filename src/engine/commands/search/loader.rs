//! Reads chosen values of documents. They come from the key, not from the index.

use holdfast_formats::DecimalBuffer;
use holdfast_search::{Budget, KeyType, Loaded, Request, Schema, SearchError};

use crate::context::ReadContext;
use crate::error::CommandError;
use crate::value::ValueRef;
use crate::values::hash::UnexpiredFields;
use crate::values::json::{self, Node, Path};

/// What it costs to look a key up, and to look for one value in it.
const KEY_STEPS: usize = 50;
pub(super) const ITEM_STEPS: usize = 10;

/// Each item has a label, by which the caller knows it.
pub(super) struct Loader<'a, Label> {
    context: ReadContext<'a>,
    items: Vec<(Label, Source<'a>)>,
    path_steps: json::Budget,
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
        let mut path_steps = json::Budget::new(context.keyspace.options.json);
        let mut items = Vec::new();
        let distances: Vec<_> = request.distance_names().collect();
        for (label, source) in wanted {
            steps.spend(distances.len() + schema.fields.len())?;
            let identifier = schema
                .position(source)
                .map_or(source, |at| &schema.fields[at].identifier[..]);
            if let Some(position) = distances.iter().position(|it| *it == source) {
                items.push((label, Source::Distance(position)));
            } else if schema.key_type == KeyType::Hash {
                items.push((label, Source::HashField(identifier)));
            } else if identifier.starts_with(b"$") {
                std::str::from_utf8(identifier).map_err(|_| SearchError::bad_path(identifier))?;
                items.push((
                    label,
                    Source::Path(Path::parse(identifier, &mut path_steps)?),
                ));
            }
        }

        Ok(Self {
            context,
            items,
            path_steps,
        })
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Visits the items that a document has, each with its first value and the number of its values.
    /// Returns its fields, if it is a hash.
    pub(super) fn load(
        &mut self,
        key: &[u8],
        distances: &[Option<f32>],
        steps: &mut Budget,
        mut visit: impl FnMut(Label, Loaded<'_>, usize) -> Result<(), CommandError>,
    ) -> Result<Option<UnexpiredFields<'a>>, CommandError> {
        steps.spend(KEY_STEPS + ITEM_STEPS * self.items.len())?;
        let (fields, root) = match self.context.value(self.context.key(key)) {
            Some(ValueRef::Hash(hash)) => (
                Some(UnexpiredFields::new(hash, self.context.now_ms())),
                None,
            ),
            Some(ValueRef::Json(document)) => (None, Some(json::View::new(document))),
            _ => (None, None),
        };
        for &(label, ref source) in &self.items {
            match source {
                Source::Distance(at) if let Some(&Some(distance)) = distances.get(*at) => {
                    visit(label, Loaded::Number(distance_text(distance).as_bytes()), 1)?;
                }
                Source::HashField(field)
                    if let Some(value) = fields.and_then(|it| it.get(field)) =>
                {
                    visit(
                        label,
                        Loaded::Text(value.to_bytes(&mut DecimalBuffer::new())),
                        1,
                    )?;
                }
                Source::Path(path) if let Some(root) = &root => {
                    let nodes = root.select(path, &mut self.path_steps)?;
                    if let Some(node) = nodes.first() {
                        with_loaded(node, |value| visit(label, value, nodes.len()))?;
                    }
                }
                _ => {}
            }
        }
        Ok(fields)
    }
}

fn with_loaded<T>(node: &Node, visit: impl FnOnce(Loaded<'_>) -> T) -> T {
    match node {
        Node::Null => visit(Loaded::Null),
        Node::String(text) => visit(Loaded::Text(text.as_bytes())),
        Node::Bool(value) => visit(Loaded::Number(if *value { b"1" } else { b"0" })),
        Node::Float(number) if number.fract() == 0.0 && number.abs() < 1e17 => {
            visit(Loaded::Number(number.to_string().as_bytes()))
        }
        _ if node.as_f64().is_some() => visit(Loaded::Number(&node.to_text())),
        _ => visit(Loaded::Text(&node.to_text())),
    }
}

/// Twelve significant digits, as in Redis.
fn distance_text(distance: f32) -> String {
    let exact = f64::from(distance);
    format!("{exact:.11e}").parse().unwrap_or(exact).to_string()
}
