//! Runs a script or function. Each command that it calls is checked, dispatched like any other, and
//! added to the commit sequence that the script's reply waits for.

use std::borrow::Cow;
use std::rc::Rc;
use std::time::{Duration, Instant};

use holdfast_config::Config;
use holdfast_engine::command::Flags;
use holdfast_engine::error::{AtomicError, ClusterError};
use holdfast_engine::ledger::refusals;
use holdfast_engine::scripts::{Header, HeaderError};
use holdfast_engine::{Caller, CommandError};
use holdfast_lua::{Invocation, Job, Kind, Outcome, Request, Vm};
use smallvec::SmallVec;

use super::suspended::{self, Suspended};
use crate::client::acl::log::DenialContext;
use crate::client::calls::Call;
use crate::client::refusal::{MemoryLimit, PRIMARY_DOWN};
use crate::client::registry::{Found, Registered};
use crate::client::session::{Session, SessionId, Writes};
use crate::node::access::users;
use crate::node::cluster::topology;
use crate::node::core::Core;
use crate::node::exec::atomic::{self, Scope};
use crate::node::exec::scripts::busy;
use crate::node::exec::state::Execution;
use crate::node::exec::{blocking, call, limits, memory, once};
use crate::node::features::Placement;
use crate::node::log_space::{NO_ROOM, SMALL_WRITE_BYTES};
use crate::node::push::tracking;
use crate::node::{features, log_space};
use crate::platform::{allocator, clock, simulation};

const TOO_LARGE: &str =
    "ERR the writes of this script are larger than holdfast-script-effects-max allows";
const GROWN_TOO_MUCH: &str =
    "ERR the commands of this script allocate more memory than holdfast-script-growth-max allows";
const CAUGHT_LIMIT: &str =
    "ERR this script has caught the error of a limit that Redis lacks, and was rolled back";
const CAUGHT_PAYMENT: &str =
    "; a script that also writes other keys cannot catch this, and was rolled back";
/// How the names of the ledger's commands begin.
const LEDGER_COMMAND: &[u8] = b"LEDGER.";
const OTHER_MEANING: &str = "ERR this command may have had another result at the import's source";
/// Arguments that fit on the stack.
const ARGUMENTS_INLINE: usize = 16;

/// The flags of a script or function.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ScriptFlags {
    /// The script has no shebang, so only the checks of each command apply.
    is_plain: bool,
    pub(crate) no_writes: bool,
    allow_oom: bool,
    allow_stale: bool,
    no_cluster: bool,
    allow_cross_slot_keys: bool,
    /// Its source seems to have a command of the ledger.
    pub(crate) mentions_ledger: bool,
}

impl ScriptFlags {
    /// Parses the flags in a script's shebang.
    ///
    /// # Errors
    /// The shebang is malformed or has an unknown flag.
    pub(crate) fn of_script(body: &[u8]) -> Result<Self, HeaderError> {
        let header = Header::read_script(body)?;
        let is_plain = header.is_none();
        let names = header.and_then(|it| it.flags).unwrap_or_default();
        let mut words = body.windows(LEDGER_COMMAND.len());
        Ok(Self {
            is_plain,
            mentions_ledger: words.any(|it| it.eq_ignore_ascii_case(LEDGER_COMMAND)),
            ..Self::read(&names).map_err(HeaderError::ScriptFlag)?
        })
    }

    /// Parses flag names. The error is the first unknown one.
    pub(crate) fn read(names: &[Vec<u8>]) -> Result<Self, String> {
        let mut flags = Self::default();
        for name in names {
            match name.as_slice() {
                b"no-writes" => flags.no_writes = true,
                b"allow-oom" => flags.allow_oom = true,
                b"allow-stale" => flags.allow_stale = true,
                b"no-cluster" => flags.no_cluster = true,
                b"allow-cross-slot-keys" => flags.allow_cross_slot_keys = true,
                other => return Err(String::from_utf8_lossy(other).into_owned()),
            }
        }
        Ok(flags)
    }
}

