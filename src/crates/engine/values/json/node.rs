//! One value in a document, and the operations on a whole subtree.

use std::cmp::Ordering;
use std::sync::Arc;

use super::array::Array;
use super::object::Object;
use super::{Step, Text};
use crate::relocate::Mover;

/// A JSON value. Cloning takes constant time.
#[derive(Clone, Debug, Default)]
pub(crate) enum Node {
    #[default]
    Null,
    Bool(bool),
    Integer(i64),
    /// An integer above `i64::MAX`.
    Unsigned(u64),
    /// Always finite.
    Float(f64),
    String(Text),
    Array(Arc<Array>),
    Object(Arc<Object>),
}

impl Node {
    /// The name that `JSON.TYPE` returns.
    pub(crate) const fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "boolean",
            Self::Integer(_) | Self::Unsigned(_) => "integer",
            Self::Float(_) => "number",
            Self::String(_) => "string",
            Self::Array(_) => "array",
            Self::Object(_) => "object",
        }
    }

    /// The memory of the subtree, including the place that holds it. It takes constant time.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::String(text) => text.bytes(),
            Self::Array(array) => size_of::<Self>() + array.bytes(),
            Self::Object(object) => size_of::<Self>() + object.bytes(),
            _ => size_of::<Self>(),
        }
    }

    /// How many containers nest in it: 0 for a scalar.
    pub(crate) fn depth(&self) -> usize {
        let deepest = match self {
            Self::Array(array) => array.iter().map(Self::depth).max(),
            Self::Object(object) => object.iter().map(|(_, node)| node.depth()).max(),
            _ => return 0,
        };
        1 + deepest.unwrap_or(0)
    }

    /// The number of elements or members, if it is a container.
    pub(crate) fn children_count(&self) -> Option<usize> {
        match self {
            Self::Array(array) => Some(array.len()),
            Self::Object(object) => Some(object.len()),
            _ => None,
        }
    }

    pub(crate) const fn as_f64(&self) -> Option<f64> {
        match *self {
            Self::Integer(number) => Some(number as f64),
            Self::Unsigned(number) => Some(number as f64),
            Self::Float(number) => Some(number),
            _ => None,
        }
    }

    pub(crate) const fn as_text(&self) -> Option<&Text> {
        match self {
            Self::String(text) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn as_array(&self) -> Option<&Array> {
        match self {
            Self::Array(array) => Some(array),
            _ => None,
        }
    }

    pub(crate) fn as_object(&self) -> Option<&Object> {
        match self {
            Self::Object(object) => Some(object),
            _ => None,
        }
    }

    pub(crate) fn as_array_mut(&mut self) -> Option<&mut Array> {
        match self {
            Self::Array(array) => Some(Arc::make_mut(array)),
            _ => None,
        }
    }

    pub(crate) fn as_object_mut(&mut self) -> Option<&mut Object> {
        match self {
            Self::Object(object) => Some(Arc::make_mut(object)),
            _ => None,
        }
    }

    /// Lets `change` edit the value that `steps` lead to, if it exists.
    pub(crate) fn update<R>(
        &mut self,
        steps: &[Step],
        change: &mut dyn FnMut(&mut Self) -> Option<R>,
    ) -> Option<R> {
        let Some((step, rest)) = steps.split_first() else {
            return change(self);
        };
        let descend = |child: &mut Self| child.update(rest, change);
        match step {
            Step::Index(index) => self.as_array_mut()?.update(*index, descend)?,
            Step::Name(name) => self.as_object_mut()?.update(name, descend)?,
        }
    }

    /// Applies a merge patch (RFC 7396).
    pub(crate) fn merge(&mut self, patch: &Self) {
        let Self::Object(patch) = patch else {
            *self = patch.deep_copy();
            return;
        };
        let mut object = match std::mem::take(self) {
            Self::Object(object) => object,
            _ => Arc::default(),
        };
        let members = Arc::make_mut(&mut object);
        for (name, patch) in patch.iter() {
            members.merge(name, patch);
        }
        *self = Self::Object(object);
    }

    /// The size of the values that merging `patch` replaces or removes, with their names.
    pub(crate) fn bytes_replaced_by(&self, patch: &Self) -> usize {
        let (Self::Object(object), Self::Object(patch_members)) = (self, patch) else {
            return self.bytes();
        };
        let replaced = patch_members.iter().filter_map(|(name, patch)| {
            Some(name.bytes() + object.get(name)?.bytes_replaced_by(patch))
        });
        Self::Object(Arc::default()).bytes() + replaced.sum::<usize>()
    }

    /// The order of two scalars of the same kind. Integers and floats are one kind.
    pub(super) fn compare(&self, other: &Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Null, Self::Null) => Some(Ordering::Equal),
            (Self::Bool(left), Self::Bool(right)) => Some(left.cmp(right)),
            (Self::Integer(left), Self::Integer(right)) => Some(left.cmp(right)),
            (Self::Unsigned(left), Self::Unsigned(right)) => Some(left.cmp(right)),
            (Self::String(left), Self::String(right)) => Some(left.cmp(right)),
            _ => self.as_f64()?.partial_cmp(&other.as_f64()?),
        }
    }

    /// Equality in filters: 1 equals 1.0.
    pub(super) fn has_value_of(&self, other: &Self) -> bool {
        self.equals(other, |left, right| {
            left.compare(right) == Some(Ordering::Equal)
        })
    }

    /// Equality in `JSON.ARRINDEX`: 1 differs from 1.0.
    pub(crate) fn has_type_and_value_of(&self, other: &Self) -> bool {
        self.equals(other, |left, right| {
            left.type_name() == right.type_name() && left.has_value_of(right)
        })
    }

    /// Deep equality, whatever the order of members.
    fn equals(&self, other: &Self, scalars_equal: fn(&Self, &Self) -> bool) -> bool {
        let equal = |(left, right): (&Self, &Self)| left.equals(right, scalars_equal);
        match (self, other) {
            (Self::Array(left), Self::Array(right)) => {
                left.len() == right.len() && left.iter().zip(right.iter()).all(equal)
            }
            (Self::Object(left), Self::Object(right)) => {
                let is_in_right = |(name, node): &(Text, Self)| {
                    right.get(name).is_some_and(|other| equal((node, other)))
                };
                left.len() == right.len() && left.iter().all(is_in_right)
            }
            _ => scalars_equal(self, other),
        }
    }

    /// Copies the parts that it shares with a clone.
    pub(crate) fn unshare(&mut self) {
        match self {
            Self::String(text) => text.unshare(),
            Self::Array(array) => Arc::make_mut(array).unshare(),
            Self::Object(object) => Arc::make_mut(object).unshare(),
            _ => {}
        }
    }

    /// A copy that shares no memory, for a value that may be stored in several places.
    pub(super) fn deep_copy(&self) -> Self {
        let mut copy = self.clone();
        copy.unshare();
        copy
    }

    pub(super) fn relocate(&mut self, mover: &mut Mover<'_>) {
        match self {
            Self::String(text) => text.relocate(mover),
            Self::Array(array) => {
                if let Some(array) = mover.enter(array) {
                    array.relocate(mover);
                }
            }
            Self::Object(object) => {
                if let Some(object) = mover.enter(object) {
                    object.relocate(mover);
                }
            }
            _ => {}
        }
    }
}
