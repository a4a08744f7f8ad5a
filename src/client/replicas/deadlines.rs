//! Gives replicas expiry and delivery times in wall time. Effects have them in the log's time.

use holdfast_engine::Keyspace;
use holdfast_engine::clock::translate_payload;
use holdfast_engine::effects::Effects;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_formats::parse_i64;

use super::uploads::effects_of;

/// Rewrites a unit of effects, unless the two clocks agree.
pub(super) fn in_wall_time(
    keyspace: &Keyspace,
    database: Option<DatabaseIndex>,
    unit: &[u8],
) -> Option<Effects> {
    let clock = keyspace.wall_clock;
    if !clock.differs_at(keyspace.now_ms()) {
        return None;
    }
    let mut effects = Effects::default();
    for (database, words) in effects_of(database.unwrap_or_default(), unit) {
        let time = position_of_time(&words).and_then(|at| {
            let shown_ms = clock.shown_deadline(parse_i64(words[at])?);
            Some((at, shown_ms.to_string().into_bytes()))
        });
        let payload = match words[..] {
            [name, _, _, payload, ..] if is_restore(name) => {
                translate_payload(payload, &keyspace.encodings, |at| clock.shown_deadline(at))
            }
            _ => None,
        };
        let payload = payload.map(|payload| (3, payload));
        let mut words = words;
        for (at, word) in time.iter().chain(&payload) {
            words[*at] = word;
        }
        effects.push(database, &words);
    }
    Some(effects)
}

/// Where an effect has such a time. Commands log one only in these forms.
fn position_of_time(effect: &[&[u8]]) -> Option<usize> {
    match effect {
        [b"SET", _, _, b"PXAT", _] => Some(4),
        [b"HSETEX" | b"SADDEX", _, b"PXAT", _, ..] => Some(3),
        [b"PEXPIREAT" | b"HPEXPIREAT" | b"SPEXPIREAT", _, _, ..] => Some(2),
        [b"XCLAIM", _, _, _, _, _, b"TIME", _, ..] => Some(7),
        [name, _, _, ..] if is_restore(name) => Some(2),
        _ => None,
    }
}

/// RESTORE is logged under the name that it was called by.
const fn is_restore(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"RESTORE") || name.eq_ignore_ascii_case(b"RESTORE-ASKING")
}
