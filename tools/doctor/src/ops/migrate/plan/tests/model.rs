//! `World`: both sides, what each step does to them, and what happens to them unasked.

use super::super::super::facts::{Facts, Fence, Holdfast, Sentinels, Source};
use super::super::Step;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    Primary,
    Watched,
    Cluster,
}

/// What is wrong until a person corrects it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Mishap {
    /// The source is stopped.
    Stopped,
    /// Another old node is down, is a master, or is a writable replica.
    OpenNode,
    /// An old node cannot save its configuration.
    NoFile,
    /// Holdfast lacks a setting, a database or memory.
    Unfit,
    /// Holdfast refuses a user of the source.
    BadUser,
    /// The source drops each full sync for a full buffer.
    FullBuffer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct World {
    kind: Kind,
    pub(super) source: Source,
    pub(super) fence: Fence,
    pub(super) sentinels: Sentinels,
    /// Whether Holdfast has the Sentinels' settings.
    pub(super) has_settings: bool,
    /// Whether the old nodes would restart without taking writes.
    pub(super) is_secured: bool,
    pub(super) mishap: Option<Mishap>,
    pub(super) holdfast: Holdfast,
    pub(super) is_armed: bool,
    /// Whether a PSYNC FAILOVER is on its way to Holdfast, and to the source.
    orders: (bool, bool),
    /// Whether the source, and Holdfast, has every acknowledged write or is being sent it.
    has_all: (bool, bool),
    /// Whether the source has restarted with an old dump, which leaves Holdfast with the last copy.
    has_source_lost: bool,
    /// Whether the source, and Holdfast, cannot be read.
    is_hidden: (bool, bool),
}

impl World {
    pub(super) const fn new(kind: Kind) -> Self {
        Self {
            kind,
            source: Source::Primary,
            fence: Fence::Off,
            sentinels: match kind {
                Kind::Watched => Sentinels::Known,
                Kind::Primary | Kind::Cluster => Sentinels::None,
            },
            has_settings: false,
            is_secured: false,
            mishap: None,
            holdfast: Holdfast::Empty,
            is_armed: false,
            orders: (false, false),
            has_all: (true, false),
            has_source_lost: false,
            is_hidden: (false, false),
        }
    }

    pub(super) fn facts(self) -> Facts {
        let mut facts = Facts {
            is_cluster: self.kind == Kind::Cluster,
            source: self.source,
            fence: self.fence,
            sentinels: self.sentinels,
            has_saved_sentinels: self.has_settings,
            holdfast: self.holdfast,
            is_armed: self.is_armed,
            is_last_copy: self.has_source_lost,
            has_full_buffer: self.mishap == Some(Mishap::FullBuffer),
            // Any link may have broken in a restart.
            lacks_login: self.holdfast == Holdfast::Unlinked,
        };
        if self.is_hidden.0 {
            (facts.source, facts.fence) = (Source::Unknown, Fence::Off);
        }
        if self.mishap == Some(Mishap::Stopped) {
            (facts.source, facts.fence) = (Source::Stopped, Fence::Off);
        }
        if self.is_hidden.1 {
            facts.holdfast = Holdfast::Leaderless;
        }
        facts
    }

    /// Whether the source, and Holdfast, takes writes.
    pub(super) fn writers(self) -> (bool, bool) {
        let is_open = self.source == Source::Primary && self.fence != Fence::On;
        (is_open, self.holdfast == Holdfast::Promoted)
    }

    pub(super) fn is_whole(self) -> bool {
        self.is_hidden == (false, false)
            && !self.has_source_lost
            && self.mishap != Some(Mishap::Stopped)
    }

    /// Some side has every write, and so does the one that takes writes.
    pub(super) fn keeps_every_write(self) -> bool {
        match self.writers() {
            (true, _) if !self.has_source_lost => self.has_all.0,
            (_, true) => self.has_all.1,
            _ => self.has_all != (false, false),
        }
    }

