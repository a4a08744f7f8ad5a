//! Follows the ownership of each slot through the committed logs of all shards.
//!
//! - S1: at most one shard owns a slot. One that none owns has a committed GIVE, and all of its
//!   data is committed at the target.
//! - S2: epochs only rise. Only INIT and TAKE grant ownership.
//! - S3: database 0 holds only owned slots, and database 1 only the expected range.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use holdfast_engine::hashing::hash_slot;
use holdfast_engine::slots::members::ShardState;
use holdfast_engine::slots::{LAST_SLOT, SlotMap, SlotRange};

use super::data::keys_of;
use super::replica::{Contents, Replica};
use crate::hosts::Group;

const SLOTS_COUNT: usize = LAST_SLOT as usize + 1;
/// Where a move keeps the keys that have arrived.
const STAGING: u32 = 1;

/// The time of a step's batch, and the data of each group before the step.
pub(super) type Scene<'a> = (i64, &'a dyn Fn(Group) -> &'a Replica);

/// The true state of a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Token {
    /// The owner, or the target of a GIVE.
    group: Group,
    epoch: u64,
    /// False between GIVE and TAKE.
    is_taken: bool,
}

/// A move, as its effects describe it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Move {
    id: String,
    slots: RangeInclusive<usize>,
    /// The shard on the other side.
    peer: u32,
    /// The new epoch.
    epoch: u64,
}

/// A shard's state according to its log.
#[derive(Debug)]
struct Shard {
    id: u32,
    is_retired: bool,
    /// The highest epoch that it has logged for each slot.
    epochs: Vec<u64>,
    /// Its last claim, unless a move has changed it since.
    checked: Vec<SlotRange>,
    /// An EXPECT without TAKE or DROP.
    expected: Option<Move>,
    /// A GIVE without DONE.
    given: Option<Move>,
    /// The keys that the source of the expected move had at its GIVE, and the time of that.
    due: (Contents, i64),
}

/// The model of slot ownership.
#[derive(Debug, Default)]
pub(crate) struct Ownership {
    /// Empty before INIT.
    tokens: Vec<Token>,
    shards: BTreeMap<Group, Shard>,
    pub(crate) takes_count: usize,
}

impl Ownership {
    /// A group's shard id, once it has joined.
    pub(crate) fn shard_of(&self, group: Group) -> Option<u32> {
        self.shards.get(&group).map(|shard| shard.id)
    }

    /// Whether a group has logged that it has left the deployment.
    pub(crate) fn is_retired(&self, group: Group) -> bool {
        self.shards.get(&group).is_some_and(|it| it.is_retired)
    }

    /// The group that serves a slot. Without shards that is group 0.
    pub(crate) fn owner_of(&self, slot: u16) -> Option<Group> {
        match self.tokens.get(usize::from(slot)) {
            Some(token) => token.is_taken.then_some(token.group),
            None => Some(0),
        }
    }

    /// The first and the last slot of each range with one owner and one epoch.
    pub(crate) fn boundaries(&self) -> BTreeSet<u16> {
        let mut slots = BTreeSet::new();
        let mut first = 0;
        for range in self.tokens.chunk_by(Token::eq) {
            let count = u16::try_from(range.len()).unwrap_or(u16::MAX);
            slots.extend([first, first + count - 1]);
            first += count;
        }
        slots
    }

    /// Whether any shard has an open move.
    pub(crate) fn is_moving(&self) -> bool {
        let mut shards = self.shards.values();
        shards.any(|shard| shard.expected.is_some() || shard.given.is_some())
    }

    /// Whether a map names the true owner of every slot.
    pub(crate) fn is_current(&self, map: &SlotMap) -> bool {
        map.ranges().iter().all(|range| {
            let tokens = self.tokens.get(slots_of(range)).unwrap_or_default();
            let mut same = tokens.chunk_by(Token::eq);
            same.all(|same| self.shard_of(same[0].group) == Some(range.owner))
        })
    }

    /// Checks rule S3 on the newest data of a group.
    pub(super) fn misplaced_key(&self, group: Group, replica: &Replica) -> Option<String> {
        let expected = &self.shards.get(&group)?.expected;
        let is_placed = |database, key: &[u8]| match database {
            STAGING => expected.as_ref().is_some_and(|it| it.has(key)),
            _ => self.owner_of(hash_slot(key)) == Some(group),
        };
        [0, STAGING].into_iter().find_map(|database| {
            let key = replica.keys(database).find(|it| !is_placed(database, it))?;
            Some(format!(
                "has {} in database {database}, without a right to its slot",
                key.escape_ascii()
            ))
        })
    }

