//! The server's side of scripting: the two Lua VMs and the cache of compiled scripts. The sandbox
//! is the `holdfast-lua` crate. The engine stores the source code of loaded scripts and libraries.
//!
//! `run` starts a script and executes its commands. `suspended` continues a long one in time
//! slices. `kept` keeps the scripts that each connection has sent.
//!
//! All effects of one script go into one batch. While a script is suspended, no other command
//! reaches the keyspace and no batch is sealed.

pub(crate) mod busy;
pub(crate) mod kept;
pub(crate) mod run;
pub(crate) mod suspended;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use holdfast_config::Config;
use holdfast_engine::CommandError;
use holdfast_engine::command::Flags;
use holdfast_engine::options::Compatibility;
use holdfast_engine::scripts::{ScriptSha, ScriptStore};
use holdfast_lua::{FunctionRegistry, Job, Kind, Limits, Outcome, Vm};

use crate::client::registry::Registered;
use crate::client::script_sources::ScriptSources;
use crate::client::session::SessionId;
use crate::client::session::kept_scripts::EVALUATED_MAX;
use crate::node::core::Core;
use run::ScriptFlags;
use suspended::Suspended;

/// The scripting state that is local to this node.
#[derive(Debug, Default)]
pub(crate) struct Scripts {
    eval: Option<Box<Vm>>,
    functions: Option<Box<Vm>>,
    /// The flags of each compiled script.
    compiled: HashMap<ScriptSha, ScriptFlags>,
    /// The compiled scripts that came from EVAL and not from SCRIPT LOAD, oldest first, with their
    /// source code.
    evaluated: VecDeque<(ScriptSha, Box<[u8]>)>,
    scripts_version: u64,
    sources: ScriptSources,
    /// Functions by name.
    pub(crate) libraries: FunctionRegistry,
    /// The script that has exceeded `busy-reply-threshold`, if any.
    pub(crate) suspended: Option<Suspended>,
    /// Wakes the task that resumes it.
    waker: Option<Waker>,
    /// Whether the last script wrote or published something that its failure would not roll back.
    pub(crate) last_kept_changes: bool,
    /// Lets scripts call `noscript` commands. Set by DEBUG, for tests.
    pub(crate) allows_noscript_commands: bool,
}

impl Scripts {
    /// Whether a script is suspended, so that most commands are answered with BUSY.
    pub(crate) const fn is_busy(&self) -> bool {
        self.suspended.is_some()
    }

    /// The kind of the suspended script, if any.
    pub(crate) fn busy_kind(&self) -> Option<Kind> {
        self.suspended.as_ref().map(Suspended::kind)
    }

    /// Whether a suspended script was called by this session.
    pub(crate) fn runs_for(&self, id: SessionId) -> bool {
        let caller = self
            .suspended
            .as_ref()
            .map(|suspended| suspended.running.caller);
        caller == Some(id)
    }

    /// Takes out the VM of this kind, or creates it.
    pub(crate) fn take(
        &mut self,
        kind: Kind,
        limits: Limits,
        compatibility: Compatibility,
    ) -> Result<Box<Vm>, Outcome> {
        let stored = match kind {
            Kind::Eval => &mut self.eval,
            Kind::Function => &mut self.functions,
        };
        let vm = stored.take().map_or_else(|| new_vm(kind, limits), Ok)?;
        vm.set_limits(limits);
        vm.set_compatibility(compatibility);
        Ok(vm)
    }

    /// Returns a VM. One that failed to start is dropped, so that the next call tries again.
    pub(crate) fn put_back(&mut self, kind: Kind, vm: Box<Vm>) {
        if vm.has_exited() {
            return vm.quit();
        }
        match kind {
            Kind::Eval => self.eval = Some(vm),
            Kind::Function => self.functions = Some(vm),
        }
    }

    /// Closes the EVAL VM and drops all compiled scripts.
    pub(crate) fn forget_compiled(&mut self) {
        self.compiled.clear();
        self.evaluated.clear();
        if let Some(vm) = self.eval.take() {
            vm.quit();
        }
    }

    /// Closes the function VM and drops all loaded libraries.
    pub(crate) fn forget_functions(&mut self) {
        self.libraries.clear();
        if let Some(vm) = self.functions.take() {
            vm.quit();
        }
    }

    /// Drops the compiled scripts after a replicated SCRIPT FLUSH or a snapshot install.
    pub(crate) fn sync_version(&mut self, scripts_version: u64) {
        if self.scripts_version != scripts_version {
            self.scripts_version = scripts_version;
            self.forget_compiled();
        }
    }

    /// The flags of a script that is compiled.
    pub(crate) fn flags(&self, sha: &ScriptSha) -> Option<ScriptFlags> {
        self.compiled.get(sha).copied()
    }

    /// Compiles a script that is not compiled yet.
    pub(crate) fn compile(
        &mut self,
        vm: &mut Vm,
        sha: ScriptSha,
        body: &[u8],
    ) -> Result<ScriptFlags, Outcome> {
        let flags = ScriptFlags::of_script(body);
        let flags = flags.map_err(|error| Outcome::failed(format!("ERR {error}")))?;
        match vm.perform(Job::Compile(sha, body.into())) {
            Outcome::Done => {
                self.compiled.insert(sha, flags);
                Ok(flags)
            }
            failed => Err(failed),
        }
    }

