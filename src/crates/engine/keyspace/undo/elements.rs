//! Saves and restores single elements of a large hash, set or sorted set, which is too costly to
//! copy for each transaction.

use std::collections::BTreeSet;

use crate::keyspace::{Entry, Part};
use crate::value::ValueRef;
use crate::values::encodings::Encodings;
use crate::values::hash::HashValue;
use crate::values::set::SetValue;
use crate::values::sorted_set::SortedSet;
use crate::values::ttls::Expiring as _;
use crate::values::unordered::Unordered;

/// A collection with no more elements than this is copied.
const COPIED_LEN_MAX: usize = 128;

const SAME_TYPE: &str = "later changes are undone, so the key has its old type";

type Name = Box<[u8]>;

/// The previous state of some elements, including their absence.
#[derive(Debug)]
pub(super) enum Elements {
    Hash(Vec<(Name, Option<Field>)>),
    /// With the deadline of each member.
    Set(Vec<(Name, Option<Option<i64>>)>),
    SortedSet(Vec<(Name, Option<f64>)>),
}

#[derive(Debug)]
pub(super) struct Field {
    value: Vec<u8>,
    expires_at_ms: Option<i64>,
}

impl Elements {
    /// Saves the elements of `part`. `None` if the whole value has to be copied instead.
    pub(super) fn save(value: ValueRef<'_>, mut part: Part<'_, '_>) -> Option<Self> {
        // Only a copy restores a compact encoding, and with it the order that other nodes have.
        let items =
            Unordered::of(value).filter(|it| it.len() > COPIED_LEN_MAX && !it.is_packed())?;
        // A command may name one large field many times.
        let mut names = BTreeSet::new();
        part.for_each_name(items, |name| {
            names.insert(Name::from(name));
        })?;
        match value {
            ValueRef::Hash(hash) => {
                let field = |name: &[u8]| {
                    hash.get(name).map(|value| Field {
                        value: value.to_vec(),
                        expires_at_ms: hash.deadline(name),
                    })
                };
                Some(Self::Hash(states(names, field)))
            }
            ValueRef::Set(set) => Some(Self::Set(states(names, |name| set.get_timed(name)))),
            ValueRef::SortedSet(set) => {
                Some(Self::SortedSet(states(names, |name| set.score(name))))
            }
            _ => None,
        }
    }

    pub(super) fn names(&self) -> Vec<&[u8]> {
        match self {
            Self::Hash(fields) => fields.iter().map(|it| &*it.0).collect(),
            Self::Set(members) => members.iter().map(|it| &*it.0).collect(),
            Self::SortedSet(members) => members.iter().map(|it| &*it.0).collect(),
        }
    }

    pub(super) fn restore(self, entry: &mut Entry, encodings: &Encodings) {
        match self {
            Self::Hash(fields) => {
                let mut hash = entry.collection_mut::<HashValue>().expect(SAME_TYPE);
                for (name, field) in fields {
                    if let Some(field) = field {
                        hash.set(&name, &field.value, encodings);
                        hash.set_deadline(&name, field.expires_at_ms, encodings.seed);
                    } else {
                        hash.remove(&name);
                    }
                }
            }
            Self::Set(members) => {
                let mut set = entry.collection_mut::<SetValue>().expect(SAME_TYPE);
                for (name, member) in members {
                    if let Some(at_ms) = member {
                        set.add(&name, encodings);
                        set.set_deadline(&name, at_ms, encodings.seed);
                    } else {
                        set.remove(&name);
                    }
                }
            }
            Self::SortedSet(members) => {
                let mut set = entry.collection_mut::<SortedSet>().expect(SAME_TYPE);
                for (name, score) in members {
                    if let Some(score) = score {
                        set.insert(&name, score, encodings);
                    } else {
                        set.remove(&name);
                    }
                }
            }
        }
    }
}

fn states<State>(names: BTreeSet<Name>, state_of: impl Fn(&[u8]) -> State) -> Vec<(Name, State)> {
    let with_state = |name: Name| {
        let state = state_of(&name);
        (name, state)
    };
    names.into_iter().map(with_state).collect()
}
