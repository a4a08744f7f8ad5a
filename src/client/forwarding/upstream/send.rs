//! Queues a session's requests on its link, and keeps local replies in order with the leader's.

use bytes::Bytes;
use holdfast_resp::Protocol;

use super::Upstream;
use super::link::{Link, Settings};
use crate::client::forwarding::handback::SessionUpdate;
use crate::client::forwarding::trunk::TrunkChannel;
use crate::client::requests::{Purpose, Span};
use crate::client::session::Session;

/// Above this many bytes of unanswered commands, the client's input is not read.
const SENT_BYTES_MAX: usize = 1 << 20;
/// The maximum number of pending replies.
const SENT_COUNT_MAX: usize = 4096;

impl Session {
    /// Starts to use a channel to the leader, and moves the session's state there.
    pub(crate) fn open_link(&mut self, channel: TrunkChannel) {
        let upstream = self.upstream.get_or_insert_default();
        let earlier = upstream.link.replace(Link::new(channel, &self.name).into());
        // The replies on the new link would be taken for those of the old one.
        assert!(earlier.is_none(), "a session opens a second link");
        if upstream.detached_since.take().is_some() || upstream.watches() {
            let resumption = upstream.resumption(&self.subscriptions);
            self.send_update(&SessionUpdate::Resume(resumption.into()));
        }
    }

    /// Whether another request can be queued.
    pub(crate) fn has_room_on_link(&self) -> bool {
        self.requests.sent.len() < SENT_COUNT_MAX
            && (self.link()).is_none_or(|link| link.output.len() < SENT_BYTES_MAX)
    }

    /// Queues a request on the link, which must be open.
    pub(crate) fn send_to_leader(&mut self, purpose: Purpose, commands: &[&[&[u8]]]) {
        self.sync_name();
        let settings = self.settings();
        let upstream = self.upstream.get_or_insert_default();
        let link = upstream.link.as_mut().expect("the caller has connected");
        if self.requests.sent.is_empty() {
            link.channel.note_all_answered();
        }
        upstream.round = None;
        let span = link.encode(settings, commands);
        self.requests.sent.push(purpose, span);
    }

    /// Tells the leader of a new name. Unlike a setting, it changes no command, so a refusal does no harm.
    fn sync_name(&mut self) {
        let link = self.upstream.as_mut().and_then(|it| it.link.as_mut());
        if let Some(link) = link.filter(|it| it.name != self.name) {
            let name = self.name.clone();
            link.name.clone_from(&name);
            self.send_to_leader(Purpose::Internal, &[&[b"CLIENT", b"SETNAME", &name]]);
        }
    }

    /// Sends a command without arguments if there is a link, and discards its reply.
    pub(crate) fn tell_leader(&mut self, command: &[u8]) {
        if self.link().is_some() {
            self.send_to_leader(Purpose::Internal, &[&[command]]);
        }
    }

    /// Queues RAFT SESSION.
    pub(crate) fn send_update(&mut self, update: &SessionUpdate) {
        let json = serde_json::to_vec(update).expect("numbers and strings always serialize");
        let purpose = match update {
            SessionUpdate::Resume(_) => Purpose::Resume,
            SessionUpdate::Login(..) => Purpose::Login,
        };
        self.send_to_leader(purpose, &[&[b"RAFT", b"SESSION", &json]]);
    }

    /// Tells the leader of a protocol change at once, because push messages depend on it.
    pub(crate) fn sync_protocol(&mut self) {
        if self.link().map(|link| link.settings.is_resp3) != Some(self.settings().is_resp3) {
            self.tell_leader(b"PING");
        }
    }

    /// Sends UNWATCH if keys are watched at the leader.
    pub(crate) fn unwatch_at_leader(&mut self) {
        if (self.upstream.as_deref_mut()).is_some_and(Upstream::take_watch) {
            self.tell_leader(b"UNWATCH");
        }
    }

    /// Sends RESET if the leader pushes messages to the session. Closing the link would end them too,
    /// but other clients could see the subscriber or monitor for a moment after its reply.
    pub(crate) fn reset_at_leader(&mut self) {
        if let Some(upstream) = &mut self.upstream
            && let Some(link) = upstream.link.as_mut().filter(|it| it.replica.is_none())
            && (std::mem::take(&mut link.has_feed)
                || upstream.is_subscribed
                || upstream.is_tracking())
        {
            upstream.forget_state();
            self.send_to_leader(Purpose::Reset, &[&[b"RESET"]]);
        }
    }

    /// Holds back the local reply that starts at `reply_start` until the leader's earlier replies have
    /// arrived.
    #[inline]
    pub(crate) fn keep_in_order(&mut self, reply_start: usize) {
        if self.requests.awaits_replies() && self.out.reply.len() > reply_start {
            let reply = Purpose::Local(self.take_reply(reply_start));
            self.requests.sent.push(reply, Span::default());
        }
    }

    /// Takes the reply that starts at `reply_start` out of the output.
    pub(crate) fn take_reply(&mut self, reply_start: usize) -> Bytes {
        let reply = self.out.reply.bytes_from(reply_start).into_owned();
        self.out.reply.truncate(reply_start);
        reply.into()
    }

    fn settings(&self) -> Settings {
        Settings {
            database: self.database,
            is_resp3: self.out.reply.protocol() == Protocol::Resp3,
            no_touch: self.no_touch,
        }
    }
}
