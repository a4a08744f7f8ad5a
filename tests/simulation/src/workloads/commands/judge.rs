//! Compares the calls of the workload `commands` with the reference, as the committed log grows.
//!
//! In each state of the log, the reference runs each open call. If that changes nothing, the call may have that reply.
//! If its effects are the next ones in the log, the call may have made this *change*, and may have that reply too. Each change
//! must be the work of exactly one call, and a call makes at most one. Where two calls could have made it, their replies decide.

use std::collections::{BTreeMap, BTreeSet};

use super::reference::{Circumstances, Outcome, Reference, Session, own_effect};
use super::request::{PREFIX, Request};
use super::settings::Settings;
use super::shown;
use crate::clients::Reply;
use crate::hosts::Group;
use crate::oracle::{Committed, Database, Effect, Excuse, Oracle};

/// These see the keys of the other workloads too.
const COUNTERS: &str = "DBSIZE; RANDOMKEY";

pub(super) type CallId = usize;
type ChangeId = usize;

pub(super) struct Judge {
    settings: Vec<Settings>,
    followers: BTreeMap<Group, Follower>,
    calls: BTreeMap<CallId, Call>,
    /// The effects of the changes whose call is not known yet.
    changes: BTreeMap<ChangeId, String>,
    ids_count: usize,
}

/// How far a group's log has been judged.
struct Follower {
    database: Database,
    reference: Reference,
    next_index: u64,
    /// Whether the database has had a leader, and so has committed all that it has taken over from another.
    has_led: bool,
    /// Whether it has had a call. The entries before that are not judged.
    is_judged: bool,
}

struct Call {
    request: Request,
    session: Session,
    group: Group,
    stage: Stage,
    circumstances: Circumstances,
    /// It is a read that stores a count. A follower repeats a read if its leader dies.
    may_run_twice: bool,
    /// How it may have ended so far, with the change that it has made then.
    outcomes: Vec<(Outcome, Option<ChangeId>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Open,
    /// It gets no reply, and may run at any later time.
    Lost,
    /// Its change is known, and its reply is not.
    Committed,
    Answered,
}

impl Judge {
    pub(super) const fn new(settings: Vec<Settings>) -> Self {
        Self {
            settings,
            followers: BTreeMap::new(),
            calls: BTreeMap::new(),
            changes: BTreeMap::new(),
            ids_count: 0,
        }
    }

    /// Whether calls to a group can be judged.
    pub(super) fn follows(&self, group: Group) -> bool {
        self.followers.get(&group).is_some_and(|it| it.has_led)
    }

    pub(super) fn begin(&mut self, request: Request, session: Session, group: Group) -> CallId {
        let call = Call {
            request,
            session,
            group,
            stage: Stage::Open,
            circumstances: Circumstances::default(),
            may_run_twice: false,
            outcomes: Vec::new(),
        };
        self.followers
            .entry(group)
            .and_modify(|it| it.is_judged = true);
        self.ids_count += 1;
        self.calls.insert(self.ids_count, call);
        self.ids_count
    }

    /// Notes that a call writes nothing but a stored count.
    pub(super) fn allow_repeats(&mut self, id: CallId) {
        self.calls
            .entry(id)
            .and_modify(|it| it.may_run_twice = true);
    }

    /// Notes that a blocking call has waited for most of its timeout. Any earlier data must have woken it, so it can
    /// time out only in this state or a later one. A key of another type wakes nobody.
    pub(super) fn near_timeout(&mut self, id: CallId) {
        if let Some(call) = self.calls.get_mut(&id)
            && let Some(follower) = self.followers.get_mut(&call.group)
            && call.stage == Stage::Open
        {
            let earlier_count = call.outcomes.len();
            call.visit(&mut follower.reference, &self.settings);
            let later = call.outcomes.split_off(earlier_count);
            if !later.iter().any(|it| it.0.reply.starts_with('-')) {
                call.outcomes.retain(|it| it.0.reply != "nil");
            }
            call.outcomes.extend(later);
        }
    }

    /// Judges a call's last reply. Returns the state of its connection.
    pub(super) fn answer(&mut self, id: CallId, reply: &Reply) -> Result<Session, String> {
        let call = self.calls.get_mut(&id).expect("a call ends once");
        if let Some(follower) = self.followers.get_mut(&call.group) {
            call.visit(&mut follower.reference, &self.settings);
        }
        let (shown, mut all) = (
            shown::of_reply(&call.request, reply),
            std::mem::take(&mut call.outcomes),
        );
        call.outcomes
            .extend(all.extract_if(.., |it| it.0.reply == shown));
        call.stage = Stage::Answered;
        let Some(session) = call.outcomes.first().map(|it| it.0.session.clone()) else {
            let mut wanted = Vec::from_iter(all.into_iter().map(|it| it.0.reply));
            wanted.dedup();
            return Err(format!(
                "that counts as {shown}, and the log gives only {wanted:?}"
            ));
        };
        self.settle().map(|()| session)
    }

