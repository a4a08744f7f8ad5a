//! How commands use files although the command thread never waits for a disk. The I/O runs on the
//! [`FileThread`], and only the command's own session waits for it.
//!
//! - `inputs`: what a command needs from a file is fetched before it starts, for EXEC that of all
//!   its commands. So it still runs in one step.
//! - `paths`, `import_options`: the paths that clients name; the arguments of an import.
//!
//! What a command writes is queued while it runs, and its reply waits (`exec::file_writes`).
//!
//! A task uses the thread directly. See "File I/O" in `docs/internals/invariants.md`.

pub(crate) mod import_options;
pub(crate) mod inputs;
pub(crate) mod paths;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use holdfast_config::options::Settings;
use holdfast_config::rewrite::Added;
use tokio::sync::Semaphore;

use crate::client::session::SessionId;
use crate::node::core::{Core, Shared};
use crate::platform::clock;
use crate::platform::file_thread::FileThread;
use crate::storage::users_file;
use inputs::{Declare, Fetched};

/// How often a failed write of the lent password is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How many reads use volumes at a time, each on a thread, and how many writes.
const VOLUME_READERS_MAX: usize = 2;

/// Rewrites the configuration file.
pub(crate) type Rewrite = fn(&Path, &Settings, Added) -> io::Result<()>;

/// The file thread, and what the sessions have fetched through it.
#[derive(Debug)]
pub(crate) struct Files {
    thread: FileThread,
    users_writer: users_file::Writer,

    core: Weak<RefCell<Core>>,
    declare: Declare,
    pub(crate) rewrite: Rewrite,
    /// The sessions that have sent an administrator's command.
    fetched: BTreeMap<SessionId, Fetched>,
    /// One for each read that may use a ledger's volumes now.
    pub(crate) seats: Arc<Semaphore>,
    /// The same for writes, so that a refund never waits behind reports.
    pub(crate) writers_seats: Arc<Semaphore>,
}

impl Files {
    pub(crate) fn start() -> Self {
        Self {
            thread: FileThread::start(),
            users_writer: users_file::Writer::default(),

            core: Weak::new(),
            declare: |_, _, _| {},
            rewrite: |_, _, _| Err(io::Error::other("the node does not serve yet")),
            fetched: BTreeMap::new(),
            seats: Arc::new(Semaphore::new(VOLUME_READERS_MAX)),
            writers_seats: Arc::new(Semaphore::new(VOLUME_READERS_MAX)),
        }
    }

    /// The core, for a task that a client's command starts.
    pub(crate) fn core(&self) -> Shared {
        self.core
            .upgrade()
            .expect("it was connected before it served")
    }

    /// The core, unless the I/O has to run at once.
    pub(crate) fn shared(&self) -> Option<Shared> {
        self.core.upgrade().filter(|_| self.thread.is_running())
    }
}

/// Gives the node what only the modules above it know. Called before it serves.
pub(crate) fn connect(shared: &Shared, declare: Declare, rewrite: Rewrite) {
    let mut core = shared.borrow_mut();
    let files = &mut core.files;
    (files.core, files.declare, files.rewrite) = (Rc::downgrade(shared), declare, rewrite);
}

/// The node's file thread.
pub(crate) const fn thread(core: &Core) -> &FileThread {
    &core.files.thread
}

/// Runs a job of a task on the file thread.
pub(crate) async fn run<T: Send + 'static>(
    shared: &Shared,
    job: impl FnOnce() -> T + Send + 'static,
) -> T {
    let result = thread(&shared.borrow()).run(job);
    result.await
}

/// Saves the lent password on the file thread. [`retry_users_files`] repeats that if it fails.
pub(crate) fn save_lent_password(core: &Core, text: Vec<u8>) {
    let (writer, dir) = (core.files.users_writer.clone(), core.config.dir.clone());
    thread(core).spawn(move || writer.write(&dir, text));
}

/// The task that saves what [`save_lent_password`] could not, as on a full disk.
pub(crate) async fn retry_users_files(shared: Shared) {
    loop {
        clock::tick(RETRY_INTERVAL).await;
        let writer = shared.borrow().files.users_writer.clone();
        let dir = shared.borrow().config.dir.clone();
        run(&shared, move || writer.retry(&dir)).await;
    }
}
