//! The commands about the keys in each slot. Those that count or list them look at database 0.

use holdfast_engine::commands::generic::slots;
use holdfast_engine::error::ClusterError;
use holdfast_engine::hashing::hash_slot;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::ledger::guard;
use holdfast_engine::slots::LAST_SLOT;
use holdfast_engine::{Args, Caller, CommandError, Handler, Keyspace};

use super::slot_map;
use crate::client::session::Session;
use crate::client::stats::Cost;
use crate::node::core::Core;
use crate::node::log_space;

const DATABASE: DatabaseIndex = DatabaseIndex(0);

/// What RESP adds to an argument: its length and two line ends.
const FRAMING_BYTES_MAX: usize = 16;

/// How many slots ORDERBY returns without a LIMIT, as in Redis.
const DEFAULT_LIMIT: usize = 16;

pub(super) fn key_slot(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    slot_map(core)?;
    session.out.reply.integer(hash_slot(args.next()?).into());
    Ok(())
}

pub(super) fn count(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let keyspace = observe(core)?;
    let slot = as_slot(args.next_i64()?).ok_or(ClusterError::Slot)?;
    session.out.reply.integer(keys_count(keyspace, slot));
    Ok(())
}

pub(super) fn list(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let keyspace = observe(core)?;
    let (slot, count) = (args.next_i64()?, args.next_i64()?);
    let wanted = as_slot(slot).zip(usize::try_from(count).ok());
    let (slot, count) = wanted.ok_or(ClusterError::SlotOrCount)?;
    session
        .out
        .reply
        .array(count.min(keyspace.slot_len(DATABASE, slot)));
    for entry in keyspace.slot_in_order(DATABASE, slot, |_| true).take(count) {
        session.out.reply.bulk(entry.key());
    }
    Ok(())
}

pub(super) fn scan(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    run_in_engine(core, session, args, slots::CLUSTERSCAN)
}

pub(super) fn flush(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    slot_map(core)?;
    // It cannot be rolled back, so its effects must be known to fit.
    if let Some(slot) = args.all().get(2).and_then(|word| slots::parse_slot(word)) {
        let keyspace = core.group.keyspace();
        let mut databases = (0..keyspace.served_databases_count()).map(DatabaseIndex);
        databases.try_for_each(|it| guard::check_slots(keyspace, it, slot..=slot))?;
        let bytes = deletion_bytes(keyspace, slot);
        log_space::check_size(core, bytes).map_err(log_space::error)?;
    }
    run_in_engine(core, session, args, slots::FLUSHSLOT)
}

/// The size in the log of deleting all keys of a slot.
fn deletion_bytes(keyspace: &Keyspace, slot: u16) -> usize {
    let databases = (0..keyspace.served_databases_count()).map(DatabaseIndex);
    let sizes = databases.flat_map(|database| {
        keyspace.iter_slot(database, slot).map(move |entry| {
            entry.key().len() + FRAMING_BYTES_MAX + keyspace.deletion_entries_bytes(database, entry)
        })
    });
    sizes.sum()
}

/// Runs an engine handler if cluster mode is on.
fn run_in_engine(
    core: &mut Core,
    session: &mut Session,
    args: &Args<'_>,
    handler: Handler,
) -> Result<(), CommandError> {
    slot_map(core)?;
    let outcome = core.group.engine().execute(
        handler,
        args.all(),
        args.all().len() - args.remaining(),
        session.database,
        Caller::default(),
        &mut session.out.reply,
    );
    session.need = session.need.max(outcome.need);
    outcome.error.map_or(Ok(()), Err)
}

/// A metric of SLOT-STATS: its name, and its value for a slot.
type Metric<'a> = (&'static str, Box<dyn Fn(u16) -> i64 + 'a>);

