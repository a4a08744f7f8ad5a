//! Decides whether to trust the keys that look intact in a file that is damaged elsewhere.
//!
//! A changed byte inside a string is undetectable. One damaged range is one event and implies no
//! others. Several distant ones suggest random corruption, with about as many undetected hits. If
//! that makes a wrong key likely enough, all keys are suspect.

use std::collections::BTreeSet;
use std::ops::Range;

use super::findings::{Findings, Piece};
use super::oddity::Oddity;
use super::walk::{KEY_TWICE, ODD_VALUES_MAX};
use crate::base::report::Trust;

/// Keys count as good if at most one in this many is expected to be wrong.
const KEYS_PER_WRONG_KEY_MIN: u64 = 2000;
/// The number of damaged locations that suggests random corruption.
const PLACES_MIN: u64 = 2;
/// Damaged ranges separated by at most this many good keys are merged. Resynchronization can fail
/// repeatedly in garbage or in the rest of a damaged value.
const KEYS_BETWEEN_MAX: u64 = 2;
/// A flipped bit costs fewer keys than this.
const WIDE_KEYS_MIN: u64 = 3;
/// Copies and disks fail at multiples of this size.
pub(super) const PAGE_BYTES: u64 = 4096;
/// A smaller file is copied with one write.
const PAGED_BYTES_MIN: u64 = 128 * 1024;
/// A lost sector covers a whole sample of this size. One of noise has about 162 distinct values.
const SAMPLE_BYTES: usize = 256;
const NOISE_VALUES_MIN: usize = 145;
/// The record that a seam cuts may still parse, and end this far after it.
const SEAM_RECORD_BYTES_MAX: u64 = 128;

/// Marks the keys that the damage makes suspect. Returns the reason if that is all keys.
///
/// `is_sum_wrong` means that all records parse, and only the checksum shows damage.
pub(crate) fn spread(findings: &mut Findings, file: &[u8], is_sum_wrong: bool) -> Option<String> {
    let ranges = join_damage(findings);
    let odd = std::mem::take(&mut findings.odd);
    if is_sum_wrong && ranges.is_empty() {
        return locate_by_oddity(findings, &odd);
    }
    suspect_other_pages(findings, &ranges, file);
    let touches = |piece: &Piece| {
        let is_adjacent = |range: &Range<u64>| range.start <= piece.end && piece.start <= range.end;
        ranges.iter().any(is_adjacent)
    };
    let (adjacent, apart): (Vec<_>, Vec<_>) = odd.iter().partition(|(piece, _)| touches(piece));
    // Truncation changes no bytes, so it is no evidence of other corruption.
    let is_cut = |range: &&Range<u64>| !findings.has_end_mark && range.end == findings.end;
    let damaged = ranges.iter().filter(|range| !is_cut(range)).count();
    let is_wide = findings.announced.saturating_sub(findings.found) >= WIDE_KEYS_MIN;
    let is_explained = damaged == 0 || (damaged == 1 && is_wide);
    let strays = match is_explained || odd.len() == ODD_VALUES_MAX {
        true => Vec::new(),
        false => strays(&apart),
    };
    let places = (damaged + strays.len()) as u64;
    let keys: u64 = findings.pieces.iter().map(|piece| piece.keys).sum();
    if places >= PLACES_MIN && places.saturating_mul(KEYS_PER_WRONG_KEY_MIN) > keys {
        suspect_all(findings);
        return Some(format!(
            "damage in at least {places} separate places among {keys} keys, so more may be undetected"
        ));
    }
    for piece in adjacent.into_iter().map(|(piece, _)| piece).chain(strays) {
        make_suspect(&mut findings.pieces, piece);
    }
    None
}

/// The damaged ranges, with those joined that lie close together. The keys inside become suspect.
fn join_damage(findings: &mut Findings) -> Vec<Range<u64>> {
    let pieces = &mut findings.pieces;
    let mut ranges: Vec<Range<u64>> = Vec::new();
    let damages = findings.damages.iter();
    for damage in damages.filter(|damage| damage.found != KEY_TWICE) {
        if let Some(last) = ranges.last_mut() {
            let first = pieces.partition_point(|piece| piece.start < last.end);
            let end = pieces.partition_point(|piece| piece.start < damage.start);
            let between = pieces.get_mut(first..end).unwrap_or_default();
            let good = between.iter().filter(|piece| piece.trust == Trust::Good);
            if good.map(|piece| piece.keys).sum::<u64>() <= KEYS_BETWEEN_MAX {
                suspect(between);
                last.end = last.end.max(damage.end);
                continue;
            }
        }
        ranges.push(damage.start..damage.end);
    }
    ranges
}

