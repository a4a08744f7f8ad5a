//! CLIENT PAUSE: commands, or those that write, wait where they are until a time. The dispatcher asks
//! [`Pause::holds`] before it runs a command; the core's tick ends a pause whose time is over.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Flags};
use holdfast_engine::{Args, CommandError, number};

use super::command;
use crate::client::forwarding::frame::Piece;
use crate::client::registry::Registered;
use crate::client::session::{Session, SessionId};
use crate::commands::{ServerHandler, functions, scripting, transactions};
use crate::node::core::Core;
use crate::shard::replication::Phase;

pub(super) const PAUSE: Command<ServerHandler> = command("pause", pause)
    .arity(AtLeast(3))
    .flags(Flags::ADMIN)
    .doc(
        "2.9.50",
        "O(1)",
        "Lets commands, or those that write, wait.",
        &[
            Argument::integer("timeout"),
            Argument::one_of(
                "mode",
                &[
                    Argument::word("write", "WRITE"),
                    Argument::word("all", "ALL"),
                ],
            )
            .optional(),
        ],
    );

pub(super) const UNPAUSE: Command<ServerHandler> = command("unpause", unpause)
    .arity(Exactly(2))
    .flags(Flags::ADMIN)
    .doc(
        "6.2.0",
        "O(N) in the waiting connections",
        "Ends a pause.",
        &[],
    );

/// Which commands wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    /// Those that write or publish.
    Writes,
    /// All of them.
    All,
}

/// A pause of the clients' commands.
#[derive(Debug, Default)]
pub struct Pause {
    active: Option<(Scope, Instant)>,
    waiting: BTreeSet<SessionId>,
}

impl Pause {
    /// Whether commands that write wait now: then nothing expires or is evicted either.
    pub fn is_active(&self) -> bool {
        self.active.is_some()
    }

    /// Whether a command must wait; if so, its session is remembered.
    pub(crate) fn holds(&mut self, core_holds: bool, id: SessionId) -> bool {
        if core_holds {
            self.waiting.insert(id);
        } else {
            self.waiting.remove(&id);
        }
        core_holds
    }

    /// Whether a command of this session waits for the end.
    pub(crate) fn has_waiting(&self, id: SessionId) -> bool {
        self.waiting.contains(&id)
    }

    /// A session is gone.
    pub(crate) fn forget(&mut self, id: SessionId) {
        self.waiting.remove(&id);
    }

    fn covers(&self, writes: bool) -> bool {
        match self.active {
            None => false,
            Some((_, until)) if Instant::now() >= until => false,
            Some((scope, _)) => scope == Scope::All || writes,
        }
    }

    fn begin(&mut self, scope: Scope, until: Instant) {
        // Two pauses together last as long as the longer, and hold as much as the stricter.
        self.active = Some(match self.active {
            Some((other, other_until)) => (scope.max(other), until.max(other_until)),
            None => (scope, until),
        });
    }
}

impl Core {
    /// Whether a pause holds the command back; then the session waits for its end.
    pub(crate) fn must_pause(
        &mut self,
        session: &mut Session,
        command: &Registered,
        arguments: &[&[u8]],
    ) -> bool {
        // Another leader does not know of the pause.
        if !self.pause.is_active() || self.replication.phase() != Phase::Leading {
            return false;
        }
        if matches!(command.spec.name, "fcall" | "exec") {
            // Without memory for libraries that the log brought, their functions count as such that write.
            drop(functions::follow(self));
        }
        let writes = self.writes_or_publishes(command, arguments)
            || command.spec.name == "exec" && self.transaction_writes(session);
        let is_held = self.pause.covers(writes);
        if is_held && session.passed.is_some() {
            let committed = self.replication.committed();
            session.out.finish_as(Piece::Waits, 0, committed);
        }
        self.pause.holds(is_held, session.id)
    }

    /// Whether a command that a session has queued writes or publishes.
    pub(crate) fn transaction_writes(&self, session: &Session) -> bool {
        transactions::any_queued(self, session, |command, words| {
            self.writes_or_publishes(command, words)
        })
    }

    /// Whether a command writes or publishes, as far as can be told before it runs.
    pub(crate) fn writes_or_publishes(&self, command: &Registered, words: &[&[u8]]) -> bool {
        command.has(Flags::WRITE)
            || command.has(Flags::MAY_REPLICATE)
            || scripting::may_write(self, command, words)
    }

    /// How many sessions wait for the end of a pause.
    pub(crate) fn paused_count(&self) -> usize {
        self.pause.waiting.len()
    }

    /// Ends a pause whose time is over.
    pub(crate) fn end_pause_in_time(&mut self) {
        if let Some((_, until)) = self.pause.active
            && Instant::now() >= until
        {
            self.end_pause();
        }
    }

    pub(crate) fn end_pause(&mut self) {
        self.pause.active = None;
        self.keyspace.hides_only = self.is_fed();
        self.wake_paused();
    }

    /// Has those who wait look again whether they must.
    pub(crate) fn wake_paused(&mut self) {
        for id in std::mem::take(&mut self.pause.waiting) {
            if let Some(session) = self.sessions.get(id) {
                session.wake();
            }
        }
    }
}

fn pause(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    if args.remaining() > 2 {
        return Err(args.wrong_arguments("CLIENT"));
    }
    let ms = number::parse_i64(args.next()?).ok_or(CommandError::TimeoutNotAnInteger)?;
    let ms = u64::try_from(ms).map_err(|_| CommandError::NegativeTimeout)?;
    let scope = match args.peek() {
        None => Scope::All,
        Some(_) if args.accept("ALL") => Scope::All,
        Some(_) if args.accept("WRITE") => Scope::Writes,
        Some(_) => return Err(CommandError::PauseMode),
    };
    // The end must be a time in milliseconds since 1970, as it is in Redis.
    let is_possible = core.keyspace.now_ms().checked_add_unsigned(ms).is_some();
    let until = Instant::now().checked_add(Duration::from_millis(ms));
    let until = until.filter(|_| is_possible);
    core.pause
        .begin(scope, until.ok_or(CommandError::TimeoutOutOfRange)?);
    // What a read removed would be a write.
    core.keyspace.hides_only = true;
    session.out.reply.ok();
    Ok(())
}

fn unpause(
    core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    core.end_pause();
    session.out.reply.ok();
    Ok(())
}
