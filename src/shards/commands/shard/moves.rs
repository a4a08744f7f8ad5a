//! The requests of a slot move. A plan sends MOVE and PROGRESS to the source. The source sends
//! OFFER, STAGE, DIGEST, and TAKE or ABORT to the target, and the target sends OUTCOME to the source.

use std::str::FromStr;

use holdfast_engine::changes::{self, Rules};
use holdfast_engine::error::{ClusterError, MoveError};
use holdfast_engine::slots::LAST_SLOT;
use holdfast_engine::slots::moves::{OpenMove, Side};
use holdfast_engine::{Args, CommandError};
use holdfast_wal::mutants::{Mutant, has};

use crate::client::session::Session;
use crate::node::core::Core;
use crate::shards::moves;
use crate::shards::moves::Order;
use crate::shards::moves::copy;
use crate::shards::moves::source;
use crate::shards::moves::source::Outcome;
use crate::shards::moves::target;
use crate::shards::moves::target::Offer;

type Handled = Result<(), CommandError>;

/// Whether a deliberate bug sends the reply to this request before the commit.
pub(super) fn replies_early(verb: &[u8]) -> bool {
    if has(Mutant::CheckBeforeCommit) && verb == b"STAGE" {
        return true;
    }
    if has(Mutant::GiveBeforeCommit) && verb == b"OUTCOME" {
        return true;
    }
    if has(Mutant::AbortedDuringGive) && verb == b"OUTCOME" {
        return true;
    }
    false
}

/// `MOVE first last target epoch`: replies with the last slot that the move covers.
pub(super) fn start(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Handled {
    let order = Order {
        first: slot(args)?,
        last: slot(args)?,
        target: number(args)?,
        epoch: number(args)?,
    };
    if order.first > order.last {
        return Err(ClusterError::SlotOrder(order.first, order.last).into());
    }
    session.out.reply.integer(moves::start(core, order)?.into());
    Ok(())
}

/// `PROGRESS slot`: replies with `is_busy owner epoch last keys_sent keys_total error`.
pub(super) fn progress(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Handled {
    let progress = moves::progress(core, slot(args)?).ok_or(ClusterError::NoShard)?;
    let numbers: [u64; 6] = [
        progress.is_busy.into(),
        progress.range.owner.into(),
        progress.range.epoch,
        progress.range.last.into(),
        progress.keys_sent as u64,
        progress.keys_total as u64,
    ];
    let reply = &mut session.out.reply;
    reply.array(numbers.len() + 1);
    for number in numbers {
        reply.integer(i64::try_from(number).unwrap_or(i64::MAX));
    }
    reply.bulk(progress.error.unwrap_or_default().as_bytes());
    Ok(())
}

/// `OFFER move bytes definitions WITHLEVEL [rules]`: replies with this shard's time and its format
/// level. The source's change rules name the groups that a first stream here awaits.
pub(super) fn offer(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Handled {
    let open = OpenMove::parse(args.next()?).filter(|open| open.side == Side::Expecting);
    let offer = Offer {
        open: open.ok_or(MoveError::Malformed)?,
        bytes: number(args)?,
        definitions: number(args)?,
    };
    args.next()?; // WITHLEVEL
    let rules = Rules::decode(args.next().unwrap_or_default()).ok_or(MoveError::Malformed)?;
    target::accept(core, offer)?;
    changes::inherit_groups(&mut core.group.engine(), &rules);
    core.tick();
    let (keyspace, reply) = (core.group.keyspace(), &mut session.out.reply);
    reply.array(2);
    reply.integer(keyspace.now_ms());
    reply.integer(keyspace.format_level().0.into());
    Ok(())
}

/// `STAGE id number check effects`.
pub(super) fn stage(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Handled {
    let position = (number(args)?, number(args)?);
    let (check, body) = (args.next()?, args.next()?);
    target::receive(core, position, (body, check))?;
    session.out.reply.ok();
    Ok(())
}

/// `DIGEST id key`: replies with the digest of a staged key, or with nil while that is computed.
pub(super) fn digest(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Handled {
    match copy::staged_digest(core, number(args)?, args.next()?)? {
        Some(digest) => session.out.reply.bulk(digest.to_string().as_bytes()),
        None => session.out.reply.null(),
    }
    Ok(())
}

/// `TAKE id time`.
pub(super) fn take(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Handled {
    target::take(core, number(args)?, number(args)?);
    session.out.reply.ok();
    Ok(())
}

/// `ABORT id`.
pub(super) fn abort(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Handled {
    target::discard(core, number(args)?);
    session.out.reply.ok();
    Ok(())
}

/// `OUTCOME id`: replies with `running`, `aborted`, or the time of the GIVE.
pub(super) fn outcome(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Handled {
    let reply = &mut session.out.reply;
    match source::outcome(core, number(args)?) {
        Outcome::Running => reply.bulk(target::RUNNING.as_bytes()),
        Outcome::Aborted => reply.bulk(target::ABORTED.as_bytes()),
        Outcome::Given(time_ms) => reply.integer(time_ms),
    }
    Ok(())
}

fn slot(args: &mut Args<'_>) -> Result<u16, CommandError> {
    let slot = Some(number(args)?).filter(|slot: &u16| *slot <= LAST_SLOT);
    slot.ok_or_else(|| ClusterError::SlotOutOfRange.into())
}

fn number<Number: FromStr>(args: &mut Args<'_>) -> Result<Number, CommandError> {
    let text = std::str::from_utf8(args.next()?).ok();
    let number = text.and_then(|text| text.parse().ok());
    number.ok_or(CommandError::NotAnInteger)
}