/// A script or function call that is ready to start.
pub(crate) struct Start<'a> {
    pub(crate) kind: Kind,
    pub(crate) vm: Box<Vm>,
    pub(crate) job: Job,
    /// Its name in error messages.
    pub(crate) name: &'a str,
    pub(crate) flags: ScriptFlags,
    /// Whether a `_RO` command called the script.
    pub(crate) is_read_only: bool,
    /// Keys and arguments.
    pub(crate) arguments: &'a [&'a [u8]],
    /// The whole command.
    pub(crate) command: &'a [&'a [u8]],
    /// The batch that the script's source depends on.
    pub(crate) required_seq: u64,
}

/// The state of a running script.
#[derive(Debug)]
pub(crate) struct Running {
    pub(crate) kind: Kind,
    /// The session that called the script.
    pub(crate) caller: SessionId,
    /// The session for its commands, with its own database and protocol.
    pub(crate) session: Session,
    /// The batch that its reply depends on.
    pub(crate) required_seq: u64,
    /// Whether the script has called a write command. Only a rollback can stop it then.
    pub(crate) wrote: bool,
    /// Whether it has called a command that writes or publishes. ATOMIC comes too late then.
    has_acted: bool,
    /// Whether a command has had an effect, or has published a message.
    has_changed: bool,
    /// Whether it takes a savepoint, because it has reached a limit before or may change a ledger.
    is_suspect: bool,
    /// Whether it has declared a ledger, or called a write to one. Any failure rolls it back then.
    pays: bool,
    /// How many refusals its transaction had met before it.
    earlier_refusals_count: usize,
    pub(crate) started: Instant,
    is_read_only: bool,
    /// The memory limit that it has reached and must obey until its first write.
    memory_limit: Option<MemoryLimit>,
    /// The size of the open batch when it started.
    effects_bytes_before: usize,
    /// Net bytes allocated by its commands: keys, effects and queued messages.
    grown_bytes: isize,
    /// The size of the open batch up to which the log is known to have room.
    room_bytes: usize,
    disk: DiskGuard,
    /// In cluster mode, the slot of its keys, unless it may use several.
    placement: Option<Placement>,
}

/// How a script is kept from stopping halfway on a full disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DiskGuard {
    None,
    /// It runs in a block that it has not asked for.
    Tentative,
    /// Its effects do not fit, so it fails and rolls back.
    Overflowed,
}

/// Why [`advance`] returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Done,
    Suspended,
}

