//! What one version of a JSON module does to a document. Edits whose order does not matter are
//! sorted, so that equal plans compare as equal.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::{Doubt, JsonModule};
use crate::commands::json::keep_outermost;
use crate::number::parse_i64;
use crate::values::json::{self, Budget, Limits, Location, Node, Path, Step};

const NESTED: Doubt = Doubt::Unreproducible("a path whose matches lie inside each other");
const PATH: Doubt = Doubt::Unreproducible("this path");

/// One step of a command.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Edit {
    AsGiven,
    /// The same command for one location.
    At(Location),
    /// Stores the command's value, if the location still exists.
    Overwrite(Location),
    Put(Location, Vec<u8>),
    Clear(Location),
    /// Removes these children.
    Remove(Location, Vec<Step>),
    /// JSON.ARRTRIM from index 0.
    TrimAfter(Location),
    DeleteKey,
    Persist,
}

type Matches<'d> = Vec<(Location, &'d Node)>;
type Plan = Result<Vec<Edit>, Doubt>;

/// A command on an existing document.
pub(super) struct Write<'a> {
    pub(super) verb: &'a [u8],
    pub(super) root: Cow<'a, Node>,
    pub(super) has_ttl: bool,
    pub(super) path: Path,
    pub(super) path_text: &'a [u8],
    /// Those after the path.
    pub(super) arguments: &'a [&'a [u8]],
    pub(super) limits: Limits,
}

