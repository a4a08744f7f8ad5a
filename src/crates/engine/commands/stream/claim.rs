//! XCLAIM and XAUTOCLAIM: transfer pending entries to another consumer.
//!
//! A claim drops pending entries that no longer exist in the stream. XCLAIM is also the effect that
//! assigns pending entries on followers, where its times are applied unchanged.

use std::collections::BTreeSet;

use holdfast_formats::rdb::StreamId;
use holdfast_resp::Reply;

use super::effects::{self, Clock, PendingBudget, Place, Position, Visit};
use super::{ids, no_key_or_group, write_entry};
use crate::args::Args;
use crate::clock::Now;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, ArgumentKind, Command, Flags, Group as CommandGroup, KeySpec};
use crate::commands::output_budget::Repeats;
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::Mode;
use crate::number::parse_i64;
use crate::values::direction::Direction;
use crate::values::stream::{COUNTER_MAX, Pending, StreamValue};

const KEY: Argument = Argument::key("key");
const GROUP: Argument = Argument::string("group");
const CONSUMER: Argument = Argument::string("consumer");
const MIN_IDLE_TIME: Argument = Argument::string("min-idle-time");
const JUST_ID: Argument = Argument::word("justid", "JUSTID").optional();

pub(super) const XCLAIM: Command<Handler> =
    Command::write("xclaim", CommandGroup::Stream, expiring!(xclaim))
        .tips(&["nondeterministic_output"])
        .arity(AtLeast(6))
        .keys(&[KeySpec::CHANGE])
        .fast()
        .flags(Flags::ALLOW_CHANGE_STREAM.with(Flags::ALLOW_JOURNAL))
        .doc(
            "5.0.0",
            "O(log(N)) for each entry, with N entries pending",
            "Transfers pending entries of a group to a consumer, by their ids.",
            &[
                KEY,
                GROUP,
                CONSUMER,
                MIN_IDLE_TIME,
                Argument::string("id").multiple(),
                Argument::integer("ms").token("IDLE").optional(),
                Argument::new("unix-time-milliseconds", ArgumentKind::UnixTime)
                    .token("TIME")
                    .optional(),
                Argument::integer("count").token("RETRYCOUNT").optional(),
                Argument::word("force", "FORCE").optional(),
                JUST_ID,
                Argument::string("id").token("LASTID").optional(),
            ],
        );

pub(super) const XAUTOCLAIM: Command<Handler> =
    Command::write("xautoclaim", CommandGroup::Stream, expiring!(xautoclaim))
        .tips(&["nondeterministic_output"])
        .arity(AtLeast(6))
        .keys(&[KeySpec::DELETE])
        .fast()
        .flags(Flags::ALLOW_CHANGE_STREAM.with(Flags::ALLOW_JOURNAL))
        .doc(
            "6.2.0",
            "O(1) if COUNT is small",
            "Transfers pending entries of a group to a consumer, scanning from a cursor.",
            &[
                KEY,
                GROUP,
                CONSUMER,
                MIN_IDLE_TIME,
                Argument::string("start"),
                Argument::integer("count").token("COUNT").optional(),
                JUST_ID,
            ],
        );

/// The parameters of a claim.
struct Claim<'a> {
    consumer: &'a [u8],
    idle_ms_min: i64,
    clock: Clock,
    /// The consumer's active time if it gets an entry. `None` if the claim does not count as
    /// activity.
    active_ms: Option<i64>,
    /// The delivery time to record.
    delivered_ms: i64,
    /// RETRYCOUNT: the delivery count to record.
    deliveries: Option<u64>,
    /// FORCE: also claim entries that are not pending.
    takes_unowned: bool,
    /// The consumer is created or seen even if it gets no entry, as in Redis 8.
    always_visits: bool,
    just_ids: bool,
}

/// The result of a claim.
#[derive(Default)]
struct Claimed {
    entries: Vec<(StreamId, Pending)>,
    /// Entries that were pending and are not in the stream any more.
    gone: Vec<StreamId>,
    visit: Option<Visit>,
}