/// Starts a script. Writes its reply, or blocks the session if the script is suspended.
///
/// # Errors
/// The script failed or is not allowed to run.
pub(crate) fn start(
    core: &mut Core,
    session: &mut Session,
    start: Start<'_>,
) -> Result<(), CommandError> {
    session.need = session.need.max(start.required_seq);
    core.execution.scripts_mut().last_kept_changes = false;
    // An earlier command of its transaction may have freed memory.
    let reached = session.usage.reached_memory_limit.get();
    let reached = reached.and_then(|_| memory::check(core, session));
    let memory_limit = reached.filter(|_| !start.flags.allow_oom);
    if let Err(error) = check_start(core, &start, memory_limit) {
        core.execution.scripts_mut().put_back(start.kind, start.vm);
        return Err(error);
    }
    let has_one_slot =
        !start.flags.is_plain && !start.flags.allow_cross_slot_keys && features::is_sharded(core);
    if let Some(options) = &session.tracking {
        tracking::declare_keys(core, options, start.command);
    }
    limits::begin(core, Scope::Script);
    let is_read_only = start.is_read_only || start.flags.no_writes;
    let pays = !is_read_only
        && features::declares_ledger(core, session.database, start.command)
        && features::note_writes(core, Writes::LEDGER);
    let may_pay =
        start.flags.mentions_ledger && core.group.keyspace().may_have_ledgers(session.database);
    let mut running = Running {
        kind: start.kind,
        caller: session.id,
        session: session.for_script(),
        required_seq: start.required_seq,
        wrote: false,
        has_acted: false,
        has_changed: false,
        is_suspect: may_pay || core.execution.limits().is_suspect(start.name),
        pays,
        earlier_refusals_count: refusals::count(core.group.keyspace()),
        started: core.execution.command_began(),
        is_read_only,
        memory_limit,
        effects_bytes_before: core.group.open_batch_bytes(),
        grown_bytes: 0,
        room_bytes: core.group.open_batch_bytes() + log_space::unchecked_bytes(core),
        disk: DiskGuard::None,
        placement: has_one_slot
            .then(|| Placement::of_script(core.execution.registry(), start.command)),
    };
    let mut vm = start.vm;
    let invocation = Invocation {
        name: start.name,
        arguments: start.arguments,
        protocol: session.out.reply.protocol(),
        slice_ends: real_start(core) + busy_threshold(&core.config),
    };
    if features::transfers(core).runs_script_in(running.caller) {
        vm.reset_random();
    }
    vm.start(start.job, invocation);
    let step = advance(core, &mut vm, &mut running);
    match step {
        Step::Done => {
            session.need = session.need.max(running.required_seq);
            let outcome = vm.outcome();
            let result = finish(core, session, &running, &vm, outcome);
            core.execution.scripts_mut().put_back(running.kind, vm);
            result
        }
        Step::Suspended => {
            blocking::block_for_work(core, session, start.command);
            busy::announce_start(core, session, start.command);
            let suspended = Suspended::new(vm, running, session, start.name, start.command);
            suspended::suspend(core, suspended);
            Ok(())
        }
    }
}

/// Checks that the script's flags let it run on this node now.
fn check_start(
    core: &mut Core,
    start: &Start<'_>,
    memory_limit: Option<MemoryLimit>,
) -> Result<(), CommandError> {
    may_run(core, start, memory_limit).map_err(|text| error(Outcome::failed(text)))?;
    if start.flags.no_cluster && features::is_sharded(core) {
        features::enforce_slot_check(core, Err(ClusterError::ScriptNoCluster))?;
    }
    Ok(())
}

fn may_run(
    core: &mut Core,
    start: &Start<'_>,
    memory_limit: Option<MemoryLimit>,
) -> Result<(), &'static str> {
    let flags = start.flags;
    if core.hides_stale_data() && !flags.allow_stale {
        return Err(PRIMARY_DOWN);
    }
    if flags.is_plain {
        return Ok(());
    }
    if start.is_read_only && !flags.no_writes {
        return Err("ERR Can not execute a script with write flag using *_ro command.");
    }
    if !flags.no_writes {
        topology::check_writable(core)?;
    }
    match memory_limit {
        Some(limit) if !flags.no_writes => Err(limit.text()),
        _ => Ok(()),
    }
}

/// When the running command began, by the real clock, which is the one that Lua reads.
fn real_start(core: &Core) -> Instant {
    match simulation::is_running() {
        true => Instant::now(),
        false => core.execution.command_began(),
    }
}

/// How long a script runs before other clients get BUSY. The setting 0 means never.
pub(super) fn busy_threshold(config: &Config) -> Duration {
    const NEVER: Duration = Duration::from_secs(365 * 24 * 3600);
    match config.busy_reply_threshold_ms {
        0 => NEVER,
        ms => Duration::from_millis(ms).min(NEVER),
    }
}

