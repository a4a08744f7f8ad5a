//! Scripts and functions on Lua 5.1. The commands are in `commands/scripting` and
//! `commands/functions`; what was loaded is state of the engine (`holdfast_engine::scripts`).
//!
//! - `vm` a Lua state on a stack of its own · `interpreter` what runs on that stack · `hook` looks at the clock
//! - `prelude.lua` what scripts see of Lua, `library.lua` what libraries of functions do · `native`, `api`, `values` the `redis` table
//! - `text`, `pattern`, `random`, `bits`, `json/`, `msgpack`, `packing` the libraries
//! - `run` runs a script and executes its commands · `suspended` one that takes long
//! - `libraries` functions by name, as the vm for functions holds them
//!
//! What always holds: all effects of one script go into one batch; while a script is suspended no
//! other command reaches the keyspace, and no batch is closed.

pub(crate) mod run;
pub(crate) mod suspended;

use std::collections::{HashMap, VecDeque};
use std::task::Waker;
use std::time::Duration;

use holdfast_engine::scripts::{ScriptSha, ScriptStore};
#[doc(hidden)]
pub use holdfast_lua::Kind;
use holdfast_lua::{FunctionRegistry, Job, Limits, Outcome, Vm};

use run::ScriptFlags;
use suspended::Suspended;

use crate::config::Config;
use crate::session::SessionId;

/// Scripts that EVAL keeps for EVALSHA; older ones are forgotten, as in later versions of Redis.
const EVALUATED_MAX: usize = 500;

/// Everything about scripts that is not replicated.
#[derive(Debug, Default)]
pub struct Scripts {
    eval: Option<Box<Vm>>,
    functions: Option<Box<Vm>>,
    /// Scripts that were compiled.
    compiled: HashMap<ScriptSha, ScriptFlags>,
    /// Those among them that only EVAL has brought, oldest first.
    evaluated: VecDeque<(ScriptSha, usize)>,
    scripts_version: u64,
    /// Functions by name.
    pub(crate) libraries: FunctionRegistry,
    /// A script that takes long.
    pub(crate) suspended: Option<Suspended>,
    /// Wakes the task that goes on with it.
    pub(crate) waker: Option<Waker>,
    /// Commands that scripts may not run are let through, for tests (DEBUG).
    pub(crate) denies_nothing: bool,
}

impl Scripts {
    /// Whether a script is suspended, so that most commands are answered with BUSY.
    pub const fn is_busy(&self) -> bool {
        self.suspended.is_some()
    }

    /// What runs, if a script is suspended.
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
    pub(crate) fn take(&mut self, kind: Kind, limits: Limits) -> Result<Box<Vm>, Outcome> {
        let place = match kind {
            Kind::Eval => &mut self.eval,
            Kind::Function => &mut self.functions,
        };
        let vm = place.take().map_or_else(|| new_vm(kind, limits), Ok)?;
        vm.set_limits(limits);
        Ok(vm)
    }

    /// Puts it back, unless it could not begin: the next one may.
    pub(crate) fn put_back(&mut self, kind: Kind, vm: Box<Vm>) {
        if vm.has_exited() {
            return vm.quit();
        }
        match kind {
            Kind::Eval => self.eval = Some(vm),
            Kind::Function => self.functions = Some(vm),
        }
    }

    /// Ends the vm of scripts: with it goes all that was compiled.
    pub(crate) fn forget_compiled(&mut self) {
        self.compiled.clear();
        self.evaluated.clear();
        if let Some(vm) = self.eval.take() {
            vm.quit();
        }
    }

    /// Ends the vm of functions.
    pub(crate) fn forget_functions(&mut self) {
        self.libraries.clear();
        if let Some(vm) = self.functions.take() {
            vm.quit();
        }
    }

    /// Follows a SCRIPT FLUSH that came by the log, or data that were replaced.
    pub(crate) fn follow(&mut self, scripts_version: u64) {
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

    /// Notes that only EVAL has brought a script; one that was too many is forgotten.
    pub(crate) fn note_evaluated(&mut self, vm: &mut Vm, sha: ScriptSha, bytes: usize) {
        self.evaluated.push_back((sha, bytes));
        if self.evaluated.len() > EVALUATED_MAX
            && let Some((oldest, _)) = self.evaluated.pop_front()
        {
            self.compiled.remove(&oldest);
            vm.perform(Job::Forget(oldest));
        }
    }

    /// A script that EVAL has brought was loaded for good.
    pub(crate) fn note_loaded(&mut self, sha: &ScriptSha) {
        self.evaluated.retain(|(evaluated, _)| evaluated != sha);
    }

    /// The number and total size of the cached scripts that are not in the store.
    pub(crate) fn evaluated(&self, store: &ScriptStore) -> (usize, usize) {
        let evaluated = self.evaluated.iter();
        let unstored = evaluated.filter(|(sha, _)| store.script(sha).is_none());
        unstored.fold((0, 0), |(count, sum), (_, bytes)| (count + 1, sum + bytes))
    }

    /// Bytes that the vm of this kind uses.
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
    let vm = Vm::new(kind, limits, crate::REDIS_VERSION).map(Box::new);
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
