//! Fetches what a command needs from files before it starts. The command is parked meanwhile, so it
//! has done nothing if its client leaves or another node becomes the leader.
//!
//! Each dispatch declares the inputs again, since the options may have changed. They serve one
//! command line, and no later one.

use std::any::Any;
use std::cell::Cell;
use std::fmt::Debug;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use holdfast_engine::command::Flags;

use crate::client::registry::Registered;
use crate::client::session::{Session, SessionId};
use crate::node::core::{Core, Shared};
use crate::platform::thread;

/// Something that must be read from a file, or be on the disk, before a command runs.
pub(crate) trait Input: Debug + PartialEq + Send + 'static {
    type Value: Clone + Debug + Send;

    /// Whether it comes from other servers, for which the file thread must not wait.
    const IS_REMOTE: bool = false;

    /// Does the I/O.
    fn fetch(&self) -> Self::Value;

    /// Takes back what [`Self::fetch`] has written, because no handler asked for the value.
    fn revert(&self, _value: &Self::Value, _core: &Core) {}
}

/// Names the inputs of one command line.
pub(crate) type Declare = fn(&mut Plan<'_>, &Registered, &[&[u8]]);

/// The inputs of a command, or of the commands of a transaction.
pub(crate) struct Plan<'a> {
    pub(crate) core: &'a Core,
    pub(crate) session: &'a Session,
    /// The configuration after the commands so far, if they change it.
    pub(crate) config: Option<holdfast_config::Config>,
    known: &'a [Box<dyn AnySlot>],
    missing: Vec<Box<dyn AnySlot>>,
}

impl<'a> Plan<'a> {
    /// A plan that knows what has been fetched for the session's command.
    pub(crate) fn new(core: &'a Core, session: &'a Session) -> Self {
        let fetched = core.files.fetched.get(&session.id);
        Self {
            core,
            session,
            config: None,
            known: fetched.map_or(&[], |it| &it.slots),
            missing: Vec::new(),
        }
    }

    /// Declares all inputs of a command line.
    pub(crate) fn declare(&mut self, command: &Registered, line: &[&[u8]]) {
        (self.core.files.declare)(self, command, line);
    }

    /// The declared inputs that have yet to be fetched.
    pub(crate) fn into_missing(self) -> Vec<Box<dyn AnySlot>> {
        self.missing
    }

    /// Declares an input. Returns its value if that has been fetched.
    pub(crate) fn add<I: Input>(&mut self, input: I) -> Option<I::Value> {
        if let Some(slot) = find(self.known, &input).or_else(|| find(&self.missing, &input)) {
            return slot.value.clone();
        }
        self.missing.push(Box::new(Slot {
            input,
            value: None,
            is_used: Cell::new(false),
        }));
        None
    }
}

/// What has been fetched for a session's command.
#[derive(Debug, Default)]
pub(super) struct Fetched {
    slots: Vec<Box<dyn AnySlot>>,
    /// Counts the commands, so that a late result is not taken for the next one's.
    generation: u64,
    is_fetching: bool,
}

#[derive(Debug)]
struct Slot<I: Input> {
    input: I,
    value: Option<I::Value>,
    is_used: Cell<bool>,
}

pub(crate) trait AnySlot: Any + Debug + Send {
    fn is_remote(&self) -> bool;
    fn fetch(&mut self);
    fn revert_if_unused(&self, core: &Core);
}

impl<I: Input> AnySlot for Slot<I> {
    fn is_remote(&self) -> bool {
        I::IS_REMOTE
    }

    fn fetch(&mut self) {
        self.value = Some(self.input.fetch());
    }

    fn revert_if_unused(&self, core: &Core) {
        if let Some(value) = self.value.as_ref().filter(|_| !self.is_used.get()) {
            self.input.revert(value, core);
        }
    }
}

/// The newest slot of an input.
fn find<'a, I: Input>(slots: &'a [Box<dyn AnySlot>], input: &I) -> Option<&'a Slot<I>> {
    slots
        .iter()
        .filter_map(|slot| (&**slot as &dyn Any).downcast_ref::<Slot<I>>())
        .rfind(|it| it.input == *input)
}

