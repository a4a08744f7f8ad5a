//! Keeps the steps of uploads from Redis replicas, which can only take a value whole.

use holdfast_engine::effects::{Effects, Piece, next_piece};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::pieces::Step;
use holdfast_engine::{Keyspace, saved};
use holdfast_formats::rdb::{Compression, DumpWriter};

/// A value goes whole if it takes at most this part of a replica's output buffer limit. Encoding it
/// stalls the command thread, and takes several copies.
const BUFFER_DIVISOR: usize = 8;
/// Stands in for a larger limit, or for none.
const BUFFER_BYTES_MAX: usize = 2 << 30;

/// Replicas can get a value only with a new snapshot.
#[derive(Debug)]
pub(crate) struct NeedsFullSync;

/// Rewrites a unit of effects that has steps of uploads: each end becomes an ordinary RESTORE, and
/// the others are left out. `keyspace` is in the state after the unit.
pub(super) fn as_whole_values(
    keyspace: &Keyspace,
    database: Option<DatabaseIndex>,
    unit: &[u8],
    buffer_bytes_max: usize,
) -> Result<Option<Effects>, NeedsFullSync> {
    let bytes_max = match buffer_bytes_max {
        1..BUFFER_BYTES_MAX => buffer_bytes_max / BUFFER_DIVISOR,
        _ => BUFFER_BYTES_MAX / BUFFER_DIVISOR,
    };
    let all = || effects_of(database.unwrap_or_default(), unit);
    if !all().any(|(_, words)| Step::of(&words).is_some()) {
        return Ok(None);
    }
    let (mut effects, mut rest) = (Effects::default(), all());
    while let Some((database, words)) = rest.next() {
        match (Step::of(&words), &words[..]) {
            (None, _) => effects.push(database, &words),
            (Some(Step::End), &[name, key, ttl, _, _, _, _, ref options @ ..]) => {
                // Any later effect but an entry of a change stream may have changed the value.
                let is_current = rest
                    .clone()
                    .all(|(_, it)| matches!(it[..], [b"XADD", other, ..] if other != key));
                let entry = keyspace.stored(database, keyspace.key(key));
                let entry = entry.filter(|it| is_current && it.allocated_bytes() <= bytes_max);
                let mut writer = DumpWriter::new(Compression::None);
                saved::write_value(entry.ok_or(NeedsFullSync)?.value(), writer.value())
                    .expect("writing to memory cannot fail");
                effects.push(
                    database,
                    &[&[name, key, ttl, &writer.finish()], options].concat(),
                );
            }
            _ => {}
        }
    }
    Ok(Some(effects))
}

pub(super) fn effects_of(
    mut database: DatabaseIndex,
    mut unit: &[u8],
) -> impl Iterator<Item = (DatabaseIndex, Vec<&[u8]>)> + Clone {
    std::iter::from_fn(move || {
        while !unit.is_empty() {
            let mut words = Vec::new();
            let (piece, length) = next_piece(unit, &mut words).expect("this process encoded it");
            unit = &unit[length..];
            match piece {
                Piece::Database(index) => database = index,
                Piece::Command => return Some((database, words)),
            }
        }
        None
    })
}
