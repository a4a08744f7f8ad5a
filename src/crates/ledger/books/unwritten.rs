//! The volumes that this node has in memory, because their files may not be synced yet. They are no part of
//! the replicated state.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::Arc;

use holdfast_formats::rdb::StreamId;

use crate::books::source::{Journal, ReadOrder};
use crate::format::volume::{Builder, Volume};

/// While it lives, the volumes that are closed after it was taken stay in memory. So a command that has waited for
/// the disk finds all later entries without another wait.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pin(Arc<()>);

/// A volume in memory. Any thread can make its file.
#[derive(Debug)]
pub struct Unwritten {
    /// Its range.
    pub volume: Volume,
    pub(crate) contents: Contents,
}

#[derive(Debug)]
pub(crate) enum Contents {
    /// Entries that have left a journal.
    Closed(Box<dyn Journal>),
    /// A verified file from outside.
    Received(Vec<u8>),
}

impl Unwritten {
    /// The bytes of its file. That takes about 20 ms for a volume of the default size.
    ///
    /// # Panics
    /// If its entries are not those of its range.
    #[must_use]
    pub fn file(&self) -> Cow<'_, [u8]> {
        let entries = match &self.contents {
            Contents::Closed(entries) => entries,
            Contents::Received(bytes) => return bytes.into(),
        };
        let mut builder = Builder::default();
        for entry in entries.entries(StreamId::MIN, StreamId::MAX, ReadOrder::OldestFirst) {
            builder.push(&entry);
        }
        let (volume, bytes) = builder.finish().expect("no volume is empty");
        assert_eq!(
            volume, self.volume,
            "a volume has other entries than were closed"
        );
        bytes.into()
    }

    /// What it takes in memory, which is more than its file will take.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match &self.contents {
            Contents::Closed(entries) => entries.memory_bytes(),
            Contents::Received(bytes) => bytes.len(),
        }
    }

    pub(crate) fn closed_entries(&self) -> Option<&dyn Journal> {
        match &self.contents {
            Contents::Closed(entries) => Some(&**entries),
            Contents::Received(_) => None,
        }
    }
}

/// All of them, oldest first. Their owner writes those of [`Self::to_write`], and then calls [`Self::release`].
#[derive(Debug, Default)]
pub struct UnwrittenVolumes {
    kept: VecDeque<Kept>,
    /// What readers get now.
    pin: Pin,
}

#[derive(Debug)]
struct Kept {
    unwritten: Arc<Unwritten>,
    is_written: bool,
    /// What readers got between the previous volume and this one.
    pin: Pin,
}

impl UnwrittenVolumes {
    /// Whether no volume is in memory.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    /// Those that [`Self::note_written`] has not been told of.
    pub fn to_write(&self) -> impl Iterator<Item = &Arc<Unwritten>> {
        let kept = self.kept.iter().filter(|it| !it.is_written);
        kept.map(|it| &it.unwritten)
    }

    /// Notes that the file of a volume is synced.
    pub fn note_written(&mut self, volume: &Volume) {
        for kept in &mut self.kept {
            kept.is_written |= kept.unwritten.volume == *volume;
        }
    }

    /// Frees those that are written, unless a waiting command may need them.
    pub fn release(&mut self) {
        let is_free = |it: &mut Kept| it.is_written && Arc::strong_count(&it.pin.0) == 1;
        while self.kept.pop_front_if(is_free).is_some() {}
    }

    /// A volume that is in memory, written or not.
    #[must_use]
    pub fn get(&self, volume: &Volume) -> Option<&Arc<Unwritten>> {
        self.all().find(|it| it.volume == *volume)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<Unwritten>> {
        self.kept.iter().rev().map(|it| &it.unwritten)
    }

    /// Keeps the entries that have left a journal.
    pub fn add_closed(&mut self, volume: Volume, entries: Box<dyn Journal>) {
        self.add(volume, Contents::Closed(entries));
    }

    /// Keeps a verified file from outside.
    pub fn add_received(&mut self, volume: Volume, file: Vec<u8>) {
        self.add(volume, Contents::Received(file));
    }

    fn add(&mut self, volume: Volume, contents: Contents) {
        self.kept.push_back(Kept {
            unwritten: Arc::new(Unwritten { volume, contents }),
            is_written: false,
            pin: std::mem::take(&mut self.pin),
        });
    }

    /// Takes over those of a keyspace whose data replaces this one's.
    pub fn append(&mut self, mut other: Self) {
        self.kept.append(&mut other.kept);
    }

    pub(crate) fn pin(&self) -> Pin {
        self.pin.clone()
    }
}