    /// Notes that a call has changed nothing, and never will.
    pub(super) fn refuse(&mut self, id: CallId) -> Result<(), String> {
        match self.calls.remove(&id).map(|it| it.stage) {
            Some(Stage::Committed) => Err("the log has its effects".to_owned()),
            _ => self.settle(),
        }
    }

    /// Notes that a write gets no reply.
    pub(super) fn lose(&mut self, id: CallId) {
        match self.calls.get_mut(&id) {
            Some(call) if call.stage == Stage::Open => call.stage = Stage::Lost,
            _ => drop(self.calls.remove(&id)),
        }
    }

    /// Only the lost calls may still take effect in a new database.
    pub(super) fn forget_past(&mut self) {
        self.changes.clear();
        self.calls.retain(|_, it| it.stage == Stage::Lost);
        self.calls.values_mut().for_each(|it| it.outcomes.clear());
    }

    /// Judges the entries that have been committed since the last call.
    pub(super) fn follow(&mut self, group: Group, oracle: &Oracle) -> Result<(), String> {
        let Some(database) = oracle.newest(group) else {
            return Ok(());
        };
        let (log, known) = (oracle.log(database), self.followers.remove(&group));
        let mut follower = known
            .filter(|it| it.database == database)
            .unwrap_or_else(|| Follower {
                database,
                reference: Reference::new(),
                next_index: 0,
                has_led: false,
                is_judged: false,
            });
        let has = |excuse| oracle.excuses.has(excuse, oracle.now_ms..=oracle.now_ms);
        let (may_evict, may_lack_space) = (has(Excuse::Eviction), has(Excuse::FullDisk));
        for call in self.calls.values_mut() {
            call.circumstances.may_lack_space |= may_lack_space;
        }
        while let Some(entry) = log.entry(follower.next_index) {
            self.take(entry, group, &mut follower, may_evict);
            follower.next_index += 1;
        }
        follower.has_led = log.leader().is_some();
        self.followers.insert(group, follower);
        self.settle()
    }

    fn take(&mut self, entry: &Committed, group: Group, follower: &mut Follower, may_evict: bool) {
        // The workload changes only keys in a shard, whose other state comes with SHARD ADD.
        let is_shard = follower.reference.is_shard();
        let effects = entry.effects.iter();
        let own = Vec::from_iter(
            effects.map(|it| own_effect(it).filter(|it| !is_shard || it.contains(PREFIX))),
        );
        // How many effects of the current change are still to come.
        let mut left_count = 0;
        // The values of that count at which a shorter change may have ended, and others have seen the state.
        let mut gaps = Vec::new();
        for (at, effect) in entry.effects.iter().enumerate() {
            let reference = &mut follower.reference;
            if left_count > 0 && gaps.contains(&left_count) {
                let is_open = |it: &&mut Call| it.group == group && it.stage == Stage::Open;
                for call in self.calls.values_mut().filter(is_open) {
                    call.visit(reference, &self.settings);
                }
            }
            if left_count == 0 && follower.is_judged && !reference.is_importing() {
                let next =
                    Vec::from_iter(own[at..].iter().flatten().take_while(|_| own[at].is_some()));
                let counts = self.visit(group, reference, effect, &next);
                left_count = counts.last().copied().unwrap_or_default();
                gaps = Vec::from_iter(counts.iter().map(|it| left_count - it));
                if left_count > 0 && !(left_count == 1 && may_evict && reference.may_evict(effect))
                {
                    let effects = &next[..left_count];
                    self.changes.insert(
                        self.ids_count,
                        format!("{effects:?} of entry {}", entry.index),
                    );
                }
            }
            left_count -= usize::from(left_count > 0 && own[at].is_some());
            reference.apply(effect, entry.time_ms);
        }
    }

