//! The latest plan of this shard: which slots should go where, and how far that has come. It is one
//! line of the [`SlotMap`](super::SlotMap), so that the next leader can continue it:
//! `plan id kind state created_ms ended_ms keys_moved word ... # reason`.
//!
//! A word is a step, a weight (`shard=weight`) or one of the flags `draft` and `then-rebalance`.

use std::collections::BTreeMap;
use std::fmt;

use super::SlotRange;

/// The first word of the line.
pub(super) const TAG: &str = "plan";

const DRAFT: &str = "draft";
const THEN_REBALANCE: &str = "then-rebalance";

/// A plan. `Display` is its line without the tag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// A random number.
    pub id: u64,
    /// What it is for.
    pub kind: PlanKind,
    /// Whether it has ended, and how.
    pub state: PlanState,
    /// When it was logged, in Unix milliseconds.
    pub created_ms: i64,
    /// When it ended, or 0.
    pub ended_ms: i64,
    /// The number of keys in the moves that the plan's leader has seen complete.
    pub keys_moved: u64,
    /// The steps have yet to be computed from what the other shards report.
    pub is_draft: bool,
    /// A shard was added meanwhile, so a rebalance follows.
    pub is_followed_by_rebalance: bool,
    /// The weights of a rebalance. A shard without one has weight 1.
    pub weights: BTreeMap<u32, u32>,
    /// They run in this order.
    pub steps: Vec<Step>,
    /// Why it failed.
    pub reason: String,
}

/// What a plan is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlanKind {
    /// Given slots go to given shards.
    Move,
    /// Each shard gets its share of the slots.
    Rebalance,
    /// This shard gives away its slots and retires.
    Remove,
}

/// The life cycle of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlanState {
    /// The leader works on it.
    Running,
    /// It has reached its goal.
    Done,
    /// An operator has stopped it.
    Cancelled,
    /// It cannot reach its goal.
    Failed,
}

/// Consecutive slots that go to one shard. Its text is `first-last:owner:epoch>target+moved`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// The slots, with the owner and the epoch that they must have.
    pub range: SlotRange,
    /// The shard that gets them.
    pub target: u32,
    /// How many of them have moved, counted from the first.
    pub moved_count: u16,
}

impl Plan {
    /// A running plan whose steps have yet to be computed.
    pub const fn draft(id: u64, kind: PlanKind, now_ms: i64) -> Self {
        Self {
            id,
            kind,
            state: PlanState::Running,
            created_ms: now_ms,
            ended_ms: 0,
            keys_moved: 0,
            is_draft: true,
            is_followed_by_rebalance: false,
            weights: BTreeMap::new(),
            steps: Vec::new(),
            reason: String::new(),
        }
    }

    /// Whether it has not ended.
    pub fn is_running(&self) -> bool {
        self.state == PlanState::Running
    }

    /// Ends it.
    pub fn end(&mut self, state: PlanState, reason: &str, now_ms: i64) {
        (self.state, self.ended_ms) = (state, now_ms);
        self.reason = reason.replace(['\r', '\n'], " ");
    }

    /// The number of slots moved so far, and the total in all steps.
    pub fn progress(&self) -> (u64, u64) {
        self.steps.iter().fold((0, 0), |(moved, total), step| {
            let (done, all) = (step.moved_count, step.slots_count());
            (moved + u64::from(done), total + u64::from(all))
        })
    }

    /// Parses what `Display` writes.
    pub fn parse(line: &str) -> Option<Self> {
        let (line, reason) = line.split_once(" # ").unwrap_or((line, ""));
        let mut words = line.split(' ');
        let id = u64::from_str_radix(words.next()?, 16).ok()?;
        let kind = PlanKind::parse(words.next()?)?;
        let mut plan = Self {
            state: PlanState::parse(words.next()?)?,
            created_ms: words.next()?.parse().ok()?,
            ended_ms: words.next()?.parse().ok()?,
            keys_moved: words.next()?.parse().ok()?,
            is_draft: false,
            reason: reason.to_owned(),
            ..Self::draft(id, kind, 0)
        };
        for word in words {
            match (word, word.split_once('=')) {
                (DRAFT, _) => plan.is_draft = true,
                (THEN_REBALANCE, _) => plan.is_followed_by_rebalance = true,
                (_, Some((shard, weight))) => {
                    let (shard, weight) = (shard.parse().ok()?, weight.parse().ok()?);
                    plan.weights.insert(shard, weight);
                }
                (_, None) => plan.steps.push(Step::parse(word)?),
            }
        }
        Some(plan)
    }
}

