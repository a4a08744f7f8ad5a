//! One connection of the workload: its requests, its state, and the checks of its push messages and errors.

use std::collections::VecDeque;
use std::rc::Rc;

use super::cache::Cache;
use super::notices::Notices;
use super::sights::Sight;
use super::{Outcome, Period, Records, Scene, log_end};
use crate::clients::{Console, Failure, Reply};
use crate::hosts::{Group, group_of};
use crate::machine::Machine;
use crate::oracle::{Place, Position, Touch};
use crate::rules::Violation;
use crate::workloads::nesting::Nesting;

/// It matches all channels of the workload but the shard channels.
pub(super) const PATTERN: &str = "news*";
/// With shards, a shard channel that nobody publishes on. Its subscribers must be told when its slot moves.
pub(super) const MOVING_CHANNEL: &str = "{c}moving";

/// One or more commands, of which the last has the result.
#[derive(Debug)]
pub(super) enum Request {
    /// The connection is of no use if this fails.
    Setup,
    /// Nothing depends on it.
    Aside,
    Subscribe(usize),
    /// Of [`MOVING_CHANNEL`].
    ShardSubscribe,
    /// A command that the leader answers, and so after all that it owes the connection.
    Probe {
        /// Whether the slot of [`MOVING_CHANNEL`] had left its shard by then.
        has_channel_moved: bool,
    },
    Publish(usize),
    /// PUBSUB NUMSUB of this channel.
    Count(&'static str),
    Write(usize),
    /// The read of a key that was just watched.
    WatchedRead(Place),
    /// A write in a transaction that watches.
    Exec(usize, Watch),
    /// A transaction that watches, and names no key. So no redirect can answer it.
    EmptyExec(Watch),
    CachedRead(Place),
    /// The steps that set up the target of a REDIRECT, and then the REDIRECT.
    TargetId,
    TargetSetup(String),
    Redirect,
    /// The target's command after a read that was sent at this end of the log.
    TargetProbe(Position),
}

/// A watched key.
#[derive(Debug)]
pub(super) struct Watch {
    pub(super) place: Place,
    /// What was read after the WATCH.
    pub(super) sight: Option<Sight>,
    /// The end of the committed log when the WATCH was sent, and how many leaders there had been.
    pub(super) since: (Position, usize),
    /// Whether its client sends EXEC after the first change, so that no later one hides that from the check.
    pub(super) is_eager: bool,
}

#[derive(Debug)]
pub(super) struct Pending {
    pub(super) request: Request,
    pub(super) sent_ms: u64,
    /// The end of the committed log at that time, and how many leaders there had been.
    pub(super) log_end: Position,
    pub(super) leaders_count: usize,
    nesting: Nesting,
    replies_count: usize,
}

/// An open connection. Dropping it closes it.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) node: u64,
    pub(super) opened_ms: u64,
    pub(super) database: u32,
    console: Console,
    /// The target of its REDIRECT. Only one of the two has requests at a time, and they end together.
    pub(super) target: Option<Console>,
    /// Oldest first.
    pub(super) pending: VecDeque<Pending>,
    /// Its node is gone, which a power loss does not show.
    pub(super) is_cut: bool,
    /// The nodes that have restarted since its last WATCH. A snapshot does not tell them what has changed.
    pub(super) restarted: Vec<u64>,
    /// A part of its state could not be set up.
    pub(super) is_useless: bool,
    pub(super) was_redirected: bool,
    /// Whether it has sent its last probe.
    pub(super) is_leaving: bool,
    pub(super) subscription: Option<Rc<usize>>,
    pub(super) watch: Option<Watch>,
    pub(super) has_moving_channel: bool,
    pub(super) notices: Option<Notices>,
    pub(super) cache: Cache,
}

impl Connection {
    pub(super) fn open(machine: &mut Machine, opened_ms: u64) -> Self {
        Self {
            node: machine.id,
            opened_ms,
            database: 0,
            console: Console::open(machine),
            target: None,
            pending: VecDeque::new(),
            is_cut: false,
            restarted: Vec::new(),
            is_useless: false,
            was_redirected: false,
            is_leaving: false,
            subscription: None,
            watch: None,
            has_moving_channel: false,
            notices: None,
            cache: Cache::default(),
        }
    }

