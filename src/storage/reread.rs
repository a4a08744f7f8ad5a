//! Reads stored files again from the disk, to find damage before they are needed. `node::tasks::disk_check` calls it
//! on a thread of its own.
//!
//! Files are removed and replaced meanwhile. One counts as damaged only if two reads have failed and it still has its name.
//! One that has lost its name is closed soon, because its space may be needed.

use std::error::Error;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use holdfast_engine::level::FormatLevel;
use holdfast_ledger::volume::VolumeName;
use holdfast_metadata::Folder;
use holdfast_wal::archive::verify_archived;
use holdfast_wal::uncached::{self, ReadOnce};
use holdfast_wal::{Damage, Wal, is_damage, is_media_error};
use tracing::warn;

use crate::platform::allocator;
use crate::storage::history::GROUP;
use crate::storage::identity::{self, Identity, IdentityError};
use crate::storage::snapshot::reader;

/// The rate is kept, and the page cache is emptied, in steps of this size.
const STEP_BYTES: u64 = 256 << 10;
/// The longest sleep before the limit is read again.
const SLEEP_MAX: Duration = Duration::from_secs(1);

/// Reads files within a rate limit.
pub(crate) struct Rereader {
    /// Bytes per second; 0 for no limit. It may change at any time.
    rate_bytes_max: Arc<AtomicU64>,
    step_began: Instant,
    step_bytes: u64,
}

impl Rereader {
    pub(crate) fn new(rate_bytes_max: Arc<AtomicU64>) -> Self {
        Self {
            rate_bytes_max,
            step_began: Instant::now(),
            step_bytes: 0,
        }
    }

    /// What is wrong with a snapshot or a base, if anything is.
    pub(crate) fn snapshot(&mut self, path: &Path) -> Option<String> {
        examine(path, |file, size, is_named| {
            reader::check_stream(Paced(ReadOnce::new(file), self, is_named), size)
        })
    }

    /// What is wrong with an archived segment, if anything is.
    pub(crate) fn archived_segment(&mut self, path: &Path) -> Option<String> {
        examine(path, |file, size, is_named| {
            // The rest of a removed segment is read at full speed.
            let mut pace = |bytes| drop(self.pace(bytes, is_named));
            let verified = allocator::exempt(|| verify_archived(path, &mut pace));
            uncache(&file, size);
            verified
        })
    }

    /// What is wrong with the file of a volume, if it has one.
    pub(crate) fn volume(&mut self, folder: &Folder, name: VolumeName) -> Option<String> {
        examine(&folder.path_of(name), |file, _, is_named| {
            allocator::exempt(|| {
                let mut bytes = Vec::new();
                Paced(ReadOnce::new(file), self, is_named).read_to_end(&mut bytes)?;
                name.verify(&bytes)
            })
        })
    }

    /// What keeps the identity file of `dir` from being the `known` one, if anything does. A running node may have
    /// joined a cluster or raised its level since.
    pub(crate) fn identity(dir: &Path, known: &Identity, level: FormatLevel) -> Option<String> {
        let path = identity::path(dir);
        if matches!(path.try_exists(), Ok(false)) {
            return Some("the file is missing".to_owned());
        }
        let is_known = |found: Identity| {
            let has_cluster = known.cluster_id.is_none() || found.cluster_id == known.cluster_id;
            found.log_id == known.log_id && has_cluster
        };
        examine(&path, |_, _, _| {
            match (Identity::load(dir, None), identity::format_level(dir)) {
                (Ok(found), Ok(stored))
                    if stored >= level && found.clone().is_some_and(is_known) =>
                {
                    Ok(())
                }
                (Err(IdentityError::Io { source, .. }), _)
                | (_, Err(IdentityError::Io { source, .. })) => Err(source),
                _ => Err(io::Error::other("its contents have changed")),
            }
        })
    }

    /// The last damage in the log.
    pub(crate) fn log(&mut self, wal: &Wal) -> Option<Damage> {
        let mut pace = |bytes| drop(self.pace(bytes, &|| true));
        allocator::exempt(|| wal.reread(GROUP, &mut pace))
    }

    /// Fails instead of sleeping if the file has lost its name.
    fn pace(&mut self, bytes: u64, is_named: &dyn Fn() -> bool) -> io::Result<()> {
        self.step_bytes += bytes;
        if self.step_bytes < STEP_BYTES {
            return Ok(());
        }
        while let rate @ 1.. = self.rate_bytes_max.load(Ordering::Relaxed) {
            if !is_named() {
                return Err(ErrorKind::NotFound.into());
            }
            let due = Duration::from_secs_f64(self.step_bytes as f64 / rate as f64);
            let Some(left) = due.checked_sub(self.step_began.elapsed()) else {
                break;
            };
            std::thread::sleep(left.min(SLEEP_MAX));
        }
        (self.step_began, self.step_bytes) = (Instant::now(), 0);
        Ok(())
    }
}

struct Paced<'a>(ReadOnce, &'a mut Rereader, &'a dyn Fn() -> bool);

impl Read for Paced<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(into)?;
        self.1.pace(count as u64, self.2)?;
        Ok(count)
    }
}

/// `verify` gets the open file, its size, and a test of whether it still has its name.
fn examine<E: Error + 'static>(
    path: &Path,
    mut verify: impl FnMut(File, u64, &dyn Fn() -> bool) -> Result<(), E>,
) -> Option<String> {
    let cannot_check = |error: &dyn Error| {
        warn!(path = %path.display(), %error, "cannot check a file for damage");
        None
    };
    let mut attempt = || {
        let opened = File::open(path).and_then(|file| Ok((file.metadata()?, file)));
        let (metadata, file) = match opened {
            Ok(opened) => opened,
            Err(error) if is_media_error(&error) => return Some(error.to_string()),
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            Err(error) => return cannot_check(&error),
        };
        uncache(&file, metadata.len());
        let is_named = || fs::metadata(path).is_ok_and(|it| it.ino() == metadata.ino());
        let verified = verify(file, metadata.len(), &is_named);
        let fault = verified.err().filter(|_| is_named())?;
        if !is_damage(&fault) {
            return cannot_check(&fault);
        }
        Some(fault.to_string())
    };
    attempt().and_then(|_| attempt())
}

fn uncache(file: &File, size: u64) {
    for step in 0..size.div_ceil(STEP_BYTES) {
        // Without the advice, the cached copy is checked.
        let _ = uncached::forget(file, step * STEP_BYTES, (step + 1) * STEP_BYTES);
    }
}
