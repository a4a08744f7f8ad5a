//! The server's handle to one Lua state, which runs in a stackful coroutine on the server's thread.
//!
//! When a script calls a command, the whole stack is suspended, including Lua's C frames. The server
//! executes the command and resumes it. A long script yields the same way from the instruction hook.
//! So Lua never borrows server state, and a script needs no thread.

use std::cell::{Cell, Ref, RefCell, RefMut};
use std::fmt;
use std::mem::ManuallyDrop;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult};
use holdfast_engine::options::Compatibility;
use holdfast_engine::scripts::ScriptSha;
use holdfast_resp::{Protocol, Reply};

use crate::ffi::Suspender;
use crate::hook::Interval;
use crate::native::NativeError;
use crate::stdlib::random;
use crate::{Argv, FunctionInfo, Limits, interpreter, limits};

/// Room for Lua's nested C calls and the libraries' recursion, both of which are bounded. Untouched
/// pages cost nothing.
const STACK_BYTES: usize = 16 << 20;
/// Reply buffers larger than this are freed instead of reused.
pub(crate) const KEPT_REPLY_BYTES_MAX: usize = 1 << 20;

/// One Lua state.
pub struct Vm {
    // Dropping a coroutine that is suspended inside a script would unwind through C frames. `quit`
    // lets it return first. A process that exits during a script leaks it.
    coroutine: ManuallyDrop<Coroutine<(), Request, ()>>,
    mailbox: Rc<Mailbox>,
}

/// Scripts and functions run in separate VMs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// EVAL and EVALSHA.
    Eval,
    /// FCALL.
    Function,
}

impl Kind {
    /// The command that manages this kind, as BUSY errors name it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Eval => "SCRIPT",
            Self::Function => "FUNCTION",
        }
    }
}

/// Work for a VM. Function names are in lower case.
#[derive(Debug)]
pub enum Job {
    /// Compile a script.
    Compile(ScriptSha, Arc<[u8]>),
    /// Remove a compiled script.
    Forget(ScriptSha),
    /// Run a script. The number says how many of the invocation's arguments are keys.
    Run(ScriptSha, usize),
    /// Run a library's code, with a timeout, and stage the functions that it registers.
    Load(Arc<[u8]>, Duration),
    /// Remove these functions, then install the staged ones.
    Install(Vec<Box<[u8]>>),
    /// Remove these functions, and discard the staged ones.
    Remove(Vec<Box<[u8]>>),
    /// Call a function. The number is as for `Run`.
    CallFunction(Box<[u8]>, usize),
    /// Collect the garbage of a small heap, where that takes no noticeable time.
    Collect,
    /// Close the Lua state.
    Quit,
}

/// The inputs of one script or function call.
#[derive(Clone, Copy, Debug)]
pub struct Invocation<'a> {
    /// The SHA-1 or function name, for error messages.
    pub name: &'a str,
    /// The keys, followed by the other arguments.
    pub arguments: &'a [&'a [u8]],
    /// The caller's protocol.
    pub protocol: Protocol,
    /// When the script first yields with [`Request::Tick`].
    pub slice_ends: Instant,
}

/// Why [`Vm::resume`] returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// Execute [`Vm::command`] and write its reply to [`Vm::command_reply`].
    Call,
    /// Check whether the user may run [`Vm::command`], and call [`Vm::set_permission`].
    Check,
    /// The time slice is used up.
    Tick,
    /// The job has finished; see [`Vm::outcome`].
    Done,
}

/// How a job ended.
#[derive(Debug)]
pub enum Outcome {
    /// It succeeded. [`Vm::take_result`] has the reply of a script.
    Done,
    /// A library registered these functions.
    Loaded(Vec<FunctionInfo>),
    /// It failed.
    Failed {
        /// The error reply.
        text: String,
        /// A command returned this error, so the error statistics already include it.
        counted: bool,
    },
}

impl Outcome {
    /// An error that is not in the error statistics yet.
    pub fn failed(text: impl Into<String>) -> Self {
        Self::Failed {
            text: text.into(),
            counted: false,
        }
    }
}

impl Vm {
    /// Creates a VM. Scripts see `redis_version` as `redis.REDIS_VERSION`.
    ///
    /// # Errors
    /// The stack cannot be allocated.
    pub fn new(kind: Kind, limits: Limits, redis_version: &'static str) -> std::io::Result<Self> {
        let mailbox = Rc::new(Mailbox::new(limits));
        let inner = Rc::clone(&mailbox);
        let stack = DefaultStack::new(STACK_BYTES)?;
        let coroutine = Coroutine::with_stack(stack, move |yielder, ()| {
            interpreter::run(yielder, &inner, kind, redis_version);
        });
        Ok(Self {
            coroutine: ManuallyDrop::new(coroutine),
            mailbox,
        })
    }

