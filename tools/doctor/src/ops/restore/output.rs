//! Writes the selected keys of a rebuilt state to a file, with its users and functions.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Write};
use std::path::Path;

use holdfast_engine::pieces::{Checksum, SharedValue, Splitter};
use holdfast_engine::saved::KeyPrefix;
use holdfast_engine::value::Value;
use holdfast_engine::values::encodings::Encodings;
use holdfast_formats::FormatError;
use holdfast_formats::rdb::{RdbReader, Refused};

use super::target::Rebuilt;
use crate::base::error::DoctorError;
use crate::base::output_file::OutputFile;
use crate::base::progress::{Interrupt, Progress};
use crate::encode::format::{Form, FormWriter};
use crate::encode::rdb_value::Loss;
use crate::encode::time_series;
use crate::model::stored::Stored;
use crate::model::{ImageError, Item, digest, name_digest, read_image_except};
use crate::ops::selection::Selection;
use crate::ops::source::hand_over_others;

/// Writes the file, and reads it back if the format has lost nothing.
pub(crate) fn write(
    state: &mut Rebuilt<'_>,
    selection: &Selection,
    path: &Path,
    form: Form,
) -> Result<(), DoctorError> {
    let mut file = OutputFile::create(path)?;
    let want = encode(state, selection, (path, &mut file), form)?;
    if form.version().is_some() && state.restored.losses.is_empty() {
        let found = read_back(file.temporary_path(), &want, state.interrupt);
        if found.map_err(|error| error.at(path))? != want {
            return Err(DoctorError::NothingDone {
                path: path.to_path_buf(),
                what: "verification failed: the output differs from the restored state".to_owned(),
            });
        }
    }
    state.restored.output = Some(path.to_path_buf());
    file.finish()
}

/// Reports the keys, losses and errors of [`write`], and leaves no file.
pub(crate) fn dry_run(
    state: &mut Rebuilt<'_>,
    selection: &Selection,
    path: &Path,
    form: Form,
) -> Result<(), DoctorError> {
    drop(OutputFile::create(path)?);
    encode(state, selection, (path, &mut io::sink()), form).map(drop)
}

fn encode(
    state: &mut Rebuilt<'_>,
    selection: &Selection,
    (path, stream): (&Path, &mut dyn Write),
    form: Form,
) -> Result<KeysDigest, DoctorError> {
    let failed = |error| DoctorError::io("write", path)(error);
    let mut writer = FormWriter::new(stream, form).map_err(failed)?;
    if form.version().is_some()
        && selection.is_all()
        && let Some(field) = &state.shard_field
    {
        writer.item(field).map_err(failed)?;
    }
    let (mut written, interrupt) = (KeysDigest::default(), state.interrupt);
    state.for_each_part(&mut |part, is_first| {
        if is_first {
            hand_over_others(part, &mut |item| writer.item(&item).map_err(failed))?;
        }
        part.for_each_stored(&mut |key| {
            interrupt.check()?;
            match key {
                _ if !selection.wants_stored(&key) => Ok(()),
                Stored::Large(key) => {
                    let contents = (key.entry.expires_at_ms(), Checksum::of(&key.shared()));
                    written
                        .large
                        .insert((key.database, key.entry.key().to_vec()), contents);
                    writer.large_key(key).map_err(failed)
                }
                Stored::Decoded(key) => {
                    let mut item = Item::Key(key);
                    time_series::for_redis(&mut item);
                    written.add(&item);
                    writer.item(&item).map_err(failed)
                }
            }
        })
    })?;
    let (stream, _, losses) = writer.finish().map_err(failed)?;
    stream.flush().map_err(failed)?;
    let is_lost = |loss: Loss| losses.contains_key(loss.name());
    if is_lost(Loss::Producers) || is_lost(Loss::ReleasedEntries) {
        let note = "`--to rdb14` keeps all the state of streams";
        state.restored.notes.push(note.to_owned());
    }
    (state.restored.keys, state.restored.losses) =
        (written.keys + written.large.len() as u64, losses);
    Ok(written)
}

/// The digest of an RDB file, in which the same keys count as large as in `written`.
fn read_back(
    path: &Path,
    written: &KeysDigest,
    interrupt: &Interrupt,
) -> Result<KeysDigest, ImageError> {
    let file = File::open(path).map_err(DoctorError::io("open", path))?;
    let size = file
        .metadata()
        .map_err(DoctorError::io("read", path))?
        .len();
    let mut reader = RdbReader::new(BufReader::new(file), Some(size))?;
    let progress = Progress::new("Reading", size, interrupt);
    let (mut found, mut large) = (KeysDigest::default(), BTreeMap::new());
    let mut add = |item| {
        found.add(&item);
        Ok(())
    };
    read_image_except(
        &mut reader,
        &mut |at| progress.at(at),
        &mut add,
        |reader, database, key| {
            let name = (database, key.key.clone());
            let is_large = written.large.contains_key(&name);
            if is_large {
                large.insert(name, (key.expires_at_ms, read_checksum(reader)?));
            }
            Ok(is_large)
        },
    )?;
    Ok(KeysDigest { large, ..found })
}

fn read_checksum(reader: &mut RdbReader<BufReader<File>>) -> Result<Checksum, FormatError> {
    let (mut checksum, encodings, at) =
        (Checksum::default(), Encodings::default(), reader.position());
    let mut add = |fragment: Value| {
        checksum.add(&SharedValue::of(fragment.as_ref()));
        Ok(())
    };
    let mut splitter = Splitter::new(&encodings, KeyPrefix::default(), &mut add);
    reader.read_value(&mut splitter)?;
    let added = splitter.finish().and_then(add);
    added.map_err(|Refused(reason)| FormatError::Refused { at, reason })?;
    Ok(checksum)
}

/// A digest of keys that does not depend on their order.
#[derive(Debug, Default, PartialEq, Eq)]
struct KeysDigest {
    keys: u64,
    digest: u128,
    /// The large keys, which those leave out: the TTL and the value for each database and name.
    large: BTreeMap<(u64, Vec<u8>), (Option<i64>, Checksum)>,
}

impl KeysDigest {
    fn add(&mut self, item: &Item) {
        if let Item::Key(key) = item {
            self.keys += 1;
            let one = digest(key) ^ name_digest(key).rotate_left(1);
            self.digest = self.digest.wrapping_add(one);
        }
    }
}
