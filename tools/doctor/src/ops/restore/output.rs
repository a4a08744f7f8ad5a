//! Writes the selected keys of a rebuilt state to a file, with its users and functions.

use std::io::{self, Write};
use std::path::Path;

use super::target::Rebuilt;
use crate::base::error::DoctorError;
use crate::base::output_file::OutputFile;
use crate::encode::format::{Form, FormWriter};
use crate::encode::rdb_value::Loss;
use crate::encode::time_series;
use crate::model::{Item, digest, name_digest};
use crate::ops::selection::Selection;
use crate::ops::source::{Source, hand_over};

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
        let mut found = KeysDigest::default();
        Source::open(file.temporary_path())?.for_each(state.interrupt, &mut |item| {
            found.add(&item);
            Ok(())
        })?;
        if found != want {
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
        hand_over(part, is_first, &mut |mut item| {
            interrupt.check()?;
            if matches!(&item, Item::Key(key) if !selection.wants(key)) {
                return Ok(());
            }
            time_series::for_redis(&mut item);
            written.add(&item);
            writer.item(&item).map_err(failed)
        })
    })?;
    let (stream, _, losses) = writer.finish().map_err(failed)?;
    stream.flush().map_err(failed)?;
    let is_lost = |loss: Loss| losses.contains_key(loss.name());
    if is_lost(Loss::Producers) || is_lost(Loss::ReleasedEntries) {
        let note = "`--to rdb14` keeps all the state of streams";
        state.restored.notes.push(note.to_owned());
    }
    (state.restored.keys, state.restored.losses) = (written.keys, losses);
    Ok(written)
}

/// A digest of keys that does not depend on their order.
#[derive(Debug, Default, PartialEq, Eq)]
struct KeysDigest {
    keys: u64,
    digest: u128,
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