impl Write<'_> {
    /// There are no edits if the module finds nothing to edit, or refuses the command.
    pub(super) fn edits(&self, module: JsonModule) -> Plan {
        if module.has_other_escapes() && self.has_escapes() {
            return Err(Doubt::Unreproducible("a path with escaped characters"));
        }
        let budget = &mut Budget::new(self.limits);
        let located = self
            .path
            .locate_in(module.path_dialect(), &self.root, budget);
        let too_long = Doubt::Unreproducible("a path that exceeds holdfast-json-path-steps-max");
        let mut matches = located.map_err(|_| too_long)?.ok_or(PATH)?;
        let is_valkey = module == JsonModule::Valkey;
        matches.retain(|(_, node)| match self.verb {
            b"toggle" => matches!(node, Node::Bool(_)),
            b"strappend" => node.as_text().is_some(),
            [b'a', b'r', b'r', ..] => node.as_array().is_some(),
            [b'n', b'u', b'm', ..] => node.as_f64().is_some(),
            _ => true,
        });
        let as_found = matches.clone();
        matches.sort_by(|(left, _), (right, _)| right.cmp(left));
        if is_valkey {
            matches.dedup_by(|(left, _), (right, _)| left == right);
        }
        let is_nested = matches
            .windows(2)
            .any(|pair| pair[0].0 != pair[1].0 && pair[0].0.is_within(&pair[1].0));
        let has_repeats = matches.windows(2).any(|pair| pair[0].0 == pair[1].0);
        match (self.verb, self.arguments) {
            (b"del" | b"forget", _) if has_repeats && module.may_spare_repeated_matches() => {
                Err(Doubt::Unreproducible("a path that matches one value twice"))
            }
            (b"del" | b"forget", _) => Ok(self.delete(module, matches)),
            (b"set" | b"mset", [_, ..]) if is_nested && module.sets_nested_matches() => {
                Ok(each(as_found, Edit::Overwrite))
            }
            (b"set" | b"mset", [_, ..]) => self.set(module, matches),
            (b"merge", _) if self.path.is_static() => Ok(vec![Edit::AsGiven]),
            (b"merge", _) if is_nested => self.merge_nested(&as_found),
            (b"clear", _) => Ok(clear(module, matches)),
            (b"numincrby" | b"nummultby" | b"numpowby", [operand]) => {
                self.calculate(module, matches, operand)
            }
            _ if is_nested && is_valkey => Err(NESTED),
            (b"arrtrim", [_, stop]) if is_valkey && is_negative(stop) => {
                Ok(each(matches, Edit::Clear))
            }
            (b"arrtrim", [start, _]) if is_valkey && is_negative(start) => {
                Ok(each(matches, Edit::TrimAfter))
            }
            (b"arrpop" | b"arrinsert" | b"arrtrim", _)
                if is_nested && module.edits_matches_as_found() =>
            {
                Ok(each(as_found, Edit::At))
            }
            _ => Ok(each(matches, Edit::At)),
        }
    }

    /// A backslash in a filter's pattern means the same everywhere, unless it escapes a quote.
    fn has_escapes(&self) -> bool {
        let mut pairs = self.path_text.windows(2);
        pairs.any(|pair| matches!(pair, [b'\\', b'"' | b'\''])) || self.path.has_name_with(b'\\')
    }

    fn set(&self, module: JsonModule, mut matches: Matches<'_>) -> Plan {
        let is_valkey = module == JsonModule::Valkey;
        if self.has_ttl && matches!(self.path_text, b"$" | b".") {
            if is_valkey {
                return Ok(vec![Edit::AsGiven, Edit::Persist]);
            } else if module.is_before(20000) {
                return Err(Doubt::Unreproducible("the TTL of a replaced document"));
            }
        }
        if self.path.is_static() {
            return Ok(vec![Edit::AsGiven]);
        }
        // valkey-json can add a member to each object that the rest of the path matches.
        if is_valkey
            && self
                .path
                .misses_last_name(&self.root, &mut Budget::new(self.limits))
        {
            return Err(PATH);
        }
        if module.compares_paths_as_text() && !module.sets_nested_matches() {
            drop_text_extensions(&mut matches);
        }
        keep_outermost(&mut matches);
        Ok(each(matches, Edit::Overwrite))
    }

    /// Separate commands would add again what an outer patch has removed.
    fn merge_nested(&self, matches: &Matches<'_>) -> Plan {
        let native = self.path.locate(&self.root, &mut Budget::new(self.limits));
        let locations = matches.iter().map(|(location, _)| location);
        match native.is_ok_and(|all| locations.eq(all.iter().map(|(location, _)| location))) {
            true => Ok(vec![Edit::AsGiven]),
            false => Err(NESTED),
        }
    }

    /// `matches` are in descending order.
    fn delete(&self, module: JsonModule, mut matches: Matches<'_>) -> Vec<Edit> {
        if module.compares_paths_as_text() {
            drop_text_extensions(&mut matches);
        }
        if module.deletes_repeated_matches() {
            // An index that matches twice also removes the element that has moved up.
            let mut taken = BTreeSet::new();
            for (location, _) in &mut matches {
                while !taken.insert(location.clone())
                    && let Some(Step::Index(index)) = location.0.last_mut()
                {
                    *index += 1;
                }
            }
            matches.retain(|(location, _)| self.node_at(&location.0).is_some());
        }
        keep_outermost(&mut matches);
        let mut by_parent: BTreeMap<Location, Vec<Step>> = BTreeMap::new();
        for (mut location, _) in matches {
            let Some(step) = location.0.pop() else {
                return vec![Edit::DeleteKey];
            };
            by_parent.entry(location).or_default().push(step);
        }
        let edit = |(parent, steps): (Location, Vec<Step>)| match parent.depth() == 0
            && self.root.children_count() == Some(steps.len())
        {
            true if module.keeps_empty_documents() => Edit::Clear(parent),
            true => Edit::DeleteKey,
            false => Edit::Remove(parent, steps),
        };
        by_parent.into_iter().rev().map(edit).collect()
    }

    fn calculate(&self, module: JsonModule, matches: Matches<'_>, operand: &[u8]) -> Plan {
        let Ok(right) = json::parse(operand, self.limits, None) else {
            return Ok(vec![Edit::AsGiven]);
        };
        let mut results: BTreeMap<Location, Node> = BTreeMap::new();
        for (location, node) in matches {
            let left = results.get(&location).unwrap_or(node);
            let result = match module {
                JsonModule::Valkey => valkey_arithmetic(self.verb, left, &right),
                _ if module.wraps_integers() => wrapping_arithmetic(self.verb, left, &right),
                JsonModule::Redis(_) => {
                    crate::commands::json::arithmetic(self.verb, &location, left, &right)
                }
            };
            let Some(result) = result else {
                return Ok(Vec::new());
            };
            if module.narrows_elements() && self.may_be_narrowed(&location, &result) {
                return Err(Doubt::Unreproducible("arithmetic in a packed array"));
            }
            results.insert(location, result);
        }
        let put = |(location, node): (Location, Node)| Edit::Put(location, node.to_text());
        Ok(results.into_iter().map(put).collect())
    }

    /// Whether the location is in an array of numbers whose stored type may not hold `result`.
    fn may_be_narrowed(&self, location: &Location, result: &Node) -> bool {
        let parent = location
            .0
            .split_last()
            .and_then(|(_, steps)| self.node_at(steps));
        let Some(array) = parent.and_then(Node::as_array) else {
            return false;
        };
        let width = |number: i64| {
            let bits = number.unsigned_abs().checked_ilog2().unwrap_or(0);
            [7, 8, 15, 16, 31, 32].partition_point(|limit| *limit <= bits)
        };
        let proves_fit = |element: &Node| match (element, result) {
            (&Node::Integer(held), &Node::Integer(new)) => {
                width(new) <= width(held) && (new >= 0 || held < 0)
            }
            _ => element.as_f64().is_none(),
        };
        !array.iter().any(proves_fit)
    }

    fn node_at(&self, steps: &[Step]) -> Option<&Node> {
        steps
            .iter()
            .try_fold(self.root.as_ref(), |node, step| match step {
                Step::Index(index) => node.as_array()?.get(*index),
                Step::Name(name) => node.as_object()?.get(name),
            })
    }
}

