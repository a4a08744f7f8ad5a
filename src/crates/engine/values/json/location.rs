//! The place of one value in a document. Effects name locations instead of the client's path, so
//! that replay evaluates no wildcard or filter.

use std::cmp::Ordering;

use holdfast_formats::DecimalBuffer;

use super::Text;

/// Leads from a container to one child.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Index(usize),
    Name(Text),
}

/// The steps from the root. A value sorts before its descendants, and an element before later ones.
/// In descending order, an edit therefore never moves a location that is still to be edited.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Location(pub(crate) Vec<Step>);

impl Location {
    pub(crate) const fn depth(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn child(&self, name: &Text) -> Self {
        let steps = self.0.iter().cloned();
        Self(steps.chain([Step::Name(name.clone())]).collect())
    }

    /// Whether it is `other` or a descendant of it.
    pub(crate) fn is_within(&self, other: &Self) -> bool {
        self.0.starts_with(&other.0)
    }

    /// The JSONPath that matches only this location, such as `$["users"][3]`.
    pub(crate) fn to_path(&self) -> Vec<u8> {
        let mut path = vec![b'$'];
        for step in &self.0 {
            path.push(b'[');
            step.write(&mut path);
            path.push(b']');
        }
        path
    }

    /// The JSONPath that matches only these children, such as `$["users"][3,5]`.
    pub(crate) fn to_path_of_children(&self, steps: &[Step]) -> Vec<u8> {
        let mut path = self.to_path();
        for (number, step) in steps.iter().enumerate() {
            path.push(if number == 0 { b'[' } else { b',' });
            step.write(&mut path);
        }
        path.push(b']');
        path
    }
}

impl Step {
    /// Appends what stands between the brackets of a path.
    fn write(&self, path: &mut Vec<u8>) {
        match self {
            Self::Index(index) => {
                path.extend_from_slice(DecimalBuffer::new().format(*index as i64));
            }
            Self::Name(name) => {
                path.push(b'"');
                for &byte in name.as_bytes() {
                    if matches!(byte, b'"' | b'\\') {
                        path.push(b'\\');
                    }
                    path.push(byte);
                }
                path.push(b'"');
            }
        }
    }
}

impl PartialOrd for Step {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Step {
    /// Names are reversed because RedisJSON edits members in alphabetical order, and the reply to a
    /// legacy path is that of the last edit.
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Index(left), Self::Index(right)) => left.cmp(right),
            (Self::Name(left), Self::Name(right)) => right.cmp(left),
            (Self::Index(_), Self::Name(_)) => Ordering::Less,
            (Self::Name(_), Self::Index(_)) => Ordering::Greater,
        }
    }
}
