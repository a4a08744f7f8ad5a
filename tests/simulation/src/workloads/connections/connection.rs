//! One connection of the workload: its requests, its state, and the checks of what arrives on it.

use std::collections::VecDeque;
use std::rc::Rc;

use super::cache::Cache;
use super::writes::change_between;
use super::{Outcome, Period, Records, Scene};
use crate::clients::{Console, Failure, Reply};
use crate::hosts::group_of;
use crate::machine::Machine;
use crate::oracle::Position;
use crate::rules::{Rule, Violation};

const LISTEN: &str = "SUBSCRIBE __redis__:invalidate";
/// It matches all channels of the workload but the shard channels.
pub(super) const PATTERN: &str = "news*";

/// One or more commands, of which the last has the result.
#[derive(Debug)]
pub(super) enum Request {
    /// The connection is of no use if this fails.
    Setup,
    /// Nothing depends on it.
    Aside,
    Subscribe(usize),
    /// A subscriber's command that the leader answers.
    Probe(usize),
    Publish(usize),
    /// PUBSUB NUMSUB of this channel.
    Count(&'static str),
    Write(usize),
    /// The read of a key that was just watched.
    WatchedRead(String),
    /// A write in a transaction that watches.
    Exec(usize, Watch),
    CachedRead(String),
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
    pub(super) key: String,
    /// The version that was read after the WATCH.
    pub(super) read: Position,
    /// The end of the committed log when the WATCH was sent.
    since: Position,
}

#[derive(Debug)]
pub(super) struct Pending {
    pub(super) request: Request,
    pub(super) sent_ms: u64,
    /// The end of the committed log at that time.
    log_end: Position,
    replies_count: usize,
}

/// An open connection. Dropping it closes it.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) node: u64,
    pub(super) opened_ms: u64,
    console: Console,
    /// The target of its REDIRECT. Only one of the two has requests at a time, and they end together.
    target: Option<Console>,
    /// Oldest first.
    pub(super) pending: VecDeque<Pending>,
    /// Its node is gone, which a power loss does not show.
    pub(super) is_cut: bool,
    /// The nodes that have restarted since its last WATCH. A snapshot does not tell them what has changed.
    pub(super) restarted: Vec<u64>,
    /// A part of its state could not be set up.
    pub(super) is_useless: bool,
    pub(super) subscription: Option<Rc<usize>>,
    pub(super) watch: Option<Watch>,
    /// The command that turns tracking on, if it is a cache.
    pub(super) tracking: &'static str,
    cache: Cache,
}

impl Connection {
    pub(super) fn open(machine: &mut Machine, opened_ms: u64) -> Self {
        Self {
            node: machine.id,
            opened_ms,
            console: Console::open(machine),
            target: None,
            pending: VecDeque::new(),
            is_cut: false,
            restarted: Vec::new(),
            is_useless: false,
            subscription: None,
            watch: None,
            tracking: "",
            cache: Cache::default(),
        }
    }

    pub(super) fn send(
        &mut self,
        scene: Scene<'_>,
        request: Request,
        commands: &[impl AsRef<str>],
    ) {
        if let Request::CachedRead(key) = &request {
            self.cache.awaited = Some(key.clone());
        }
        self.console.send_more(commands);
        self.expect(scene, request, commands.len());
    }

    /// Begins to turn tracking on, with a second connection for the invalidations.
    pub(super) fn redirect(&mut self, machine: &mut Machine, scene: Scene<'_>) {
        self.target = Some(Console::open(machine));
        self.send_to_target(scene, Request::TargetId, "CLIENT ID");
    }

    fn send_to_target(&mut self, scene: Scene<'_>, request: Request, command: &str) {
        if let Some(target) = &self.target {
            target.send_more(&[command]);
            self.expect(scene, request, 1);
        }
    }