    /// Checks that a group owns the keys of an effect on database 0.
    pub(super) fn check_write(&self, group: Group, words: &[&[u8]]) -> Result<(), String> {
        let is_foreign = |key: &&[u8]| self.owner_of(hash_slot(key)) != Some(group);
        match keys_of(words).into_iter().find(is_foreign) {
            Some(key) => Err(format!(
                "S1: group {group} writes {}, whose slot it does not own",
                key.escape_ascii()
            )),
            None => Ok(()),
        }
    }

    /// Checks an effect on the database in which a move stages its keys.
    pub(super) fn check_staging(&mut self, group: Group, words: &[&[u8]]) -> Result<(), String> {
        let shard = self.shard(group)?;
        let is_expected = |key: &[u8]| shard.expected.as_ref().is_some_and(|it| it.has(key));
        if let Some(key) = keys_of(words).into_iter().find(|key| !is_expected(key)) {
            let key = key.escape_ascii();
            return Err(format!(
                "S3: group {group} stages {key}, which it does not expect"
            ));
        }
        Ok(())
    }

    /// Checks a slot map that a group has logged.
    pub(super) fn claim(&mut self, group: Group, text: &[u8]) -> Result<(), String> {
        let map = SlotMap::parse(text).ok_or_else(|| malformed(text))?;
        if self.tokens.is_empty() {
            let (epoch, is_taken) = (1, true);
            let token = Token {
                group,
                epoch,
                is_taken,
            };
            self.tokens = vec![token; SLOTS_COUNT];
        }
        let shard = self.shards.entry(group).or_insert_with(|| Shard {
            id: map.shard,
            is_retired: false,
            epochs: vec![0; SLOTS_COUNT],
            checked: Vec::new(),
            expected: None,
            given: None,
            due: Default::default(),
        });
        shard.id = map.shard;
        let record = map.shards.get(map.shard);
        shard.is_retired = record.is_some_and(|it| it.state == ShardState::Retired);
        for range in map.ranges() {
            if !shard.checked.contains(range) {
                shard.check_claim(group, range, &self.tokens)?;
            }
        }
        shard.checked = map.ranges().to_vec();
        let is_twin = |(other, shard): &(&Group, &Shard)| **other != group && shard.id == map.shard;
        match self.shards.iter().find(is_twin) {
            Some((other, _)) => Err(format!(
                "S1: groups {other} and {group} are both shard {}",
                map.shard
            )),
            None => Ok(()),
        }
    }

    /// Checks and applies a logged step of a move.
    pub(super) fn step(
        &mut self,
        group: Group,
        step: &[u8],
        text: &[u8],
        scene: Scene<'_>,
    ) -> Result<(), String> {
        let it = Move::parse(text).ok_or_else(|| malformed(text))?;
        self.shard(group)?.checked.clear();
        let checked = match step {
            b"EXPECT" => self.expect(group, it),
            b"GIVE" => self.give(group, it, scene),
            b"TAKE" => self.take(group, &it, scene),
            b"DROP" => self.drop_staged(group, &it),
            b"DONE" => self.finish(group, &it),
            _ => Err(malformed(step)),
        };
        checked.map_err(|what| {
            let (step, text) = (step.escape_ascii(), text.escape_ascii());
            format!("{what}: group {group} logged {step} {text}")
        })
    }

    fn expect(&mut self, group: Group, it: Move) -> Result<(), String> {
        let shard = self.shard(group)?;
        require(shard.expected.is_none(), "S3: another range is expected")?;
        let mut known = shard.epochs[it.slots.clone()].iter();
        require(
            known.all(|epoch| *epoch < it.epoch),
            "S2: the offered epoch is not new",
        )?;
        shard.expected = Some(it);
        Ok(())
    }

    fn give(
        &mut self,
        group: Group,
        it: Move,
        (time_ms, replica_of): Scene<'_>,
    ) -> Result<(), String> {
        let tokens = &self.tokens[it.slots.clone()];
        let is_owned = |token: &Token| token.is_taken && token.group == group;
        require(
            tokens.iter().all(is_owned),
            "S1: the giver is not the owner",
        )?;
        let rises = tokens.iter().all(|token| token.epoch < it.epoch);
        require(rises, "S2: the epoch does not rise")?;
        let mut shards = self.shards.iter_mut();
        let (&target, shard) = shards
            .find(|(_, shard)| shard.id == it.peer)
            .ok_or("S1: the target is no shard")?;
        shard.due = (replica_of(group).contents(0, &it.slots), time_ms);
        shard.check_staged(&it, replica_of(target))?;
        self.tokens[it.slots.clone()].fill(it.token(target));
        let shard = self.shard(group)?;
        shard.epochs[it.slots.clone()].fill(it.epoch);
        shard.given = Some(it);
        Ok(())
    }

