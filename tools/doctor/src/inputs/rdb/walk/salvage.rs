//! Keeps what `large_key` finds of a damaged collection as a suspect key, and resumes behind it.

use holdfast_formats::rdb::KeyRecord;

use super::{Assumed, Walk};
use crate::base::error::DoctorError;
use crate::base::report::Trust;
use crate::inputs::rdb::findings::Segment;
use crate::inputs::rdb::key_profile::Look;
use crate::inputs::rdb::large_key::{self, Extent, Rebuilt};
use crate::inputs::rdb::suspect_keys::Doubt;

/// How much of the longest run of elements is searched for other keys.
const SEARCHED_BYTES_MAX: u64 = 512;

/// What is left of the key whose record begins at `start`.
pub(super) struct Remains {
    start: u64,
    pub(super) key: KeyRecord,
    pub(super) value: Rebuilt,
}

impl Walk<'_> {
    pub(super) fn remains_at(&mut self, start: u64) -> Result<Option<Remains>, DoctorError> {
        let Some(key) = self
            .key_at(start)?
            .filter(|_| self.assumed != Assumed::AsWritten)
        else {
            return Ok(None);
        };
        let is_real = (!self.file.has_header || self.file.header.has_code(key.type_code))
            && key.metadata.is_empty()
            && !self.is_known(&key)
            && self.profile.look(&key) > Look::Stray;
        let Some(collection) = self.reader.begin_collection().filter(|_| is_real) else {
            return Ok(None);
        };
        let is_cut = self.assumed == Assumed::Cut;
        let extent = Extent {
            collection,
            type_code: key.type_code,
            items: self.reader.position()..self.size,
            is_cut,
        };
        let (scanner, profile) = (&mut self.scanner, &self.profile);
        let Some(mut value) = large_key::rebuild(extent, scanner, profile, self.file.progress)?
        else {
            return Ok(None);
        };
        // A wrong type or name length can make the next keys pass for the elements of a small one.
        // A real run of elements may reach into other keys too, but only at its end.
        let run = &value.longest_run;
        let first = run.start..run.start + ((run.end - run.start) / 2).min(SEARCHED_BYTES_MAX);
        if !is_cut && scanner.find_within(first, &key, profile)?.is_some() {
            return Ok(None);
        }
        value
            .segments
            .insert(0, Segment::Copied(start..collection.count_at));
        Ok(Some(Remains { start, key, value }))
    }

    /// Adds the key to the findings, and returns the offset of the next record.
    pub(super) fn keep_remains(
        &mut self,
        Remains { start, key, value }: Remains,
        prefix_at: Option<u64>,
    ) -> Result<u64, DoctorError> {
        let (mut damaged, mut next) = (value.damaged, value.end);
        let mut found = format!(
            "a damaged value, saved without {}",
            value.missing.join("; ")
        );
        if prefix_at.is_some() {
            found += "; its field TTLs or newer stream state";
        }
        self.push_rebuilt(start..next, &key, value.segments, Some(Doubt::Partial));
        self.tally.first_damage.get_or_insert(start);
        self.follows_damage = false;
        if self.assumed == Assumed::Cut {
            next = self.size;
        } else if !value.is_end_known {
            next = self.next_record(next)?.unwrap_or(self.size);
            self.note_gap(&(value.end..next));
            damaged.end = next;
            found += "; its end was not found, so this range may hide other keys";
        }
        self.push_damage(damaged, found, Some((key, Trust::Suspect)));
        Ok(next)
    }
}
