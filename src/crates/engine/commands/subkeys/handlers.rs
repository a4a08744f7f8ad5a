//! The handlers of HEXPIRE, HTTL and HPERSIST, of their variants, and of the same commands for sets.

use holdfast_resp::Reply;

use super::{Form, MEMBER_TTLS, Subkeys, is_past, read_deadline, read_final_list};
use crate::args::Args;
use crate::clock::Now;
use crate::commands::time_unit::TimeUnit;
use crate::context::{ReadContext, WriteContext};
use crate::error::{CommandError, DataError};
use crate::options::Compatibility;
use crate::subkey::Subkey;
use crate::values::unordered::Unordered;

/// The replies for a missing element, and for one without a TTL.
const MISSING: i64 = -2;
const NO_TTL: i64 = -1;

/// The NX, XX, GT or LT option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    Always,
    IfNone,
    IfAny,
    IfLater,
    IfEarlier,
}

impl Condition {
    /// Reads the list, and a condition before or after it. A condition may be repeated.
    fn read_with_list<'a>(
        subkey: Subkey,
        args: &mut Args<'a>,
        mode: Compatibility,
    ) -> Result<(Self, &'a [&'a [u8]]), CommandError> {
        let (mut condition, mut has_conflict) = (None, false);
        let fields = Form::Expire(subkey).read(args, mode, |args| {
            let Some(new) = Self::read(args) else {
                return Ok(false);
            };
            has_conflict |= condition.replace(new).is_some_and(|old| old != new);
            Ok(true)
        })?;
        match (has_conflict, mode) {
            (false, _) => Ok((condition.unwrap_or(Self::Always), fields)),
            (true, Compatibility::Seven) if subkey == Subkey::Field => {
                Err(CommandError::FieldsMissing(subkey))
            }
            (true, _) => Err(DataError::SeveralConditions.into()),
        }
    }

    fn read(args: &mut Args<'_>) -> Option<Self> {
        let words = [
            ("NX", Self::IfNone),
            ("XX", Self::IfAny),
            ("GT", Self::IfLater),
            ("LT", Self::IfEarlier),
        ];
        let found = words.into_iter().find(|(word, _)| args.accept(word));
        found.map(|(_, condition)| condition)
    }

    /// Whether the expiry time may change from `old` to `new`. No TTL counts as infinite.
    fn allows(self, old: Option<i64>, new: i64) -> bool {
        match self {
            Self::Always => true,
            Self::IfNone => old.is_none(),
            Self::IfAny => old.is_some(),
            Self::IfLater => old.is_some_and(|old| new > old),
            Self::IfEarlier => old.is_none_or(|old| new < old),
        }
    }
}

pub(in crate::commands) fn expire<C: Subkeys>(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    set_deadlines::<C>(context, args, reply, TimeUnit::Seconds)
}

pub(in crate::commands) fn pexpire<C: Subkeys>(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    set_deadlines::<C>(context, args, reply, TimeUnit::Milliseconds)
}

pub(in crate::commands) fn expire_at<C: Subkeys>(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    set_deadlines::<C>(context, args, reply, TimeUnit::SecondsSinceEpoch)
}

pub(in crate::commands) fn pexpire_at<C: Subkeys>(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    set_deadlines::<C>(context, args, reply, TimeUnit::MillisecondsSinceEpoch)
}

fn set_deadlines<C: Subkeys>(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
    unit: TimeUnit,
) -> Result<(), CommandError> {
    const NOT_MET: i64 = 0;
    const SET: i64 = 1;
    const REMOVED: i64 = 2;
    if C::SUBKEY == Subkey::Member {
        context.keyspace.require_level_ten(MEMBER_TTLS)?;
    }
    let key = context.key(args.next()?);
    let exists = context.get::<C>(key)?.is_some();
    let deadline = read_deadline(
        context,
        (unit, args.next()?),
        C::EXPIRE_NAMES[unit as usize],
    )?;
    let (condition, names) =
        Condition::read_with_list(C::SUBKEY, args, context.keyspace.compatibility())?;
    let (is_past, seed) = (is_past(context, deadline), context.encodings().seed);
    reply.array(names.len());
    if !exists {
        names.iter().for_each(|_| reply.integer(MISSING));
    }
    let changed = super::change::<C>(context, key, names, |elements, name| {
        let is_refused = condition != Condition::Always
            && (elements.deadline_of(name)).is_some_and(|old| !condition.allows(old, deadline));
        let answer = match is_past {
            _ if is_refused => NOT_MET,
            true if elements.remove_element(name) => REMOVED,
            false if elements.set_deadline(name, Some(deadline), seed) => SET,
            _ => MISSING,
        };
        reply.integer(answer);
        matches!(answer, SET | REMOVED)
    })?;
    if !is_past {
        super::given_deadline::<C>(context, key, deadline, &changed);
        return Ok(());
    }
    if C::SUBKEY == Subkey::Field {
        context
            .keyspace
            .count_fields_expired_on_write(changed.len());
    }
    super::removed::<C>(context, key, &changed);
    Ok(())
}

pub(in crate::commands) fn persist<C: Subkeys>(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let exists = context.get::<C>(key)?.is_some();
    let (names, seed) = (read_final_list(C::SUBKEY, args)?, context.encodings().seed);
    reply.array(names.len());
    if !exists {
        names.iter().for_each(|_| reply.integer(MISSING));
    }
    let changed = super::change::<C>(context, key, names, |elements, name| {
        let old = elements.deadline_of(name);
        reply.integer(old.map_or(MISSING, |at_ms| at_ms.map_or(NO_TTL, |_| 1)));
        old.flatten().is_some() && elements.set_deadline(name, None, seed)
    })?;
    super::persisted::<C>(context, key, &changed);
    Ok(())
}

pub(in crate::commands) fn ttl<C: Subkeys>(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    reply_deadlines::<C>(context, args, reply, |now, at| to_seconds(now.ttl_ms(at)))
}

pub(in crate::commands) fn pttl<C: Subkeys>(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    reply_deadlines::<C>(context, args, reply, Now::ttl_ms)
}

pub(in crate::commands) fn expire_time<C: Subkeys>(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    reply_deadlines::<C>(context, args, reply, |now, at| {
        to_seconds(now.clock.shown_deadline(at))
    })
}

pub(in crate::commands) fn pexpire_time<C: Subkeys>(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    reply_deadlines::<C>(context, args, reply, |now, at| now.clock.shown_deadline(at))
}

/// Rounds up to whole seconds.
fn to_seconds(ms: i64) -> i64 {
    ms.saturating_add(999) / 1000
}

/// Replies for each element with `of(now, expiry time)`, unless it is missing or has no TTL.
fn reply_deadlines<C: Subkeys>(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
    of: fn(Now, i64) -> i64,
) -> Result<(), CommandError> {
    let value = context.value(context.key(args.next()?));
    if value.is_some_and(|value| C::of(value).is_none()) {
        return Err(CommandError::WrongType);
    }
    let (items, names) = (
        value.and_then(Unordered::of),
        read_final_list(C::SUBKEY, args)?,
    );
    reply.array(names.len());
    for name in names {
        reply.integer(match items.and_then(|items| items.deadline_of(name)) {
            Some(None) => NO_TTL,
            Some(Some(at)) if at > context.keyspace.expiry_ms() => of(context.keyspace.now(), at),
            _ => MISSING,
        });
    }
    Ok(())
}