impl Claim<'_> {
    /// Claims the eligible entries among `wanted`.
    fn take(&self, stream: &mut StreamValue, name: &[u8], wanted: &[StreamId]) -> Claimed {
        let mut claimed = Claimed::default();
        if self.always_visits
            && let Some(group) = stream.group_mut(name)
        {
            claimed.visit = Some(self.clock.visit(group, self.consumer));
        }
        for &id in wanted {
            let is_there = stream.get(id).is_some();
            let Some(group) = stream.group_mut(name) else {
                break;
            };
            if !is_there {
                if group.acknowledge(id) {
                    claimed.gone.push(id);
                }
                continue;
            }
            let before = group.pending(id);
            if !self.may_take(before) {
                continue;
            }
            let visit = *claimed
                .visit
                .get_or_insert_with(|| self.clock.visit(group, self.consumer));
            if let Some(active_ms) = self.active_ms {
                visit.note_active(group, active_ms);
            }
            let before = before.map_or(1, |before| before.deliveries);
            let more = u64::from(!self.just_ids);
            let pending = Pending {
                delivered_ms: self.delivered_ms,
                deliveries: self
                    .deliveries
                    .unwrap_or(before.saturating_add(more))
                    .min(COUNTER_MAX),
                consumer: visit.consumer,
            };
            group.assign(id, pending);
            claimed.entries.push((id, pending));
        }
        claimed
    }

    fn may_take(&self, pending: Option<Pending>) -> bool {
        match pending {
            Some(pending) => self.is_idle(pending),
            None => self.takes_unowned,
        }
    }

    fn is_idle(&self, pending: Pending) -> bool {
        self.idle_ms_min == 0
            || pending.is_released()
            || self.clock.now_ms.saturating_sub(pending.delivered_ms) >= self.idle_ms_min
    }

    fn write(&self, stream: &StreamValue, claimed: &Claimed, reply: &mut Reply) {
        reply.array(claimed.entries.len());
        for &(id, _) in &claimed.entries {
            match stream.get(id).filter(|_| !self.just_ids) {
                Some(entry) => write_entry(reply, &entry),
                None => ids::write(reply, id),
            }
        }
    }

    /// Logs the claim's effects.
    fn log(
        &self,
        context: &mut WriteContext<'_>,
        place: Place<'_>,
        claimed: &Claimed,
        last_id: StreamId,
    ) {
        if !claimed.entries.is_empty() || !claimed.gone.is_empty() {
            context.changed_beside(place.key);
        }
        if let Some(visit) = claimed.visit {
            visit.log(context, place, self.consumer, &claimed.entries);
        }
        effects::log_acknowledged(context, place, &claimed.gone);
        // An effect's TIME sets both the delivery time and the consumer's active time. If they
        // differ, an extra effect is needed.
        if let Some(delivered_ms) = self.active_ms.filter(|ms| *ms != self.delivered_ms)
            && let Some(&(id, pending)) = claimed.entries.first()
        {
            let pending = Pending {
                delivered_ms,
                ..pending
            };
            effects::log_pending(context, place, self.consumer, &[(id, pending)], last_id);
        }
        effects::log_pending(context, place, self.consumer, &claimed.entries, last_id);
    }
}

/// Returns the stream, or a NOGROUP error if the key or the group is missing.
fn with_group<'s>(
    found: Option<&'s mut StreamValue>,
    place: Place<'_>,
) -> Result<&'s mut StreamValue, CommandError> {
    found
        .filter(|stream| stream.group(place.group).is_some())
        .ok_or_else(|| no_key_or_group(place.key.bytes, place.group, ""))
}

fn read_idle_time(text: &[u8], name: &'static str) -> Result<i64, CommandError> {
    let idle_ms = parse_i64(text).ok_or(CommandError::MinIdleTime(name))?;
    Ok(idle_ms.max(0))
}

/// The options of XCLAIM.
#[derive(Default)]
struct Options {
    delivered_ms: Option<i64>,
    deliveries: Option<u64>,
    force: bool,
    just_ids: bool,
    last_id: Option<StreamId>,
}