    /// Runs the calls that an effect concerns, in the state before it. `next` has the workload's effects from this one on.
    /// Returns how many of them a call may have made. The most make up the next change, which gets the newest id.
    fn visit(
        &mut self,
        group: Group,
        reference: &mut Reference,
        effect: &Effect,
        next: &[&String],
    ) -> BTreeSet<usize> {
        let (words, mut makers) = (effect.words(), Vec::new());
        for call in self.calls.values_mut().filter(|it| it.group == group) {
            let is_concerned = match call.stage {
                Stage::Open => {
                    !next.is_empty()
                        || words[0].starts_with(b"HOLDFAST.")
                        || call.request.has(COUNTERS)
                }
                Stage::Lost => !next.is_empty() && call.request.may_log(&words),
                Stage::Committed | Stage::Answered => false,
            };
            if is_concerned {
                let mut outcomes = call.visit(reference, &self.settings);
                outcomes.retain(|it| {
                    it.effects
                        .iter()
                        .eq(next.iter().take(it.effects.len()).copied())
                });
                makers.push((call, outcomes));
            }
        }
        let outcomes = makers.iter().flat_map(|it| &it.1);
        let mut counts = BTreeSet::from_iter(outcomes.map(|it| it.effects.len()));
        let count = counts.last().copied().unwrap_or(next.len().min(1));
        counts.insert(count);
        self.ids_count += 1;
        for (call, outcomes) in makers {
            // A call may also have made the first effects alone: a DEL before a STORE looks like a STORE over a key.
            let change_of = |it: &Outcome| (it.effects.len() == count).then_some(self.ids_count);
            for outcome in outcomes {
                let change = change_of(&outcome);
                call.outcomes.push((outcome, change));
            }
        }
        counts
    }

    /// Gives each change to its call, once no other can have made it, or the call can have made no other.
    fn settle(&mut self) -> Result<(), String> {
        loop {
            let found = self.changes.iter().find_map(|(&change, effects)| {
                let is_it = |it: &(Outcome, Option<ChangeId>)| it.1 == Some(change);
                let makers = Vec::from_iter(
                    self.calls
                        .iter()
                        .filter(|it| it.1.outcomes.iter().any(is_it)),
                );
                let needs_it = |it: &&(_, &Call)| {
                    it.1.stage == Stage::Answered && it.1.outcomes.iter().all(is_it)
                };
                match makers[..] {
                    [] => Some(Err(format!("no open request has the effects {effects}"))),
                    [(&id, _)] => Some(Ok((change, id))),
                    _ => makers.iter().find(needs_it).map(|it| Ok((change, *it.0))),
                }
            });
            let Some((change, maker)) = found.transpose()? else {
                break;
            };
            self.assign(change, maker)?;
        }
        let is_open =
            |change: &Option<ChangeId>| change.is_some_and(|it| self.changes.contains_key(&it));
        self.calls.retain(|_, it| {
            it.stage != Stage::Answered || it.outcomes.iter().any(|it| is_open(&it.1))
        });
        Ok(())
    }

    fn assign(&mut self, change: ChangeId, maker: CallId) -> Result<(), String> {
        self.changes.remove(&change);
        let stays_open = |call: &Call| call.may_run_twice && call.stage == Stage::Open;
        for (&id, call) in &mut self.calls {
            if id == maker && stays_open(call) {
                let made = call.outcomes.iter_mut().filter(|it| it.1 == Some(change));
                made.for_each(|it| it.1 = None);
                continue;
            }
            call.outcomes
                .retain(|it| (it.1 == Some(change)) == (id == maker));
            if call.stage == Stage::Answered && call.outcomes.is_empty() {
                return Err(format!(
                    "{} has had its reply, but its effects are another's",
                    call.request
                ));
            }
        }
        match self.calls.get_mut(&maker) {
            Some(call) if stays_open(call) => {}
            Some(call) if call.stage == Stage::Open => call.stage = Stage::Committed,
            _ => drop(self.calls.remove(&maker)),
        }
        Ok(())
    }
}

impl Call {
    /// Notes the replies that it may get in this state without a change. Returns its other outcomes.
    fn visit(&mut self, reference: &mut Reference, settings: &[Settings]) -> Vec<Outcome> {
        if self.stage == Stage::Committed {
            return Vec::new();
        }
        // A lost call is not run in every state. Any other that has blocked could have timed out.
        self.circumstances.may_have_blocked |=
            self.stage == Stage::Lost || self.outcomes.iter().any(|it| it.0.reply == "nil");
        let mut outcomes =
            reference.outcomes(&self.request, &self.session, settings, self.circumstances);
        let harmless = outcomes.extract_if(.., |it| it.effects.is_empty());
        self.outcomes.extend(harmless.map(|it| (it, None)));
        outcomes
    }
}
