//! The cursors of SCAN, HSCAN, SSCAN and ZSCAN.
//!
//! A scan position has up to 53 bits. Programs keep cursors in 32-bit integers, so a cursor is
//! *short*: the first bits of a position, and check bits. A longer number is taken for a position.
//!
//! Each shard has its own hash seed, and so its own order. The check bits of an element's cursor name
//! the shard. A cursor whose check bits fail starts again, as after the move of its key.

use std::cell::RefCell;

use smallvec::SmallVec;

use crate::hashing::hash_slot;
use crate::keyspace::{KeyHash, Keyspace, SLOTS, scan_position};
use crate::table::{POSITION_BITS, position_of};

const SHORT_BITS: u32 = 31;
/// How many elements are visited at a time to reach the next short cursor.
const EXTENSION_COUNT: usize = 64;

/// What a scan visits.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Scanned {
    Keys,
    Elements,
}

/// Is told the name of each element in turn, and says whether it belongs to the page.
pub(crate) type Admit<'a> = &'a dyn Fn(&[u8]) -> bool;

impl Scanned {
    /// The bits of a position, and how many of them a short cursor keeps. A page cannot end between
    /// elements that agree in those: about 30 of a million keys in one slot, or of 128 million elements.
    const fn bits(self) -> (u32, u32) {
        match self {
            Self::Keys => (SLOTS.ilog2() + POSITION_BITS, 29),
            Self::Elements => (POSITION_BITS, 22),
        }
    }

    fn position(self, keyspace: &Keyspace, name: &[u8]) -> u64 {
        let hash = keyspace.encodings.seed.hash(name);
        match self {
            Self::Keys => scan_position(KeyHash {
                slot: hash_slot(name),
                hash,
            }),
            Self::Elements => position_of(hash),
        }
    }

    /// What this shard adds to the check bits. A key leaves its shard, but a scan of keys does not.
    fn shard_tag(self, keyspace: &Keyspace) -> u64 {
        match (self, &keyspace.slots) {
            (Self::Elements, Some(map)) => u64::from(map.shard.saturating_sub(1)),
            _ => 0,
        }
    }

    /// The short cursor of a position, which is rounded down.
    const fn shorten(self, position: u64, tag: u64) -> u64 {
        let (all_bits, kept_bits) = self.bits();
        let (kept, check_bits) = (position >> (all_bits - kept_bits), SHORT_BITS - kept_bits);
        let check = kept.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - check_bits);
        kept << check_bits | (check ^ tag) & ((1 << check_bits) - 1)
    }

    /// The position at which a cursor continues.
    const fn lengthen(self, cursor: u64, tag: u64) -> u64 {
        let (all_bits, kept_bits) = self.bits();
        let position = cursor >> (SHORT_BITS - kept_bits) << (all_bits - kept_bits);
        if cursor >> SHORT_BITS != 0 {
            cursor
        } else if self.shorten(position, tag) == cursor {
            position
        } else {
            0
        }
    }

    /// Visits one page of about `count` elements, and returns the next cursor, or `None` at the end.
    /// `scan` does the same with positions, and leaves out the elements that are not admitted.
    pub(crate) fn page(
        self,
        keyspace: &Keyspace,
        (cursor, count): (u64, usize),
        scan: &mut dyn FnMut(u64, usize, Admit<'_>) -> Option<u64>,
    ) -> Option<u64> {
        let position = |name: &[u8]| self.position(keyspace, name);
        let tag = self.shard_tag(keyspace);
        let from = self.lengthen(cursor, tag);
        // A copy of each name costs less than its position.
        let last_name = RefCell::new(None::<SmallVec<u8, 64>>);
        let mut next = scan(from, count, &|name| {
            last_name.replace(Some(SmallVec::from(name)));
            true
        })?;
        let last = last_name.take().map_or(from, |name| position(&name));
        let (all_bits, kept_bits) = self.bits();
        let step = 1 << (all_bits - kept_bits);
        let end = last.max(from) / step * step + step;
        while next < end {
            next = scan(next, EXTENSION_COUNT, &|name| position(name) < end)
                .map_or(end, |it| it.min(end));
        }
        (next >> all_bits == 0).then(|| self.shorten(next, tag))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::commands::testing::Harness;

    /// All these keys are in slot 0, where their positions are smallest.
    const SCANS: [(&str, &str); 4] = [
        ("SET {06S}# 1", "SCAN"),
        ("HSET c {06S}# 1", "HSCAN c"),
        ("SADD c {06S}#", "SSCAN c"),
        ("ZADD c 1 {06S}#", "ZSCAN c"),
    ];

    fn add(harness: &mut Harness, adding: &str, numbers: std::ops::Range<usize>) {
        for number in numbers {
            let line = adding.replace('#', &number.to_string());
            harness.execute_unreplicated(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        }
    }

    fn page(harness: &mut Harness, scan: &str, cursor: u64, count: usize) -> (u64, Vec<String>) {
        let line = format!("{scan} {cursor} COUNT {count}");
        let mut reply =
            harness.execute_unreplicated(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        let text = String::from_utf8_lossy(reply.joined()).into_owned();
        let names = text
            .lines()
            .filter(|it| it.starts_with('{'))
            .map(str::to_owned);
        (
            text.lines().nth(2).unwrap().parse().unwrap(),
            names.collect(),
        )
    }

    #[test]
    fn short_cursors_visit_each_element_once_while_the_table_grows() {
        assert_eq!(hash_slot(b"06S"), 0);
        for (adding, scan) in SCANS {
            let mut harness = Harness::new();
            add(&mut harness, adding, 0..20_000);
            let (mut cursor, mut seen) = (0, BTreeSet::new());
            for round in 0.. {
                let names;
                (cursor, names) = page(&mut harness, scan, cursor, 100);
                assert!(cursor < 1 << 31 && names.len() < 120, "{scan} {cursor}");
                assert!(names.into_iter().all(|name| seen.insert(name)), "{scan}");
                if cursor == 0 {
                    break;
                }
                add(
                    &mut harness,
                    adding,
                    20_000 + round * 50..20_050 + round * 50,
                );
            }
            assert!(
                (0..20_000).all(|it| seen.contains(&format!("{{06S}}{it}"))),
                "{scan}"
            );
        }
    }

    #[test]
    fn the_cursor_of_any_other_shard_starts_again() {
        let position = 12_345 << (POSITION_BITS - Scanned::Elements.bits().1);
        for issuer in 0..512 {
            let cursor = Scanned::Elements.shorten(position, issuer);
            for reader in 0..512 {
                let expected = if reader == issuer { position } else { 0 };
                assert_eq!(Scanned::Elements.lengthen(cursor, reader), expected);
            }
        }
    }

    #[test]
    fn a_cursor_that_is_not_short_continues_at_its_position() {
        for ((adding, scan), scanned) in SCANS
            .into_iter()
            .zip([Scanned::Keys].into_iter().chain([Scanned::Elements; 3]))
        {
            let mut harness = Harness::new();
            add(&mut harness, adding, 0..2_000);
            let position = |name: &str| scanned.position(&harness.keyspace, name.as_bytes());
            let names = (0..20).map(|number| format!("{{06S}}{number}"));
            let mut starts = Vec::from_iter(names.map(|name| (position(&name), name)));
            starts.retain(|(cursor, _)| cursor >> SHORT_BITS != 0);
            assert!(!starts.is_empty(), "{scan}");
            for (cursor, name) in starts {
                assert_eq!(page(&mut harness, scan, cursor, 1).1[0], name, "{scan}");
            }
        }
    }
}