impl Options {
    fn read(args: &mut Args<'_>, now: Now) -> Result<Self, CommandError> {
        let mut options = Self::default();
        while !args.is_done() {
            let has_value = args.remaining() > 1;
            if args.accept("FORCE") {
                options.force = true;
            } else if args.accept("JUSTID") {
                options.just_ids = true;
            } else if has_value && args.accept("IDLE") {
                let idle_ms = read_number(args, "IDLE")?;
                options.delivered_ms = Some(now.log_ms.saturating_sub(idle_ms));
            } else if has_value && args.accept("TIME") {
                options.delivered_ms = Some(now.clock.stored_deadline(read_number(args, "TIME")?));
            } else if has_value && args.accept("RETRYCOUNT") {
                options.deliveries = u64::try_from(read_number(args, "RETRYCOUNT")?).ok();
            } else if has_value && args.accept("LASTID") {
                options.last_id = Some(ids::parse(args.next()?, 0)?);
            } else {
                let option = String::from_utf8_lossy(args.next()?).into();
                return Err(CommandError::ClaimUnknownOption(option));
            }
        }
        Ok(options)
    }

    /// Whether the options have the form that servers use to log a delivery.
    const fn is_as_logged(&self) -> bool {
        self.force && self.just_ids && self.deliveries.is_some() && self.delivered_ms.is_some()
    }
}

fn read_number(args: &mut Args<'_>, option: &'static str) -> Result<i64, CommandError> {
    parse_i64(args.next()?).ok_or(CommandError::ClaimOption(option))
}

fn xclaim(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let now_ms = context.now_ms();
    let is_replay = context.keyspace.mode() == Mode::Replay;
    let place = Place {
        key: context.key(args.next()?),
        group: args.next()?,
    };
    let (consumer, idle_ms_min) = (args.next()?, args.next()?);
    with_group(context.read_mut::<StreamValue>(place.key)?, place)?;
    let idle_ms_min = read_idle_time(idle_ms_min, "XCLAIM")?;
    let mut wanted = Vec::new();
    while let Some(id) = args.peek().and_then(|text| ids::parse(text, 0).ok()) {
        wanted.push(id);
        args.next()?;
    }
    let options = Options::read(args, context.keyspace.now())?;
    let mut clock = Clock::of(context);
    // The server that logged the command may have a clock that is ahead of this one.
    if context.keyspace.is_expiry_paused() {
        clock.now_ms = now_ms.max(options.delivered_ms.unwrap_or(0));
    }
    // A negative or future time becomes the current time, because clients compute it from their own
    // clocks.
    let delivered_ms = options
        .delivered_ms
        .filter(|ms| is_replay || (0..=clock.now_ms).contains(ms));
    let delivered_ms = delivered_ms.unwrap_or(now_ms);
    let active_ms = match options.is_as_logged() {
        true => Some(delivered_ms),
        // A replayed effect without FORCE is a consumer's read of its own entries.
        false => (!is_replay).then_some(now_ms),
    };
    let claim = Claim {
        consumer,
        idle_ms_min,
        clock,
        active_ms,
        delivered_ms,
        deliveries: options.deliveries,
        takes_unowned: options.force,
        always_visits: context.keyspace.compatibility().is_eight(),
        just_ids: options.just_ids,
    };
    if let Some(mut budget) = PendingBudget::of(context.caller, reply) {
        budget.spend(place, consumer, wanted.iter())?;
    }
    // A claim cannot be taken back, so the entries are measured first if an id may be repeated.
    if !options.just_ids && !is_replay && !wanted.is_sorted_by(|one, next| one < next) {
        check_repeats(context, place, &wanted)?;
    }
    let stream = with_group(context.get_mut::<StreamValue>(place.key)?, place)?;
    let claimed = claim.take(stream, place.group, &wanted);
    claim.write(stream, &claimed, reply);
    let group = stream.group_mut(place.group);
    let group = group.expect("the stream was looked up with its group");
    let moves_on = options.last_id.is_some_and(|last| last > group.last_id);
    group.last_id = options.last_id.unwrap_or(StreamId::MIN).max(group.last_id);
    let position = Position::of(group);
    // A backdated entry may become claimable before a blocked XREADGROUP with CLAIM is due to wake.
    if delivered_ms < now_ms && group.has_claim_order() && !claimed.entries.is_empty() {
        context.wake_waiting(place.key);
    }
    claim.log(context, place, &claimed, position.last_id);
    if moves_on && claimed.entries.is_empty() {
        context.changed_beside(place.key);
        effects::log_position(context, place, position);
    }
    Ok(())
}

