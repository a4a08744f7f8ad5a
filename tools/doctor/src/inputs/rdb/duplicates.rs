//! `DuplicateCheck`: rejects duplicate members and values out of range, more cheaply than `Digest`.
//!
//! The reader has already checked packed encodings, so only plain ones are checked here. It keeps
//! one hash per member, up to a limit.

use holdfast_formats::rdb::{Dialect, Part, Refused, ValueSink, ZIPMAP_COUNT_255};

use super::digest::{Hashes, TOLD_APART_MAX, TWICE, hash_of};
use crate::model::limits;

/// The member hashes of the current value, and other facts that the survey needs.
#[derive(Debug, Default)]
pub(crate) struct DuplicateCheck {
    members: Hashes,
    dialect: Option<Dialect>,
    /// The module type id of the last module value.
    pub(crate) module: Option<u64>,
    /// A feature that this reader accepts but servers reject, if one was seen.
    pub(crate) stops_servers: Option<&'static str>,
    pub(crate) has_short_lengths: bool,
}

impl DuplicateCheck {
    /// A check that also applies the limits of this dialect.
    pub(crate) fn of(dialect: Dialect) -> Self {
        Self {
            dialect: Some(dialect),
            ..Self::default()
        }
    }

    /// Begins the next value.
    pub(crate) fn begin(&mut self) {
        self.members.clear();
    }

    fn member(&mut self, member: &[u8]) -> Result<(), Refused> {
        if self.members.len() < TOLD_APART_MAX && !self.members.insert(hash_of(member)) {
            return Err(TWICE);
        }
        Ok(())
    }
}

impl ValueSink for DuplicateCheck {
    fn short_back_length(&mut self) {
        self.has_short_lengths = true;
    }

    fn part(&mut self, part: Part<'_>) -> Result<(), Refused> {
        limits::admit(&part, self.dialect)?;
        match part {
            Part::SetMember { member, .. }
            | Part::HashField { field: member, .. }
            | Part::StreamGroup { name: member, .. }
            | Part::ZsetMember { member, .. } => self.member(member)?,
            Part::Module { id, .. } => self.module = Some(id),
            Part::NotKept(what) if what == ZIPMAP_COUNT_255 => self.stops_servers = Some(what),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn member(member: &[u8]) -> Part<'_> {
        let expires_at_ms = None;
        Part::SetMember {
            member,
            expires_at_ms,
        }
    }

    #[test]
    fn duplicate_members_are_detected_per_value() {
        let mut distinct = DuplicateCheck::default();
        assert_eq!(distinct.part(member(b"a")), Ok(()));
        assert_eq!(distinct.part(member(b"b")), Ok(()));
        assert_eq!(distinct.part(member(b"a")), Err(TWICE));
        distinct.begin();
        assert_eq!(distinct.part(member(b"a")), Ok(()));
    }
}
