//! SHARD FORGET and SHARD CLAIM: the last resorts, which make slots available without their keys.

use holdfast_engine::command::Arity::AtLeast;
use holdfast_engine::command::{Argument, Command, Databases};
use holdfast_engine::error::ClusterError;
use holdfast_engine::slots::members::ShardState;
use holdfast_engine::slots::{LAST_SLOT, SlotMap};
use holdfast_engine::{Args, CommandError, number};

use super::{ASKS_OTHERS, check_may_log, command};
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::handlers::ServerHandler;
use crate::shards;
use crate::shards::{background, claims, peers};

const CONSENT: Argument = Argument::word("dataloss", "DATALOSS");

pub(super) const FORGET: Command<ServerHandler> = command("forget", forget)
    .arity(AtLeast(3))
    .flags(ASKS_OTHERS)
    .databases(Databases::None)
    .doc(
        "0.2.0",
        "O(N) in the shards",
        "Gives up shards that are gone for good. This shard takes their slots, without their keys.",
        &[Argument::integer("shard").multiple(), CONSENT],
    );

pub(super) const CLAIM: Command<ServerHandler> = command("claim", claim)
    .arity(AtLeast(4))
    .flags(ASKS_OTHERS)
    .databases(Databases::None)
    .doc(
        "0.2.0",
        "O(N) in the shards and the slots",
        "Takes the slots of a range that no shard owns, without their keys.",
        &[
            Argument::integer("first"),
            Argument::integer("last"),
            CONSENT,
        ],
    );

fn forget(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let (map, numbers) = read(core, args)?;
    let mut gone = Vec::new();
    for number in numbers {
        let known = u32::try_from(number).ok();
        let known = known.and_then(|id| Some((id, map.shards.get(id)?)));
        let (id, record) = known.ok_or(ClusterError::NoSuchShard(number))?;
        let is_up = peers::view(core, id).is_none_or(|view| !view.is_down);
        if id == map.shard || record.state.is_live() && is_up {
            return Err(ClusterError::NotGone(id).into());
        }
        gone.push(id);
    }
    if gone.is_empty() {
        return Err(CommandError::Syntax);
    }
    background::start(core, session, |shared| claims::forget(shared, gone));
    Ok(())
}

fn claim(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let (_, numbers) = read(core, args)?;
    let [first, last] = numbers[..] else {
        return Err(CommandError::Syntax);
    };
    let slot = |number: i64| {
        let slot = u16::try_from(number).ok().filter(|slot| *slot <= LAST_SLOT);
        slot.ok_or(ClusterError::SlotOutOfRange)
    };
    let (first, last) = (slot(first)?, slot(last)?);
    if first > last {
        return Err(ClusterError::SlotOrder(first, last).into());
    }
    background::start(core, session, |shared| claims::claim(shared, first, last));
    Ok(())
}

/// Checks that this shard can take slots. Returns its map, and the numbers before DATALOSS.
fn read(core: &mut Core, args: &mut Args<'_>) -> Result<(SlotMap, Vec<i64>), CommandError> {
    let map = shards::slot_map(core).ok_or(ClusterError::NoShard)?;
    let map = map.into_owned();
    check_may_log(core)?;
    let own = map.shards.get(map.shard);
    if own.is_some_and(|record| record.state != ShardState::Active) {
        return Err(ClusterError::Retired.into());
    }
    let words = match args.take_rest() {
        [words @ .., last] if last.eq_ignore_ascii_case(b"dataloss") => words,
        _ => return Err(ClusterError::NeedsConsent.into()),
    };
    let numbers = words.iter().map(|word| number::parse_i64(word));
    let numbers = numbers.collect::<Option<_>>().ok_or(CommandError::Syntax)?;
    Ok((map, numbers))
}
