//! Decides whether to trust the keys that look intact in a file that is damaged elsewhere.
//!
//! A changed byte inside a string is undetectable. One damaged range is one event and implies no
//! others. Several distant ones suggest random corruption, with about as many undetected hits. If
//! that makes a wrong key likely enough, all keys are suspect.

use super::findings::{Findings, Piece};
use super::walk::KEY_TWICE;
use crate::base::report::Trust;

/// One key in so many may be wrong and still be called good.
const KEYS_PER_WRONG_KEY_MIN: u64 = 2000;
/// So many places make it a pattern.
const PLACES_MIN: u64 = 2;

/// Makes suspect what is to be; the reason, if that is everything.
///
/// `is_sum_wrong` says that all records can be read, and only the checksum tells that bytes were changed.
pub(crate) fn spread(findings: &mut Findings, is_sum_wrong: bool) -> Option<String> {
    let odd = std::mem::take(&mut findings.odd);
    let damaged = findings
        .damages
        .iter()
        .filter(|damage| damage.found != KEY_TWICE)
        .count();
    let is_apart = |piece: &&Piece| {
        let damages = &findings.damages;
        !damages
            .iter()
            .any(|damage| damage.start <= piece.end && piece.start <= damage.end)
    };
    let places = (damaged + odd.iter().filter(is_apart).count()) as u64;
    let keys: u64 = findings.pieces.iter().map(|piece| piece.keys).sum();
    let is_unseen = is_sum_wrong && places == 0;
    if is_unseen || places >= PLACES_MIN && places.saturating_mul(KEYS_PER_WRONG_KEY_MIN) > keys {
        suspect_all(findings);
        if is_unseen {
            return Some(
                "the checksum is wrong and the damage cannot be located, so any value may be wrong"
                    .into(),
            );
        }
        return Some(format!(
            "{places} damaged ranges among {keys} keys, so more damage may be undetected"
        ));
    }
    for piece in &odd {
        make_suspect(&mut findings.pieces, piece);
    }
    None
}

/// Makes every key suspect.
pub(crate) fn suspect_all(findings: &mut Findings) {
    for piece in findings.pieces.iter_mut().filter(|piece| piece.keys > 0) {
        piece.trust = Trust::Suspect;
    }
}

/// Makes one record of a row suspect.
fn make_suspect(pieces: &mut Vec<Piece>, odd: &Piece) {
    let holds = |piece: &&Piece| piece.start <= odd.start && odd.end <= piece.end;
    let Some(index) = pieces.iter().position(|piece| holds(&piece)) else {
        return;
    };
    let whole = pieces[index].clone();
    if whole.replacement.is_some() || whole.trust != Trust::Good {
        return;
    }
    // How many keys are on either side is not known any more; only the sum over pieces counts.
    let before = Piece {
        end: odd.start,
        keys: whole.keys - odd.keys,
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
}
