//! The marker that names the options with a pending change, so that the next start can report their
//! loss. Another thread writes it: an operator must be able to change a node whose disk hangs.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use holdfast_config::options;
use tracing::warn;

use crate::platform::thread;
use crate::storage::marker::Marker;

/// Stands for the names in a marker that a full disk has left empty.
const UNKNOWN: &str = "unknown";
/// How long a command waits for the marker.
const WAIT_MAX: Duration = Duration::from_millis(100);

#[derive(Clone, Debug)]
pub(super) struct Record {
    dir: PathBuf,
    state: Arc<Mutex<State>>,
    writer_ended: Arc<Condvar>,
}

#[derive(Debug, Default)]
struct State {
    unsaved: Option<Vec<&'static str>>,
    has_writer: bool,
}

impl Record {
    pub(super) fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_owned(),
            state: Arc::default(),
            writer_ended: Arc::default(),
        }
    }

    /// Returns the names in the note that the previous process has left, and removes it from the directory.
    pub(super) fn take_names(&self, note: &[u8]) -> Vec<&'static str> {
        let found = note
            .split(u8::is_ascii_whitespace)
            .filter_map(options::find);
        let mut names: Vec<_> = found.map(|(_, option)| option.name).collect();
        if names.is_empty() {
            names.push(UNKNOWN);
        }
        self.save(Vec::new());
        names
    }

    /// Replaces the names, in the background.
    pub(super) fn save(&self, names: Vec<&'static str>) {
        let mut state = self.lock();
        state.unsaved = Some(names);
        if std::mem::replace(&mut state.has_writer, true) {
            return;
        }
        drop(state);
        let record = self.clone();
        if let Err(error) = thread::spawn("config-pending", move || record.write_all()) {
            self.lock().has_writer = false;
            report(&error);
        }
    }

    /// Blocks briefly, so that on a healthy disk a crash right after the reply is reported too.
    pub(super) fn await_saved(&self) {
        let is_unsaved = |state: &mut State| state.has_writer;
        let ended = &self.writer_ended;
        drop(ended.wait_timeout_while(self.lock(), WAIT_MAX, is_unsaved));
    }

    fn write_all(&self) {
        while let Some(names) = self.take_unsaved() {
            let written = match names.is_empty() {
                true => Marker::CONFIG_PENDING.remove(&self.dir),
                false => Marker::CONFIG_PENDING.set_with_note(&self.dir, &names.join("\n")),
            };
            written.unwrap_or_else(|error| report(&error));
        }
        self.writer_ended.notify_all();
    }

    fn take_unsaved(&self) -> Option<Vec<&'static str>> {
        let mut state = self.lock();
        state.has_writer = state.unsaved.is_some();
        state.unsaved.take()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn report(error: &io::Error) {
    warn!(%error, "cannot record which CONFIG changes are pending; a restart may misreport them");
}