    /// `None` if the servers refuse the step. They check no more than the real ones do.
    pub(super) fn after(mut self, step: Step) -> Option<Self> {
        if self.mishap.is_some_and(|it| self.fails(step, it)) {
            return None;
        }
        match (step, self.source, self.holdfast) {
            (Step::Check | Step::Login | Step::Users | Step::Compare, ..) => {}
            (Step::Prepare | Step::Save, ..) => {
                self.is_secured = self.holdfast == Holdfast::Promoted;
            }
            (Step::Copy | Step::Discard, _, Holdfast::Promoted | Holdfast::InDoubt) => return None,
            (Step::Copy, ..) => (self.holdfast, self.has_all.1) = (Holdfast::Syncing, false),
            (Step::Discard, ..) => (self.holdfast, self.has_all.1) = (Holdfast::Empty, false),
            (Step::Unwatch, ..) => (self.sentinels, self.has_settings) = (Sentinels::None, true),
            (Step::Rewatch, ..) => (self.sentinels, self.has_settings) = (Sentinels::Known, false),
            (Step::Arm, ..) => self.is_armed = true,
            // The model lets no order be under way from one cut-over until the next.
            (Step::Disarm, ..) => (self.is_armed, self.orders.0) = (false, false),
            (Step::Fence, ..) => self.fence = Fence::On,
            (Step::Release, ..) => self.fence = Fence::Off,
            (Step::FailOver, Source::Primary, _) => {
                (self.source, self.orders.0) = (Source::FailingOver, true);
            }
            (Step::EndFailover, Source::FailingOver, _) => self.source = Source::Primary,
            (Step::Promote, _, Holdfast::InSync) => self.holdfast = Holdfast::Promoted,
            (Step::Resume, _, Holdfast::InDoubt) => self.holdfast = Holdfast::Promoted,
            (Step::HandBack, Source::Follower, Holdfast::Promoted) => {
                (self.holdfast, self.orders.1) = (Holdfast::HandingBack, true);
            }
            _ => return None,
        }
        Some(self)
    }

    fn fails(self, step: Step, mishap: Mishap) -> bool {
        let is_promoted = self.holdfast == Holdfast::Promoted;
        match (mishap, step) {
            (Mishap::Stopped, Step::Save | Step::Check) => !self.is_secured,
            (Mishap::OpenNode | Mishap::NoFile, Step::Save) => is_promoted,
            (Mishap::Unfit, Step::Check) => !is_promoted,
            (Mishap::OpenNode, Step::Check) | (Mishap::Stopped | Mishap::BadUser, Step::Users) => {
                true
            }
            _ => false,
        }
    }

    /// The steps that go to several servers may reach only some.
    pub(super) fn after_half_of(mut self, step: Step) -> Option<Self> {
        match step {
            Step::Fence | Step::Release if self.kind == Kind::Cluster => {
                self.fence = Fence::Partial;
            }
            Step::Unwatch | Step::Rewatch => {
                (self.sentinels, self.has_settings) = (Sentinels::Known, true);
            }
            _ => return None,
        }
        Some(self)
    }

    /// What the servers do next if nothing fails.
    pub(super) fn progress(mut self) -> Option<Self> {
        match (self.source, self.holdfast) {
            (Source::FailingOver, Holdfast::InSync) if self.orders.0 && self.is_armed => {
                (self.holdfast, self.orders.0) = (Holdfast::Promoted, false);
            }
            (Source::FailingOver | Source::Detached, Holdfast::Promoted) => {
                // A new leader has another replication id, so an order of the last one is void.
                (self.source, self.has_all.0) = (Source::Follower, self.has_all.1);
                self.orders.1 = false;
            }
            (Source::FailingOver, _) => self.source = Source::Primary,
            (Source::Follower, Holdfast::HandingBack) if self.orders.1 => {
                (self.source, self.orders.1) = (Source::Primary, false);
            }
            (Source::Primary, Holdfast::Syncing) if self.mishap == Some(Mishap::FullBuffer) => {
                self.holdfast = Holdfast::Unlinked;
            }
            (Source::Primary, Holdfast::Unlinked) if self.mishap == Some(Mishap::FullBuffer) => {
                // The attempts never end, but a run that cannot see them times out.
                self.holdfast = Holdfast::Syncing;
                return self.is_whole().then_some(self);
            }
            // Holdfast refuses a source that has lost writes.
            (Source::Primary, Holdfast::Unlinked) if self.has_source_lost => return None,
            (Source::Primary, Holdfast::HandingBack | Holdfast::Syncing | Holdfast::Unlinked) => {
                (self.holdfast, self.has_all.1) = (Holdfast::InSync, self.has_all.0);
            }
            _ => return None,
        }
        Some(self)
    }

