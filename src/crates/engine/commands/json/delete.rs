//! Removing values: JSON.DEL, JSON.FORGET and JSON.CLEAR.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_resp::Reply;

use super::arguments::{KEY_AND_PATH, PathArgument, document_of, wrong_arity};
use super::editor::{Allowance, Editor};
use super::set::keep_outermost;
use super::targets::Targets;
use super::writer;
use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Command, KeySpec};
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::Key;
use crate::notify::NotifyClasses;
use crate::values::json::{Document, Location, Node, Step};

const COMPLEXITY: &str = "O(N) where N is the size of the values that are searched and removed";

pub(super) const DEL: Command<Handler> = deleter("json.del");
pub(super) const FORGET: Command<Handler> = deleter("json.forget");

const fn deleter(name: &'static str) -> Command<Handler> {
    writer(name, del)
        .arity(AtLeast(2))
        .keys(&[KeySpec::TAKE])
        .doc(
            "1.0.0",
            COMPLEXITY,
            "Deletes the JSON values at a path, and the key if nothing is left.",
            KEY_AND_PATH,
        )
}

pub(super) const CLEAR: Command<Handler> = writer("json.clear", clear).arity(AtLeast(2)).doc(
    "2.0.0",
    COMPLEXITY,
    "Empties the arrays and objects at a path, and sets the numbers to 0.",
    KEY_AND_PATH,
);

fn del(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let path = PathArgument::optional(args)?;
    let mut allowance = Allowance::new(context.keyspace);
    let Some(document) = document_of(context.value(key))? else {
        reply.integer(0);
        return Ok(());
    };
    let budget = &mut allowance.budget;
    let parsed = path.parse(budget)?;
    let root = document.root_for(&parsed);
    let mut matches = parsed.locate(&root, budget)?;
    keep_outermost(&mut matches);
    let count = matches.len();
    let locations = matches.iter().map(|(location, _)| location);
    // As in RedisJSON, deleting the root's last child deletes the key.
    let top_count = locations.clone().filter(|it| it.depth() == 1).count();
    if path.is_root() || (count > 0 && document.children_count() == Some(top_count)) {
        context.remove(key);
        context.changed(key, NotifyClasses::MODULE, "json.del");
        context.log(&[b"DEL", key.bytes]);
    } else {
        allowance.log(locations, key.bytes.len())?;
        let mut by_parent: BTreeMap<Location, Vec<Step>> = BTreeMap::new();
        for (mut location, _) in matches {
            let step = location.0.pop();
            by_parent.entry(location).or_default().extend(step);
        }
        remove_children(context, key, &by_parent);
    }
    reply.integer(count as i64);
    Ok(())
}

/// One effect removes all children of a container, so that an array is compacted only once.
fn remove_children(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    by_parent: &BTreeMap<Location, Vec<Step>>,
) {
    let mut editor = Editor::new(context, key);
    for (parent, steps) in by_parent.iter().rev() {
        if let Some(document) = editor.document() {
            remove_from(document, parent, steps);
        }
        editor.log("JSON.DEL", &parent.to_path_of_children(steps), &[]);
    }
    editor.finish("json.del");
}

fn remove_from(document: &mut Document, parent: &Location, steps: &[Step]) -> Option<()> {
    if let [Step::Name(name)] = steps {
        return document.update_member(&parent.0, name, |object| object.remove(name));
    }
    document.update(&parent.0, &mut |node| {
        let mut indexes = Vec::new();
        for step in steps {
            match step {
                Step::Index(index) => indexes.push(*index),
                Step::Name(name) => node.as_object_mut()?.remove(name),
            }
        }
        node.as_array_mut().map(|array| array.remove_all(&indexes))
    })
}

fn clear(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let path = PathArgument::optional(args)?;
    args.finish().map_err(|_| wrong_arity(args))?;
    let targets = Targets::find(context, key, path, |_, _, node| Ok(cleared(node).is_some()))?;
    let results = targets.edit(context, "json.clear", |editor, location| {
        editor.replace(location, cleared)
    });
    reply.integer(results.iter().flatten().count() as i64);
    Ok(())
}

/// The empty form of a value, unless it has none or is empty already.
fn cleared(node: &Node) -> Option<Node> {
    match node {
        Node::Array(array) if array.len() > 0 => Some(Node::Array(Arc::default())),
        Node::Object(object) if object.len() > 0 => Some(Node::Object(Arc::default())),
        _ => (node.as_f64()? != 0.0).then_some(Node::Integer(0)),
    }
}