    /// Adds a script to EVAL's cache, and evicts the oldest ones while the cache is full. Their source
    /// code is outside the Lua heap, and gets as much room again. Returns how many it evicted.
    pub(crate) fn note_evaluated(&mut self, vm: &mut Vm, sha: ScriptSha, body: &[u8]) -> u64 {
        let mut evicted_count = 0;
        let mut bytes = body.len() + self.evaluated.iter().map(|(_, it)| it.len()).sum::<usize>();
        while (self.evaluated.len() >= EVALUATED_MAX || bytes > vm.limits().memory_bytes_max)
            && let Some((oldest, evicted)) = self.evaluated.pop_front()
        {
            bytes -= evicted.len();
            self.compiled.remove(&oldest);
            vm.perform(Job::Forget(oldest));
            evicted_count += 1;
        }
        self.evaluated.push_back((sha, body.into()));
        evicted_count
    }

    /// The source code of a script in EVAL's cache.
    pub(crate) fn evaluated_body(&self, sha: &ScriptSha) -> Option<&[u8]> {
        let found = self.evaluated.iter().find(|(known, _)| known == sha);
        found.map(|(_, body)| &**body)
    }

    /// Exempts a script from eviction, after SCRIPT LOAD.
    pub(crate) fn note_loaded(&mut self, sha: &ScriptSha) {
        self.evaluated.retain(|(evaluated, _)| evaluated != sha);
    }

    /// The number and total size of the cached scripts that are not in the store.
    pub(crate) fn evaluated(&self, store: &ScriptStore) -> (usize, usize) {
        let evaluated = self.evaluated.iter();
        let unstored = evaluated.filter(|(sha, _)| store.script(sha).is_none());
        unstored.fold((0, 0), |(count, sum), (_, body)| {
            (count + 1, sum + body.len())
        })
    }

    /// Collects garbage where that is quick. Otherwise it is most of a small heap's reported size.
    pub(crate) fn collect_garbage(&mut self) {
        for vm in [&mut self.eval, &mut self.functions].into_iter().flatten() {
            vm.perform(Job::Collect);
        }
    }

    /// The heap size of this kind's VM.
    pub(crate) fn used_bytes(&self, kind: Kind) -> usize {
        let vm = match kind {
            Kind::Eval => &self.eval,
            Kind::Function => &self.functions,
        };
        vm.as_ref().map_or(0, |vm| vm.used_bytes())
    }
}

/// Creates a VM that [`Scripts`] does not own yet.
pub(crate) fn new_vm(kind: Kind, limits: Limits) -> Result<Box<Vm>, Outcome> {
    let vm = Vm::new(kind, limits, crate::platform::version::REDIS_VERSION).map(Box::new);
    vm.map_err(|error| Outcome::failed(format!("ERR cannot start the Lua interpreter: {error}")))
}

/// The settings that the sandbox enforces.
pub(crate) const fn sandbox_limits(config: &Config) -> Limits {
    Limits {
        memory_bytes_max: config.scripts.memory_bytes_max,
        steps_max: config.scripts.steps_max,
        load_time_max: Duration::from_millis(config.function_load_timeout_ms),
    }
}

/// The flags of a script that is compiled or stored.
fn known_flags(core: &Core, sha: &ScriptSha) -> Option<ScriptFlags> {
    let of_loaded = |body: &Arc<[u8]>| ScriptFlags::of_script(body).ok();
    let loaded = || {
        core.group
            .keyspace()
            .scripts
            .script(sha)
            .and_then(of_loaded)
    };
    core.execution.scripts().flags(sha).or_else(loaded)
}

/// Whether a command line may lead to writes by a script (`CLIENT PAUSE … WRITE`).
pub(crate) fn may_write(core: &Core, command: &Registered, arguments: &[&[u8]]) -> bool {
    flags_of_writer(core, command, arguments).is_some()
}

/// The flags of the script that a command line runs, if that may write.
pub(crate) fn flags_of_writer(
    core: &Core,
    command: &Registered,
    arguments: &[&[u8]],
) -> Option<ScriptFlags> {
    if !command.has(Flags::RUNS_SCRIPT) || command.has(Flags::READONLY) {
        return None;
    }
    let wanted = arguments.get(1).copied().unwrap_or_default();
    let flags = if command.has(Flags::SENDS_SCRIPT) {
        ScriptFlags::of_script(wanted).ok()
    } else if command.has(Flags::NAMES_SCRIPT) {
        ScriptSha::read(wanted).and_then(|sha| known_flags(core, &sha))
    } else {
        let function = core.execution.scripts().libraries.function(wanted);
        function.and_then(|(_, info)| ScriptFlags::read(&info.flags).ok())
    };
    Some(flags.unwrap_or_default()).filter(|it| !it.no_writes)
}

/// Takes out the function VM, or creates it. The caller puts it back.
pub(crate) fn take(core: &mut Core) -> Result<Box<Vm>, CommandError> {
    let limits = sandbox_limits(&core.config);
    core.execution
        .scripts_mut()
        .take(
            Kind::Function,
            limits,
            core.group.keyspace().compatibility(),
        )
        .map_err(run::error)
}

/// Loads the libraries that log replay, a rollback or a snapshot has changed, and those that failed
/// to load under other settings.
pub(crate) fn sync_libraries(core: &mut Core) -> Result<(), CommandError> {
    let (libraries, keyspace) = (&core.execution.scripts().libraries, core.group.keyspace());
    let limits = sandbox_limits(&core.config);
    if !libraries.needs_sync(&keyspace.scripts, limits, keyspace.compatibility()) {
        return Ok(());
    }
    with_vm(core, |core, vm| {
        let store = &core.group.keyspace().scripts;
        core.execution.scripts_mut().libraries.sync(store, vm);
        Ok(())
    })
}

/// Runs `body` with the function VM taken out.
pub(crate) fn with_vm<R>(
    core: &mut Core,
    body: impl FnOnce(&mut Core, &mut Vm) -> Result<R, CommandError>,
) -> Result<R, CommandError> {
    let mut vm = take(core)?;
    let result = body(core, &mut vm);
    core.execution.scripts_mut().put_back(Kind::Function, vm);
    result
}
