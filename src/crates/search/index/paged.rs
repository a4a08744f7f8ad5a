//! A sparse array with an element for each document. It grows by pages, so no write copies all of
//! it. A page stores only the elements that are set, so it shrinks whichever documents are removed.

use super::{Id, shrink};

const PAGE_LEN: Id = u64::BITS;

/// Elements that are not set have their default value.
#[derive(Debug, Default)]
pub(super) struct Paged<T> {
    pages: Vec<Option<Box<Page<T>>>>,
    unset: T,
}

#[derive(Debug, Default)]
struct Page<T> {
    /// A bit for each element that is set.
    occupied: u64,
    elements: Vec<T>,
}

impl<T: Default + PartialEq> Paged<T> {
    #[inline]
    pub(super) fn get(&self, id: Id) -> &T {
        match self.pages.get((id / PAGE_LEN) as usize) {
            Some(Some(page)) if let Ok(at) = page.position(id) => &page.elements[at],
            _ => &self.unset,
        }
    }

    pub(super) fn replace(&mut self, id: Id, element: T) -> T {
        if element == self.unset {
            return self.remove(id).unwrap_or(element);
        }
        let number = (id / PAGE_LEN) as usize;
        if self.pages.len() <= number {
            self.pages.resize_with(number + 1, || None);
        }
        let page = self.pages[number].get_or_insert_default();
        let at = page.position(id).unwrap_or_else(|at| {
            page.occupied |= bit(id);
            page.elements.insert(at, T::default());
            at
        });
        std::mem::replace(&mut page.elements[at], element)
    }

    fn remove(&mut self, id: Id) -> Option<T> {
        let place = self.pages.get_mut((id / PAGE_LEN) as usize)?;
        let page = place.as_mut()?;
        let element = page.elements.remove(page.position(id).ok()?);
        page.occupied &= !bit(id);
        shrink(&mut page.elements);
        if page.occupied == 0 {
            *place = None;
            while self.pages.pop_if(|it| it.is_none()).is_some() {}
            shrink(&mut self.pages);
        }
        Some(element)
    }
}

impl<T> Page<T> {
    /// Where the element is, or where it belongs.
    const fn position(&self, id: Id) -> Result<usize, usize> {
        let at = (self.occupied & (bit(id) - 1)).count_ones() as usize;
        if self.occupied & bit(id) == 0 {
            Err(at)
        } else {
            Ok(at)
        }
    }
}

const fn bit(id: Id) -> u64 {
    1 << (id % PAGE_LEN)
}