/// Writes the script's reply, or returns its error. If the script has called ATOMIC, ends its block.
pub(super) fn finish(
    core: &mut Core,
    session: &mut Session,
    running: &Running,
    vm: &Vm,
    outcome: Outcome,
) -> Result<(), CommandError> {
    let payments = core.execution.payments();
    let is_mixed = running.pays && payments.are_mixed();
    let outcome = match (outcome, payments.error()) {
        (Outcome::Done, Some(caught)) if is_mixed => Outcome::Failed {
            text: [caught, CAUGHT_PAYMENT].concat(),
            counted: true,
        },
        (outcome, _) => outcome,
    };
    let has_failed = matches!(outcome, Outcome::Failed { .. });
    let mut result = if running.disk == DiskGuard::Overflowed {
        roll_back_all(core, running, vm);
        Err(error(Outcome::failed(NO_ROOM)))
    } else if vm.has_reached_limit() && (has_failed || running.wrote) {
        roll_back_all(core, running, vm);
        Err(error(if has_failed {
            outcome
        } else {
            Outcome::failed(CAUGHT_LIMIT)
        }))
    } else if has_failed && running.pays {
        if is_mixed || running.wrote && !core.execution.can_roll_back() {
            roll_back_all(core, running, vm);
        } else {
            roll_back_own_block(core);
        }
        Err(error(outcome))
    } else {
        core.execution.scripts_mut().last_kept_changes =
            running.has_changed && !running.is_atomic(&core.execution);
        atomic::commit(core, Scope::TentativeScript);
        if has_failed {
            atomic::roll_back(core, Scope::Script);
            Err(error(outcome))
        } else {
            atomic::commit(core, Scope::Script);
            vm.take_result(&mut session.out.reply);
            Ok(())
        }
    };
    if let (Err(CommandError::Script { text, .. }), true) = (&mut result, running.pays)
        && let Some(error) =
            features::settle_refusals(core, running.earlier_refusals_count).in_place_of(text)
    {
        *text = error.to_string().into();
    }
    limits::end(core, Scope::Script);
    result
}

/// Takes back all that the script has done. In a transaction, that is then rolled back too.
fn roll_back_all(core: &mut Core, running: &Running, vm: &Vm) {
    core.execution.limits_mut().note_reached();
    let has_savepoint = core.execution.outer_scope().is_some();
    limits::drop_held(core);
    roll_back_own_block(core);
    if running.wrote && !has_savepoint {
        limits::roll_back(core, Scope::Script, &vm.script_name());
    }
}

fn roll_back_own_block(core: &mut Core) {
    core.execution.scripts_mut().last_kept_changes = false;
    atomic::roll_back(core, Scope::TentativeScript);
    atomic::roll_back(core, Scope::Script);
}

/// Converts a failed outcome to a command error.
pub(crate) fn error(outcome: Outcome) -> CommandError {
    match outcome {
        Outcome::Failed { text, counted } => CommandError::Script {
            text: text.into(),
            counted,
        },
        Outcome::Done | Outcome::Loaded(_) => CommandError::Syntax,
    }
}

/// Applies `rename-command`. A disabled command becomes an empty command line.
fn translate_renamed<'l, 'w>(core: &Core, named: &'l mut [&'w [u8]]) -> &'l [&'w [u8]] {
    core.config.acl.renames.translate(named).unwrap_or_default()
}

/// Runs a script until it ends or its time slice does.
pub(super) fn advance(core: &mut Core, vm: &mut Vm, running: &mut Running) -> Step {
    loop {
        match vm.resume() {
            Request::Call if simulation::is_running() && stands_for_work(vm) => {
                running.execute(core, vm);
                return Step::Suspended;
            }
            Request::Call => running.execute(core, vm),
            Request::Check => running.check(core, vm),
            Request::Tick => return Step::Suspended,
            Request::Done => return Step::Done,
        }
    }
}

/// Lua measures real time, which no simulation can replay. There, a call of PING uses up the script's time slice.
fn stands_for_work(vm: &Vm) -> bool {
    vm.command().iter().eq([b"PING".as_slice()])
}

impl Running {
    /// Whether ATOMIC applies to the script, so that any failure rolls it back.
    pub(crate) fn is_atomic(&self, execution: &Execution) -> bool {
        execution.can_roll_back() && self.disk != DiskGuard::Tentative
    }

