//! The imports and exports that clients request: one at a time, and the results that INFO shows.

use std::path::PathBuf;
use std::time::Instant;

use holdfast_config::ExportOptions;
use holdfast_engine::digest::Digest;
use tokio::sync::mpsc::UnboundedReceiver;

use crate::platform::mailbox::Mailbox;
use crate::storage::export::Exported;

/// What is to be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Job {
    /// To write all data.
    Export(ExportOptions),
    /// To read files of other servers.
    Import(ImportOptions),
}

impl Job {
    /// The file or directory that it is about.
    #[must_use]
    pub const fn path(&self) -> &PathBuf {
        match self {
            Self::Export(wish) => &wish.path,
            Self::Import(wish) => &wish.path,
        }
    }
}

/// The errand under way, and how the last ones ended.
#[derive(Debug, Default)]
pub struct Jobs {
    /// The one under way, and since when.
    pub underway: Option<(Job, Instant)>,
    /// How the last export ended.
    pub last_export: Option<Result<Exported, String>>,
    /// How the last import ended.
    pub last_import: Option<Result<Imported, String>>,
    /// How many keys and commands the import under way, or the last one, has executed.
    pub items_count: u64,
    requests: Mailbox<Job>,
}

impl Jobs {
    /// Whether files of other servers are being read in.
    pub(crate) const fn is_importing(&self) -> bool {
        matches!(&self.underway, Some((Job::Import(_), _)))
    }

    /// Takes an errand, if none is under way.
    pub(crate) fn begin(&mut self, job: Job) -> bool {
        if self.underway.is_some() {
            return false;
        }
        self.underway = Some((job.clone(), Instant::now()));
        self.requests.send(job);
        true
    }

    pub(crate) const fn take_requests(&mut self) -> UnboundedReceiver<Job> {
        self.requests.take_receiver()
    }
}

/// What becomes of data that are there already.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Present {
    /// There must be none.
    #[default]
    Absent,
    /// They are removed first.
    Flushed,
    /// They stay; keys that arrive take the place of those of the same name.
    Replaced,
}

/// What is to be imported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportOptions {
    /// A file or a directory.
    pub path: PathBuf,
    /// What becomes of data that are there.
    pub present: Present,
}

/// What was imported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Imported {
    /// From where.
    pub path: PathBuf,
    /// Keys, commands and digest, as they were read and found.
    pub counts: Counts,
}

/// What was read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Keys of images.
    pub keys: u64,
    /// Keys of images that had expired.
    pub expired: u64,
    /// Values of modules that are not here, and what modules keep beside keys: left out by wish.
    pub skipped: u64,
    /// Commands.
    pub commands: u64,
    /// The digest of the keys of images.
    pub digest: Digest,
    /// In which a primary's stream goes on behind its image, until it selects another.
    pub stream_database: i64,
}