fn each(matches: Matches<'_>, edit: fn(Location) -> Edit) -> Vec<Edit> {
    matches
        .into_iter()
        .map(|(location, _)| edit(location))
        .collect()
}

fn is_negative(word: &[u8]) -> bool {
    parse_i64(word).is_some_and(i64::is_negative)
}

fn clear(module: JsonModule, mut matches: Matches<'_>) -> Vec<Edit> {
    keep_outermost(&mut matches);
    let edit = |(location, node): (Location, &Node)| match (module, node) {
        (JsonModule::Valkey, Node::Bool(_)) => Some(Edit::Put(location, b"false".into())),
        (JsonModule::Valkey, Node::String(_)) => Some(Edit::Put(location, b"\"\"".into())),
        (JsonModule::Valkey, Node::Float(_)) => Some(Edit::Put(location, b"0.0".into())),
        (_, Node::Null | Node::Bool(_) | Node::String(_)) => None,
        _ => Some(Edit::Clear(location)),
    };
    matches.into_iter().filter_map(edit).collect()
}

/// Drops each match whose steps, joined by commas, begin with the text of another. So `id2` is
/// spared beside `id`, and index 10 beside index 1.
fn drop_text_extensions(matches: &mut Matches<'_>) {
    let text = |location: &Location| {
        let steps = location.0.iter().map(|step| match step {
            Step::Index(index) => index.to_string().into_bytes(),
            Step::Name(name) => name.as_bytes().to_vec(),
        });
        steps.collect::<Vec<_>>().join(&b',')
    };
    let mut kept: Vec<Vec<u8>> = matches.iter().map(|(location, _)| text(location)).collect();
    kept.sort();
    kept.dedup_by(|later, earlier| later.starts_with(earlier));
    matches.retain(|(location, _)| kept.binary_search(&text(location)).is_ok());
}

fn wrapping_arithmetic(verb: &[u8], left: &Node, right: &Node) -> Option<Node> {
    let (&Node::Integer(left), &Node::Integer(right)) = (left, right) else {
        return float_arithmetic(verb, left, right).map(Node::Float);
    };
    Some(Node::Integer(match verb {
        b"numincrby" => left.wrapping_add(right),
        b"nummultby" => left.wrapping_mul(right),
        _ => left.wrapping_pow(right.rem_euclid(1 << 32).try_into().ok()?),
    }))
}

/// Only a sum of integers is exact. A whole result has no fraction, and so reads as an integer.
fn valkey_arithmetic(verb: &[u8], left: &Node, right: &Node) -> Option<Node> {
    if let (b"numincrby", Node::Integer(left), Node::Integer(right)) = (verb, left, right)
        && let Some(sum) = left.checked_add(*right)
    {
        return Some(Node::Integer(sum));
    }
    let result = float_arithmetic(verb, left, right)?;
    let is_whole = result.fract() == 0.0 && (verb != b"numincrby" || result.abs() < 1e17);
    let whole = format!("{result:.0}").parse().ok().filter(|_| is_whole);
    Some(whole.map_or(Node::Float(result), Node::Integer))
}

fn float_arithmetic(verb: &[u8], left: &Node, right: &Node) -> Option<f64> {
    let (left, right) = (left.as_f64()?, right.as_f64()?);
    let result = match verb {
        b"numincrby" => left + right,
        b"nummultby" => left * right,
        _ => left.powf(right),
    };
    result.is_finite().then_some(result)
}
