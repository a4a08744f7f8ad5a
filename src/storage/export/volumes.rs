//! The volumes that the ledgers of an RDB file need in the folder beside it. Every function here blocks.

use std::io;
use std::path::Path;

use holdfast_engine::ledger::volumes;
use holdfast_engine::ledger::{is_volume_list, owner_of};
use holdfast_engine::saved::ValueBuilder;
use holdfast_engine::slots::{self, SlotMap, SlotMode};
use holdfast_engine::values::encodings::Encodings;
use holdfast_formats::aof::{self, AofStart};
use holdfast_formats::rdb::Record;
use holdfast_ledger::volume::{self, VolumeName};
use holdfast_metadata::Folder;
use holdfast_wal::durable::directory_of;

use crate::storage::volumes::files;

/// The folder of an RDB file's volumes.
pub(crate) fn folder_beside(file: &Path) -> Folder {
    Folder::of_directory(directory_of(file))
}

/// The ledger whose volumes a key lists. A list that is only staged for a restore has none.
pub(crate) fn ledger_listed_by(key: &[u8]) -> Option<&[u8]> {
    owner_of(key).filter(|_| is_volume_list(key))
}

/// The volumes of the ledgers in a file. Only a snapshot names them before its keys, so this skims them all.
///
/// # Errors
/// The file is unreadable or damaged.
fn needed_by(file: &Path) -> io::Result<Vec<VolumeName>> {
    let opened = holdfast_files::open(file).map_err(io::Error::other)?;
    let size = opened.size;
    let AofStart::Preamble(mut rdb) = aof::open(opened, size).map_err(io::Error::other)? else {
        return Ok(Vec::new());
    };
    let (mut names, encodings) = (Vec::new(), Encodings::default());
    // In a shard's snapshot, other databases hold only the copies of an unfinished slot move.
    let (mut is_of_shard, mut is_staged) = (false, false);
    while let Some(record) = rdb.next_record().map_err(io::Error::other)? {
        match record {
            Record::Aux { name, value } if name == slots::FIELD => {
                is_of_shard = SlotMap::parse(&value).is_some_and(|it| it.mode == SlotMode::Strict);
            }
            Record::SelectDb(number) => is_staged = is_of_shard && number != 0,
            Record::Key(record) if !is_staged && ledger_listed_by(&record.key).is_some() => {
                let mut builder = ValueBuilder::new(&encodings);
                rdb.read_value(&mut builder).map_err(io::Error::other)?;
                let value = builder.finish();
                let listed = value.map(|it| volumes::listed_in(&record.key, it.as_ref()));
                names.extend(listed.iter().flatten().map(volume::Volume::name));
            }
            _ => {}
        }
    }
    Ok(names)
}

/// Puts the volumes that a file needs beside it, durably. Those of an earlier file stay.
///
/// # Errors
/// One is missing or damaged in `from`, or cannot be written.
pub(crate) fn copy_beside(file: &Path, from: &Folder) -> io::Result<()> {
    let to = folder_beside(file);
    for name in needed_by(file)? {
        files::confirm(&to, name).or_else(|_| files::copy(from, &to, name))?;
    }
    Ok(())
}