    fn take(&mut self, group: Group, it: &Move, (_, replica_of): Scene<'_>) -> Result<(), String> {
        let tokens = &mut self.tokens[it.slots.clone()];
        let is_given = tokens.iter().all(|token| *token == it.token(group));
        require(is_given, "S1: no GIVE of these slots is committed")?;
        for token in tokens {
            token.is_taken = true;
        }
        self.takes_count += 1;
        let shard = self.shard(group)?;
        shard.check_staged(it, replica_of(group))?;
        shard.epochs[it.slots.clone()].fill(it.epoch);
        shard.expected = None;
        Ok(())
    }

    fn drop_staged(&mut self, group: Group, it: &Move) -> Result<(), String> {
        let mut given = self.shards.values().filter_map(|it| it.given.as_ref());
        let is_given = given.any(|given| given.id == it.id) && self.awaits_take(it);
        require(!is_given, "S1: the only copy of given slots is dropped")?;
        let shard = self.shard(group)?;
        shard.expected = None;
        Ok(())
    }

    fn finish(&mut self, group: Group, it: &Move) -> Result<(), String> {
        require(!self.awaits_take(it), "S1: no TAKE is committed")?;
        self.shard(group)?.given = None;
        Ok(())
    }

    fn awaits_take(&self, it: &Move) -> bool {
        let mut tokens = self.tokens[it.slots.clone()].iter();
        tokens.any(|token| !token.is_taken && token.epoch == it.epoch)
    }

    fn shard(&mut self, group: Group) -> Result<&mut Shard, String> {
        let shard = self.shards.get_mut(&group);
        shard.ok_or_else(|| format!("group {group} takes part in a move, and is no shard"))
    }
}

impl Shard {
    /// A logged map may be out of date, but must not change which slots this shard owns.
    fn check_claim(
        &mut self,
        group: Group,
        range: &SlotRange,
        tokens: &[Token],
    ) -> Result<(), String> {
        for slot in slots_of(range) {
            let (token, known) = (tokens[slot], self.epochs[slot]);
            let what = if (range.owner == self.id) != (token.is_taken && token.group == group) {
                "S2: ownership changes without a move"
            } else if range.epoch < known {
                "S2: an epoch falls"
            } else if range.epoch > token.epoch {
                "S2: an epoch rises without a committed GIVE"
            } else {
                self.epochs[slot] = range.epoch;
                continue;
            };
            return Err(format!(
                "{what}: group {group} logged {range:?} after epoch {known}, and slot {slot} is {token:?}"
            ));
        }
        Ok(())
    }

    /// Checks that this target has committed all data of a move. What is due may have expired on either side.
    fn check_staged(&self, it: &Move, replica: &Replica) -> Result<(), String> {
        let is_same = |expected: &Move| (&expected.id, &expected.slots) == (&it.id, &it.slots);
        let is_expected = self.expected.as_ref().is_some_and(is_same);
        require(is_expected, "S1: the target does not expect this move")?;
        let ((wanted, given_ms), staged) = (&self.due, replica.contents(STAGING, &it.slots));
        let differs = |key: &&Vec<u8>| {
            let both = [wanted.get(*key), staged.get(*key)];
            let mut expiries = both.iter().filter_map(|it| it.as_ref()?.1);
            both[0] != both[1] && expiries.all(|ms| ms > replica.time_ms.max(*given_ms))
        };
        match wanted.keys().chain(staged.keys()).find(differs) {
            Some(key) => Err(format!(
                "S1: the target lacks the last write to {}",
                key.escape_ascii()
            )),
            None => Ok(()),
        }
    }
}

impl Move {
    /// Parses `side id first-last peer epoch time`.
    fn parse(text: &[u8]) -> Option<Self> {
        let words: Vec<&str> = std::str::from_utf8(text).ok()?.split(' ').collect();
        let [_, id, slots, peer, epoch, ..] = words[..] else {
            return None;
        };
        let (first, last) = slots.split_once('-')?;
        let (first, last) = (first.parse().ok()?, last.parse().ok()?);
        (first <= last && last < SLOTS_COUNT).then_some(Self {
            id: id.to_owned(),
            slots: first..=last,
            peer: peer.parse().ok()?,
            epoch: epoch.parse().ok()?,
        })
    }

    fn has(&self, key: &[u8]) -> bool {
        self.slots.contains(&usize::from(hash_slot(key)))
    }

    /// The state of its slots between GIVE and TAKE.
    const fn token(&self, target: Group) -> Token {
        Token {
            group: target,
            epoch: self.epoch,
            is_taken: false,
        }
    }
}

/// The slots that a step of a move names.
pub(super) fn slots_in(text: &[u8]) -> Option<RangeInclusive<usize>> {
    Move::parse(text).map(|it| it.slots)
}

fn slots_of(range: &SlotRange) -> RangeInclusive<usize> {
    usize::from(range.first)..=usize::from(range.last)
}

fn require(holds: bool, otherwise: &str) -> Result<(), String> {
    holds.ok_or_else(|| otherwise.to_owned())
}

fn malformed(text: &[u8]) -> String {
    format!("the effect {} is malformed", text.escape_ascii())
}
