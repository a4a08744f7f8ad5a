//! XNACK: a consumer gives pending entries back to its group, where they can be claimed at once.

use holdfast_formats::rdb::StreamId;
use holdfast_resp::Reply;

use super::effects::{self, PendingBudget, Place};
use super::{count, ids, no_key_or_group};
use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, Flags, Group, KeySpec};
use crate::context::WriteContext;
use crate::error::{CommandError, StreamError};
use crate::execute::Handler;
use crate::number::parse_i64;
use crate::values::stream::{COUNTER_MAX, Group as ConsumerGroup, StreamValue};

pub(super) const XNACK: Command<Handler> = Command::write("xnack", Group::Stream, expiring!(xnack))
    .arity(AtLeast(7))
    .keys(&[KeySpec::CHANGE])
    .fast()
    .flags(Flags::ALLOW_CHANGE_STREAM.with(Flags::ALLOW_JOURNAL))
    .doc(
        "8.8.0",
        "O(1) for each entry",
        "Releases pending entries without acknowledging them, so that they can be claimed at once.",
        &[
            Argument::key("key"),
            Argument::string("group"),
            Argument::one_of(
                "mode",
                &[
                    Argument::word("silent", "SILENT"),
                    Argument::word("fail", "FAIL"),
                    Argument::word("fatal", "FATAL"),
                ],
            ),
            ids::COUNTED,
            Argument::integer("count").token("RETRYCOUNT").optional(),
            Argument::word("force", "FORCE").optional(),
        ],
    );

/// How XNACK changes an entry's delivery count.
#[derive(Clone, Copy, Debug)]
enum Deliveries {
    /// SILENT: the last delivery does not count.
    OneLess,
    /// FAIL.
    Kept,
    /// FATAL, or RETRYCOUNT.
    Set(u64),
}

/// The arguments after the group.
struct Release {
    ids: Vec<StreamId>,
    deliveries: Deliveries,
    /// FORCE: also release entries that are not pending.
    is_forced: bool,
}

impl Release {
    fn read(args: &mut Args<'_>) -> Result<Self, CommandError> {
        let modes = [
            ("SILENT", Deliveries::OneLess),
            ("FAIL", Deliveries::Kept),
            ("FATAL", Deliveries::Set(COUNTER_MAX)),
        ];
        let mode = modes.into_iter().find(|(name, _)| args.accept(name));
        let (_, mut deliveries) = mode.ok_or(StreamError::ReleaseMode)?;
        let (mut texts, mut is_forced) = (None, false);
        while !args.is_done() {
            let has_value = args.remaining() > 1;
            if has_value && args.accept("IDS") {
                let count = parse_i64(args.next()?).filter(|it| (1..=i32::MAX.into()).contains(it));
                let count = count.and_then(|count| usize::try_from(count).ok());
                let taken = args.take(count.ok_or(StreamError::ReleaseCount)?);
                texts = Some(taken.map_err(|_| StreamError::ReleaseTooFewIds)?);
            } else if args.accept("FORCE") {
                is_forced = true;
            } else if has_value && args.accept("RETRYCOUNT") {
                let count = u64::try_from(args.next_i64()?);
                deliveries = Deliveries::Set(count.map_err(|_| StreamError::ReleaseRetryCount)?);
            } else {
                let option = String::from_utf8_lossy(args.next()?).into();
                return Err(StreamError::ReleaseOption(option).into());
            }
        }
        Ok(Self {
            ids: ids::parse_all(texts.ok_or(StreamError::ReleaseWithoutIds)?)?,
            deliveries,
            is_forced,
        })
    }

    /// The entry's delivery count after release, or `None` if it cannot be released.
    fn deliveries_of(&self, stream: &StreamValue, group: &[u8], id: StreamId) -> Option<u64> {
        let before = match stream.group(group)?.pending(id) {
            Some(pending) => pending.deliveries,
            None if self.is_forced && stream.get(id).is_some() => 0,
            None => return None,
        };
        let after = match self.deliveries {
            Deliveries::OneLess => before.saturating_sub(1),
            Deliveries::Kept => before,
            Deliveries::Set(count) => count,
        };
        Some(after.min(COUNTER_MAX))
    }
}

fn xnack(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, name) = (context.key(args.next()?), args.next()?);
    let place = Place { key, group: name };
    let budget = PendingBudget::of(context.caller, reply);
    let found = context.get_mut::<StreamValue>(key)?;
    let found = found.filter(|stream| stream.group(name).is_some());
    let stream = found.ok_or_else(|| no_key_or_group(key.bytes, name, ""))?;
    let release = Release::read(args)?;
    if let Some(mut budget) = budget {
        budget.spend(place, b"", release.ids.iter())?;
    }
    let mut released = Vec::new();
    for &id in &release.ids {
        if let Some(deliveries) = release.deliveries_of(stream, name, id)
            && let Some(group) = stream.group_mut(name)
        {
            group.release(id, deliveries);
            released.push((id, deliveries));
        }
    }
    reply.integer(count(released.len()));
    let may_be_awaited = stream
        .group(name)
        .is_some_and(ConsumerGroup::has_claim_order);
    if !released.is_empty() {
        context.changed_beside(key);
        effects::log_released(context, place, &released);
        if may_be_awaited {
            context.wake_waiting(key);
        }
    }
    Ok(())
}
