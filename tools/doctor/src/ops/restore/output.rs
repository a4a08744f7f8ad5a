//! Writes the selected keys of a rebuilt state to a file, with its users and functions, and the
//! volumes of its ledgers beside it.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Write};
use std::path::Path;

use holdfast_engine::ledger::{is_volume_list, owner_of};
use holdfast_engine::pieces::{Checksum, SharedValue, Splitter};
use holdfast_engine::saved::KeyPrefix;
use holdfast_engine::slots;
use holdfast_engine::slots::recovery::MOMENT_FIELD;
use holdfast_engine::value::Value;
use holdfast_engine::values::encodings::Encodings;
use holdfast_files::OnLoss;
use holdfast_formats::FormatError;
use holdfast_formats::rdb::{RdbReader, Refused};

use super::report::Restored;
use super::target::Rebuilt;
use crate::base::error::DoctorError;
use crate::base::output_file::OutputFile;
use crate::base::progress::{Interrupt, Progress};
use crate::base::stdio::OUTPUT;
use crate::encode::format::{Form, FormWriter, Losses};
use crate::encode::rdb_value::Loss;
use crate::encode::time_series;
use crate::inputs::aof::replay::Replay;
use crate::inputs::timeline::wall_clock::WallClock;
use crate::inputs::volumes::Delivery;
use crate::model::stored::Stored;
use crate::model::{AuxField, ImageError, Item, digest, name_digest, read_image_except};
use crate::ops::selection::{Selection, is_standard_output};
use crate::ops::source::hand_over_others;

/// Adds the contents of a file.
type Fill<'f> = &'f mut dyn FnMut(&mut Encoder<'_>) -> Result<(), DoctorError>;

/// Writes the selected keys of one state.
pub(crate) fn write(
    state: &mut Rebuilt<'_>,
    selection: &Selection,
    (path, form): (&Path, Form),
    on_loss: OnLoss,
) -> Result<(), DoctorError> {
    let (keys, losses) = write_with(path, form, state.interrupt, &mut |file| {
        file.add_selected(state, selection)?;
        state.accept_losses(on_loss)
    })?;
    report(&mut state.restored, keys, losses);
    state.restored.output = Some(path.to_path_buf());
    Ok(())
}

/// Like [`write`], for a file that is deleted again. It only reads the volumes, which may be far larger.
pub(crate) fn write_trial(
    state: &mut Rebuilt<'_>,
    path: &Path,
    form: Form,
) -> Result<(), DoctorError> {
    let (keys, losses) = write_with(path, form, state.interrupt, &mut |file| {
        file.delivery = Delivery::Verify;
        file.add_selected(state, &Selection::default())
    })?;
    report(&mut state.restored, keys, losses);
    Ok(())
}

/// Reports the keys, losses and errors of [`write`], and leaves no file.
pub(crate) fn dry_run(
    state: &mut Rebuilt<'_>,
    selection: &Selection,
    (path, form): (&Path, Form),
    on_loss: OnLoss,
) -> Result<(), DoctorError> {
    if !is_standard_output(path) {
        drop(OutputFile::create(path)?);
    }
    let (written, losses) = encode(
        path,
        &mut io::sink(),
        form,
        delivery_for(path, form).dry(),
        &mut |file| file.add_selected(state, selection),
    )?;
    state.accept_losses(on_loss)?;
    report(&mut state.restored, written.count(), losses);
    Ok(())
}

fn report(restored: &mut Restored, keys: u64, losses: Losses) {
    let is_lost = |loss: Loss| losses.contains_key(loss.name());
    if is_lost(Loss::Producers) || is_lost(Loss::ReleasedEntries) {
        let note = "`--to rdb14` keeps all the state of streams";
        restored.notes.push(note.to_owned());
    }
    (restored.keys, restored.losses) = (keys, losses);
}

/// Writes standard output, or a file, which is read back if the format has lost nothing. Returns
/// the number of keys.
pub(crate) fn write_with(
    path: &Path,
    form: Form,
    interrupt: &Interrupt,
    fill: Fill<'_>,
) -> Result<(u64, Losses), DoctorError> {
    if is_standard_output(path) {
        let mut stream = BufWriter::new(io::stdout().lock());
        let (written, losses) = encode(
            OUTPUT.as_ref(),
            &mut stream,
            form,
            Delivery::Impossible,
            fill,
        )?;
        return Ok((written.count(), losses));
    }
    let mut file = OutputFile::create(path)?;
    let (want, losses) = encode(path, &mut file, form, delivery_for(path, form), fill)?;
    if form.version().is_some() && losses.is_empty() {
        let found = read_back(file.temporary_path(), &want, interrupt);
        if found.map_err(|error| error.at(path))? != want {
            return Err(DoctorError::NothingDone {
                path: path.to_path_buf(),
                what: "verification failed: the output differs from the restored state".to_owned(),
            });
        }
    }
    file.finish()?;
    Ok((want.count(), losses))
}

fn delivery_for(path: &Path, form: Form) -> Delivery {
    match is_standard_output(path) {
        true => Delivery::Impossible,
        false => Delivery::beside(path, form),
    }
}

fn encode<'e>(
    path: &'e Path,
    stream: &'e mut dyn Write,
    form: Form,
    delivery: Delivery,
    fill: Fill<'_>,
) -> Result<(KeysDigest, Losses), DoctorError> {
    let failed = |error| DoctorError::io("write", path)(error);
    let mut encoder = Encoder {
        path,
        form,
        writer: FormWriter::new(stream, form).map_err(failed)?,
        delivery,
        written: KeysDigest::default(),
        has_others: false,
    };
    fill(&mut encoder)?;
    let (stream, _, losses) = encoder.writer.finish().map_err(failed)?;
    stream.flush().map_err(failed)?;
    Ok((encoder.written, losses))
}

