//! The single checks of admission. `admission::check` calls them in order.

use holdfast_engine::CommandError;
use holdfast_engine::command::{Flags, Routing};
use holdfast_engine::scripts::ScriptSha;

use crate::client::calls::Call;
use crate::client::refusal::{OUT_OF_PROCESS_MEMORY, OUT_OF_USER_MEMORY, Refusal};
use crate::client::registry::Registered;
use crate::client::session::{Reads, Requirements, Session};
use crate::node::access::users;
use crate::node::cluster::{probes, topology};
use crate::node::core::Core;
use crate::node::effects::changes;
use crate::node::exec::scripts::busy;
use crate::node::exec::{inspect, memory, once};
use crate::node::log_space::logged_bytes;
use crate::node::{features, log_space};
use crate::platform::rare::Rare;
use crate::raft_group::format_level::awaits_raise;
use crate::raft_group::loading;
use crate::raft_group::replication::Phase;

/// A command line of a session. The methods are inlined, so it costs no more than its three parts.
pub(super) struct Request<'a> {
    pub(super) session: &'a Session,
    pub(super) command: &'a Registered,
    pub(super) arguments: &'a [&'a [u8]],
}

impl Request<'_> {
    /// Checks the number of arguments.
    #[inline]
    pub(super) fn check_arity(&self) -> Result<(), Refusal> {
        let Self {
            command, arguments, ..
        } = *self;
        if !command.arity().accepts_line(arguments) {
            return Err(Refusal::Arity(command.full_name));
        }
        Ok(())
    }

    /// Checks that the session has logged in, if the command needs that.
    #[inline]
    pub(super) fn check_login(&self, core: &Core) -> Result<(), Refusal> {
        let Self {
            session, command, ..
        } = *self;
        if !session.may_run_commands() && !command.has(Flags::NO_AUTH) {
            // While the users are still being loaded, it is unknown whether a password is needed.
            return Err(if core.clients.users().is_loading {
                Refusal::Loading
            } else {
                Refusal::NotAuthenticated
            });
        }
        Ok(())
    }

    /// Checks that this connection may use a protected command, such as DEBUG.
    #[inline]
    pub(super) fn check_protection(&self, core: &Core) -> Result<(), Refusal> {
        let Self {
            session, command, ..
        } = *self;
        if command.has(Flags::PROTECTED) && !core.config.debug_command.allows(&session.stream) {
            return Err(Refusal::protected(command.spec.name));
        }
        Ok(())
    }

    /// Checks the user's ACL rules.
    #[inline]
    pub(super) fn check_permissions(&self, core: &mut Core) -> Result<(), Refusal> {
        let Self {
            session,
            command,
            arguments,
        } = *self;
        if let Err(denied) = users::check(core, session, command, arguments)
            && !(session.is_forwarded() && command.has(Flags::SENT_BY_FOLLOWER))
        {
            users::log_denial(core, session, command, arguments, denied);
            let text = denied.text(core.compatibility(), &session.user.name, command);
            return Err(Refusal::Denied(text));
        }
        Ok(())
    }

    /// Whether this is part of a forwarded transaction. Its commands were admitted one by one when its
    /// client queued them.
    #[inline]
    pub(super) fn was_admitted_when_queued(&self) -> bool {
        self.session.is_forwarded()
            && self.session.transaction.is_some()
            && !self.command.has(Flags::RUNS_TRANSACTION)
    }

    /// Like [`check_node_state`], but a full memory does not refuse XGROUP for a group that a change
    /// stream waits for.
    #[inline]
    pub(super) fn check_memory_and_availability(&self, core: &mut Core) -> Result<(), Refusal> {
        let Self {
            session,
            command,
            arguments,
        } = *self;
        match check_node_state(core, session, command) {
            // The entries that fill the memory may be waiting for this very group.
            Err(
                Refusal::OutOfMemory
                | Refusal::NotWritable(OUT_OF_USER_MEMORY | OUT_OF_PROCESS_MEMORY),
            ) if changes::names_awaited_group(core, session, arguments) => {
                check_availability(core, session, command, Requirements::of(command))
            }
            checked => checked,
        }
    }

    /// Checks that a write is not so large that it alone would exhaust the memory.
    #[inline]
    pub(super) fn check_write_size(&self, core: &Core) -> Result<(), Refusal> {
        memory::check_size(core, self.session, self.command, self.arguments)
    }

    /// Checks that a REPLICAOF in a transaction does not undo a cut-over.
    #[inline]
    pub(super) fn check_queued_replicaof(&self, core: &Core) -> Result<(), Refusal> {
        let Self {
            session,
            command,
            arguments,
        } = *self;
        if session.transaction.is_some() && command.rules.routing == Routing::SetsPrimary {
            features::check_queued_replicaof(core, session, arguments).map_err(Refusal::Cluster)?;
        }
        Ok(())
    }

    /// See [`check_log_space`].
    #[inline]
    pub(super) fn check_log_space(&self, core: &Core) -> Result<(), Refusal> {
        check_log_space(core, self.session, self.command, self.arguments)
    }

    /// Checks that the node's role lets it serve or forward the command.
    #[inline]
    pub(super) fn check_phase(&self, core: &Core) -> Result<(), Refusal> {
        match core.group.phase() {
            Phase::Following if awaits_raise(&core.group) && !self.command.has(Flags::LOADING) => {
                Err(Refusal::OldLevel)
            }
            Phase::Leading | Phase::Following | Phase::Frozen => Ok(()),
            Phase::Loading if self.command.has(Flags::LOADING) => Ok(()),
            Phase::Loading if core.group.is_reloading() => Ok(()),
            Phase::Loading if !loading::awaits_quorum(&core.group, &core.config) => {
                Err(Refusal::Loading)
            }
            Phase::Loading if self.command.has(Flags::LOCAL.with(Flags::FAST)) => Ok(()),
            Phase::Loading => Err(Refusal::NoLeader),
        }
    }

    /// With `replica-serve-stale-data no`, a node without a quorum refuses PING, so that readiness
    /// probes fail, and the reads that it would answer from its own data. A follower that cannot connect
    /// to its leader refuses PING too.
    #[inline]
    pub(super) fn check_staleness(&self, core: &Core) -> Result<(), Refusal> {
        let Self {
            session, command, ..
        } = *self;
        if core.config.redis_replication.serves_stale_data {
            return Ok(());
        }
        let is_local_read = session.reads == Reads::Stale && command.has(Flags::READONLY);
        let is_probe = command.rules.routing == Routing::Probes;
        let outage = core
            .clients
            .trunks()
            .outage_of(core.config.forwarding.leader_wait);
        if (is_local_read || is_probe) && probes::lacks_quorum(core) || is_probe && outage.is_some()
        {
            return Err(Refusal::PrimaryDown);
        }
        Ok(())
    }

    /// Checks the limits on replicas, monitors, subscribers and open transactions.
    #[inline]
    pub(super) fn check_session_mode(&self) -> Result<(), Refusal> {
        let Self {
            session,
            command,
            arguments,
        } = *self;
        let uses_data = || {
            [Flags::WRITE, Flags::READONLY, Flags::MAY_REPLICATE]
                .into_iter()
                .any(|flag| command.has(flag))
        };
        if session.replica.is_some() && !command.has(Flags::ALLOW_REPLICA)
            || session.is_monitor && uses_data()
        {
            return Err(Refusal::IsReplica);
        }
        if session.is_in_subscriber_mode()
            && !command.has(Flags::CHANGES_SUBSCRIPTIONS)
            && !command.has(Flags::ALLOW_SUBSCRIBED)
        {
            return Err(Refusal::SubscriberMode(command.full_name));
        }
        let Some(transaction) = &session.transaction else {
            return Ok(());
        };
        if command.has(Flags::NO_MULTI) {
            return Err(Refusal::NotInTransaction);
        }
        once::admission::check_queued(transaction, command, arguments).map_err(Refusal::Once)
    }
}

