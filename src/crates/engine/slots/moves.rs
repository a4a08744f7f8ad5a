//! The move that this shard takes part in, and the five effects that log its steps. See
//! `docs/internals/sharding.md`.
//!
//! Each effect repeats the whole move, so it can change the keys without the [`SlotMap`]. The
//! doctor replays it that way.

use std::fmt;
use std::ops::RangeInclusive;

use super::{LAST_SLOT, SlotMap, SlotRange};
use crate::effects::Effects;
use crate::keyspace::{DatabaseIndex, Keyspace};
use crate::{changes, control};

/// The tag of its line in the state's text.
pub(super) const TAG: &str = "move";

/// A move that is in the log and has not ended. `Display` is its text there and between shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenMove {
    /// This shard's part in it.
    pub side: Side,
    /// Names one attempt. It is random, and never used again.
    pub id: u64,
    /// The first slot.
    pub first: u16,
    /// The last slot, inclusive.
    pub last: u16,
    /// The other shard.
    pub peer: u32,
    /// The epoch of the slots after the move.
    pub epoch: u64,
    /// The source's time at GIVE, in milliseconds since 1970; 0 before it.
    pub time_ms: i64,
}

/// A shard's part in a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The source. Its log has the move from GIVE to DONE.
    Giving,
    /// The target. Its log has the move from EXPECT to TAKE or DROP.
    Expecting,
}

/// A logged step of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The target accepts the offer, and starts to stage keys.
    Expect,
    /// The source removes the keys and passes the slots on. Its commit decides the move.
    Give,
    /// The target moves the staged keys to database 0, and owns the slots.
    Take,
    /// The target discards the staged keys of an aborted move.
    Drop,
    /// The source knows that the target has taken the slots.
    Done,
}

/// On the leader, applies a step and logs it.
pub fn log(keyspace: &mut Keyspace, effects: &mut Effects, step: Step, open: OpenMove) {
    let text = open.to_string();
    let effect = [control::MOVE, step.name().as_bytes(), text.as_bytes()];
    effects.push(DatabaseIndex(0), &effect);
    keyspace.dirty.mark_slots();
    apply(keyspace, step, open);
    changes::follow_slots(keyspace, effects);
}

/// Parses the arguments of the effect.
pub fn parse_effect(arguments: &[&[u8]]) -> Option<(Step, OpenMove)> {
    let [step, text] = arguments else {
        return None;
    };
    Some((Step::parse(step)?, OpenMove::parse(text)?))
}

pub(crate) fn apply(keyspace: &mut Keyspace, step: Step, open: OpenMove) {
    match step {
        // Before EXPECT, the database may hold expired keys from before strict mode.
        Step::Expect | Step::Drop => keyspace.clear_staging(),
        Step::Give => keyspace.remove_slots(open.slots()),
        Step::Take => keyspace.adopt_staged(open.slots()),
        Step::Done => {}
    }
    if let Some(map) = &mut keyspace.slots {
        map.apply_step(step, open);
    }
}

impl SlotMap {
    /// The move that this shard takes part in, as far as its log knows.
    pub const fn open_move(&self) -> Option<&OpenMove> {
        self.open_move.as_ref()
    }

    /// Whether the staging database holds the keys of an incoming move.
    pub fn is_staging(&self) -> bool {
        self.open_move.is_some_and(|it| it.side == Side::Expecting)
    }

    /// Changes the state as the step does.
    pub fn apply_step(&mut self, step: Step, open: OpenMove) {
        let owned_by = |owner| SlotRange {
            first: open.first,
            last: open.last,
            owner,
            epoch: open.epoch,
        };
        match step {
            Step::Give => self.assign(owned_by(open.peer)),
            Step::Take => self.assign(owned_by(self.shard)),
            Step::Expect | Step::Drop | Step::Done => {}
        }
        self.open_move = matches!(step, Step::Expect | Step::Give).then_some(open);
    }
}

impl OpenMove {
    /// The slots that move.
    pub const fn slots(&self) -> RangeInclusive<u16> {
        self.first..=self.last
    }

    /// Parses `side id first-last peer epoch time`.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let words: Vec<_> = std::str::from_utf8(text).ok()?.split(' ').collect();
        let [side, id, slots, peer, epoch, time_ms] = words[..] else {
            return None;
        };
        let (first, last) = slots.split_once('-')?;
        let mut sides = [Side::Giving, Side::Expecting].into_iter();
        let open = Self {
            side: sides.find(|known| known.name() == side)?,
            id: u64::from_str_radix(id, 16).ok()?,
            first: first.parse().ok()?,
            last: last.parse().ok()?,
            peer: peer.parse().ok()?,
            epoch: epoch.parse().ok()?,
            time_ms: time_ms.parse().ok()?,
        };
        (open.first <= open.last && open.last <= LAST_SLOT).then_some(open)
    }
}

impl fmt::Display for OpenMove {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (side, id, first, last) = (self.side.name(), self.id, self.first, self.last);
        let (peer, epoch, time_ms) = (self.peer, self.epoch, self.time_ms);
        write!(
            formatter,
            "{side} {id:016x} {first}-{last} {peer} {epoch} {time_ms}"
        )
    }
}

impl Side {
    const fn name(self) -> &'static str {
        match self {
            Self::Giving => "giving",
            Self::Expecting => "expecting",
        }
    }
}

impl Step {
    /// Its name in the log.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Expect => "EXPECT",
            Self::Give => "GIVE",
            Self::Take => "TAKE",
            Self::Drop => "DROP",
            Self::Done => "DONE",
        }
    }

    /// Parses a name.
    pub fn parse(name: &[u8]) -> Option<Self> {
        let mut steps = [Self::Expect, Self::Give, Self::Take, Self::Drop, Self::Done].into_iter();
        steps.find(|step| step.name().as_bytes() == name)
    }
}
