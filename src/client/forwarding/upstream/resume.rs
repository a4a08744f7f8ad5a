//! Carries a session's watches, subscriptions and tracking from one link to the next. Subscriptions
//! need a `Handback`: without one, a message may be missing. A missing invalidation is made up for by
//! invalidating all keys.

use holdfast_wal::mutants::{Mutant, has};

use super::{Tracking, Upstream};
use crate::client::forwarding::frame::FrameKind;
use crate::client::forwarding::handback::{Handback, Resumption};
use crate::client::forwarding::host::Host;
use crate::client::pubsub::Message;
use crate::client::session::{Closing, Session};
use crate::client::subscriptions::Subscriptions;
use crate::platform::clock;

impl Upstream {
    /// Whether the session expects messages or invalidations from the leader.
    pub(crate) const fn gets_messages(&self) -> bool {
        self.is_subscribed || self.caches()
    }

    /// Whether client tracking may be on, so that the leader may send invalidations.
    pub(crate) const fn is_tracking(&self) -> bool {
        !matches!(self.tracking, Tracking::Off)
    }

    /// CLIENT TRACKING is on its way. Even after OFF it may be on, because the leader may refuse that.
    pub(crate) fn expect_tracking(&mut self) {
        if !self.is_tracking() {
            self.tracking = Tracking::Unknown;
        }
    }

    const fn caches(&self) -> bool {
        self.is_tracking() || self.is_redirect_target
    }

    /// Keeps what a leader has handed back. If an earlier handback is still here, that leader has
    /// never taken the session over, and knows nothing of it.
    pub(crate) fn on_handback(&mut self, handback: Handback) {
        if self.handback.is_none() {
            let options = handback.tracking.clone().map(Box::new);
            self.tracking = options.map_or(Tracking::Off, Tracking::On);
            self.is_redirect_target |= handback.is_redirect_target;
            self.handback = Some(Box::new(handback));
        }
    }

    /// Prepares the move to the next leader. It closes a client that may have missed a message, and
    /// fails a watch that the next leader could not judge.
    pub(crate) fn prepare_resumption(&mut self, host: &mut impl Host, session: &mut Session) {
        if !self.watched.may_move() && self.take_watch() {
            host.fail_watches(session.id);
        }
        self.is_subscribed &= !session.subscriptions.is_empty();
        self.is_redirect_target |= self.is_subscribed && session.subscriptions.has_invalidations();
        let listens = self.is_subscribed && host.needs_leaders_messages(session);
        let is_planned = self
            .handback
            .as_ref()
            .is_some_and(|it| it.position.is_final);
        if self.handback.is_none() && !listens {
            self.handback = self.own_handback();
        }
        if self.caches() && !is_planned {
            // This node may be cut off, while another leader changes the cached keys.
            self.invalidate_cache(session);
        }
        let mut needs_handback = self.caches() || listens;
        if has(Mutant::SubscriberSkipsGap) {
            needs_handback = self.caches();
        }
        if needs_handback && self.handback.is_none() {
            session.close_after_replies();
        }
        if !listens && !self.caches() {
            self.handback = None;
        }
        self.detached_since = (self.gets_messages() || self.watches()).then(clock::now);
    }

    /// Stands in for the handback of a lost link, if the tracking options are known.
    fn own_handback(&self) -> Option<Box<Handback>> {
        let tracking = match &self.tracking {
            Tracking::Off => None,
            Tracking::Unknown => return None,
            Tracking::On(options) => Some((**options).clone()),
        };
        // CLIENT CACHING may have been answered. Tracking one read too many is harmless.
        tracking.iter().for_each(|it| it.has_chosen.set(true));
        Some(Box::new(Handback {
            tracking,
            ..Handback::default()
        }))
    }

    fn invalidate_cache(&self, session: &mut Session) {
        let is_redirecting = matches!(&self.tracking, Tracking::On(it) if it.redirect.is_some());
        if session.closing == Closing::No && (self.is_redirect_target || !is_redirecting) {
            let message = Message::Invalidate {
                keys: None,
                is_redirected: self.is_redirect_target,
            };
            message.write_to(session);
            session.out.finish_as(FrameKind::Push, 0, 0);
        }
    }

    /// Takes the session's state out, because this node has become the leader.
    pub(crate) fn take_resumption(&mut self, all: &Subscriptions) -> Resumption {
        let resumption = self.resumption(all);
        self.forget_state();
        (self.detached_since, self.is_redirect_target) = (None, false);
        resumption
    }

    pub(super) fn resumption(&self, all: &Subscriptions) -> Resumption {
        let mut resumption = Resumption {
            watched: self.watched.listed(),
            handback: self.handback.as_deref().cloned(),
            ..Resumption::default()
        };
        if let Some(handback) = &mut resumption.handback {
            handback.is_redirect_target = self.is_redirect_target;
        }
        if self.is_subscribed {
            resumption.channels = all.channels.iter().cloned().collect();
            resumption.patterns = all.patterns.iter().cloned().collect();
            resumption.shard_channels = all.shard_channels.iter().cloned().collect();
        }
        resumption
    }

    /// The leader cannot continue the session.
    pub(super) fn on_resumption_refused(&mut self, host: &mut impl Host, session: &mut Session) {
        if self.take_watch() {
            host.fail_watches(session.id);
        }
        if self.caches() || self.is_subscribed && host.needs_leaders_messages(session) {
            session.close_after_replies();
        }
    }

    /// From now on, the end of the link neither closes the client nor moves anything.
    pub(super) fn forget_state(&mut self) {
        (self.is_subscribed, self.tracking, self.handback) = (false, Tracking::Off, None);
        self.take_watch();
    }

    /// What is left after RESET: as in Redis, other clients' invalidations are still redirected here.
    pub(crate) fn after_reset(&self) -> Option<Box<Self>> {
        self.is_redirect_target.then(|| {
            Box::new(Self {
                is_redirect_target: true,
                detached_since: Some(clock::now()),
                handback: Some(Box::default()),
                ..Self::default()
            })
        })
    }
}
