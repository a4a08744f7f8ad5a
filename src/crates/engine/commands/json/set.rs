//! Storing values: JSON.SET, JSON.MSET and JSON.MERGE. Only these create a key.

use std::collections::BTreeMap;

use holdfast_resp::Reply;

use super::arguments::{
    KEY, NewValue, PATH, PathArgument, VALUE, document_of, required, wrong_arity,
};
use super::editor::{Allowance, Editor, Resize};
use super::writer;
use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, Flags, KeySpec};
use crate::context::WriteContext;
use crate::error::{CommandError, JsonError};
use crate::execute::Handler;
use crate::keyspace::{Expiry, Key};
use crate::value::Collection;
use crate::values::json::{Document, Location, Node, Precision, Text};

const COMPLEXITY: &str =
    "O(M+N) for each match, where M is the size of the old value and N that of the new one";
const CONDITIONS: &[Argument] = &[Argument::word("nx", "NX"), Argument::word("xx", "XX")];
const PRECISIONS: &[Argument] = &[
    Argument::word("bf16", "BF16"),
    Argument::word("fp16", "FP16"),
    Argument::word("fp32", "FP32"),
    Argument::word("fp64", "FP64"),
];

pub(super) const SET: Command<Handler> = writer("json.set", set)
    .arity(AtLeast(4))
    .flags(Flags::DENY_OOM)
    .doc(
        "1.0.0",
        COMPLEXITY,
        "Sets the JSON values at a path.",
        &[
            KEY,
            PATH,
            VALUE,
            Argument::one_of("condition", CONDITIONS).optional(),
            Argument::one_of("fpha", PRECISIONS)
                .token("FPHA")
                .optional(),
        ],
    );

pub(super) const MSET: Command<Handler> = writer("json.mset", mset)
    .arity(AtLeast(4))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::UPDATE.range(-1, 3)])
    .doc(
        "2.6.0",
        COMPLEXITY,
        "Sets JSON values in one or more keys atomically.",
        &[Argument::block("triplet", &[KEY, PATH, VALUE]).multiple()],
    );

pub(super) const MERGE: Command<Handler> = writer("json.merge", merge)
    .arity(AtLeast(4))
    .flags(Flags::DENY_OOM)
    .doc(
        "2.6.0",
        COMPLEXITY,
        "Applies a merge patch (RFC 7396) to the JSON values at a path.",
        &[KEY, PATH, VALUE],
    );

/// What a command does with its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Set,
    SetIfMissing,
    SetIfPresent,
    Merge,
}

/// One planned edit.
enum Edit {
    Create,
    /// Replaces the root without unpacking it.
    Overwrite,
    Replace(Location),
    Merge(Location),
    /// Adds a member to the object at the location.
    Add(Location, Text),
}

fn set(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    store(context, args, reply, Action::Set)
}

fn merge(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    store(context, args, reply, Action::Merge)
}

fn store(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
    action: Action,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let (path, text) = (PathArgument::new(args.next()?)?, args.next()?);
    let (action, precision) = read_options(args, action)?;
    let mut allowance = Allowance::new(context.keyspace);
    let document = document_of(context.value(key))?;
    let value = NewValue::parse(text, allowance.limits, precision)?;
    allowance.document_bytes = document.map_or(0, Document::tree_bytes);
    let mut planner = Planner {
        allowance: &mut allowance,
        key,
        value: &value,
        is_untouched: true,
    };
    let edits = planner.plan(document, path, action)?;
    let event = match action {
        Action::Merge => "json.merge",
        _ => "json.set",
    };
    match apply(context, key, &edits, &value, event) {
        true => reply.ok(),
        false => reply.null(),
    }
    Ok(())
}

fn read_options(
    args: &mut Args<'_>,
    mut action: Action,
) -> Result<(Action, Option<Precision>), CommandError> {
    let mut precision = None;
    while !args.is_done() {
        if action == Action::Set && args.accept("NX") {
            action = Action::SetIfMissing;
        } else if action == Action::Set && args.accept("XX") {
            action = Action::SetIfPresent;
        } else if action != Action::Merge && args.accept("FPHA") {
            precision = Some(Precision::named(required(args)?).ok_or(JsonError::Precision)?);
        } else if args.accept("FORMAT") {
            match required(args)? {
                b"JSON" | b"STRING" => {}
                b"BSON" => return Err(JsonError::Bson.into()),
                _ => return Err(JsonError::InputFormat.into()),
            }
        } else {
            return Err(CommandError::Syntax);
        }
    }
    Ok((action, precision))
}

/// As in RedisJSON, all paths are evaluated before the first change.
fn mset(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (triplets, []) = args.take_rest().as_chunks::<3>() else {
        return Err(wrong_arity(args));
    };
    let mut allowance = Allowance::new(context.keyspace);
    let mut sizes = BTreeMap::new();
    let mut planned = Vec::new();
    for &[name, path, text] in triplets {
        let key = context.key(name);
        let document = document_of(context.value(key))?;
        let path = PathArgument::new(path)?;
        let value = NewValue::parse(text, allowance.limits, None)?;
        let size = sizes.get(name).copied();
        allowance.document_bytes = size.unwrap_or(document.map_or(0, Document::tree_bytes));
        let mut planner = Planner {
            allowance: &mut allowance,
            key,
            value: &value,
            is_untouched: size.is_none(),
        };
        let edits = planner.plan(document, path, Action::Set)?;
        sizes.insert(name, allowance.document_bytes);
        planned.push((key, edits, value));
    }
    for (key, edits, value) in &planned {
        apply(context, *key, edits, value, "json.mset");
    }
    reply.ok();
    Ok(())
}