/// A file while it is filled, from one state or several.
pub(crate) struct Encoder<'e> {
    path: &'e Path,
    form: Form,
    writer: FormWriter<&'e mut dyn Write>,
    delivery: Delivery,
    written: KeysDigest,
    /// Whether it has the state other than keys.
    has_others: bool,
}

impl Encoder<'_> {
    fn add_selected(
        &mut self,
        state: &mut Rebuilt<'_>,
        selection: &Selection,
    ) -> Result<(), DoctorError> {
        // With these fields, a group that imports the whole state can become its shard.
        if self.form.version().is_some()
            && selection.is_all()
            && !state.is_partial
            && let Some(map) = &state.slots
        {
            self.add_field(slots::RESTORED_FIELD, map)?;
            let clock = WallClock::of(state.timeline, state.interrupt)?;
            self.add_field(MOMENT_FIELD, &clock.wall_ms(state.moment_ms))?;
        }
        self.writer.want(selection.wanted());
        self.add_state(state, &|part, key| part.is_selected(selection, key))
    }

    pub(crate) fn add_field(
        &mut self,
        name: &[u8],
        value: &dyn Display,
    ) -> Result<(), DoctorError> {
        let (name, value) = (name.to_vec(), value.to_string().into_bytes());
        let written = self.writer.item(&Item::Beside(AuxField { name, value }));
        written.map_err(DoctorError::io("write", self.path))
    }

    /// Adds the wanted keys. The first state also gives the users, functions and the like.
    pub(crate) fn add_state(
        &mut self,
        state: &mut Rebuilt<'_>,
        is_wanted: &dyn Fn(&Replay, &Stored<'_>) -> bool,
    ) -> Result<(), DoctorError> {
        let Self {
            path,
            writer,
            written,
            has_others,
            ..
        } = self;
        let failed = |error| DoctorError::io("write", path)(error);
        let interrupt = state.interrupt;
        let clock = WallClock::of(state.timeline, interrupt)?;
        let mut listed = Vec::new();
        state.for_each_part(&mut |part, _| {
            if !std::mem::replace(has_others, true) {
                hand_over_others(part, &mut |item| writer.item(&item).map_err(failed))?;
            }
            part.for_each_stored(&mut |key| {
                interrupt.check()?;
                if !is_wanted(part, &key) {
                    return Ok(());
                }
                if is_volume_list(key.name()) {
                    // An unfinished `restore --into` may not have sent the volumes of its staged list.
                    let Some(ledger) = owner_of(key.name()) else {
                        return Ok(());
                    };
                    listed.extend(part.volumes_of(key.database(), ledger));
                }
                key.with_deadlines(
                    |at| clock.deadline(at),
                    |key| match key {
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
                    },
                )
            })
        })?;
        if matches!(self.delivery, Delivery::Impossible) {
            return Ok(());
        }
        self.writer.take_volumes();
        state.deliver(listed, &self.delivery)
    }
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
        |reader, offer| {
            let key = offer.record;
            let name = (offer.head.database, key.key.clone());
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
    fn count(&self) -> u64 {
        self.keys + self.large.len() as u64
    }

    fn add(&mut self, item: &Item) {
        if let Item::Key(key) = item {
            self.keys += 1;
            let one = digest(key) ^ name_digest(key).rotate_left(1);
            self.digest = self.digest.wrapping_add(one);
        }
    }
}
