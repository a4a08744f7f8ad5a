//! What a shard says about itself for SHARD STATUS and for planning. Polls give only hints, so a
//! report is requested from each leader when it is needed.

use std::collections::BTreeMap;
use std::rc::Rc;

use holdfast_engine::error::ClusterError;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::slots::plan::Plan;
use holdfast_engine::slots::recovery::Recovery;
use holdfast_engine::slots::{LAST_SLOT, SlotMap, SlotRange};
use serde::{Deserialize, Serialize};

use crate::ledger::calls;
use crate::node::cluster::description::Description;
use crate::node::core::{Core, Shared};
use crate::platform::{clock, digest};
use crate::shards;
use crate::shards::link::wire::Destination;
use crate::shards::link::{self, Answer};
use crate::shards::{moves, ownerless, peers, strangers};

/// A shard that the polls have found to be down gets only this fraction of the link timeout.
const DOWN_WAIT_DIVISOR: u32 = 10;
/// Nothing shows that an operator has dealt with a recovery, so its warning ends after a day.
const RECOVERY_SHOWN_MS: i64 = 24 * 3600 * 1000;

/// One shard's report. It travels as JSON.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    /// Its own slots, each range in its text form.
    ranges: Vec<String>,
    plan: Option<String>,
    /// Why its plan waits.
    pub(crate) note: String,
    /// Its name in `ShardState`.
    pub(crate) state: String,
    /// It takes part in a move, or its plan waits for one to end.
    pub(crate) is_moving: bool,
    pub(crate) keys_count: u64,
    /// Whether it has a ledger that no flush may delete.
    pub(super) has_ledger: bool,
    /// The digests of its users and of its function libraries.
    pub(crate) users: u64,
    pub(crate) libraries: u64,
    /// The digest of the rules of its change streams, if it has any.
    pub(crate) change_rules: Option<u64>,
    /// The slots of these streams.
    pub(super) stream_slots: Vec<u16>,
    /// The digest of each replicated option's value.
    pub(crate) settings: BTreeMap<String, u64>,
    /// For each node that has told, whether its clients must log in.
    pub(crate) needs_login: BTreeMap<u64, bool>,
    /// Why it serves no keys.
    pub(crate) fence: Option<String>,
    /// The slots that it was given and has lost, each range in its text form.
    lost: Vec<String>,
    /// Its last recovery in text form, if that is recent.
    recovery: Option<String>,
    /// When that recovery was imported, however long ago.
    imported_ms: Option<i64>,
    /// The slots that a rebalance leaves in place. Only with [`Scope::Sizes`].
    pub(super) huge_slots: Vec<u16>,
}

/// Each shard's report, or why there is none.
pub(crate) type Reports = BTreeMap<u32, Result<Report, String>>;

/// How much a report holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Brief,
    Sizes,
}

impl Scope {
    const fn word(self) -> &'static [u8] {
        match self {
            Self::Brief => b"BRIEF",
            Self::Sizes => b"SIZES",
        }
    }
}

impl Report {
    /// This node's report, given its map.
    pub(crate) fn own(core: &Core, map: &SlotMap) -> Self {
        let (keyspace, plans) = (core.group.keyspace(), &core.features.shards.plans);
        let users = shards::compared_users(core);
        let libraries = keyspace.scripts.libraries();
        let record = map.shards.get(map.shard);
        let settings = core.settings.layers.current_values();
        let lost = ownerless::known(core)
            .into_iter()
            .filter(|it| it.owner == map.shard);
        let is_recent =
            |it: &Recovery| clock::wall_ms().saturating_sub(it.imported_ms) < RECOVERY_SHOWN_MS;
        Self {
            recovery: map.recovery().filter(is_recent).map(|it| it.to_string()),
            imported_ms: map.recovery().map(|it| it.imported_ms),
            ranges: map.own_ranges().map(SlotRange::to_string).collect(),
            plan: map.plan.as_ref().map(Plan::to_string),
            note: plans.note.clone(),
            state: record.map_or("active", |it| it.state.name()).to_owned(),
            is_moving: plans.is_moving || moves::is_busy(core),
            keys_count: keyspace.len(DatabaseIndex(0)) as u64,
            has_ledger: calls::first_to_keep(core).is_some(),
            users: digest::digest(users.iter().map(Vec::as_slice)),
            libraries: digest::digest(libraries.map(|library| &*library.code)),
            settings: settings
                .map(|(name, value)| (name.to_owned(), digest::digest([value])))
                .collect(),
            change_rules: shards::compared_rules(core).map(|rules| digest::digest([&*rules])),
            stream_slots: keyspace.change_rules.slots().into_iter().collect(),
            needs_login: needs_login(core),
            fence: fence(core, map.shard),
            lost: lost.map(|range| range.to_string()).collect(),
            huge_slots: Vec::new(),
        }
    }

    pub(crate) fn plan(&self) -> Option<Plan> {
        Plan::parse(self.plan.as_ref()?)
    }

    pub(crate) fn recovery(&self) -> Option<Recovery> {
        Recovery::parse(self.recovery.as_ref()?)
    }

    /// Whether it has come back from a backup since `time_ms`.
    pub(crate) fn is_recovered_since(&self, time_ms: i64) -> bool {
        self.imported_ms.is_some_and(|it| it >= time_ms)
    }

