//! The column of a VECTOR field. The vectors lie in rows without gaps, so a scan reads memory in
//! order. The last row takes the place of a removed one.

use super::paged::Paged;
use super::{Id, shrink};
use crate::schema::{Metric, VectorOptions};
use crate::value::components;

/// The number of components in a page, unless one vector has more.
const PAGE_LEN: usize = 64 << 10;

#[derive(Debug)]
pub(crate) struct Vectors {
    pub(crate) metric: Metric,
    dimensions: usize,
    rows_per_page: usize,
    pages: Vec<Vec<f32>>,
    /// The document in each row.
    owners: Vec<Id>,
    rows: Paged<Option<u32>>,
}

impl Vectors {
    pub(super) fn new(options: &VectorOptions) -> Self {
        Self {
            metric: options.metric,
            dimensions: options.dimensions,
            rows_per_page: (PAGE_LEN / options.dimensions).max(1),
            pages: Vec::new(),
            owners: Vec::new(),
            rows: Paged::default(),
        }
    }

    pub(super) fn set(&mut self, id: Id, encoded: &[u8]) {
        if encoded.is_empty() {
            return self.remove(id);
        }
        let (known, metric) = (*self.rows.get(id), self.metric);
        let row = known.unwrap_or_else(|| self.add_row(id));
        let vector = self.row_mut(row as usize);
        for (place, component) in vector.iter_mut().zip(components(encoded)) {
            *place = component;
        }
        metric.prepare(vector);
    }

    fn add_row(&mut self, id: Id) -> u32 {
        if self.owners.len() == self.pages.len() * self.rows_per_page {
            self.pages
                .push(vec![0.0; self.rows_per_page * self.dimensions]);
        }
        let row = u32::try_from(self.owners.len()).expect("there are no more rows than ids");
        self.owners.push(id);
        self.rows.replace(id, Some(row));
        row
    }

    fn remove(&mut self, id: Id) {
        let Some(row) = *self.rows.get(id) else {
            return;
        };
        self.rows.replace(id, None);
        self.owners.swap_remove(row as usize);
        if let Some(&moved) = self.owners.get(row as usize) {
            let last = self.row(self.owners.len()).to_vec();
            self.row_mut(row as usize).copy_from_slice(&last);
            self.rows.replace(moved, Some(row));
        }
        shrink(&mut self.owners);
        // Half a page of slack keeps one document from adding and removing a page over and over.
        let slack = self.owners.len().min(self.rows_per_page / 2);
        self.pages
            .truncate((self.owners.len() + slack).div_ceil(self.rows_per_page));
        shrink(&mut self.pages);
    }

    fn row(&self, row: usize) -> &[f32] {
        let start = row % self.rows_per_page * self.dimensions;
        &self.pages[row / self.rows_per_page][start..start + self.dimensions]
    }

    fn row_mut(&mut self, row: usize) -> &mut [f32] {
        let start = row % self.rows_per_page * self.dimensions;
        &mut self.pages[row / self.rows_per_page][start..start + self.dimensions]
    }

    pub(crate) fn of(&self, id: Id) -> Option<&[f32]> {
        self.rows.get(id).map(|row| self.row(row as usize))
    }

    pub(crate) fn len(&self) -> u64 {
        self.owners.len() as u64
    }

    /// Every vector, in the order of memory.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Id, &[f32])> {
        let rows = self
            .pages
            .iter()
            .flat_map(|page| page.chunks_exact(self.dimensions));
        #[cfg(target_arch = "x86_64")]
        let rows = rows.inspect(|row| crate::distance::prefetch_after(row));
        self.owners.iter().copied().zip(rows)
    }
}
