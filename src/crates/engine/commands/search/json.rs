//! Reads values of JSON documents for a search. Its budget pays for the paths and the printing, and
//! the JSON limits apply as well.

use holdfast_search::{Budget, Loaded, SearchError};

use crate::error::{CommandError, JsonError};
use crate::values::json::{self, Limits, Node, Path, View};

/// What a step of a path costs.
const PATH_STEPS: usize = 2;
/// How many bytes of a packed document one step skips.
const SKIPPED_BYTES: usize = 16;
/// What it costs to print a value or a name, without its bytes. A float takes longer than that, but
/// a page of 1,000 documents with vectors must fit in the default budget.
const VALUE_STEPS: usize = 1;
/// What a character costs that is printed with a backslash.
const ESCAPE_STEPS: usize = 3;

/// The paths of one command.
pub(super) struct Paths(json::Budget);

impl Paths {
    pub(super) fn new(limits: Limits) -> Self {
        Self(json::Budget::new(limits))
    }

    pub(super) fn parse(&mut self, text: &[u8], steps: &mut Budget) -> Result<Path, CommandError> {
        std::str::from_utf8(text).map_err(|_| SearchError::bad_path(text))?;
        self.run(steps, |budget| Path::parse(text, budget))
    }

    pub(super) fn select<'v>(
        &mut self,
        view: &'v View<'_>,
        path: &Path,
        steps: &mut Budget,
    ) -> Result<Vec<&'v Node>, CommandError> {
        let (unpacked_before, read_before) = view.unpacked_bytes();
        let nodes = self.run(steps, |budget| view.select(path, budget))?;
        // Only a document of a few kilobytes is packed, so this can be paid afterwards.
        let (unpacked, read) = view.unpacked_bytes();
        steps.spend_bytes(unpacked - unpacked_before)?;
        steps.spend((read - read_before) / SKIPPED_BYTES)?;
        Ok(nodes)
    }

    fn run<T>(
        &mut self,
        steps: &mut Budget,
        work: impl FnOnce(&mut json::Budget) -> Result<T, JsonError>,
    ) -> Result<T, CommandError> {
        let done = self.0.lend(steps.steps_left() / PATH_STEPS, work)?;
        let (result, used) = done.ok_or_else(|| steps.refusal())?;
        steps.spend(used * PATH_STEPS)?;
        Ok(result)
    }
}

/// Visits a value as a reply has it.
pub(super) fn with_loaded(
    node: &Node,
    steps: &mut Budget,
    visit: impl FnOnce(Loaded<'_>, &mut Budget) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    if !matches!(node, Node::String(_)) {
        pay_for_printing(node, steps)?;
    }
    match node {
        Node::Null => visit(Loaded::Null, steps),
        Node::String(text) => visit(Loaded::Text(text.as_bytes()), steps),
        Node::Bool(value) => visit(Loaded::Number(if *value { b"1" } else { b"0" }), steps),
        Node::Float(number) if number.fract() == 0.0 && number.abs() < 1e17 => {
            visit(Loaded::Number(number.to_string().as_bytes()), steps)
        }
        _ if node.as_f64().is_some() => visit(Loaded::Number(&node.to_text()), steps),
        _ => visit(Loaded::Text(&node.to_text()), steps),
    }
}

fn pay_for_printing(node: &Node, steps: &mut Budget) -> Result<(), SearchError> {
    match node {
        Node::String(text) => pay_for_string(text.as_bytes(), steps),
        Node::Array(array) => {
            steps.spend(VALUE_STEPS)?;
            array.iter().try_for_each(|it| pay_for_printing(it, steps))
        }
        Node::Object(object) => {
            steps.spend(VALUE_STEPS)?;
            object.iter().try_for_each(|(name, value)| {
                pay_for_string(name.as_bytes(), steps)?;
                pay_for_printing(value, steps)
            })
        }
        _ => steps.spend(VALUE_STEPS),
    }
}

fn pay_for_string(text: &[u8], steps: &mut Budget) -> Result<(), SearchError> {
    steps.spend_bytes(text.len())?;
    let escaped = text.iter().filter(|it| matches!(it, b'"' | b'\\' | ..0x20));
    steps.spend(VALUE_STEPS + ESCAPE_STEPS * escaped.count())
}