    fn expect(&mut self, scene: Scene<'_>, request: Request, replies_count: usize) {
        self.pending.push_back(Pending {
            request,
            sent_ms: scene.now_ms,
            log_end: log_end(scene),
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
        if let Reply::Array(parts) = reply
            && let [kind, .., last] = &parts[..]
        {
            match (kind.to_string().as_str(), self.subscription.as_deref()) {
                ("message" | "pmessage" | "smessage", Some(by)) => {
                    return Ok(records
                        .messages
                        .hear(*by, &last.to_string(), scene.now_ms)?);
                }
                ("message", None) if self.target.is_none() => return Ok(()), // Sentinel's.
                ("invalidate" | "message", _) => {
                    // In planned events, a BCAST client can rely on names alone.
                    let needs_names = self.tracking.contains("BCAST")
                        && matches!(scene.period, Period::Planned { .. });
                    if !needs_names || matches!(last, Reply::Array(_)) {
                        self.cache.invalidate(last);
                    }
                    return Ok(());
                }
                ("tracking-redir-broken", _) if self.may_lose_target(scene) => {
                    (self.is_useless, self.cache) = (true, Cache::default());
                    return Ok(());
                }
                ("tracking-redir-broken", _) => return Err(format!("gets {reply}").into()),
                _ => {}
            }
        }
        let Some(mut pending) = self.pending.pop_front() else {
            return Err(format!("gets {reply} for no command").into());
        };
        if matches!(reply, Reply::Error(_)) && !self.may_fail(&pending, reply, scene) {
            let period = scene.period;
            return Err(format!("gets {reply}; in {period:?}: {pending:?}").into());
        }
        pending.replies_count -= 1;
        if pending.replies_count > 0 {
            self.pending.push_front(pending);
            return Ok(());
        }
        let outcome = match (reply.failure(), &pending.request, reply) {
            (Some(Failure::Unknown), ..) => Outcome::Unknown,
            (_, _, Reply::Error(_)) | (None, Request::Exec(..), Reply::Value(None)) => {
                Outcome::NotRun
            }
            _ => Outcome::Done,
        };
        note_outcome(&pending.request, outcome, scene.now_ms, records);
        if let Request::Write(number) | Request::Exec(number, _) = pending.request {
            records.writes.check(number, scene.oracle)?;
        }
        if !matches!(reply, Reply::Error(_)) {
            records.results_count += 1;
            return self.on_result(pending, reply, scene, records);
        }
        self.is_useless |= scene.is_sharded || reply.failure().is_none();
        self.is_useless |= matches!(
            pending.request,
            Request::Setup
                | Request::Subscribe(_)
                | Request::WatchedRead(_)
                | Request::TargetId
                | Request::TargetSetup(_)
                | Request::Redirect
        );
        Ok(())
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

    fn on_result(
        &mut self,
        pending: Pending,
        reply: &Reply,
        scene: Scene<'_>,
        records: &mut Records,
    ) -> Result<(), Violation> {
        let subscriptions = &mut records.messages.subscriptions;
        match pending.request {
            Request::Subscribe(number) => subscriptions[number].confirmed_ms = Some(scene.now_ms),
            Request::Probe(number) => subscriptions[number].probed_ms = pending.sent_ms,
            Request::Count(channel) => {
                let count = reply.field(channel);
                self.check_count(count, &[channel], pending.sent_ms, scene, records)?;
            }
            Request::Publish(number) => {
                let count = match reply {
                    Reply::Array(of_transaction) => of_transaction.first(),
                    count => Some(count),
                };
                let channel = records.messages.channel_of(number);
                let names = Vec::from_iter(
                    [channel]
                        .into_iter()
                        .chain(matches_pattern(channel).then_some(PATTERN)),
                );
                self.check_count(count, &names, pending.sent_ms, scene, records)?;
            }
            Request::WatchedRead(key) => {
                let (read, since) = (version_of(reply, scene)?, pending.log_end);
                self.watch = Some(Watch { key, read, since });
            }
            Request::Exec(_, Watch { key, since, .. })
                if *reply == Reply::Value(None)
                    && matches!(scene.period, Period::Planned { .. })
                    && !scene
                        .leader_of(key.as_bytes())
                        .is_some_and(|it| self.restarted.contains(&it))
                    && change_between(scene.oracle, &key, since, log_end(scene)).is_none() =>
            {
                return Err(format!("gets nil from EXEC for the untouched key {key}").into());
            }
            Request::CachedRead(key) => {
                // The leader has made those changes before this read, so their invalidations precede it.
                if self.target.is_none() {
                    self.cache.check(scene.oracle, pending.log_end)?;
                }
                if self.target.is_none() || self.cache.awaited.take().is_some() {
                    self.cache.insert(key, version_of(reply, scene)?);
                }
                self.send_to_target(scene, Request::TargetProbe(pending.log_end), LISTEN);
            }
            Request::TargetProbe(end) => self.cache.check(scene.oracle, end)?,
            Request::TargetId => {
                self.send_to_target(scene, Request::TargetSetup(reply.to_string()), LISTEN);
            }
            Request::TargetSetup(id) => {
                self.send(scene, Request::Setup, &["HELLO 3"]);
                let commands = [format!("{} REDIRECT {id}", self.tracking)];
                self.send(scene, Request::Redirect, &commands);
            }
            _ => {}
        }
        Ok(())
    }

    /// In planned events, a count includes each subscriber of these names that stays connected.
    fn check_count(
        &self,
        count: Option<&Reply>,
        names: &[&str],
        sent_ms: u64,
        scene: Scene<'_>,
        records: &Records,
    ) -> Result<(), Violation> {
        let Period::Planned { stopping } = scene.period else {
            return Ok(());
        };
        let counted = records
            .messages
            .subscribers(sent_ms)
            .filter(|(node, name)| {
                names.contains(name)
                    && Some(*node) != stopping
                    && group_of(*node) == group_of(self.node)
            });
        let least = counted.count() as i64;
        match count {
            Some(Reply::Number(count)) if *count >= least => Ok(()),
            _ => Err(Rule::SubscriberCount.broken(format!(
                "counts {count:?} of {least} subscribers of {names:?}"
            ))),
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

/// A position after all committed effects, and before all others.
const fn log_end(scene: Scene<'_>) -> Position {
    (scene.oracle.entries_count() as u64, 0)
}

/// Where the log has the value that a GET has returned.
fn version_of(reply: &Reply, scene: Scene<'_>) -> Result<Position, String> {
    let version = match reply {
        Reply::Value(None) => Some((0, 0)),
        Reply::Value(Some(value)) => scene.oracle.made(value).first().copied(),
        _ => None,
    };
    version.ok_or_else(|| format!("reads {reply}, which is not committed"))
}

pub(super) fn matches_pattern(channel: &str) -> bool {
    channel.starts_with(PATTERN.trim_end_matches('*'))
}