    /// Whether it has a savepoint that it has not asked for: its own, or its transaction's.
    fn is_tentative(&self, execution: &Execution) -> bool {
        self.disk != DiskGuard::Overflowed
            && execution.outer_scope().is_some()
            && !self.is_atomic(execution)
    }

    /// Executes the command that the script has called.
    fn execute(&mut self, core: &mut Core, vm: &Vm) {
        let called = vm.command();
        let mut named: SmallVec<&[u8], ARGUMENTS_INLINE> = called.iter().collect();
        let arguments = translate_renamed(core, &mut named);
        let mut reply = vm.command_reply();
        let registry = Rc::clone(core.execution.registry());
        let command = registry.find(arguments).command();
        let pays = command.is_some_and(|it| self.note_writes(core, vm, it));
        match self.admit(core, vm, command, arguments) {
            Ok(command) => {
                self.wrote |= command.has(Flags::WRITE);
                let usage = &self.session.usage;
                usage.reached_memory_limit.set(self.memory_limit);
                let acts = command.has(Flags::WRITE) || command.has(Flags::MAY_REPLICATE);
                self.has_acted |= acts;
                let actions_before = once::actions_count(core);
                let caller = Caller {
                    no_touch: self.session.no_touch,
                    in_script: true,
                    ..Caller::default()
                };
                // Otherwise the previous command's end time is close enough, which saves a clock
                // read.
                if vm.take_has_computed() {
                    core.execution.start_timing(clock::now());
                }
                let bytes_before = allocator::thread_bytes_besides(&reply);
                std::mem::swap(&mut *reply, &mut self.session.out.reply);
                let is_imported = features::transfers(core).runs_script_in(self.caller);
                if is_imported {
                    core.group.keyspace_mut().pause_expiry();
                }
                let call = &Call::plain(command, arguments);
                let executed = call::execute(core, &mut self.session, call, caller);
                if is_imported {
                    core.group.keyspace_mut().resume_expiry();
                }
                call::record(core, &mut self.session, call, &executed);
                std::mem::swap(&mut *reply, &mut self.session.out.reply);
                self.required_seq = self.required_seq.max(executed.required_seq);
                self.grown_bytes +=
                    allocator::thread_bytes_besides(&reply).wrapping_sub(bytes_before);
                let has_changed = acts && once::actions_count(core) != actions_before;
                self.has_changed |= has_changed;
                // No limit stops a script halfway. For `maxmemory`, Redis counts even an idle write.
                self.memory_limit.take_if(|limit| match limit {
                    MemoryLimit::Node | MemoryLimit::Process => {
                        command.has(Flags::WRITE)
                            && executed.error != Some(CommandError::OutOfMemory)
                    }
                    MemoryLimit::User => has_changed,
                });
                match &executed.error {
                    Some(error) if log_space::is_refusal(error) => _ = self.overflow(vm),
                    Some(error) if error.is_own_limit() => vm.note_limit(),
                    _ => {}
                }
            }
            Err(text) => {
                core.stats.count_error_for(&self.session, &text);
                reply.error(&*text);
            }
        }
        if pays && let Some(error) = reply.bytes_from(0).strip_prefix(b"-") {
            core.execution.payments_mut().note_error(error);
        }
    }

    /// Notes what a command would change, even if it is refused. Returns whether that is a ledger.
    fn note_writes(&mut self, core: &mut Core, vm: &Vm, command: &Registered) -> bool {
        if self.is_read_only || !features::note_writes(core, Writes::of(command)) {
            return false;
        }
        if !self.pays && self.wrote && !core.execution.can_roll_back() {
            // It is too late for a savepoint, but not in its next runs.
            core.execution.limits_mut().suspect(&vm.script_name());
        }
        self.pays = true;
        true
    }

