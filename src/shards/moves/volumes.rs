//! The volumes of the ledgers that move. They follow the copy, as pieces of their own.
//!
//! Only those that were listed when the copy began are sent, and a gap only if its file can be read. The target makes a later one itself, when it
//! books the fact that closes it. Any other change of a list faults the tap, and so aborts the move.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use bytes::BytesMut;
use holdfast_engine::Keyspace;
use holdfast_engine::error::MoveError;
use holdfast_engine::hashing::hash_slot;
use holdfast_engine::keyspace::{DatabaseIndex, Entry};
use holdfast_engine::ledger::volumes;
use holdfast_engine::slots::transfer::Piece;
use holdfast_ledger::volume::{self, Listed};
use holdfast_resp::encode_command;

use crate::node::core::Shared;
use crate::platform::allocator::{self, Exemption};
use crate::platform::thread;
use crate::storage::export::volumes::ledger_listed_by;

/// The volumes that keys of these slots list, each with its key.
pub(super) fn listed(keyspace: &Keyspace, slots: &RangeInclusive<u16>) -> Vec<(Vec<u8>, Listed)> {
    let lists = keyspace.volume_lists();
    let moving = lists.filter(|it| it.0 == DatabaseIndex(0) && slots.contains(&hash_slot(it.1)));
    let entries = moving.filter_map(|(database, key)| keyspace.stored(database, keyspace.key(key)));
    let of_list = |entry: &Entry| {
        let (key, volumes) = (
            entry.key().to_vec(),
            volumes::with_gaps_in(entry.key(), entry.value()),
        );
        volumes.into_iter().map(move |it| (key.clone(), it))
    };
    entries.flat_map(of_list).collect()
}

/// The piece that brings a volume. `None` if it is lost and written off, or its list is staged for a restore that has not sent it yet.
///
/// # Errors
/// The volume of a ledger cannot be read.
pub(super) async fn piece_of(
    shared: &Shared,
    (list, Listed { volume, is_gap, .. }): (Vec<u8>, Listed),
) -> Result<Option<(Piece, Exemption)>, MoveError> {
    let store = shared.borrow().group.volumes().clone();
    let unwritten = shared
        .borrow()
        .group
        .keyspace()
        .volumes
        .get(&volume)
        .cloned();
    let encode = move || {
        let (ledger, name) = (ledger_listed_by(&list), volume.name());
        let read = || store.folder().read(name).map(Cow::from);
        let file = match unwritten.as_ref().map_or_else(read, |it| Ok(it.file())) {
            Ok(file) => file,
            Err(_) if is_gap || ledger.is_none() => return Ok(None),
            Err(error) => {
                store.suspect([name]);
                return Err(MoveError::Volume(format!("{name}: {error}")));
            }
        };
        let mut body = BytesMut::new();
        encode_command(
            &[volume::COMMAND, ledger.unwrap_or(&list), &file],
            &mut body,
        );
        let (body, check) = (body.freeze(), String::new());
        Ok(Some(Piece { body, check }))
    };
    let (piece, memory) = thread::run_on_pool(|| allocator::with_exemption(encode)).await;
    Ok(piece?.map(|it| (it, memory)))
}