    pub(super) const fn group(&self) -> Group {
        group_of(self.node)
    }

    pub(super) fn send(
        &mut self,
        scene: Scene<'_>,
        request: Request,
        commands: &[impl AsRef<str>],
    ) {
        self.console.send_more(commands);
        self.expect(scene, request, Nesting::default(), commands.len());
    }

    pub(super) fn send_nested(
        &mut self,
        scene: Scene<'_>,
        request: Request,
        nesting: Nesting,
        (key, command): (&str, &str),
    ) {
        let lines = nesting.lines(key, None, command);
        self.console.send_more(&lines);
        self.expect(scene, request, nesting, lines.len());
    }

    /// Whether a key has changed that it should act on at once.
    pub(super) fn has_news(&self, scene: Scene<'_>) -> bool {
        let (oracle, end) = (scene.oracle, log_end(scene));
        let watch = self.watch.as_ref().filter(|it| it.is_eager);
        let watched = watch.and_then(|it| it.sight.as_ref()?.first(Touch::Left, end, oracle));
        watched.is_some() || self.cache.stale(oracle, end).is_some()
    }

    /// Begins to turn tracking on, with a second connection for the invalidations.
    pub(super) fn redirect(&mut self, machine: &mut Machine, scene: Scene<'_>) {
        self.target = Some(Console::open(machine));
        self.send_to_target(scene, Request::TargetId, "CLIENT ID");
    }

    pub(super) fn send_to_target(&mut self, scene: Scene<'_>, request: Request, command: &str) {
        if let Some(target) = &self.target {
            target.send_more(&[command]);
            self.expect(scene, request, Nesting::default(), 1);
        }
    }

    fn expect(
        &mut self,
        scene: Scene<'_>,
        request: Request,
        nesting: Nesting,
        replies_count: usize,
    ) {
        self.pending.push_back(Pending {
            request,
            sent_ms: scene.now_ms,
            log_end: log_end(scene),
            leaders_count: scene.oracle.leaders_count(),
            nesting,
            replies_count,
        });
    }

    /// The next reply or push message, which is [`Reply::is_lost`] once the connection has ended.
    pub(super) fn read(&mut self, now_ms: u64) -> Result<Option<Reply>, String> {
        let reply = match (self.console.receive(now_ms)?, &mut self.target) {
            (None, Some(target)) => target.receive(now_ms)?,
            (reply, _) => reply,
        };
        Ok(reply.or_else(|| self.is_cut.then(Reply::lost)))
    }

    /// Closes it, and gives its unanswered writes and messages this outcome.
    pub(super) fn close(self, outcome: Outcome, now_ms: u64, records: &mut Records) {
        for pending in &self.pending {
            note_outcome(&pending.request, outcome, now_ms, records);
        }
    }

    /// # Errors
    /// One server would not have sent this.
    pub(super) fn judge(
        &mut self,
        reply: &Reply,
        scene: Scene<'_>,
        records: &mut Records,
    ) -> Result<(), Violation> {
        if self.takes_push(reply, scene, records)? {
            return Ok(());
        }
        let Some(mut pending) = self.pending.pop_front() else {
            return Err(format!("gets {reply} for no command").into());
        };
        pending.replies_count -= 1;
        let reply = &pending.nesting.result(reply);
        let (is_error, is_doom) = (
            matches!(reply, Reply::Error(_)),
            pending.nesting.is_doom(reply),
        );
        if is_error && !is_doom && !self.may_fail(&pending, reply, scene) {
            let period = scene.period;
            return Err(format!("gets {reply}; in {period:?}: {pending:?}").into());
        }
        self.was_redirected |= reply.code() == "MOVED";
        if pending.replies_count > 0 {
            self.pending.push_front(pending);
            return Ok(());
        }
        let outcome = match (reply.failure(), &pending.request, reply) {
            (Some(Failure::Unknown), ..) => Outcome::Unknown,
            (_, _, Reply::Error(_)) | (None, Request::Exec(..), Reply::Value(None)) => {
                Outcome::NotRun
            }
            _ if pending.nesting.is_doomed() => {
                return Err(format!("gets {reply} in spite of a failure; {pending:?}").into());
            }
            _ => Outcome::Done,
        };
        note_outcome(&pending.request, outcome, scene.now_ms, records);
        if let Request::Write(number) | Request::Exec(number, _) = pending.request {
            records.writes.check(number, scene.oracle)?;
        }
        if !is_error {
            records.results_count += 1;
            return self.on_result(pending, reply, scene, records);
        }
        self.is_useless |= match pending.request {
            Request::Setup
            | Request::Subscribe(_)
            | Request::WatchedRead(_)
            | Request::TargetId
            | Request::TargetSetup(_)
            | Request::Redirect => true,
            Request::ShardSubscribe => false,
            _ => !is_doom && (scene.is_sharded || reply.failure().is_none()),
        };
        Ok(())
    }