    /// Checks a script's command, in Redis's order.
    fn admit<'r>(
        &mut self,
        core: &mut Core,
        vm: &Vm,
        command: Option<&'r Registered>,
        arguments: &[&[u8]],
    ) -> Result<&'r Registered, Cow<'static, str>> {
        let command = command.ok_or("ERR Unknown Redis command called from script")?;
        // The savepoint's copies count as growth.
        if self.is_tentative(&core.execution)
            && self.check_size(core, command, arguments) == Err(GROWN_TOO_MUCH)
        {
            self.release_savepoint(core, vm)?;
        }
        let database = self.session.database;
        if features::stops_imported_script(core, self.caller, database, (command, arguments)) {
            vm.abort(OTHER_MEANING);
            return Err(OTHER_MEANING.into());
        }
        let mut checked = self.check_command(core, vm, command, arguments);
        if checked.is_ok() && features::is_sharded(core) {
            let placed =
                features::check_slots_in_script(core, self.placement.as_mut(), command, arguments);
            checked = features::enforce_slot_check(core, placed)
                .map_err(|error| error.to_string().into());
        }
        if checked.is_ok() {
            checked = self
                .check_disk(core, vm, command, arguments)
                .map_err(Cow::from);
        }
        if checked.is_err() {
            self.session.count_rejected(command);
        }
        checked.map(|()| command)
    }

    fn check_command(
        &self,
        core: &mut Core,
        vm: &Vm,
        command: &Registered,
        arguments: &[&[u8]],
    ) -> Result<(), Cow<'static, str>> {
        if !command.arity().accepts(arguments.len()) {
            return Err("ERR Wrong number of args calling Redis command from script".into());
        }
        if command.has(Flags::NO_SCRIPT) && !core.execution.scripts().allows_noscript_commands {
            return Err("ERR This Redis command is not allowed from script".into());
        }
        if let Err(denied) = users::check(core, &self.session, command, arguments) {
            users::log_denial_in(
                core,
                DenialContext::Script,
                &self.session,
                command,
                arguments,
                denied,
            );
            let user = &self.session.user.name;
            return Err(denied
                .text_in_script(core.compatibility(), user, command)
                .into());
        }
        let writes = command.has(Flags::WRITE) || command.has(Flags::MAY_REPLICATE);
        if writes && self.is_read_only {
            return Err("ERR Write commands are not allowed from read-only scripts.".into());
        }
        if writes && !self.wrote {
            topology::check_writable(core)?;
        }
        if core.hides_stale_data() && !command.has(Flags::STALE) {
            return Err("ERR Can not execute the command on a stale replica".into());
        }
        if let Some(limit) = self.memory_limit
            && command.has(Flags::DENY_OOM)
        {
            return Err(limit.text().into());
        }
        let can_roll_back = self.is_atomic(&core.execution);
        if can_roll_back {
            atomic::check_reversible(&self.session, command).map_err(|it| it.to_string())?;
        } else if self.has_acted && command.has(Flags::MAKES_ATOMIC) {
            return Err(AtomicError::AfterWrite.to_string().into());
        }
        if let Err(text) = self.check_size(core, command, arguments) {
            vm.note_limit();
            if can_roll_back || self.wrote {
                vm.abort(text);
            }
            return Err(text.into());
        }
        if !core.group.is_leading() && !command.has(Flags::LOCAL) {
            return Err("CLUSTERDOWN this node is no longer the leader".into());
        }
        Ok(())
    }

    /// Checks the limits on effects and on memory growth. The last command that is admitted may
    /// overshoot them.
    fn check_size(
        &self,
        core: &Core,
        command: &Registered,
        arguments: &[&[u8]],
    ) -> Result<(), &'static str> {
        let (limits, effects) = (&core.config.scripts, &core.group.replication().effects);
        let mut grown_bytes =
            usize::try_from(self.grown_bytes).unwrap_or(0) + core.execution.delivery_bytes();
        if command.has(Flags::WRITE) || command.has(Flags::MAY_REPLICATE) {
            let bytes: usize = arguments.iter().map(|argument| argument.len()).sum();
            let written_bytes = core
                .group
                .open_batch_bytes()
                .saturating_sub(self.effects_bytes_before);
            if written_bytes + bytes > limits.effects_bytes_max {
                return Err(TOO_LARGE);
            }
            grown_bytes += effects
                .growth_for(arguments)
                .min(2 * (written_bytes + bytes));
        }
        if grown_bytes > core.config.script_growth_bytes_max {
            return Err(GROWN_TOO_MUCH);
        }
        Ok(())
    }

    /// Checks that the log has room for a command. The first write opens a block if one may be needed.
    fn check_disk(
        &mut self,
        core: &mut Core,
        vm: &Vm,
        command: &Registered,
        arguments: &[&[u8]],
    ) -> Result<(), &'static str> {
        if self.disk == DiskGuard::Overflowed {
            return Err(NO_ROOM);
        }
        if command.has(Flags::WRITE) {
            let bytes = log_space::logged_bytes(arguments);
            let batch_bytes = core.group.open_batch_bytes() + bytes;
            if batch_bytes > self.room_bytes {
                if !log_space::may_log_more(core, bytes + SMALL_WRITE_BYTES) {
                    return Err(self.overflow(vm));
                }
                self.room_bytes = batch_bytes + SMALL_WRITE_BYTES;
            }
            let needs_savepoint = self.is_suspect || self.pays || log_space::is_tight(core);
            if !self.wrote && needs_savepoint && !core.execution.can_roll_back() {
                atomic::begin(core, Scope::TentativeScript);
                self.disk = DiskGuard::Tentative;
            }
        }
        if self.is_tentative(&core.execution)
            && atomic::check_reversible(&self.session, command).is_err()
        {
            self.release_savepoint(core, vm)?;
        }
        Ok(())
    }

    /// Gives up the savepoint that the script has not asked for, so that neither its rules nor its
    /// copies make the script fail. This is the last chance to refuse its transaction whole.
    fn release_savepoint(&mut self, core: &mut Core, vm: &Vm) -> Result<(), &'static str> {
        if !log_space::script_may_release_savepoint(core) {
            return Err(self.overflow(vm));
        }
        let bytes_before = allocator::thread_bytes();
        let discarded_count = core.group.keyspace().discarded.len();
        atomic::commit(core, Scope::TentativeScript);
        atomic::commit(core, Scope::TentativeTransaction);
        // Another thread would free large copies without lowering this thread's count.
        core.group
            .keyspace_mut()
            .discarded
            .truncate(discarded_count);
        self.grown_bytes += allocator::thread_bytes().wrapping_sub(bytes_before);
        self.disk = DiskGuard::None;
        Ok(())
    }

    /// Ends a script whose effects do not fit.
    fn overflow(&mut self, vm: &Vm) -> &'static str {
        self.disk = DiskGuard::Overflowed;
        vm.abort(NO_ROOM);
        NO_ROOM
    }

    /// Answers `redis.acl_check_cmd`.
    fn check(&self, core: &Core, vm: &Vm) {
        let called = vm.command();
        let mut named: SmallVec<&[u8], ARGUMENTS_INLINE> = called.iter().collect();
        let arguments = translate_renamed(core, &mut named);
        let permission = match core.execution.registry().find(arguments) {
            Found::Command(command)
                if core.compatibility().is_eight() && !command.arity().accepts(arguments.len()) =>
            {
                return vm.refuse_check("Wrong number of args for redis.acl_check_cmd()");
            }
            Found::Command(command) => {
                Some(users::check(core, &self.session, command, arguments).is_ok())
            }
            Found::UnknownCommand | Found::UnknownSubcommand(_) => None,
        };
        vm.set_permission(permission);
    }
}
