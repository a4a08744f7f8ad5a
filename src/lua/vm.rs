//! A Lua state on a stack of its own: a stackful coroutine that the core thread resumes.
//!
//! A script that calls a command suspends the whole stack, Lua's frames in C included; the core
//! executes the command with everything that it owns, and resumes. A script that runs for long
//! suspends in the same way, from a hook of the interpreter, and the core serves its sockets before
//! it resumes. So nothing of the core is ever lent to Lua, and a short script costs no thread.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::mem::ManuallyDrop;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use crate::Argv;
use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult};
use holdfast_engine::scripts::ScriptSha;
use holdfast_resp::{Protocol, Reply};

use crate::hook::Interval;
use crate::interpreter;

/// Room for Lua's nested calls in C, which Lua itself bounds, and for our own recursions, which have
/// bounds of their own. Pages that are never touched cost nothing.
const STACK_BYTES: usize = 16 << 20;

/// Which vm runs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Scripts.
    Eval,
    /// Functions.
    Function,
}

impl Kind {
    /// Its command.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Eval => "SCRIPT",
            Self::Function => "FUNCTION",
        }
    }
}

/// Why the coroutine gives way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// The words in the mailbox are a command to be executed.
    Call,
    /// The words in the mailbox are a command: may the user run it?
    Check,
    /// The slice of time is used up.
    Tick,
    /// The job is done.
    Done,
}

/// What the interpreter inside is to do next.
#[derive(Debug)]
pub enum Job {
    /// Compile a script.
    Compile(ScriptSha, Arc<[u8]>),
    /// Forget a script.
    Forget(ScriptSha),
    /// Run a script; the words are its keys, so many of them, and its arguments.
    Run(ScriptSha, usize),
    /// Run the text of a library and see which functions it registers.
    Load(Arc<[u8]>),
    /// Keep the functions that the last Load registered, after these are removed.
    Adopt(Vec<Box<[u8]>>),
    /// Remove these functions.
    Drop(Vec<Box<[u8]>>),
    /// Call a function by its name in lower case; the words are as for Run.
    CallFunction(Box<[u8]>, usize),
    /// End.
    Quit,
}

/// A function that a library registered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FunctionInfo {
    /// Its name as it was written.
    pub name: Vec<u8>,
    /// What it does.
    pub description: Option<Vec<u8>>,
    /// Its flags.
    pub flags: Vec<Vec<u8>>,
}

/// How a job ended.
#[derive(Debug)]
pub enum Outcome {
    /// Well; a reply, if there is one, is in the mailbox.
    Done,
    /// A library was run, and registered these.
    Loaded(Vec<FunctionInfo>),
    /// With an error; whether it was counted when a command answered it.
    Failed {
        /// The text on the wire.
        text: String,
        /// It came from a command.
        counted: bool,
    },
}

impl Outcome {
    /// An error that nobody has counted yet.
    pub fn failed(text: impl Into<String>) -> Self {
        Self::Failed {
            text: text.into(),
            counted: false,
        }
    }
}

/// What the core and the interpreter inside hand each other.
#[derive(Debug)]
pub struct Mailbox {
    pub job: RefCell<Option<Job>>,
    pub outcome: RefCell<Option<Outcome>>,
    pub words: RefCell<Argv>,
    /// What the last command answered, in the script's protocol.
    pub reply: RefCell<Reply>,
    /// What `Check` answered; nothing if there is no such command.
    pub permission: Cell<Option<bool>>,
    /// The script's protocol (`redis.setresp`).
    pub protocol: Cell<Protocol>,
    /// What the script answers, in its caller's protocol.
    pub result: RefCell<Reply>,
    /// What stands behind `script:` in errors.
    pub name: RefCell<String>,
    /// When the script is to give way.
    pub slice_ends: Cell<Instant>,
    /// When it is to fail; for the loading of libraries.
    pub deadline: Cell<Option<Instant>>,
    /// Interpreter steps that are left; nothing for no limit.
    pub steps_left: Cell<Option<u64>>,
    /// How often the hook looks.
    pub(crate) interval: Interval,
    /// Why it must end: every step fails from then on.
    pub abort_reason: Cell<Option<&'static str>>,
    /// Where the last error came from.
    pub position: RefCell<Option<(String, i32)>>,
    /// The script has run for a while since this was last reset.
    pub has_run_on: Cell<bool>,
    /// Bytes that Lua uses.
    pub used_bytes: Cell<usize>,
}

impl Mailbox {
    fn new() -> Self {
        Self {
            job: RefCell::default(),
            outcome: RefCell::default(),
            words: RefCell::default(),
            reply: RefCell::default(),
            permission: Cell::new(None),
            protocol: Cell::default(),
            result: RefCell::default(),
            name: RefCell::default(),
            slice_ends: Cell::new(Instant::now()),
            deadline: Cell::new(None),
            steps_left: Cell::new(None),
            interval: Interval::default(),
            abort_reason: Cell::new(None),
            position: RefCell::default(),
            has_run_on: Cell::new(false),
            used_bytes: Cell::new(0),
        }
    }
}

/// One Lua state.
pub struct Vm {
    // Never dropped while it is suspended inside a script: that would unwind through frames in C.
    // `quit` lets it return first; a process that ends in the middle of a script leaves it.
    coroutine: ManuallyDrop<Coroutine<(), Request, ()>>,
    pub mailbox: Rc<Mailbox>,
}

impl fmt::Debug for Vm {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Vm").finish_non_exhaustive()
    }
}

impl Vm {
    /// A new state that may use so many bytes.
    ///
    /// # Errors
    /// There is no memory for its stack.
    pub fn new(kind: Kind, memory_bytes_max: usize) -> std::io::Result<Self> {
        let mailbox = Rc::new(Mailbox::new());
        let inner = Rc::clone(&mailbox);
        let stack = DefaultStack::new(STACK_BYTES)?;
        let coroutine = Coroutine::with_stack(stack, move |yielder, ()| {
            interpreter::live(yielder, &inner, kind, memory_bytes_max);
        });
        Ok(Self {
            coroutine: ManuallyDrop::new(coroutine),
            mailbox,
        })
    }

    /// Lets it go on until it asks for something.
    pub fn resume(&mut self) -> Request {
        if self.coroutine.done() {
            return Request::Done;
        }
        match self.coroutine.resume(()) {
            CoroutineResult::Yield(ask) => ask,
            CoroutineResult::Return(()) => Request::Done,
        }
    }

    /// Whether it has ended: of itself only where there was no memory for a Lua state.
    pub fn is_over(&self) -> bool {
        self.coroutine.done()
    }

    /// Gives it its next job; `resume` does it.
    pub fn give(&self, job: Job) {
        self.mailbox.abort_reason.set(None);
        self.mailbox.deadline.set(None);
        self.mailbox.outcome.replace(None);
        self.mailbox.job.replace(Some(job));
    }

    /// How the job ended, once `resume` has said that it did.
    pub fn outcome(&self) -> Outcome {
        let outcome = self.mailbox.outcome.take();
        outcome.unwrap_or_else(|| Outcome::failed("ERR there is no memory to run scripts"))
    }

    /// Does a job that calls no commands.
    pub fn perform(&mut self, job: Job) -> Outcome {
        self.give(job);
        while self.resume() != Request::Done {}
        self.outcome()
    }

    /// Ends it, and gives its memory back.
    pub fn quit(mut self) {
        self.give(Job::Quit);
        while self.resume() != Request::Done {}
        if self.coroutine.done() {
            drop(ManuallyDrop::into_inner(self.coroutine));
        }
    }
}
