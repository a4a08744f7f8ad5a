//! Shared helpers for blocking commands: parsing timeouts, blocking, and retrying after a wake-up.

use holdfast_resp::Reply;

use crate::context::{Block, OnTimeout, WriteContext};
use crate::error::CommandError;
use crate::number::parse_f64;
use crate::value::Collection;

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

/// The keys on which a command looks for a `C`. Once woken, it runs again as a whole in mode 8, so
/// the order of its keys decides. As in Redis 7.0, mode 7 takes only from the key that woke it.
pub(crate) fn keys_to_try<'k, 'a, C: Collection>(
    context: &WriteContext<'_>,
    keys: &'a [&'k [u8]],
) -> &'a [&'k [u8]] {
    if keeps_waiting::<C>(context, keys) {
        &[]
    } else if context.caller.has_waited && !context.keyspace.options.compatibility.is_eight() {
        &keys[context.caller.woken_by..=context.caller.woken_by]
    } else {
        keys
    }
}

/// Whether the command was woken by a key that holds no `C`. It must then not run: it would
/// overtake the clients that wait at its other keys, or fail with WRONGTYPE.
pub(crate) fn keeps_waiting<C: Collection>(context: &WriteContext<'_>, keys: &[&[u8]]) -> bool {
    context.caller.has_waited
        && keys.get(context.caller.woken_by).is_none_or(|name| {
            let stored = context.keyspace.stored(context.database, context.key(name));
            stored.and_then(|entry| C::of(entry.value())).is_none()
        })
}

#[cfg(test)]
mod tests {
    use crate::commands::testing::Harness;
    use crate::options::Compatibility::{self, Eight, Seven};

    /// A command that blocks on `a` and `b`, and how to fill the key `K` for it.
    const COMMANDS: [(&str, &str); 7] = [
        ("BLPOP a b 0", "RPUSH K x"),
        ("BRPOP a b 0", "RPUSH K x"),
        ("BLMPOP 0 2 a b LEFT", "RPUSH K x"),
        ("BZPOPMIN a b 0", "ZADD K 1 x"),
        ("BZPOPMAX a b 0", "ZADD K 1 x"),
        ("BZMPOP 0 2 a b MIN", "ZADD K 1 x"),
        ("XREAD BLOCK 0 STREAMS a b 0 0", "XADD K 1 f x"),
    ];

    /// The first key in the reply to a command that `b` wakes after these writes, its error's code,
    /// or nothing if it waits on.
    fn woken(mode: Compatibility, command: &str, writes: [&str; 2]) -> String {
        let mut harness = Harness::new();
        harness.keyspace.options.compatibility = mode;
        for (write, key) in writes.into_iter().zip(["a", "b"]) {
            harness.run(&write.replace('K', key));
        }
        harness.caller.may_block = true;
        (harness.caller.has_waited, harness.caller.woken_by) = (true, 1);
        let reply = harness.run(command);
        let mut words = reply.split(['|', ' ']);
        let first = words.find(|it| !it.starts_with(['*', '$']));
        first.unwrap().to_owned()
    }

    #[test]
    fn a_woken_command_runs_again_in_mode_8_and_takes_from_the_waking_key_in_mode_7() {
        for (command, fill) in COMMANDS {
            for (writes, seven, eight) in [
                ([fill, fill], "b", "a"),
                (["DEL K", fill], "b", "b"),
                (["SET K x", fill], "b", "-WRONGTYPE"),
                ([fill, "SET K x"], "", ""),
                ([fill, "DEL K"], "", ""),
            ] {
                let found = [Seven, Eight].map(|mode| woken(mode, command, writes));
                assert_eq!(found, [seven, eight], "{command} after {writes:?}");
            }
        }
    }
}