/// `key-count`, and the metrics that `cluster-slot-stats-enabled` names.
fn metrics(core: &Core) -> Vec<Metric<'_>> {
    let keyspace = core.group.keyspace();
    let mut metrics: Vec<Metric<'_>> = Vec::new();
    metrics.push((
        "key-count",
        Box::new(move |slot| keys_count(keyspace, slot)),
    ));
    let Some(stats) = &core.stats.slots else {
        return metrics;
    };
    let mut add = |name, part: fn(Cost) -> u64| {
        let value = move |slot| i64::try_from(part(stats.of(slot))).unwrap_or(i64::MAX);
        metrics.push((name, Box::new(value)));
    };
    if stats.metrics().cpu {
        add("cpu-usec", Cost::micros);
    }
    if stats.metrics().network {
        add("network-bytes-in", |cost| cost.request_bytes);
        add("network-bytes-out", |cost| cost.reply_bytes);
    }
    metrics
}

pub(super) fn stats(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let keyspace = observe(core)?;
    let metrics = metrics(core);
    let slots = if args.remaining() == 3 && args.accept("SLOTSRANGE") {
        let mut slot = || {
            args.next_i64()
                .ok()
                .and_then(as_slot)
                .ok_or(ClusterError::SlotOutOfRange)
        };
        let (first, last) = (slot()?, slot()?);
        if first > last {
            return Err(ClusterError::SlotOrder(first, last).into());
        }
        (first..=last)
            .filter(|slot| is_own(keyspace, *slot))
            .collect()
    } else if args.accept("ORDERBY") {
        ordered_slots(keyspace, &metrics, args)?
    } else {
        return Err(args.wrong_arguments("CLUSTER"));
    };
    let reply = &mut session.out.reply;
    reply.array(slots.len());
    for slot in slots {
        reply.array(2);
        reply.integer(slot.into());
        reply.map(metrics.len());
        for (name, value) in &metrics {
            reply.bulk(name.as_bytes());
            reply.integer(value(slot));
        }
    }
    Ok(())
}

fn ordered_slots(
    keyspace: &Keyspace,
    metrics: &[Metric<'_>],
    args: &mut Args<'_>,
) -> Result<Vec<u16>, CommandError> {
    let wanted = args.next()?;
    let metric = metrics
        .iter()
        .find(|(name, _)| wanted.eq_ignore_ascii_case(name.as_bytes()));
    let (_, value) = metric.ok_or(ClusterError::Metric)?;
    let mut slots: Vec<u16> = (0..=LAST_SLOT).filter(|it| is_own(keyspace, *it)).collect();
    let (mut limit, mut sign) = (None, None);
    while !args.is_done() {
        let is_repeated = if args.remaining() > 1 && args.accept("LIMIT") {
            let count = args
                .next_i64()
                .ok()
                .and_then(|count| usize::try_from(count).ok());
            let count = count.filter(|count| (1..=usize::from(LAST_SLOT) + 1).contains(count));
            limit.replace(count.ok_or(ClusterError::Limit)?).is_some()
        } else if args.accept("ASC") {
            sign.replace(1).is_some()
        } else if args.accept("DESC") {
            sign.replace(-1).is_some()
        } else {
            return Err(CommandError::Syntax);
        };
        if is_repeated {
            return Err(ClusterError::RepeatedFilter.into());
        }
    }
    // The sort is stable, so equal counts stay in the order of their slots.
    slots.sort_by_key(|slot| sign.unwrap_or(-1) * value(*slot));
    slots.truncate(limit.unwrap_or(DEFAULT_LIMIT));
    Ok(slots)
}

/// The keyspace, for a reply that depends on all of it.
fn observe(core: &Core) -> Result<&Keyspace, CommandError> {
    slot_map(core)?;
    let keyspace = core.group.keyspace();
    if core.group.is_leading() {
        keyspace.observe_all();
    }
    Ok(keyspace)
}

fn is_own(keyspace: &Keyspace, slot: u16) -> bool {
    keyspace.slots.as_ref().is_none_or(|map| map.owns(slot))
}

fn as_slot(number: i64) -> Option<u16> {
    u16::try_from(number).ok().filter(|slot| *slot <= LAST_SLOT)
}

fn keys_count(keyspace: &Keyspace, slot: u16) -> i64 {
    i64::try_from(keyspace.slot_len(DATABASE, slot)).unwrap_or(i64::MAX)
}
