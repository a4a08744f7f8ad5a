//! Finds the streams in a snapshot that would crash a replica with another [`BackLength`].

use std::fs::File;
use std::io;
use std::path::Path;

use holdfast_formats::rdb::{KeyRecord, Next, Part, RdbReader, Refused, ValueSink};
use holdfast_formats::{BackLength, FormatError};

use crate::platform::allocator;

/// The type code of streams in snapshots. Other types avoid the disputed lengths.
const STREAM: u8 = 19;

/// Whether the snapshot at `path` has a back length that `form` encodes differently.
pub(crate) fn differ(path: &Path, form: BackLength) -> io::Result<bool> {
    if form == BackLength::Padded {
        return Ok(false);
    }
    let file = File::open(path)?;
    allocator::exempt(|| has_disputed(file)).map_err(io::Error::other)
}

fn has_disputed(file: File) -> Result<bool, FormatError> {
    let mut reader = RdbReader::new(file, None)?;
    let (mut key, mut found) = (KeyRecord::default(), Found(false));
    while !found.0 {
        match reader.next_into(&mut key)? {
            Next::Key if key.type_code == STREAM => reader.read_value(&mut found).map(drop)?,
            Next::Key => reader.pass_over_value()?,
            Next::Other(_) => {}
            Next::End => break,
        }
    }
    Ok(found.0)
}

struct Found(bool);

impl ValueSink for Found {
    fn part(&mut self, _: Part<'_>) -> Result<(), Refused> {
        Ok(())
    }

    fn back_length(&mut self, _: BackLength) {
        self.0 = true;
    }
}
