//! `VolumeList`: the volumes of a ledger at one moment, and the tiers of their merged indexes.
//!
//! From the oldest on, each four volumes are a *group*, each four of those are a larger one, and so on. A search asks the
//! index of each largest group. Where that is missing or damaged it asks the group's parts, down to single volumes.

use std::ops::Range;
use std::{fmt, io};

use crate::format::volume::{
    Files, IndexName, Listed, Merge, MergedIndex, Rows, Volume, VolumeFile, damaged,
};

/// The parts of a group. A search reads up to three indexes of each tier, and a name is written once for each tier.
const PARTS_COUNT: usize = 4;
/// The volumes of the largest group. Its index is written in one go, and takes about 4 GB at the default size.
const GROUP_LEN_MAX: usize = PARTS_COUNT.pow(6);

/// Places in the list.
type Group = Range<usize>;

/// It shares the memory of the ledger's list, and sees no later change.
pub struct VolumeList {
    len: usize,
    get: Box<dyn Fn(usize) -> Option<Listed> + Send + Sync>,
}

impl fmt::Debug for VolumeList {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.len.fmt(formatter)
    }
}

impl VolumeList {
    /// `get` gives the volume that so many precede, unless that was edited.
    pub fn new(len: usize, get: impl Fn(usize) -> Option<Listed> + Send + Sync + 'static) -> Self {
        let get = Box::new(get);
        Self { len, get }
    }

    /// Makes the merged indexes that are missing, each with `create`, and discards their parts. Returns those that are
    /// in use, and what has kept others from being made.
    pub fn merge(
        &self,
        files: &dyn Files,
        create: &dyn Fn(Merge<'_>) -> io::Result<()>,
    ) -> (Vec<IndexName>, Vec<io::Error>) {
        let mut merging = Merging {
            list: self,
            files,
            create,
            in_use: Vec::new(),
            errors: Vec::new(),
        };
        merging.provide_all(self.largest_groups());
        (merging.in_use, merging.errors)
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, at: usize) -> io::Result<Volume> {
        let volume = (self.get)(at).map(|it| it.volume);
        volume.ok_or_else(|| damaged("its place in the ledger's list was edited"))
    }

    pub(super) fn is_gap(&self, volume: Volume) -> bool {
        let at = self.partition_point(|it| it.last < volume.last);
        at.ok().and_then(&self.get).is_some_and(|it| it.is_gap)
    }

    /// The first place for which `is_before` does not hold.
    pub(super) fn partition_point(&self, is_before: impl Fn(Volume) -> bool) -> io::Result<usize> {
        let (mut low, mut high) = (0, self.len);
        while low < high {
            let middle = low.midpoint(high);
            match is_before(self.get(middle)?) {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        Ok(low)
    }

    /// The last volume before `end` that may have a name with one of these hashes.
    pub(super) fn last_with(&self, hashes: &[u32], end: usize, files: &dyn Files) -> Option<usize> {
        let mut groups = self.largest_groups();
        while let Some(group) = groups.pop() {
            if group.start >= end {
                continue;
            } else if group.len() == 1 {
                return Some(group.start);
            }
            let look_up = |index: MergedIndex<'_>| {
                let found = index.last_with(hashes, end - group.start)?;
                let found = found.map(|it| group.start + it);
                for at in found.into_iter().chain((end < group.end).then_some(end)) {
                    index.check_place(at - group.start, self.get(at)?)?;
                }
                Ok(found)
            };
            match self.read_index(&group, files, look_up) {
                Ok(Some(found)) => return Some(found),
                Ok(None) => {}
                Err(_) => groups.extend(parts_of(&group)),
            }
        }
        None
    }

    /// Oldest first.
    fn largest_groups(&self) -> Vec<Group> {
        let (mut groups, mut start, mut len) = (Vec::new(), 0, GROUP_LEN_MAX);
        while start < self.len {
            match start + len <= self.len {
                true => {
                    groups.push(start..start + len);
                    start += len;
                }
                false => len /= PARTS_COUNT,
            }
        }
        groups
    }

    fn name_of(&self, group: &Group) -> io::Result<IndexName> {
        Ok(IndexName {
            last: self.get(group.end - 1)?.name(),
            first: self.get(group.start)?.name(),
            volumes_count: group.len(),
        })
    }

    /// Discards an index that fails, so that it is made again.
    fn read_index<'f, T>(
        &self,
        group: &Group,
        files: &'f dyn Files,
        read: impl FnOnce(MergedIndex<'f>) -> io::Result<T>,
    ) -> io::Result<T> {
        let name = self.name_of(group)?;
        let bytes = files.open_index(name).ok_or(io::ErrorKind::NotFound)?;
        let result = MergedIndex::open(bytes, name).and_then(read);
        result.inspect_err(|_| files.discard_index(name))
    }
}

fn parts_of(group: &Group) -> impl Iterator<Item = Group> + use<> {
    let len = group.len() / PARTS_COUNT;
    group.clone().step_by(len).map(move |at| at..at + len)
}

/// A call of [`VolumeList::merge`].
struct Merging<'a> {
    list: &'a VolumeList,
    files: &'a dyn Files,
    create: &'a dyn Fn(Merge<'_>) -> io::Result<()>,
    in_use: Vec<IndexName>,
    errors: Vec<io::Error>,
}