    /// The current limits.
    #[must_use]
    pub fn limits(&self) -> Limits {
        self.mailbox.limits.get()
    }

    /// Changes the limits from the next job on.
    pub fn set_limits(&self, limits: Limits) {
        self.mailbox.limits.set(limits);
    }

    pub(crate) fn compatibility(&self) -> Compatibility {
        self.mailbox.compatibility.get()
    }

    /// Changes the mode from the next job on. That also replaces
    /// `redis.REDIS_VERSION`, except for a library that is loading.
    pub fn set_compatibility(&self, compatibility: Compatibility) {
        self.mailbox.compatibility.set(compatibility);
    }

    /// Runs a job that calls no commands to its end.
    pub fn perform(&mut self, job: Job) -> Outcome {
        self.submit(job);
        while self.resume() != Request::Done {}
        self.outcome()
    }

    /// Prepares a script or function call, which [`Self::resume`] then runs.
    pub fn start(&self, job: Job, invocation: Invocation<'_>) {
        self.submit(job);
        let mailbox = &self.mailbox;
        let mut argv = mailbox.arguments.borrow_mut();
        argv.clear();
        for argument in invocation.arguments {
            argv.push(argument);
        }
        invocation.name.clone_into(&mut mailbox.name.borrow_mut());
        mailbox.position.replace(None);
        let mut result = mailbox.result.borrow_mut();
        result.truncate(0);
        result.set_protocol(invocation.protocol);
        mailbox.slice_ends.set(invocation.slice_ends);
        let steps_max = self.limits().steps_max;
        mailbox.steps_left.set((steps_max > 0).then_some(steps_max));
    }

    /// Seeds `math.random` with 0. The versions of Redis that log script calls do so before each one.
    pub fn reset_random(&self) {
        self.mailbox.random.set(random::SEED_ZERO);
    }

    /// Whether the script ran to its end, even if it returned an error reply.
    #[must_use]
    pub fn has_returned(&self) -> bool {
        self.mailbox.has_returned.get()
    }

    /// Whether the script has reached a limit that Redis lacks, even if it has caught the error.
    #[must_use]
    pub fn has_reached_limit(&self) -> bool {
        self.mailbox.has_reached_limit.get()
    }

    /// The name of the last script or function.
    #[must_use]
    pub fn script_name(&self) -> Ref<'_, String> {
        self.mailbox.name.borrow()
    }

    /// Records that the script has reached a limit that the server enforces.
    pub fn note_limit(&self) {
        self.mailbox.has_reached_limit.set(true);
    }

    /// Runs the job until it needs the server.
    pub fn resume(&mut self) -> Request {
        if self.coroutine.done() {
            return Request::Done;
        }
        match self.coroutine.resume(()) {
            CoroutineResult::Yield(request) => request,
            CoroutineResult::Return(()) => Request::Done,
        }
    }

    /// The command that the script has asked about.
    #[must_use]
    pub fn command(&self) -> Ref<'_, Argv> {
        self.mailbox.argv.borrow()
    }

    /// An empty buffer for the command's reply, bounded by the memory limit.
    #[must_use]
    pub fn command_reply(&self) -> RefMut<'_, Reply> {
        let mut reply = self.mailbox.reply.borrow_mut();
        reply.truncate(0);
        reply.set_protocol(self.mailbox.protocol.get());
        reply.set_bytes_max(self.limits().memory_bytes_max);
        reply
    }

    /// Answers [`Request::Check`]; `None` means that the command does not exist.
    pub fn set_permission(&self, permission: Option<bool>) {
        let unknown = "Invalid command passed to redis.acl_check_cmd()";
        self.mailbox.permission.set(permission.ok_or(unknown));
    }

    /// Answers [`Request::Check`] with an error.
    pub fn refuse_check(&self, error: &'static str) {
        self.mailbox.permission.set(Err(error));
    }

    /// Whether the script has computed for a measurable time since the last call of this method.
    #[must_use]
    pub fn take_has_computed(&self) -> bool {
        self.mailbox.has_computed.replace(false)
    }

    /// Sets when the script next yields with [`Request::Tick`].
    pub fn set_slice_end(&self, slice_ends: Instant) {
        self.mailbox.slice_ends.set(slice_ends);
    }

    /// Makes the script fail with this error. `pcall` cannot stop that.
    pub fn abort(&self, error: &'static str) {
        self.mailbox.abort_reason.set(Some(error));
    }

    /// How the job ended, after [`Request::Done`].
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        let outcome = self.mailbox.outcome.take();
        outcome.unwrap_or_else(|| Outcome::failed("ERR not enough memory to run scripts"))
    }

    /// Moves the script's return value to the end of `reply`.
    pub fn take_result(&self, reply: &mut Reply) {
        let mut result = self.mailbox.result.borrow_mut();
        reply.append(&mut result);
        result.shrink(KEPT_REPLY_BYTES_MAX);
    }

    /// The size of the Lua heap after the last job.
    #[must_use]
    pub fn used_bytes(&self) -> usize {
        self.mailbox.used_bytes.get()
    }

    /// Whether the Lua state is gone. Without [`Job::Quit`] that means it could not be created.
    #[must_use]
    pub fn has_exited(&self) -> bool {
        self.coroutine.done()
    }

    /// Closes the Lua state and frees its memory.
    pub fn quit(mut self) {
        self.perform(Job::Quit);
        if self.coroutine.done() {
            drop(ManuallyDrop::into_inner(self.coroutine));
        }
    }

    fn submit(&self, job: Job) {
        self.mailbox.abort_reason.set(None);
        self.mailbox.has_returned.set(false);
        self.mailbox.has_reached_limit.set(false);
        self.mailbox.deadline.set(None);
        self.mailbox.steps_left.set(None);
        self.mailbox.outcome.replace(None);
        self.mailbox.job.replace(Some(job));
    }
}