/// Checks that the node is in a state to run the command, whatever its arguments are.
///
/// # Errors
/// The node is out of memory, read-only, loading, or busy with a script.
pub(crate) fn check_node_state(
    core: &mut Core,
    session: &Session,
    command: &Registered,
) -> Result<(), Refusal> {
    // As in Redis, any command may trigger eviction.
    let reached = memory::check(core, session);
    let needs = match &session.transaction {
        Some(transaction) if command.has(Flags::RUNS_TRANSACTION) => transaction.needs,
        _ => Requirements::of(command),
    };
    if let Some(limit) = reached
        && needs.memory
    {
        return Err(limit.refusal());
    }
    check_availability(core, session, command, needs)
}

#[inline]
fn check_availability(
    core: &mut Core,
    session: &Session,
    command: &Registered,
    needs: Requirements,
) -> Result<(), Refusal> {
    if needs.writing {
        topology::check_writable(core).map_err(|text| {
            if log_space::check_can_grow(core) == Err(text) {
                Rare::WriteRefusedForFullDisk.note();
            }
            Refusal::NotWritable(text)
        })?;
    }
    if needs.fresh_data && core.hides_stale_data() {
        return Err(Refusal::PrimaryDown);
    }
    if features::is_loading_import(core) && features::must_await_import(core, command, needs) {
        return Err(features::import_refusal(core));
    }
    // Refusing a forwarded SELECT would run the commands behind it on the wrong database.
    if let Some(kind) = core.execution.scripts().busy_kind()
        && !command.has(Flags::ALLOW_BUSY)
        && !(session.is_forwarded() && command.has(Flags::SETS_UP_SESSION))
    {
        let error = CommandError::Busy(kind.name());
        return Err(Refusal::Busy(busy::name_leader(core, session, error)));
    }
    Ok(())
}

/// Checks that the log can take what a request will add, as far as that is known before it runs.
///
/// # Errors
/// The disk is full, or too full for a request of this size.
#[inline]
pub(crate) fn check_log_space(
    core: &Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Result<(), Refusal> {
    let checked = if command.has(Flags::WRITE) {
        log_space::check_size(core, logged_bytes(arguments))
    } else if command.has(Flags::LOGGED) || command.has(Flags::RUNS_TRANSACTION) {
        check_other_logged(core, session, command, arguments)
    } else {
        Ok(())
    };
    checked.map_err(Refusal::NotWritable)
}

/// Checks EXEC, or a change to scripts or users. A script's writes are checked as it runs.
#[inline(never)]
fn check_other_logged(
    core: &Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Result<(), &'static str> {
    let bytes = session
        .transaction
        .as_ref()
        .map_or_else(|| logged_bytes(arguments), |it| it.bytes);
    let Err(text) =
        log_space::check_can_grow_soon(core).and_then(|()| log_space::check_size(core, bytes))
    else {
        return Ok(());
    };
    let scripts = &core.group.keyspace().scripts;
    let is_logged = |command: &Registered, arguments: &[&[u8]]| match arguments {
        [_, _, body] if command.has(Flags::SENDS_SCRIPT.with(Flags::LOGGED)) => {
            scripts.script(&ScriptSha::of(body)).is_none()
        }
        _ => command.has(Flags::WRITE) || command.has(Flags::LOGGED),
    };
    if inspect::any_about_to_run(session, &Call::plain(command, arguments), is_logged) {
        return Err(text);
    }
    Ok(())
}
