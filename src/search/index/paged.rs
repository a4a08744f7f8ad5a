//! An array with an element for each document. It grows by pages, so no write copies all of it.

use super::Id;

const PAGE_LEN: usize = 256;

/// Elements that were never set have their default value.
#[derive(Debug, Default)]
pub(super) struct Paged<T> {
    pages: Vec<Box<[T]>>,
    unset: T,
}

impl<T: Default> Paged<T> {
    pub(super) fn get(&self, id: Id) -> &T {
        let page = self.pages.get(id as usize / PAGE_LEN);
        page.and_then(|it| it.get(id as usize % PAGE_LEN))
            .unwrap_or(&self.unset)
    }

    pub(super) fn replace(&mut self, id: Id, element: T) -> T {
        let number = id as usize / PAGE_LEN;
        if self.pages.len() <= number {
            self.pages.resize_with(number + 1, Box::default);
        }
        let page = &mut self.pages[number];
        if page.is_empty() {
            *page = (0..PAGE_LEN).map(|_| T::default()).collect();
        }
        std::mem::replace(&mut page[id as usize % PAGE_LEN], element)
    }
}