impl fmt::Debug for Vm {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Vm").finish_non_exhaustive()
    }
}

/// State shared between a [`Vm`] and the interpreter on its stack. Only one of them runs at a time.
#[derive(Debug)]
pub(crate) struct Mailbox {
    pub limits: Cell<Limits>,
    pub compatibility: Cell<Compatibility>,
    pub job: RefCell<Option<Job>>,
    pub outcome: RefCell<Option<Outcome>>,
    pub suspender: Suspender,
    /// The invocation's arguments.
    pub arguments: RefCell<Argv>,
    /// The command that the script calls.
    pub argv: RefCell<Argv>,
    /// The last command's reply, in the script's protocol.
    pub reply: RefCell<Reply>,
    /// The answer to [`Request::Check`].
    pub permission: Cell<Result<bool, &'static str>>,
    /// The script's protocol (`redis.setresp`).
    pub protocol: Cell<Protocol>,
    /// The script's return value, in the caller's protocol.
    pub result: RefCell<Reply>,
    /// The script's name in error messages.
    pub name: RefCell<String>,
    pub slice_ends: Cell<Instant>,
    /// When loading a library times out.
    pub deadline: Cell<Option<Instant>>,
    /// Remaining instructions, if they are limited.
    pub steps_left: Cell<Option<u64>>,
    pub interval: Interval,
    /// Once set, every instruction fails with this error.
    pub abort_reason: Cell<Option<&'static str>>,
    /// The chunk name and line of the last error.
    pub position: RefCell<Option<(String, i32)>>,
    /// The error of a library function, on its way to becoming a Lua value.
    pub native_error: RefCell<Option<NativeError>>,
    /// The size of the buffers that wait for script code to return.
    pub held_bytes: Cell<usize>,
    /// Set whenever the instruction hook runs.
    pub has_computed: Cell<bool>,
    pub has_returned: Cell<bool>,
    pub has_reached_limit: Cell<bool>,
    /// The state of `math.random`.
    pub random: Cell<u64>,
    pub used_bytes: Cell<usize>,
}

impl Mailbox {
    fn new(limits: Limits) -> Self {
        Self {
            limits: Cell::new(limits),
            compatibility: Cell::new(Compatibility::Seven),
            job: RefCell::default(),
            outcome: RefCell::default(),
            suspender: Suspender::default(),
            arguments: RefCell::default(),
            argv: RefCell::default(),
            reply: RefCell::default(),
            permission: Cell::new(Ok(false)),
            protocol: Cell::default(),
            result: RefCell::default(),
            name: RefCell::default(),
            slice_ends: Cell::new(Instant::now()),
            deadline: Cell::new(None),
            steps_left: Cell::new(None),
            interval: Interval::default(),
            abort_reason: Cell::new(None),
            position: RefCell::default(),
            native_error: RefCell::default(),
            held_bytes: Cell::new(0),
            has_computed: Cell::new(false),
            has_returned: Cell::new(false),
            has_reached_limit: Cell::new(false),
            random: Cell::new(random::UNSEEDED),
            used_bytes: Cell::new(0),
        }
    }

    /// Looks at an error that was raised, whether or not the script catches it.
    pub(crate) fn note_error(&self, text: &[u8]) {
        if limits::is_reported_by(text) {
            self.has_reached_limit.set(true);
        }
    }
}

#[cfg(test)]
mod memory_tests;
#[cfg(test)]
mod tests;