    /// Whether slots are moving, or are planned to.
    pub(crate) fn is_active(&self) -> bool {
        self.is_moving || self.plan().is_some_and(|plan| plan.is_running())
    }

    /// The slots that it was given and has lost.
    pub(crate) fn lost(&self) -> impl Iterator<Item = SlotRange> {
        self.lost.iter().filter_map(|it| SlotRange::parse(it))
    }

    fn ranges(&self) -> impl Iterator<Item = SlotRange> {
        self.ranges.iter().filter_map(|it| SlotRange::parse(it))
    }
}

fn needs_login(core: &Core) -> BTreeMap<u64, bool> {
    let nodes = core.group.raft().membership().nodes.into_iter();
    nodes
        .filter_map(|(id, node)| Some((id, Description::of_member(core, id, &node).needs_login?)))
        .collect()
}

fn fence(core: &Core, shard: u32) -> Option<String> {
    shards::is_fenced(core).then(|| match strangers::mistaken_for(core) {
        Some(to) => strangers::explain(to),
        None => format!(
            "shard {shard} was recovered, and serves no keys until all other shards have answered"
        ),
    })
}

/// Answers `REPORT scope`.
pub(super) fn encode(core: &Core, scope: &[u8]) -> Result<Answer, String> {
    let map = shards::slot_map(core).ok_or_else(|| ClusterError::NoShard.to_string())?;
    let mut report = Report::own(core, &map);
    if scope == Scope::Sizes.word() {
        let keys_max = core.config.sharding.rebalance_slot_keys_max;
        let is_huge =
            |slot: &u16| core.group.keyspace().slot_len(DatabaseIndex(0), *slot) > keys_max;
        report.huge_slots = (0..=LAST_SLOT).filter(is_huge).collect();
    }
    let json = serde_json::to_vec(&report).expect("a report has no odd keys");
    Ok(Answer::Bulk(json))
}

/// Asks every shard for its report. Also returns this node's map, updated with what they own.
pub(crate) async fn gather(shared: &Shared, scope: Scope) -> Result<(SlotMap, Reports), String> {
    let shards = super::all_shards(&super::current_map(shared)?);
    let reports = super::for_each(&shards, |shard| fetch(Rc::clone(shared), shard, scope)).await;
    let mut map = super::current_map(shared)?;
    for owned in reports.values().flatten().flat_map(Report::ranges) {
        let known = map.ranges_in(owned.first, owned.last);
        let outdated: Vec<_> = known.filter(|known| known.epoch < owned.epoch).collect();
        for SlotRange { first, last, .. } in outdated {
            map.assign(SlotRange {
                first,
                last,
                ..owned
            });
        }
    }
    Ok((map, reports))
}

async fn fetch(shared: Shared, shard: u32, scope: Scope) -> Result<Report, String> {
    let stranger = peers::view(&shared.borrow(), shard).and_then(|view| view.stranger.clone());
    if let Some(address) = stranger {
        return Err(strangers::describe(shard, &address));
    }
    let is_down = peers::view(&shared.borrow(), shard).is_some_and(|view| view.is_down);
    let request: [&[u8]; 2] = [b"REPORT", scope.word()];
    let asked = super::ask(&shared, shard, &request);
    let answer = if is_down {
        let limit = shared.borrow().config.sharding.link_timeout / DOWN_WAIT_DIVISOR;
        let answer = tokio::time::timeout(limit, asked).await;
        answer.map_err(|_| format!("shard {shard} does not answer"))?
    } else {
        asked.await
    };
    let answer = answer.map_err(|error| super::describe(shard, &error))?;
    serde_json::from_slice(answer.bytes().unwrap_or_default())
        .map_err(|error| format!("shard {shard} sent a malformed report: {error}"))
}

/// Asks a shard for its recent recovery, on behalf of a group that is about to become another.
pub(crate) async fn recovery_of(
    shared: &Shared,
    to: Destination,
    addresses: &[String],
) -> Option<Recovery> {
    let request: [&[u8]; 3] = [b"PLAN", b"REPORT", Scope::Brief.word()];
    let answer = link::call_from_outside(shared, to, addresses, &request).await;
    let answer = answer.ok()?;
    let report: Report = serde_json::from_slice(answer.bytes()?).ok()?;
    report.recovery()
}

/// This shard's slots, for [`check_coverage`].
pub(super) fn own_slots(core: &Core) -> Answer {
    let map = shards::slot_map(core);
    let ranges = map.iter().flat_map(|map| map.own_ranges());
    Answer::Array(ranges.map(|it| super::text(it.to_string())).collect())
}

/// Checks that every slot is in exactly one of the shards' answers.
pub(super) fn check_coverage(answers: &BTreeMap<u32, Answer>) -> Result<(), String> {
    let words = answers.values().filter_map(Answer::items).flatten();
    let mut ranges: Vec<_> = words
        .filter_map(|it| SlotRange::parse(it.text()?))
        .collect();
    ranges.sort_by_key(|range| range.first);
    let mut next = 0;
    for range in ranges {
        if range.first != next {
            next = next.min(range.first);
            break;
        }
        next = range.last + 1;
    }
    if next <= LAST_SLOT {
        return Err(format!("ERR slot {next} does not have exactly one owner"));
    }
    Ok(())
}
