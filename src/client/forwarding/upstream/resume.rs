//! Carries a session's watches, subscriptions and tracking from one link to the next. Subscriptions
//! need a `Handback`: without one, a message may be missing. A missing invalidation is made up for by
//! invalidating all keys.

use holdfast_wal::mutants::Regression;

use super::request::Pending;
use super::{Request, SessionSettings, Upstream};
use crate::client::forwarding::frame::FrameKind;
use crate::client::forwarding::handback::{Handback, Resumption, SessionUpdate};
use crate::client::forwarding::host::Host;
use crate::client::pubsub::Message;
use crate::client::session::{Closing, Session};
use crate::client::subscriptions::Subscriptions;
use crate::client::tracking::options::TrackingOptions;

impl Upstream {
    /// Whether the session expects messages or invalidations from the leader.
    pub(crate) const fn gets_messages(&self) -> bool {
        self.is_subscribed || self.caches()
    }

    pub(crate) const fn is_subscribed(&self) -> bool {
        self.is_subscribed
    }

    const fn caches(&self) -> bool {
        self.is_tracking || self.is_redirect_target
    }

    /// Whether the leader has yet to accept the session's state or user. No command may follow
    /// before it has: a leader of release 0.4.0 would refuse that, and run the command without it.
    pub(crate) const fn awaits_update(&self) -> bool {
        self.updates_count > 0
    }

    /// Keeps what a leader has handed back. If an earlier handback is still here, that leader has
    /// never taken the session over, and knows nothing of it.
    pub(crate) fn on_handback(&mut self, handback: Handback) {
        if self.handback.is_none() {
            self.is_tracking = handback.tracking.is_some();
            self.tracking = handback.tracking.clone().map(Box::new);
            self.is_redirect_target |= handback.is_redirect_target;
            self.handback = Some(Box::new(handback));
        }
    }

    /// Notes the options that CLIENT TRACKING has left at the leader.
    pub(super) fn on_tracking(&mut self, options: Option<Box<TrackingOptions>>) {
        let mut commands = self.pending.iter().filter_map(Pending::command);
        self.is_tracking = options.is_some() || commands.any(|it| it.sets_tracking);
        self.tracking = options;
    }

    /// Notes that the session's subscriptions belong at the leader.
    pub(crate) const fn note_subscribed(&mut self) {
        self.is_subscribed = true;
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
        let needs_handback =
            self.caches() || listens && !Regression::SubscriberSkipsGap.is_enabled();
        if needs_handback && self.handback.is_none() {
            session.close_after_replies();
        }
        if !listens && !self.caches() {
            self.handback = None;
        }
        self.must_resume = self.gets_messages() || self.watches();
    }

    /// Stands in for the handback of a lost link, if the tracking options are known.
    fn own_handback(&self) -> Option<Box<Handback>> {
        let tracking = self.tracking.as_deref().cloned();
        // CLIENT CACHING may have been answered. Tracking one read too many is harmless.
        tracking.iter().for_each(|it| it.has_chosen.set(true));
        let handback = Handback {
            tracking,
            ..Handback::default()
        };
        (handback.tracking.is_some() == self.is_tracking).then(|| Box::new(handback))
    }

    fn invalidate_cache(&self, session: &mut Session) {
        let is_redirecting = self
            .tracking
            .as_ref()
            .is_some_and(|it| it.redirect.is_some());
        if session.closing == Closing::No && (self.is_redirect_target || !is_redirecting) {
            let message = Message::Invalidate {
                keys: None,
                is_redirected: self.is_redirect_target,
            };
            message.write_to(session);
            session.out.finish_as(FrameKind::Push, 0, 0);
        }
    }

    /// Sends the session's state on a new link.
    pub(super) fn send_resumption(&mut self, settings: SessionSettings, all: &Subscriptions) {
        if std::mem::take(&mut self.must_resume) || self.watches() {
            let update = SessionUpdate::Resume(Box::new(self.resumption(all)));
            self.send_update(settings, &update);
        }
    }

    /// Takes the session's state out, because this node has become the leader.
    pub(crate) fn take_resumption(&mut self, all: &Subscriptions) -> Resumption {
        let resumption = self.resumption(all);
        self.forget_messages();
        self.take_watch();
        (self.must_resume, self.is_redirect_target) = (false, false);
        resumption
    }

    fn resumption(&self, all: &Subscriptions) -> Resumption {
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

    /// Queues RAFT SESSION.
    pub(crate) fn send_update(&mut self, settings: SessionSettings, update: &SessionUpdate) {
        let json = serde_json::to_vec(update).expect("numbers and strings always serialize");
        let request = match update {
            SessionUpdate::Resume(_) => Request::Resume,
            SessionUpdate::Login(..) => Request::Login,
        };
        self.updates_count += 1;
        self.push(settings, request, &[&[b"RAFT", b"SESSION", &json]]);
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

    /// From now on, the end of the link neither closes the client nor moves its subscriptions.
    pub(super) fn forget_messages(&mut self) {
        (self.is_subscribed, self.is_tracking) = (false, false);
        (self.handback, self.tracking) = (None, None);
    }
}
