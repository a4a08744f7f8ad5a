//! The replicated state of cluster mode: which shard this group is, and who owns each hash slot.
//!
//! The server interprets it. A step of a move is an effect of its own, and every other change logs
//! the whole state.
//!
//! Its text has the owners in the first line. Each further line begins with a tag.
//!
//! - `ranges`: looking up and changing owners
//! - `members`: the shards and their nodes
//! - `moves`, `transfer`: the open move and its effects; the data that it sends
//! - `plan`: the slots that this shard has been asked to rearrange
//! - `backup`: whether the snapshots of several shards belong together
//! - `recovery`: the moment to which this shard was last recovered

pub mod backup;
pub mod members;
pub mod moves;
pub mod plan;
mod ranges;
pub mod recovery;
pub mod transfer;

use std::fmt;

use crate::effects::Effects;
use crate::keyspace::{DatabaseIndex, Keyspace};
use crate::{changes, control};
use members::Shards;
use moves::OpenMove;
use plan::Plan;
use ranges::Owned;
use recovery::Recovery;

/// The snapshot field that holds the state.
pub const FIELD: &[u8] = b"hf-slots";
/// The field that holds the state in a file written by `holdfast-doctor restore`. Such a file is
/// not part of a [`backup`], so it does not use [`FIELD`].
pub const RESTORED_FIELD: &[u8] = b"hf-shard";

/// The highest hash slot.
pub const LAST_SLOT: u16 = 16_383;

/// The state. `Display` is its text in the log and in snapshots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotMap {
    /// Names the set of shards. Unlike a cluster id, it survives `--force-new-cluster`.
    pub deployment: u128,
    /// This group's number in the deployment.
    pub shard: u32,
    /// Which rules clients must follow.
    pub mode: SlotMode,
    /// In ascending order, without a gap or an overlap.
    ranges: Vec<SlotRange>,
    /// Follows from `shard` and `ranges`.
    owned: Owned,
    /// The shards and their nodes.
    pub shards: Shards,
    open_move: Option<OpenMove>,
    /// The latest plan that this shard has logged.
    pub plan: Option<Plan>,
    recovery: Option<Recovery>,
}

/// Which rules clients must follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotMode {
    /// Those of a single server. Cluster clients work as well.
    Open,
    /// Those of Redis Cluster.
    Strict,
}

/// Consecutive slots with one owner and one epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlotRange {
    /// The first slot.
    pub first: u16,
    /// The last slot, inclusive.
    pub last: u16,
    /// The shard that owns them.
    pub owner: u32,
    /// The version of that ownership. The claim with the higher epoch wins.
    pub epoch: u64,
}

/// On the leader, replaces the state and logs that.
pub fn log(keyspace: &mut Keyspace, effects: &mut Effects, map: SlotMap) {
    let text = map.to_string();
    effects.push(DatabaseIndex(0), &[control::SLOTS, text.as_bytes()]);
    keyspace.dirty.mark_slots();
    keyspace.slots = Some(map);
    changes::follow_slots(keyspace, effects);
}

impl SlotMap {
    /// The state of a new deployment: shard 1 owns every slot, in open mode.
    pub fn first(deployment: u128) -> Self {
        let all = SlotRange {
            first: 0,
            last: LAST_SLOT,
            owner: 1,
            epoch: 1,
        };
        Self::new(deployment, 1, SlotMode::Open, vec![all])
    }

    fn new(deployment: u128, shard: u32, mode: SlotMode, ranges: Vec<SlotRange>) -> Self {
        Self {
            deployment,
            shard,
            mode,
            owned: Owned::new(shard, &ranges),
            ranges,
            shards: Shards::default(),
            open_move: None,
            plan: None,
            recovery: None,
        }
    }

    /// Copies the state that all shards share (slot owners and members) into a map for `shard`.
    pub fn common_part(&self, shard: u32) -> Self {
        Self {
            shards: self.shards.clone(),
            ..Self::new(self.deployment, shard, self.mode, self.ranges.clone())
        }
    }

    /// All slots, in ascending order.
    pub fn ranges(&self) -> &[SlotRange] {
        &self.ranges
    }

    /// The slots of this shard, in ascending order.
    pub fn own_ranges(&self) -> impl Iterator<Item = &SlotRange> {
        self.ranges.iter().filter(|range| range.owner == self.shard)
    }