impl<'a> Merging<'a> {
    /// Returns whether each group has an index now. A volume has its own.
    fn provide_all(&mut self, groups: impl IntoIterator<Item = Group>) -> bool {
        let errors_count = self.errors.len();
        for group in groups.into_iter().filter(|it| it.len() > 1) {
            if let Err(error) = self.provide(&group) {
                self.errors.push(error);
            }
        }
        self.errors.len() == errors_count
    }

    fn provide(&mut self, group: &Group) -> io::Result<()> {
        let (name, earlier_count) = (self.list.name_of(group)?, self.in_use.len());
        if self.files.open_index(name).is_none() {
            if !self.provide_all(parts_of(group)) {
                return Ok(());
            }
            let volumes = group.clone().map(|at| self.list.get(at));
            let volumes: Vec<_> = volumes.collect::<io::Result<_>>()?;
            let parts = match group.len() {
                PARTS_COUNT => self.rows_of_volumes(&volumes),
                _ => parts_of(group).map(|it| self.rows_of(&it)).collect(),
            };
            (self.create)(Merge::of(name, volumes, parts?))?;
            for part in self.in_use.drain(earlier_count..) {
                self.files.discard_index(part);
            }
        }
        self.in_use.push(name);
        Ok(())
    }

    /// It opens all first, so that a volume without a file costs little.
    fn rows_of_volumes(&self, volumes: &[Volume]) -> io::Result<Vec<(Rows<'a>, u64)>> {
        let open = |name| VolumeFile::open(self.files.open(name)?, Some(name));
        let files = volumes.iter().map(Volume::name).map(open);
        let rows_of = |file: &VolumeFile<'_>| -> io::Result<(Rows<'a>, u64)> {
            let hashes = file.hashes()?.into_iter();
            let count = hashes.len() as u64;
            Ok((Box::new(hashes.map(|it| Ok((it, 0)))), count))
        };
        let files: Vec<_> = files.collect::<io::Result<_>>()?;
        files.iter().map(rows_of).collect()
    }

    fn rows_of(&self, group: &Group) -> io::Result<(Rows<'a>, u64)> {
        let (files, name) = (self.files, self.list.name_of(group)?);
        let (rows, count) = self.list.read_index(group, files, |index| {
            for (place, at) in group.clone().enumerate() {
                index.check_place(place, self.list.get(at)?)?;
            }
            Ok(index.into_rows())
        })?;
        let rows = rows.map(move |it| it.inspect_err(|_| files.discard_index(name)));
        Ok((Box::new(rows), count))
    }
}