fn check_repeats(
    context: &mut WriteContext<'_>,
    place: Place<'_>,
    wanted: &[StreamId],
) -> Result<(), CommandError> {
    let (mut repeats, mut written) = (Repeats::among(context.keyspace, wanted), Reply::default());
    let stream = with_group(context.read_mut::<StreamValue>(place.key)?, place)?;
    BTreeSet::from_iter(wanted).into_iter().try_for_each(|id| {
        written.truncate(0);
        let found = stream.range(*id, *id, Direction::Forward);
        found.for_each(|entry| write_entry(&mut written, &entry));
        repeats.note(id, written.len())
    })
}

/// XAUTOCLAIM scans at most COUNT times this many pending entries.
const LOOKED_AT_FOR_EACH: usize = 10;

fn read_count(args: &mut Args<'_>) -> Result<usize, CommandError> {
    /// Redis's limit, above which its allocation size would overflow.
    const MAX: i64 = i64::MAX / 16;
    let count = parse_i64(args.next()?).filter(|count| (1..=MAX).contains(count));
    let count = count.and_then(|count| usize::try_from(count).ok());
    count.ok_or(CommandError::ClaimCount)
}

fn xautoclaim(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let place = Place {
        key: context.key(args.next()?),
        group: args.next()?,
    };
    let consumer = args.next()?;
    let idle_ms_min = read_idle_time(args.next()?, "XAUTOCLAIM")?;
    let start = ids::parse_start(args.next()?)?;
    let (mut count_max, mut just_ids) = (100, false);
    while !args.is_done() {
        if args.remaining() > 1 && args.accept("COUNT") {
            count_max = read_count(args)?;
        } else if args.accept("JUSTID") {
            just_ids = true;
        } else {
            return Err(CommandError::Syntax);
        }
    }
    let now_ms = context.now_ms();
    let claim = Claim {
        consumer,
        idle_ms_min,
        clock: Clock::of(context),
        active_ms: Some(now_ms),
        delivered_ms: now_ms,
        deliveries: None,
        takes_unowned: false,
        always_visits: context.keyspace.compatibility().is_eight(),
        just_ids,
    };
    let budget = PendingBudget::of(context.caller, reply);
    let stream = with_group(context.read_mut::<StreamValue>(place.key)?, place)?;
    let (wanted, cursor) = claim.choose(stream, place.group, start, count_max);
    if let Some(mut budget) = budget {
        budget.spend(place, consumer, wanted.iter())?;
    }
    let claimed = claim.take(stream, place.group, &wanted);
    reply.array(3);
    ids::write(reply, cursor);
    claim.write(stream, &claimed, reply);
    reply.array(claimed.gone.len());
    claimed.gone.iter().for_each(|&id| ids::write(reply, id));
    let last_id = stream.group(place.group).map(|group| group.last_id);
    claim.log(context, place, &claimed, last_id.unwrap_or(StreamId::MIN));
    Ok(())
}

impl Claim<'_> {
    /// Scans from `start` for pending entries that are claimable or deleted. Returns them and the
    /// next cursor, which is 0-0 at the end.
    fn choose(
        &self,
        stream: &StreamValue,
        name: &[u8],
        start: StreamId,
        count_max: usize,
    ) -> (Vec<StreamId>, StreamId) {
        let mut chosen = Vec::new();
        let Some(group) = stream.group(name) else {
            return (chosen, StreamId::MIN);
        };
        let mut pending = group.pending_from(start);
        for _ in 0..count_max.saturating_mul(LOOKED_AT_FOR_EACH) {
            if chosen.len() == count_max {
                break;
            }
            let Some((id, entry)) = pending.next() else {
                break;
            };
            if self.is_idle(entry) || stream.get(id).is_none() {
                chosen.push(id);
            }
        }
        let cursor = pending.next().map_or(StreamId::MIN, |(id, _)| id);
        (chosen, cursor)
    }
}