/// Finds the edits that store one value, and checks them against the limits.
struct Planner<'p> {
    allowance: &'p mut Allowance,
    key: Key<'p>,
    value: &'p NewValue<'p>,
    /// No earlier edit of the command can change the values that these edits replace. Otherwise
    /// their sizes are unknown, and count as zero.
    is_untouched: bool,
}

impl Planner<'_> {
    fn plan(
        &mut self,
        document: Option<&Document>,
        path: PathArgument<'_>,
        action: Action,
    ) -> Result<Vec<Edit>, CommandError> {
        let document = match document {
            Some(_) if action == Action::SetIfMissing && path.is_root() => return Ok(Vec::new()),
            Some(old) if action != Action::Merge && path.is_root() => {
                let removed = if self.is_untouched {
                    old.tree_bytes()
                } else {
                    0
                };
                let added = self.value.node.bytes();
                self.allowance.resize(Resize { removed, added })?;
                return Ok(vec![Edit::Overwrite]);
            }
            // Only near the limit does it matter how much the patch replaces.
            Some(old)
                if path.is_root()
                    && old.tree_bytes() + self.value.node.bytes()
                        <= self.allowance.limits.bytes_max =>
            {
                return Ok(vec![Edit::Merge(Location::default())]);
            }
            Some(document) => document,
            None if action == Action::SetIfPresent => return Ok(Vec::new()),
            None if path.is_root() => {
                self.allowance.document_bytes = 0;
                self.allowance
                    .resize(Resize::adding(self.value.node.bytes()))?;
                return Ok(vec![Edit::Create]);
            }
            None => return Err(JsonError::NotAtRoot.into()),
        };
        let budget = &mut self.allowance.budget;
        let path = path.parse(budget)?;
        let root = &document.root_for(&path);
        let matches = path.locate(root, budget)?;
        if action == Action::SetIfPresent || (action != Action::SetIfMissing && !matches.is_empty())
        {
            return self.plan_changes(matches, action);
        }
        if !path.is_static() {
            return Err(JsonError::NotStatic.into());
        }
        if !matches.is_empty() {
            return Ok(Vec::new());
        }
        let (parent, name) = path.into_parent_and_name().ok_or(JsonError::NoElement)?;
        let Some((location, Node::Object(_))) = parent.locate(root, budget)?.pop() else {
            return Ok(Vec::new());
        };
        let added = name.bytes() + self.value.node.bytes();
        self.allowance
            .nest(location.depth() + 1 + self.value.depth)?;
        self.allowance.resize(Resize::adding(added))?;
        Ok(vec![Edit::Add(location, name)])
    }

    fn plan_changes(
        &mut self,
        mut matches: Vec<(Location, &Node)>,
        action: Action,
    ) -> Result<Vec<Edit>, CommandError> {
        let is_merge = action == Action::Merge;
        if !is_merge {
            keep_outermost(&mut matches);
        }
        let (node, text) = (&self.value.node, &self.value.text);
        let locations = matches.iter().map(|(location, _)| location);
        self.allowance
            .log(locations, self.key.bytes.len() + text.len())?;
        let mut resize = Resize::adding(node.bytes().saturating_mul(matches.len()));
        for (location, old) in &matches {
            self.allowance.nest(location.depth() + self.value.depth)?;
            resize.removed += match is_merge {
                true if matches.len() == 1 => old.bytes_replaced_by(node),
                false if self.is_untouched => old.bytes(),
                _ => 0,
            };
        }
        self.allowance.resize(resize)?;
        let edit = if is_merge { Edit::Merge } else { Edit::Replace };
        Ok(matches
            .into_iter()
            .map(|(location, _)| edit(location))
            .collect())
    }
}

/// Sorts the matches, and drops those that repeat another or lie inside one.
pub(crate) fn keep_outermost(matches: &mut Vec<(Location, &Node)>) {
    matches.sort_by(|(left, _), (right, _)| left.cmp(right));
    matches.dedup_by(|(later, _), (kept, _)| later.is_within(kept));
}

/// Makes the edits and returns whether anything has changed.
fn apply(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    edits: &[Edit],
    value: &NewValue<'_>,
    event: &'static str,
) -> bool {
    if let [Edit::Create] = edits {
        let root = value.node.clone();
        context.put(key, Document::new(root).into_value(), Expiry::Never);
    }
    let mut editor = Editor::new(context, key);
    for edit in edits {
        let effect = match edit {
            Edit::Create => Some(("JSON.SET", Location::default().to_path())),
            Edit::Overwrite => editor.document().map(|document| {
                *document = Document::new(value.node.clone());
                ("JSON.SET", Location::default().to_path())
            }),
            Edit::Replace(location) => editor.edit(location, |node| {
                node.clone_from(&value.node);
                if edits.len() > 1 {
                    node.unshare();
                }
                Some(("JSON.SET", location.to_path()))
            }),
            Edit::Merge(location) => editor.document().and_then(|document| {
                document.merge(&location.0, &value.node)?;
                Some(("JSON.MERGE", location.to_path()))
            }),
            Edit::Add(location, name) => editor.document().and_then(|document| {
                document.update_member(&location.0, name, |object| {
                    let is_new = object.get(name).is_none();
                    is_new.then(|| object.set(name.clone(), value.node.clone()))
                })??;
                Some(("JSON.SET", location.child(name).to_path()))
            }),
        };
        if let Some((name, path)) = effect {
            editor.log(name, &path, &[&value.text]);
        }
    }
    editor.finish(event)
}
