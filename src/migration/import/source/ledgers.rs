//! Sends a ledger's head after its other keys and its volumes, so that it takes no call before it is whole.
//! A volume that the source lacks is a loss, and becomes a gap.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::mem::take;
use std::path::Path;

use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::ledger::{import_mark_key, owner_of, volumes};
use holdfast_engine::level::FormatLevel;
use holdfast_engine::state::Route;
use holdfast_engine::value::Value;
use holdfast_ledger::volume::Listed;

use super::{Arrival, Batch, Reader, SourceError};
use crate::migration::import::item::Item;
use crate::migration::import::volumes::Wanted;
use crate::storage::export::volumes::{folder_beside, ledger_listed_by};
use crate::storage::volumes::files::with_path;

/// What is still to be sent of the ledgers that have begun to arrive.
#[derive(Debug, Default)]
pub(super) struct Pending {
    begun: BTreeSet<(DatabaseIndex, Vec<u8>)>,
    /// Those that the keys of the current file list.
    volumes: Vec<Wanted>,
    pub(super) heads: Vec<Item>,
}

impl Reader<'_> {
    /// If a key lists volumes, reads them all. Exactly those that cannot be read are gaps in the list afterwards.
    pub(super) fn mark_gaps(
        &mut self,
        path: &Path,
        key: &[u8],
        value: &mut Value,
    ) -> Result<(), SourceError> {
        let Some(ledger) = ledger_listed_by(key) else {
            return Ok(());
        };
        if self.settings.route == Route::Replica {
            return Err(SourceError::without_volumes(key));
        }
        let (folder, mut lost) = (folder_beside(path), Vec::new());
        for listed in volumes::with_gaps_in(key, value.as_ref()) {
            let name = listed.volume.name();
            let cause = folder.read(name).err();
            if cause.is_some() != listed.is_gap {
                volumes::toggle_in(value, listed, &self.settings.encodings);
            }
            let Some(cause) = cause else { continue };
            let error = with_path(&folder, name, &cause);
            match listed.is_gap {
                _ if self.settings.level < FormatLevel::TEN => {
                    return Err(SourceError::GapsTooEarly(error.to_string()));
                }
                true => {}
                false if is_loss(&cause) => lost.push((listed, error)),
                false => return Err(SourceError::Volume(error)),
            }
        }
        let follows = |one: &(Listed, _), next: &(Listed, _)| {
            one.0.earlier_count + one.0.volume.count == next.0.earlier_count
        };
        let runs = lost.chunk_by(follows);
        self.losses.extend(runs.map(|it| loss_of(ledger, it)));
        Ok(())
    }

    /// Notes a key, or a fragment of its value, that is about to be sent.
    pub(super) fn note_part(
        &mut self,
        database: u32,
        key: &[u8],
        part: &Value,
    ) -> Result<(), SourceError> {
        let Some(ledger) = owner_of(key) else {
            return Ok(());
        };
        let database = DatabaseIndex(database);
        if self.ledgers.begun.insert((database, ledger.to_vec())) {
            (self.batches)(Batch::Ledger((database, ledger.to_vec()), Arrival::Begins))?;
        }
        let listed = volumes::listed_in(key, part.as_ref());
        self.ledgers.volumes.extend(listed.iter().map(|it| Wanted {
            database,
            ledger: ledger.to_vec(),
            name: it.name(),
        }));
        Ok(())
    }

    pub(super) fn send_volumes(&mut self, path: &Path) -> Result<(), SourceError> {
        for wanted in take(&mut self.ledgers.volumes) {
            self.send_batch()?;
            (self.batches)(Batch::Volume(path.to_owned(), wanted))?;
        }
        Ok(())
    }

    /// Completes the ledgers: at the end of the source, or before commands that may change them.
    pub(super) fn end_ledgers(&mut self) -> Result<(), SourceError> {
        let Pending { begun, heads, .. } = take(&mut self.ledgers);
        heads.into_iter().try_for_each(|it| self.push(it))?;
        self.send_batch()?;
        let mut ends = begun.into_iter().map(|it| Batch::Ledger(it, Arrival::Ends));
        ends.try_for_each(&mut *self.batches)
    }
}

/// Whether another import has left this key in the source. This one sets its own.
pub(super) fn is_import_mark(key: &[u8]) -> bool {
    owner_of(key)
        .and_then(import_mark_key)
        .is_some_and(|it| it == key)
}

/// A file that may not be read, for example, is not lost.
fn is_loss(error: &io::Error) -> bool {
    error.kind() == ErrorKind::NotFound || holdfast_wal::is_damage(error)
}

/// Describes consecutive volumes.
fn loss_of(ledger: &[u8], run: &[(Listed, io::Error)]) -> String {
    let ((first, error), (last, _)) = (&run[0], &run[run.len() - 1]);
    let count: u64 = run.iter().map(|it| it.0.volume.count).sum();
    format!(
        "the ledger '{}' would lack {count} old entries, from {} to {}, because the folder `volumes` beside its RDB file has no \
         intact copy of {} of its files, such as {error}",
        ledger.escape_ascii(),
        first.volume.first,
        last.volume.last,
        run.len()
    )
}
