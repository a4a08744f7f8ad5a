//! `Presence`: keeps a copy of a data directory out of the backup while its original is backed up. It is
//! for the copies that `addresses` lets pass, such as one in another network with the same names.
//!
//! Only the *place* of such a copy differs: the machine's boot, the device and the inode. A move or a
//! reboot changes those too.
//!
//! So a run that follows records its directory's place in the backup. A run that finds another place
//! there adds a challenge, and waits. The first run removes the challenge if its node is running. If
//! the challenge stays, the directory has moved.
//!
//! The original may have no uploader of its own. So a directory that its node has marked as a copy also
//! challenges all unmarked ones.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Instant;

use serde::{Deserialize, Serialize};

use super::BackupOptions;
use super::destination::{Destination, REST_MAX};
use super::takeover::{ANSWER_TIME, POLL_INTERVAL};
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::base::report::shown_path;
use crate::base::stdio::note;
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::manifest::ROOT_NAME;
use crate::inputs::backup::store::{Store, Version};
use crate::inputs::timeline::Timeline;

const BOOT_ID_PATH: &str = "/proc/sys/kernel/random/boot_id";
/// In the directory of a node that has found its original running.
const COPY_MARKER: &str = "copy-of-cluster";
const NAME_PREFIX: &str = "holdfast-uploader-";

pub(super) struct Presence<'o> {
    /// Of the location, so that the records outlast a takeover.
    top: Arc<dyn Store>,
    options: &'o BackupOptions,
    /// The log id that has passed the check, and whether it was marked as a copy then. Dropping the sender
    /// ends the thread that answers for it.
    checked: Option<(String, bool, mpsc::Sender<()>)>,
}

/// The object of one data directory.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    place: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_copy: bool,
    /// The place of a run that waits for an answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    challenger: Option<String>,
}

impl<'o> Presence<'o> {
    pub(super) const fn new(top: Arc<dyn Store>, options: &'o BackupOptions) -> Self {
        Self {
            top,
            options,
            checked: None,
        }
    }

    /// Fails if the source is a copy of a directory that another run follows. Once it has passed,
    /// this makes no further request.
    pub(super) fn check(
        &mut self,
        source: &dyn Timeline,
        destination: &Destination<'_>,
        interrupt: &Interrupt,
    ) -> Result<(), BackupError> {
        let (top, log_id) = (&*self.top, source.log_id());
        let is_copy = is_marked_copy(&self.options.source);
        let is_checked = self
            .checked
            .as_ref()
            .is_some_and(|it| it.0 == log_id && it.1 == is_copy);
        if is_checked || !source.is_current() || destination.tip().is_none() {
            return Ok(());
        }
        let own = Record::of(&self.options.source)?;
        let suspects = match is_copy {
            true => recorded_ids(top)?,
            false => vec![log_id.clone()],
        };
        for id in suspects {
            let may_be_original =
                |it: &Record| it.place != own.place && (id == log_id || !it.is_copy);
            let (found, version) = Record::read(top, &id)?;
            let Some(other) = found.filter(may_be_original) else {
                continue;
            };
            // A stopped copy without newer entries, such as a volume's snapshot, can add no history.
            let end = destination.tip().map_or(0, |tip| tip.index);
            if !source.is_live() && source.horizon(interrupt)? <= end {
                return Ok(());
            }
            let challenge = Record {
                challenger: Some(own.place.clone()),
                ..other
            };
            challenge.write(top, &id, version.as_ref())?;
            self.await_silence(&id, may_be_original, interrupt)?;
        }
        let (sender, stop) = mpsc::channel();
        if self.options.follow.is_some() {
            own.publish(top, &log_id)?;
            self.start_answering(log_id.clone(), stop)?;
        }
        self.checked = Some((log_id, is_copy, sender));
        Ok(())
    }

