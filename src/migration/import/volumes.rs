//! Imports the volumes of a source's ledgers from the folder beside its files. They follow the keys
//! that list them. `source::ledgers` finds those that are lost.

use std::path::{Path, PathBuf};

use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::ledger::is_volume_list;
use holdfast_ledger::volume::{COMMAND, VolumeName};

use super::execute::write;
use super::source::SourceError;
use super::{ImportError, commands, in_background, wait_until};
use crate::node::core::{Core, Shared};
use crate::storage::export::volumes::folder_beside;
use crate::storage::volumes::files;

/// A volume that a key of the source lists.
#[derive(Debug)]
pub(super) struct Wanted {
    pub(super) database: DatabaseIndex,
    pub(super) ledger: Vec<u8>,
    pub(super) name: VolumeName,
}

/// Refuses a command that would make a ledger list a volume.
pub(super) fn check_command(command: &[&[u8]]) -> Result<(), SourceError> {
    let is = |name: &[u8]| {
        command
            .first()
            .is_some_and(|it| it.eq_ignore_ascii_case(name))
    };
    let mut keys = command.iter().skip(1).take(2);
    match keys.find(|it| is_volume_list(it)) {
        Some(key) if !is(b"DEL") && !is(b"UNLINK") => Err(SourceError::without_volumes(key)),
        _ => Ok(()),
    }
}

/// Logs a volume of `file`.
pub(super) async fn add(
    shared: &Shared,
    file: PathBuf,
    listed: &Wanted,
) -> Result<(), ImportError> {
    let name = listed.name;
    let bytes = in_background(move || read(&file, name)).await??;
    // Each stays in memory until it is written.
    let has_room = |core: &Core| core.group.keyspace().volumes.to_write().nth(1).is_none();
    wait_until(shared, |core| has_room(core) || !core.group.is_leading()).await;
    write(shared, |core| {
        let (mut engine, table) = core.group.engine_with_replay_table();
        let command = [COMMAND, &listed.ledger, &bytes];
        commands::execute(&mut engine, table, listed.database, &command)
    })
    .await
}

fn read(file: &Path, name: VolumeName) -> Result<Vec<u8>, SourceError> {
    files::read(&folder_beside(file), name).map_err(SourceError::Volume)
}