/// The value of an input of the running command. It is fetched here and now only in a simulation,
/// and in a script that DEBUG has allowed to run such commands.
pub(crate) fn value<I: Input>(core: &Core, session: &Session, input: &I) -> I::Value {
    fetched(core, session, input).unwrap_or_else(|| input.fetch())
}

/// Like [`value`], for an input that the command can do without.
pub(crate) fn fetched<I: Input>(core: &Core, session: &Session, input: &I) -> Option<I::Value> {
    let fetched = core.files.fetched.get(&session.id);
    let fetched = fetched.filter(|_| !session.is_script);
    let slot = fetched.and_then(|fetched| find(&fetched.slots, input))?;
    slot.is_used.set(true);
    slot.value.clone()
}

/// Lets the later commands of a transaction read what the running one is about to write.
pub(crate) fn note_written(core: &mut Core, session: &Session, path: PathBuf, bytes: &Arc<[u8]>) {
    if let Some(fetched) = core.files.fetched.get_mut(&session.id) {
        fetched.slots.push(Box::new(Slot {
            input: Contents(path),
            value: Some(Ok(Arc::clone(bytes))),
            is_used: Cell::new(false),
        }));
    }
}

/// Whether a command may have inputs. Only an administrator's commands do.
#[inline]
pub(crate) fn are_possible(core: &Core, session: &Session, command: &Registered) -> bool {
    command.has(Flags::ADMIN)
        || command.has(Flags::RUNS_TRANSACTION) && core.files.fetched.contains_key(&session.id)
}

fn of(core: &mut Core, id: SessionId) -> &mut Fetched {
    core.files.fetched.entry(id).or_default()
}

pub(crate) fn start_fetch(
    core: &mut Core,
    shared: Shared,
    id: SessionId,
    mut slots: Vec<Box<dyn AnySlot>>,
) {
    if super::thread(core).is_full() || std::mem::replace(&mut of(core, id).is_fetching, true) {
        return;
    }
    let generation = of(core, id).generation;
    let remote: Vec<_> = slots.extract_if(.., |slot| slot.is_remote()).collect();
    let fetch_all = |mut slots: Vec<Box<dyn AnySlot>>| {
        slots.iter_mut().for_each(|slot| slot.fetch());
        slots
    };
    let result = super::thread(core).run(move || fetch_all(slots));
    tokio::task::spawn_local(async move {
        let mut slots = result.await;
        if !remote.is_empty() {
            // Without a thread they are still missing, and the command asks again.
            let fetched = thread::run("remote-input", move || fetch_all(remote)).await;
            slots.extend(fetched.unwrap_or_default());
        }
        let core = &mut *shared.borrow_mut();
        if let Some(fetched) = core.files.fetched.get_mut(&id) {
            fetched.is_fetching = false;
            if fetched.generation == generation {
                fetched.slots.append(&mut slots);
            }
        }
        slots.iter().for_each(|slot| slot.revert_if_unused(core));
        core.clients.wake(id);
    });
}

pub(crate) fn release(core: &mut Core, id: SessionId) {
    let fetched = of(core, id);
    fetched.generation += 1;
    for slot in std::mem::take(&mut fetched.slots) {
        slot.revert_if_unused(core);
    }
}

/// Drops the inputs of a session that has ended.
pub(crate) fn forget(core: &mut Core, id: SessionId) {
    let fetched = core.files.fetched.remove(&id);
    for slot in fetched.into_iter().flat_map(|it| it.slots) {
        slot.revert_if_unused(core);
    }
}

/// The contents of a file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Contents(pub(crate) PathBuf);

impl Input for Contents {
    type Value = Result<Arc<[u8]>, Arc<io::Error>>;

    fn fetch(&self) -> Self::Value {
        std::fs::read(&self.0).map(Into::into).map_err(Arc::new)
    }
}