    /// Parses what `Display` writes.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut lines = std::str::from_utf8(text).ok()?.split('\n');
        let mut map = Self::parse_owners(lines.next()?)?;
        for line in lines {
            let (tag, rest) = line.split_once(' ')?;
            match tag {
                members::TAG => map.shards.parse_line(rest)?,
                moves::TAG => map.open_move = Some(OpenMove::parse(rest.as_bytes())?),
                plan::TAG => map.plan = Some(Plan::parse(rest)?),
                recovery::TAG => map.recovery = Some(Recovery::parse(rest)?),
                _ => return None,
            }
        }
        Some(map)
    }

    /// Parses `deployment shard mode first-last:owner:epoch ...`.
    fn parse_owners(line: &str) -> Option<Self> {
        let mut words = line.split(' ');
        let deployment = u128::from_str_radix(words.next()?, 16).ok()?;
        let shard = words.next()?.parse().ok()?;
        let mode = SlotMode::parse(words.next()?.as_bytes())?;
        let ranges: Vec<_> = words.map(SlotRange::parse).collect::<Option<_>>()?;
        let end = ranges.iter().try_fold(0, |next, range| {
            (range.first == next).then_some(range.last + 1)
        })?;
        (end == LAST_SLOT + 1).then(|| Self::new(deployment, shard, mode, ranges))
    }
}

impl SlotMode {
    /// Its name in commands, replies and the log.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Strict => "strict",
        }
    }

    /// Parses a name, ignoring case.
    pub fn parse(name: &[u8]) -> Option<Self> {
        let mut modes = [Self::Open, Self::Strict].into_iter();
        modes.find(|mode| name.eq_ignore_ascii_case(mode.name().as_bytes()))
    }
}

impl SlotRange {
    /// Parses `first-last:owner:epoch`.
    pub fn parse(word: &str) -> Option<Self> {
        let (first, rest) = word.split_once('-')?;
        let mut fields = rest.splitn(3, ':');
        let range = Self {
            first: first.parse().ok()?,
            last: fields.next()?.parse().ok()?,
            owner: fields.next()?.parse().ok()?,
            epoch: fields.next()?.parse().ok()?,
        };
        (range.first <= range.last && range.last <= LAST_SLOT).then_some(range)
    }
}

impl fmt::Display for SlotMap {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (deployment, shard, mode) = (self.deployment, self.shard, self.mode.name());
        write!(formatter, "{deployment:032x} {shard} {mode}")?;
        for range in &self.ranges {
            write!(formatter, " {range}")?;
        }
        write!(formatter, "{}", self.shards)?;
        if let Some(open) = &self.open_move {
            write!(formatter, "\n{} {open}", moves::TAG)?;
        }
        if let Some(plan) = &self.plan {
            write!(formatter, "\n{} {plan}", plan::TAG)?;
        }
        if let Some(recovery) = &self.recovery {
            write!(formatter, "\n{} {recovery}", recovery::TAG)?;
        }
        Ok(())
    }
}

impl fmt::Display for SlotRange {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (first, last) = (self.first, self.last);
        write!(formatter, "{first}-{last}:{}:{}", self.owner, self.epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::CommandTable;
    use crate::replay::replay;
    use crate::values::encodings::Encodings;

    #[test]
    fn replay_reproduces_each_stored_form() {
        let [mut leader, mut follower] =
            [1, 2].map(|it| Keyspace::new(1, Encodings::default(), it));
        for text in [
            "000000000000000000000000000000ab 1 open 0-16383:1:1",
            "000000000000000000000000000000ab 1 open 0-16383:1:1\nrecovery 10 50 7",
            "c753dae91271ba777e085c9d8509eb9c 2 strict 0-0:1:1 1-99:2:7 100-16383:1:3",
            "000000000000000000000000000000ab 2 strict 0-16383:2:2\n\
             shard 1 3 retired 000000000000000000000000000000ab\n\
             shard 2 2 active 000000000000000000000000000000cd \
             1,000000000000000000000000000000ef,a:7380,a:6379",
        ] {
            let map = SlotMap::parse(text.as_bytes()).expect(text);
            assert_eq!(map.to_string(), text);
            let mut effects = Effects::default();
            log(&mut leader, &mut effects, map.clone());
            replay(&mut follower, &CommandTable::default(), &effects.take(), 1).expect(text);
            assert_eq!(follower.slots, Some(map));
        }
        follower.reset();
        assert_eq!(follower.slots, None);
    }

    #[test]
    fn every_slot_must_have_exactly_one_owner() {
        for text in [
            "",
            "ab 1 open",
            "ab 1 shut 0-16383:1:1",
            "ab 1 open 0-16383:1",
            "ab 1 open 0-16383:1:1\nunknown tag",
            "ab 1 open 0-16382:1:1",
            "ab 1 open 0-65535:1:1",
            "ab 1 open 0-5:1:1 7-16383:2:1",
            "ab 1 open 0-5:1:1 5-16383:2:1",
            "ab 1 open 0-5:1:1 6-5:1:1 6-16383:2:1",
        ] {
            assert_eq!(SlotMap::parse(text.as_bytes()), None, "{text}");
        }
    }
}