impl PlanKind {
    /// Its name in replies and the log.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Move => "move",
            Self::Rebalance => "rebalance",
            Self::Remove => "remove",
        }
    }

    fn parse(name: &str) -> Option<Self> {
        let mut kinds = [Self::Move, Self::Rebalance, Self::Remove].into_iter();
        kinds.find(|kind| kind.name() == name)
    }
}

impl PlanState {
    /// Its name in replies and the log.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Done => "done",
            Self::Cancelled => "cancelled",
            Self::Failed => "failed",
        }
    }

    fn parse(name: &str) -> Option<Self> {
        let mut states = [Self::Running, Self::Done, Self::Cancelled, Self::Failed].into_iter();
        states.find(|state| state.name() == name)
    }
}

impl Step {
    /// A step that has not begun.
    pub const fn new(range: SlotRange, target: u32) -> Self {
        Self {
            range,
            target,
            moved_count: 0,
        }
    }

    /// How many slots it has.
    pub const fn slots_count(&self) -> u16 {
        self.range.last - self.range.first + 1
    }

    /// The slots that have yet to move.
    pub fn rest(&self) -> Option<SlotRange> {
        (self.moved_count < self.slots_count()).then(|| SlotRange {
            first: self.range.first + self.moved_count,
            ..self.range
        })
    }

    fn parse(word: &str) -> Option<Self> {
        let (range, rest) = word.split_once('>')?;
        let (target, moved_count) = rest.split_once('+')?;
        let step = Self {
            range: SlotRange::parse(range)?,
            target: target.parse().ok()?,
            moved_count: moved_count.parse().ok()?,
        };
        (step.moved_count <= step.slots_count()).then_some(step)
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (id, kind, state) = (self.id, self.kind.name(), self.state.name());
        let (created, ended, keys) = (self.created_ms, self.ended_ms, self.keys_moved);
        write!(
            formatter,
            "{id:016x} {kind} {state} {created} {ended} {keys}"
        )?;
        if self.is_draft {
            write!(formatter, " {DRAFT}")?;
        }
        if self.is_followed_by_rebalance {
            write!(formatter, " {THEN_REBALANCE}")?;
        }
        for (shard, weight) in &self.weights {
            write!(formatter, " {shard}={weight}")?;
        }
        for step in &self.steps {
            write!(formatter, " {step}")?;
        }
        if !self.reason.is_empty() {
            write!(formatter, " # {}", self.reason)?;
        }
        Ok(())
    }
}

impl fmt::Display for Step {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (range, target) = (self.range, self.target);
        write!(formatter, "{range}>{target}+{}", self.moved_count)
    }
}

#[cfg(test)]
mod tests {
    use super::super::SlotMap;
    use super::*;

    #[test]
    fn each_stored_form_survives_parsing() {
        for line in [
            "00000000000000ab rebalance running 5 0 0 draft 1=0 2=3",
            "00000000000000ab move running 5 0 70 then-rebalance 0-9:1:1>2+10 20-29:3:4>2+3",
            "00000000000000ab remove failed 5 9 0 # one # two",
        ] {
            let text = format!("{}\n{TAG} {line}", SlotMap::first(1));
            let map = SlotMap::parse(text.as_bytes()).expect(line);
            assert_eq!(map.to_string(), text);
        }
    }

    #[test]
    fn a_step_cannot_move_more_slots_than_it_has() {
        assert_eq!(Step::parse("0-9:1:1>2+11"), None);
        let rest = |word| Step::parse(word).expect(word).rest();
        assert_eq!(rest("0-9:1:1>2+10"), None);
        assert_eq!(rest("5-9:1:1>2+4"), SlotRange::parse("9-9:1:1"));
    }
}