    /// The source restarts with an old dump and without its fence, while Holdfast has every write.
    pub(super) fn with_restarted_source(mut self) -> Option<Self> {
        self.holdfast = match self.holdfast {
            Holdfast::InSync | Holdfast::Unlinked => Holdfast::Unlinked,
            state @ (Holdfast::Failed | Holdfast::InDoubt) => state,
            _ => return None,
        };
        (self.source, self.fence, self.has_all.0) = (Source::Primary, Fence::Off, false);
        (self.has_source_lost, self.orders) = (true, (false, false));
        self.has_all.1.then_some(self)
    }

    /// The source restarts after the promotion. Unless its role was saved, it takes writes too.
    pub(super) fn with_restart_after_promotion(mut self) -> Option<Self> {
        match self.source {
            _ if !self.is_secured => (self.source, self.fence) = (Source::Primary, Fence::Off),
            Source::Follower => self.source = Source::Detached,
            _ => {}
        }
        (self.holdfast == Holdfast::Promoted).then_some(self)
    }

    pub(super) fn events(self) -> impl Iterator<Item = Self> {
        let when = move |applies: bool, change: fn(&mut Self)| {
            let mut world = self;
            change(&mut world);
            applies.then_some(world)
        };
        let is_in = |states: &[Holdfast]| states.contains(&self.holdfast);
        let (source_writes, holdfast_writes) = self.writers();
        let is_linked = is_in(&[Holdfast::InSync, Holdfast::HandingBack]);
        let is_replica = matches!(self.source, Source::Follower | Source::Detached);
        let is_source_written = source_writes && !self.has_source_lost;
        let events = [
            self.progress(),
            // A client's write reaches only a side that is linked.
            when(is_source_written && !is_linked, |it| it.has_all.1 = false),
            when(holdfast_writes && self.source != Source::Follower, |it| {
                it.has_all.0 = false;
            }),
            // The link breaks, or Holdfast's leader dies.
            when(is_in(&[Holdfast::InSync]), |it| {
                it.holdfast = Holdfast::Unlinked;
            }),
            when(is_in(&[Holdfast::InSync, Holdfast::Syncing]), |it| {
                it.holdfast = Holdfast::Failed;
            }),
            when(is_in(&[Holdfast::HandingBack]), |it| {
                it.holdfast = Holdfast::InDoubt;
                if it.source == Source::Follower {
                    it.source = Source::Detached;
                }
            }),
            when(holdfast_writes && is_replica, |it| {
                it.source = Source::Detached;
            }),
            // Redis ends a FAILOVER that gets no answer as the primary, whatever Holdfast has done.
            when(self.source == Source::FailingOver, |it| {
                it.source = Source::Primary;
            }),
            // An order to take over arrives late.
            when(
                self.orders.0 && self.is_armed && is_in(&[Holdfast::InSync]),
                |it| {
                    (it.holdfast, it.orders.0) = (Holdfast::Promoted, false);
                },
            ),
            when(self.orders.1 && is_replica, |it| {
                (it.source, it.orders.1) = (Source::Primary, false);
            }),
            when(true, |it| it.is_hidden.0 ^= true),
            when(true, |it| it.is_hidden.1 ^= true),
        ];
        events.into_iter().flatten()
    }
}
