//! The documents that have one term. Most tags belong to few documents, for which a bitmap would be
//! several times as large as a list.

use roaring::RoaringBitmap;

use super::Id;

const LISTED_MAX: usize = 256;

#[derive(Debug)]
pub(crate) enum Postings {
    One(Id),
    /// In ascending order.
    Few(Vec<Id>),
    Many(Box<RoaringBitmap>),
}

impl Postings {
    pub(crate) fn len(&self) -> u64 {
        match self {
            Self::One(_) => 1,
            Self::Few(ids) => ids.len() as u64,
            Self::Many(ids) => ids.len(),
        }
    }

    pub(super) fn insert(&mut self, id: Id) {
        match self {
            Self::One(only) if *only == id => {}
            Self::One(only) => *self = Self::Few(vec![id.min(*only), id.max(*only)]),
            Self::Few(ids) if ids.len() == LISTED_MAX => {
                *self = Self::Many(Box::new(ids.iter().copied().chain([id]).collect()));
            }
            Self::Few(ids) => {
                if let Err(at) = ids.binary_search(&id) {
                    ids.insert(at, id);
                }
            }
            Self::Many(ids) => {
                ids.insert(id);
            }
        }
    }

    /// Returns whether no document is left, in which case the caller drops the postings.
    pub(super) fn remove(&mut self, id: Id) -> bool {
        match self {
            Self::One(only) => *only == id,
            Self::Few(ids) => {
                ids.retain(|&it| it != id);
                ids.is_empty()
            }
            Self::Many(ids) => ids.remove(id) && ids.is_empty(),
        }
    }

    /// Adds those of its documents to `found` that are in `within`. Returns the steps that it took.
    pub(crate) fn collect(&self, within: &RoaringBitmap, found: &mut RoaringBitmap) -> usize {
        let listed = match self {
            Self::One(id) => std::slice::from_ref(id),
            Self::Few(ids) => ids,
            Self::Many(ids) => {
                *found |= &**ids & within;
                return (ids.serialized_size() + found.serialized_size()) / 16;
            }
        };
        found.extend(listed.iter().filter(|&&id| within.contains(id)));
        listed.len() * 6
    }
}
