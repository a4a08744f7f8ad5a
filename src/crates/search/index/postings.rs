//! The documents that have one term. Most tags belong to few documents, for which a bitmap would be
//! several times as large as a list.

use roaring::RoaringBitmap;

use super::{Id, shrink};

const LISTED_MAX: usize = 256;
/// What it costs to collect one id by itself.
const ID_STEPS: usize = 5;

#[derive(Debug)]
pub(crate) enum Postings {
    One(Id),
    /// In ascending order.
    Few(Vec<Id>),
    Many {
        ids: Box<RoaringBitmap>,
        /// A bitmap never frees room, so it is copied after this many more removals.
        removals_left: u32,
    },
}

impl Postings {
    fn of(ids: RoaringBitmap) -> Self {
        match ids.len() as usize {
            ..=LISTED_MAX => Self::Few(ids.into_iter().collect()),
            len => Self::Many {
                ids: Box::new(ids),
                removals_left: (len / 2) as u32,
            },
        }
    }

    pub(crate) fn len(&self) -> u64 {
        match self {
            Self::One(_) => 1,
            Self::Few(ids) => ids.len() as u64,
            Self::Many { ids, .. } => ids.len(),
        }
    }

    pub(super) fn insert(&mut self, id: Id) {
        match self {
            Self::One(only) if *only == id => {}
            Self::One(only) => *self = Self::Few(vec![id.min(*only), id.max(*only)]),
            Self::Few(ids) if ids.len() == LISTED_MAX => {
                *self = Self::of(ids.iter().copied().chain([id]).collect());
            }
            Self::Few(ids) => {
                if let Err(at) = ids.binary_search(&id) {
                    ids.insert(at, id);
                }
            }
            Self::Many { ids, .. } => {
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
                shrink(ids);
                ids.is_empty()
            }
            Self::Many { ids, removals_left } => {
                *removals_left -= u32::from(ids.remove(id));
                if *removals_left == 0 {
                    *self = Self::of(RoaringBitmap::clone(ids));
                }
                false
            }
        }
    }

    /// Adds those of its documents to `found` that are in `within`. Returns the steps that it took.
    pub(crate) fn collect(&self, within: &RoaringBitmap, found: &mut RoaringBitmap) -> usize {
        let is_within = |id: &Id| within.contains(*id);
        let steps = self.len() as usize * ID_STEPS;
        match self {
            Self::One(id) => found.extend(Some(*id).filter(is_within)),
            Self::Few(ids) => found.extend(ids.iter().copied().filter(is_within)),
            Self::Many { ids, .. } => {
                let bulk_steps = (ids.serialized_size() + found.serialized_size()) / 16;
                if bulk_steps < steps {
                    *found |= &**ids & within;
                    return bulk_steps;
                }
                found.extend(ids.iter().filter(is_within));
            }
        }
        steps
    }
}
