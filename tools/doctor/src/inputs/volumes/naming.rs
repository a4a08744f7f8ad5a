//! Finds the volumes that an RDB file needs.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;

use holdfast_engine::ledger::is_volume_list;
use holdfast_formats::FormatError;
use holdfast_formats::rdb::{RdbReader, Record};
use holdfast_ledger::volume::{GAPS_FIELD, SNAPSHOT_FIELD, VolumeName, names_in_field};

use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::model::{Item, Offer, read_image_except};

/// Reads the field at the start of a node's snapshot.
pub(crate) fn named_by_snapshot(snapshot: impl Read) -> io::Result<Vec<VolumeName>> {
    names_in(snapshot, SNAPSHOT_FIELD)
}

/// The volumes that a snapshot has written off. A copy of one may be the last.
pub(crate) fn gaps_of_snapshot(snapshot: impl Read) -> io::Result<Vec<VolumeName>> {
    names_in(snapshot, GAPS_FIELD)
}

fn names_in(snapshot: impl Read, field: &[u8]) -> io::Result<Vec<VolumeName>> {
    let read = || {
        let mut reader = RdbReader::new(BufReader::new(snapshot), None)?;
        loop {
            match reader.next_record()? {
                Some(Record::Aux { name, value }) if name == field => {
                    return Ok(names_in_field(&value).collect());
                }
                Some(Record::Key(_)) | None => return Ok(Vec::new()),
                Some(_) => {}
            }
        }
    };
    read().map_err(|error| match error {
        FormatError::Io { source, .. } => source,
        error => io::Error::other(error),
    })
}

/// Reads the lists among the keys of any intact RDB file. Other programs do not keep that field.
pub(crate) fn listed_by_keys(
    path: &Path,
    interrupt: &Interrupt,
) -> Result<Vec<VolumeName>, DoctorError> {
    let file = File::open(path).map_err(DoctorError::io("open", path))?;
    let size = file
        .metadata()
        .map_err(DoctorError::io("read", path))?
        .len();
    let mut names = Vec::new();
    let mut add = |item| {
        if let Item::Key(key) = item {
            names.extend(key.volumes());
        }
        Ok(())
    };
    let skip =
        |reader: &mut RdbReader<_>, offer: &Offer<'_>| match is_volume_list(&offer.record.key) {
            true => Ok(false),
            false => Ok(reader.pass_over_value().map(|()| true)?),
        };
    let reader = RdbReader::new(BufReader::new(file), Some(size)).map_err(Into::into);
    let read = reader
        .and_then(|mut it| read_image_except(&mut it, &mut |_| interrupt.check(), &mut add, skip));
    read.map_err(|error| error.at(path))?;
    Ok(names)
}