    /// Judges a push message. Returns whether it is one.
    fn takes_push(
        &mut self,
        reply: &Reply,
        scene: Scene<'_>,
        records: &mut Records,
    ) -> Result<bool, Violation> {
        let Reply::Array(parts) = reply else {
            return Ok(false);
        };
        let [kind, .., last] = &parts[..] else {
            return Ok(false);
        };
        match (kind.to_string().as_str(), self.subscription.as_deref()) {
            ("message" | "pmessage" | "smessage", Some(by)) => {
                records
                    .messages
                    .hear(*by, &last.to_string(), scene.now_ms)?;
            }
            ("pmessage", None) if let Some(notices) = &mut self.notices => {
                notices.hear(&parts[2].to_string(), &last.to_string(), scene)?;
            }
            ("sunsubscribe", _) => {
                self.has_moving_channel = false;
                records.reach("shard-channel-ended");
            }
            ("message", None) if self.target.is_none() => {} // Sentinel's.
            ("invalidate" | "message", _) => {
                // In planned events, a BCAST client can rely on names alone, unless its database is flushed.
                let needs_names = self.cache.is_broadcast()
                    && self.database == 0
                    && matches!(scene.period, Period::Planned { .. });
                if !needs_names || matches!(last, Reply::Array(_)) {
                    self.cache.invalidate(last);
                }
            }
            ("tracking-redir-broken", _) if self.may_lose_target(scene) => {
                (self.is_useless, self.cache) = (true, Cache::default());
            }
            ("tracking-redir-broken", _) => return Err(format!("gets {reply}").into()),
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn may_lose_target(&self, scene: Scene<'_>) -> bool {
        !matches!(scene.period, Period::Planned { stopping } if stopping != Some(self.node))
    }

    fn may_fail(&self, pending: &Pending, error: &Reply, scene: Scene<'_>) -> bool {
        match (scene.period, error.failure()) {
            _ if matches!(pending.request, Request::Redirect) => self.may_lose_target(scene),
            _ if scene.is_sharded && ["MOVED", "EXECABORT"].contains(&error.code()) => true,
            // A new database may lack the script.
            (_, None) if error.code() == "NOSCRIPT" => scene.oracle.forks_count() > 0,
            // The user may have been deleted, and a node with a new disk and no leader knows none.
            (Period::Faults, None) => error.code() == "WRONGPASS",
            (Period::Planned { .. }, _) | (_, None) => false,
            // The lease was over before the node could read this command.
            (Period::LeaderPaused { node, since_ms }, Some(Failure::Unknown)) => {
                node != self.node || pending.sent_ms < since_ms
            }
            _ => true,
        }
    }
}

fn note_outcome(request: &Request, outcome: Outcome, now_ms: u64, records: &mut Records) {
    match *request {
        Request::Publish(number) => records.messages.note_outcome(number, outcome, now_ms),
        Request::Write(number) | Request::Exec(number, _) => {
            records.writes.0[number].outcome = outcome;
        }
        _ => {}
    }
}

pub(super) fn matches_pattern(channel: &str) -> bool {
    channel.starts_with(PATTERN.trim_end_matches('*'))
}
