//! What the commands on the TTLs of hash fields and set members share.
//!
//! Effects carry absolute expiry times, never relative TTLs. An expiry time in the past deletes the
//! element immediately.

mod handlers;
mod list;

pub(super) use handlers::{
    expire, expire_at, expire_time, persist, pexpire, pexpire_at, pexpire_time, pttl, ttl,
};
pub(super) use list::{Form, read_final_list};

use super::time_unit::{GivenTime, TimeUnit};
use crate::args::Args;
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::keyspace::{Key, Mode};
use crate::number::{DecimalBuffer, parse_i64};
use crate::subkey::Subkey;
use crate::value::Collection;
use crate::values::hash::HashValue;
use crate::values::set::SetValue;
use crate::values::ttls::Expiring;

/// The maximum expiry time of an element, as in Redis.
const DEADLINE_MS_MAX: i64 = (1 << 46) - 1;

/// What format level 10 adds, for the refusal below it.
pub(super) const MEMBER_TTLS: &str = "TTLs of set members";

/// A hash or a set.
pub(super) trait Subkeys: Collection + Expiring {
    const SUBKEY: Subkey;
    /// The names of its variants of EXPIRE, in the order of [`TimeUnit`].
    const EXPIRE_NAMES: [&str; 4];
}

impl Subkeys for HashValue {
    const SUBKEY: Subkey = Subkey::Field;
    const EXPIRE_NAMES: [&str; 4] = ["hexpire", "hpexpire", "hexpireat", "hpexpireat"];
}

impl Subkeys for SetValue {
    const SUBKEY: Subkey = Subkey::Member;
    const EXPIRE_NAMES: [&str; 4] = ["sexpire", "spexpire", "sexpireat", "spexpireat"];
}

/// The expiration option of HGETEX, HSETEX or SADDEX.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expiration {
    Unsaid,
    At(i64),
    /// `PERSIST` of HGETEX, `KEEPTTL` of the others.
    Word,
}

impl Expiration {
    /// Parses an expiration option. Returns whether one was next.
    pub(super) fn read(
        &mut self,
        context: &WriteContext<'_>,
        args: &mut Args<'_>,
        command: &'static str,
        word: &'static str,
    ) -> Result<bool, CommandError> {
        let unit = TimeUnit::read(args);
        if unit.is_none() && !args.accept(word) {
            return Ok(false);
        }
        if *self != Self::Unsaid {
            return Err(CommandError::FieldExpiries(word));
        }
        *self = match unit {
            Some(unit) => {
                let time = args.peek().ok_or(CommandError::ExpireTimeMissing)?;
                args.next()?;
                Self::At(read_deadline(context, (unit, time), command)?)
            }
            None => Self::Word,
        };
        Ok(true)
    }
}

/// Converts a time argument to a stored expiry time. A TTL of zero has passed even while expiry is
/// paused. `command` is named in errors.
fn read_deadline(
    context: &WriteContext<'_>,
    (unit, time): GivenTime<'_>,
    command: &'static str,
) -> Result<i64, CommandError> {
    let time = parse_i64(time).ok_or(CommandError::NotAnInteger)?;
    if time < 0 {
        return Err(CommandError::ExpireTimeNegative);
    }
    let deadline = unit.deadline_ms(time, context.keyspace.now());
    let deadline = deadline.filter(|&ms| ms <= DEADLINE_MS_MAX);
    let deadline = deadline.ok_or(CommandError::InvalidExpireTime(command))?;
    Ok(match !unit.is_absolute() && deadline == context.now_ms() {
        true => context.keyspace.expiry_ms(),
        false => deadline,
    })
}

/// Whether the expiry time has passed. Always false in replay, because the leader logs deletions
/// explicitly.
pub(super) fn is_past(context: &WriteContext<'_>, deadline: i64) -> bool {
    context.keyspace.mode() == Mode::Execute && deadline <= context.keyspace.expiry_ms()
}

/// Calls `change` for each name if the key exists, and returns the names for which it returned true.
pub(super) fn change<'a, C: Subkeys>(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    names: &[&'a [u8]],
    mut change: impl FnMut(&mut C, &[u8]) -> bool,
) -> Result<Vec<&'a [u8]>, CommandError> {
    let Some(mut elements) = context.elements_mut::<C>(key, names.iter().copied())? else {
        return Ok(Vec::new());
    };
    let changed = names.iter().copied();
    Ok(changed.filter(|name| change(&mut elements, name)).collect())
}

/// Notifies and logs the deletion of these elements, if any, and deletes the key if it is now empty.
pub(super) fn removed<C: Subkeys>(context: &mut WriteContext<'_>, key: Key<'_>, names: &[&[u8]]) {
    if !names.is_empty() {
        announce::<C>(context, key, C::SUBKEY.words().remove.1, names);
        log_removed::<C>(context, key, names);
    }
}

/// Logs that elements were removed, and removes the key if that left it empty.
pub(super) fn log_removed<C: Subkeys>(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    names: &[&[u8]],
) {
    context.field_deadlines_changed(key);
    context.remove_if_empty::<C>(key);
    context.log(&[&[C::SUBKEY.words().remove.0, key.bytes], names].concat());
}

/// Notifies and logs a new expiry time for these elements, if any.
pub(super) fn given_deadline<C: Subkeys>(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    deadline: i64,
    names: &[&[u8]],
) {
    let ((effect, event), mut text) = (C::SUBKEY.words().expire, DecimalBuffer::new());
    ttls_changed::<C>(
        context,
        key,
        event,
        &[effect, key.bytes, text.format(deadline)],
        names,
    );
}

/// Notifies and logs the removal of the TTLs of these elements, if any.
pub(super) fn persisted<C: Subkeys>(context: &mut WriteContext<'_>, key: Key<'_>, names: &[&[u8]]) {
    let (effect, event) = C::SUBKEY.words().persist;
    ttls_changed::<C>(context, key, event, &[effect, key.bytes], names);
}

/// Emits `event`, and logs `words` followed by the list of `names`, unless that is empty.
pub(super) fn ttls_changed<C: Subkeys>(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    event: &'static str,
    words: &[&[u8]],
    names: &[&[u8]],
) {
    if !names.is_empty() {
        context.field_deadlines_changed(key);
        announce::<C>(context, key, event, names);
        let mut count = DecimalBuffer::new();
        let count = count.format(i64::try_from(names.len()).unwrap_or(i64::MAX));
        context.log(&[words, &[C::SUBKEY.words().keyword.as_bytes(), count], names].concat());
    }
}

/// Marks the key as changed by an event that concerns these elements.
pub(super) fn announce<C: Subkeys>(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    event: &'static str,
    names: &[&[u8]],
) {
    context.changed_quietly(key);
    (context.keyspace).notice_fields(context.database, (C::SUBKEY, event), key.bytes, names);
}
