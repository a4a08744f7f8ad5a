//! The clock of a replay. It stands still, so that nothing expires, except for a command that needs it.

use holdfast_engine::Keyspace;
use holdfast_engine::keyspace::{DatabaseIndex, Entry};
use holdfast_formats::parse_i64;

/// The time that the clock must show for a command, if it needs one. XCLAIM replaces a delivery time
/// in the future with the present, so it runs at its own TIME, but before its key expires.
pub(super) fn needed_ms(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    words: &[&[u8]],
) -> Option<i64> {
    let [name, key, _group, _consumer, rest @ ..] = words else {
        return None;
    };
    if !name.eq_ignore_ascii_case(b"xclaim") {
        return None;
    }
    let mut pairs = rest.windows(2);
    let time = pairs.find(|pair| pair[0].eq_ignore_ascii_case(b"time"))?;
    let stored = keyspace.stored(database, keyspace.key(key));
    let expires_at_ms = stored.and_then(Entry::expires_at_ms).unwrap_or(i64::MAX);
    Some(parse_i64(time[1])?.min(expires_at_ms.saturating_sub(1)))
}
