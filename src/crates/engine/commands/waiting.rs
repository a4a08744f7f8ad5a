//! Shared helpers for blocking commands: parsing timeouts, blocking, and retrying after a wake-up.

use holdfast_resp::Reply;

use crate::context::{Block, OnTimeout, WriteContext};
use crate::error::CommandError;
use crate::number::parse_f64;

/// Parses a timeout in seconds into milliseconds. 0 gives `None`, which blocks indefinitely.
pub(crate) fn parse_timeout(text: &[u8]) -> Result<Option<u64>, CommandError> {
    /// About 2^63 milliseconds. A larger timeout would overflow when added to the clock.
    const MS_MAX: f64 = 9.2e18;
    let seconds = parse_f64(text).ok_or(CommandError::InvalidTimeout)?;
    if seconds < 0.0 {
        return Err(CommandError::NegativeTimeout);
    }
    // Round up, so that a sub-millisecond timeout does not become 0 and block indefinitely.
    let ms = (seconds * 1000.0).ceil();
    if ms >= MS_MAX {
        return Err(CommandError::TimeoutOutOfRange);
    }
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "checked to be within 0 and 2^63"
    )]
    let ms = ms as u64;
    Ok((ms > 0).then_some(ms))
}

/// Blocks on `keys`, or replies with `at_once` if the caller may not block.
pub(crate) fn wait_or_answer(
    context: &mut WriteContext<'_>,
    reply: &mut Reply,
    keys: &[&[u8]],
    timeout_ms: Option<u64>,
    at_once: OnTimeout,
) {
    if context.caller.may_block {
        context.block(Block {
            command: None,
            keys: keys.iter().map(|&key| key.into()).collect(),
            timeout_ms,
            // On timeout Redis always replies with a null array, whatever the non-blocking reply
            // is.
            on_timeout: OnTimeout::NullArray,
        });
        return;
    }
    at_once.write(reply);
}

/// The keys to try: all of them at first, and after a wake-up only the key that caused it. Another
/// key may have received data too, but later.
pub(crate) fn keys_to_try<'k, 'a>(
    context: &WriteContext<'_>,
    keys: &'a [&'k [u8]],
) -> &'a [&'k [u8]] {
    let woken_by = context.caller.woken_by;
    match keys.get(woken_by..=woken_by) {
        Some(key) if context.caller.has_waited => key,
        _ => keys,
    }
}

/// Treats a key of the wrong type as missing if the command was woken, so that it keeps blocking.
/// On the first attempt, WRONGTYPE remains an error.
pub(crate) fn pass_over<T>(
    context: &WriteContext<'_>,
    found: Result<Option<T>, CommandError>,
) -> Result<Option<T>, CommandError> {
    let has_waited = context.caller.has_waited;
    match found {
        Err(CommandError::WrongType) if has_waited => Ok(None),
        found => found,
    }
}