    /// Watches a challenge for as long as a run needs to answer, and then removes the record.
    fn await_silence(
        &self,
        log_id: &str,
        may_be_original: impl Fn(&Record) -> bool,
        interrupt: &Interrupt,
    ) -> Result<(), BackupError> {
        let (began, wait) = (Instant::now(), REST_MAX + ANSWER_TIME);
        let shown = shown_path(&self.options.source);
        note(&format!(
            "{shown} has moved, or its machine has restarted; checking for {} that it is not a copy",
            humantime::format_duration(wait)
        ));
        while began.elapsed() < wait {
            interrupt.sleep(POLL_INTERVAL)?;
            match Record::read(&*self.top, log_id)?.0 {
                Some(found) if !may_be_original(&found) => return Ok(()),
                Some(found) if found.challenger.is_none() => {
                    return Err(BackupError::Refused {
                        path: self.top.location().to_path_buf(),
                        what: format!(
                            "{shown} is a copy of a data directory whose node is running, and is backed up here. \
                             Give --to a new directory or prefix. If the other one is the copy, stop its uploader"
                        ),
                    });
                }
                _ => {}
            }
        }
        self.top.delete(&[name_of(log_id)])
    }

    /// A thread answers, because the upload of a base can take hours.
    fn start_answering(&self, log_id: String, stop: mpsc::Receiver<()>) -> Result<(), BackupError> {
        let (top, options) = (Arc::clone(&self.top), self.options.clone());
        let started = std::thread::Builder::new().spawn(move || {
            while stop.recv_timeout(REST_MAX) == Err(RecvTimeoutError::Timeout) {
                // The uploads meet the same failures, and report them.
                drop(answer(&*top, &options, &log_id));
            }
        });
        let failed = BackupError::io("start a thread for", self.top.location());
        started.map(drop).map_err(failed)
    }
}

/// Restores this run's record, if its node is running.
fn answer(top: &dyn Store, options: &BackupOptions, log_id: &str) -> Result<(), BackupError> {
    let own = Record::of(&options.source)?;
    let (found, version) = Record::read(top, log_id)?;
    if found.as_ref() == Some(&own) {
        return Ok(());
    }
    let source = options.open_source()?;
    // Without the root object, the location may be a bare mount point.
    match source.is_live() && source.log_id() == log_id && top.get(ROOT_NAME)?.is_some() {
        true => own.write(top, log_id, version.as_ref()),
        false => Ok(()),
    }
}

impl Record {
    fn of(directory: &Path) -> Result<Self, DoctorError> {
        let metadata = fs::metadata(directory).map_err(DoctorError::io("read", directory))?;
        // Without /proc, the device and the inode must do.
        let boot_id = fs::read_to_string(BOOT_ID_PATH).unwrap_or_default();
        Ok(Self {
            place: format!("{} {} {}", boot_id.trim(), metadata.dev(), metadata.ino()),
            is_copy: is_marked_copy(directory),
            challenger: None,
        })
    }

    /// A damaged object counts as none.
    fn read(top: &dyn Store, log_id: &str) -> Result<(Option<Self>, Option<Version>), BackupError> {
        let (bytes, version) = top.get(&name_of(log_id))?.unzip();
        let record = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        Ok((record, version))
    }

    /// Stores it, unless the backup has a record. Only a running node may remove a challenge.
    fn publish(&self, top: &dyn Store, log_id: &str) -> Result<(), BackupError> {
        match Self::read(top, log_id)? {
            (Some(_), _) => Ok(()),
            (None, version) => self.write(top, log_id, version.as_ref()),
        }
    }

    fn write(
        &self,
        top: &dyn Store,
        log_id: &str,
        old: Option<&Version>,
    ) -> Result<(), BackupError> {
        let text = serde_json::to_string(self).expect("texts always serialize") + "\n";
        top.swap(&name_of(log_id), old, text.as_bytes()).map(drop)
    }
}

fn is_marked_copy(directory: &Path) -> bool {
    directory.join(COPY_MARKER).exists()
}

/// The log ids of the directories that have a record.
fn recorded_ids(top: &dyn Store) -> Result<Vec<String>, BackupError> {
    let names = top.list_as_stored("")?.into_iter().map(|it| it.name);
    let id_in = |name: String| {
        let id = name.strip_prefix(NAME_PREFIX)?;
        Some(id.split('.').next()?.to_owned())
    };
    Ok(names.filter_map(id_in).collect())
}

fn name_of(log_id: &str) -> String {
    format!("{NAME_PREFIX}{log_id}")
}