/// Makes the keys suspect that follow a seam: damage at a page boundary where nothing is overwritten,
/// so that records of two files meet. They may be those of an older dump, up to the next damage.
fn suspect_other_pages(findings: &mut Findings, ranges: &[Range<u64>], file: &[u8]) {
    let is_seam = |range: &&Range<u64>| {
        let boundary = range.end / PAGE_BYTES * PAGE_BYTES;
        let bytes = file.get(range.start as usize..range.end as usize);
        findings.end >= PAGED_BYTES_MIN
            && boundary + SEAM_RECORD_BYTES_MAX >= range.start
            && !bytes
                .unwrap_or_default()
                .as_chunks()
                .0
                .iter()
                .any(is_overwritten)
    };
    let mut ranges = ranges.iter();
    while let Some(seam) = ranges.find(is_seam) {
        let other = seam.end..ranges.next().map_or(u64::MAX, |next| next.start);
        let [first, end] =
            [other.start, other.end].map(|at| findings.pieces.partition_point(|it| it.start < at));
        suspect(findings.pieces.get_mut(first..end).unwrap_or_default());
    }
}

/// Whether bytes are a filler or noise. Records, even compressed ones, are neither.
fn is_overwritten(bytes: &[u8; SAMPLE_BYTES]) -> bool {
    let distinct = bytes.iter().collect::<BTreeSet<_>>().len();
    distinct == 1 || distinct >= NOISE_VALUES_MIN
}

/// Only the checksum shows damage. It would have located a change of a few bytes, so the one value
/// with an overwritten range explains it, and a stray byte does not.
fn locate_by_oddity(findings: &mut Findings, odd: &[(Piece, Oddity)]) -> Option<String> {
    if let [(piece, Oddity::Run)] = odd {
        make_suspect(&mut findings.pieces, piece);
        return None;
    }
    suspect_all(findings);
    Some("the checksum is wrong and the damage cannot be located, so any value may be wrong".into())
}

/// The values that look like text with a flipped bit. An application's separator or type tag is the
/// same byte in many values, whereas flipped bits give all sorts.
fn strays<'o>(odd: &[&'o (Piece, Oddity)]) -> Vec<&'o Piece> {
    let is_alone = |oddity: &Oddity| odd.iter().filter(|(_, other)| other == oddity).count() == 1;
    odd.iter()
        .filter(|(_, oddity)| matches!(oddity, Oddity::Stray(_)) && is_alone(oddity))
        .map(|(piece, _)| piece)
        .collect()
}

/// Makes every key suspect.
pub(crate) fn suspect_all(findings: &mut Findings) {
    suspect(&mut findings.pieces);
}

fn suspect(pieces: &mut [Piece]) {
    for piece in pieces.iter_mut().filter(|piece| piece.keys > 0) {
        piece.trust = Trust::Suspect;
    }
}

/// Splits one record out of a run of good records and marks it suspect.
fn make_suspect(pieces: &mut Vec<Piece>, odd: &Piece) {
    let holds = |piece: &&Piece| piece.start <= odd.start && odd.end <= piece.end;
    let Some(index) = pieces.iter().position(|piece| holds(&piece)) else {
        return;
    };
    let whole = pieces[index].clone();
    if whole.replacement.is_some() || whole.trust != Trust::Good {
        return;
    }
    // The key count on each side is not known. The first part of a run keeps the count of all its
    // parts, so that the total stays correct.
    let before = Piece {
        end: odd.start,
        ..whole.clone()
    };
    let after = Piece {
        start: odd.end,
        keys: 0,
        ..whole
    };
    let mut suspect = odd.clone();
    suspect.trust = Trust::Suspect;
    pieces.splice(index..=index, [before, suspect, after]);
    let has_count = |piece: &&mut Piece| piece.trust == Trust::Good && piece.keys > 0;
    if let Some(first) = pieces[..=index].iter_mut().rfind(has_count) {
        first.keys -= odd.keys;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_suspects_in_one_run_keep_the_key_counts() {
        let run = |start, end| Piece {
            start,
            end,
            database: 0,
            keys: end - start,
            trust: Trust::Good,
            replacement: None,
        };
        let mut pieces = vec![run(0, 10)];
        for at in [3, 7, 1] {
            make_suspect(&mut pieces, &run(at, at + 1));
        }
        let counts: Vec<u64> = pieces.iter().map(|piece| piece.keys).collect();
        assert_eq!(counts, [7, 1, 0, 1, 0, 1, 0]);
    }
}
