//! DEBUG subcommands on the whole keyspace. Those that change data go through the Raft log. A round
//! trip through an RDB image is not logged, and is checked to leave the data unchanged.

use std::io;
use std::sync::Arc;

use holdfast_config::Config;
use holdfast_engine::keyspace::{DatabaseIndex, Replacement};
use holdfast_engine::ledger::guard;
use holdfast_engine::state::{Entries, Route};
use holdfast_engine::{CommandError, Engine, digest, number};
use holdfast_formats::FormatError;
use holdfast_formats::rdb::Compression;
use tracing::warn;

use crate::client::session::Session;
use crate::ledger::calls;
use crate::node::core::Core;
use crate::node::effects::internal;
use crate::node::effects::internal::Present;
use crate::node::effects::internal::{execute, record, restore};
use crate::node::exec::file_writes;
use crate::node::files::inputs::{self, Contents};
use crate::node::log_space;
use crate::node::settings::foreign_state;
use crate::storage::snapshot::{InstallError, files, image};

/// The number of expired keys to remove before a reload: all of them.
const EXPIRED_MAX: usize = usize::MAX;

/// DEBUG DIGEST.
pub(super) fn digest(core: &mut Core, session: &mut Session) {
    core.group.keyspace().observe_all();
    let digest = digest::of_keyspace(core.group.keyspace());
    session.out.reply.simple(digest.to_string());
}

#[derive(Clone, Copy, Debug, Default)]
struct Options {
    no_save: bool,
    no_flush: bool,
    merge: bool,
}

/// DEBUG RELOAD.
pub(super) fn reload(
    core: &mut Core,
    session: &mut Session,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    let options = read_options(arguments)?;
    if options.no_save {
        return load_file(core, session, options);
    }
    // Without a flush, every saved key collides with itself unless MERGE is given.
    let is_empty =
        core.group.keyspace().is_empty() && core.group.keyspace().scripts.libraries().len() == 0;
    if options.no_flush && !options.merge && !is_empty {
        return Err(CommandError::ReloadFailed("the keys already exist".into()));
    }
    let image = round_trip(core)?;
    // Uncommitted data must not reach a file either. If there is any, keep the previous file.
    if !core.config.dump_file.is_empty()
        && core
            .group
            .replication()
            .is_all_committed(core.group.keyspace())
    {
        let (dir, name) = (core.config.dir.clone(), core.config.dump_file.clone());
        let image: Arc<[u8]> = image.into();
        inputs::note_written(core, session, dir.join(&name), &image);
        let write = move || files::write_image(&dir, &name, &image);
        return file_writes::write(core, session, "debug", write, |_, written| {
            written.map_err(io_failed)
        });
    }
    reply_after_commit(core, session);
    Ok(())
}

fn read_options(arguments: &[&[u8]]) -> Result<Options, CommandError> {
    let mut options = Options::default();
    for word in arguments {
        match word.to_ascii_lowercase().as_slice() {
            b"nosave" => options.no_save = true,
            b"noflush" => options.no_flush = true,
            b"merge" => options.merge = true,
            _ => return Err(CommandError::ReloadOption),
        }
    }
    Ok(options)
}

/// DEBUG LOADAOF. It does not read the Raft log, which may lack writes that are not committed yet.
pub(super) fn load_aof(core: &mut Core, session: &mut Session) -> Result<(), CommandError> {
    round_trip(core)?;
    reply_after_commit(core, session);
    Ok(())
}

/// Serializes all data to an RDB image, loads it back, and returns the image.
fn round_trip(core: &mut Core) -> Result<Vec<u8>, CommandError> {
    // Loading would silently drop expired keys, so remove them first as logged effects.
    let Engine { keyspace, effects } = core.group.engine();
    keyspace.expire_due(effects, EXPIRED_MAX);
    let compression = compression(&core.config);
    image::round_trip(core.group.keyspace_mut(), compression).map_err(failed)
}

/// Replies OK once all executed writes have committed.
fn reply_after_commit(core: &mut Core, session: &mut Session) {
    session.need = core.group.keyspace().dirty.need_of_all();
    session.out.reply.ok();
}

const fn compression(config: &Config) -> Compression {
    if config.rdb_compression {
        Compression::Lzf
    } else {
        Compression::None
    }
}

fn load_file(core: &mut Core, session: &mut Session, options: Options) -> Result<(), CommandError> {
    calls::check_flush(core)?;
    let path = core.config.dir.join(&core.config.dump_file);
    let image = inputs::value(core, session, &Contents(path));
    let image = image.map_err(|error| io_failed(io::Error::other(error)))?;
    let replacement = image::parse(core.group.keyspace(), &image).map_err(failed)?;
    let present = if options.no_flush {
        Present::Merged
    } else {
        Present::Flushed
    };
    log_space::check_handler_write(core, image.len())?;
    import(core, &replacement, present)?;
    reply_after_commit(core, session);
    Ok(())
}

fn io_failed(source: io::Error) -> CommandError {
    failed(FormatError::Io { at: 0, source }.into())
}

fn failed(error: InstallError) -> CommandError {
    warn!(%error, "DEBUG RELOAD failed");
    CommandError::ReloadFailed(error.to_string().into())
}

/// About what DEBUG POPULATE logs for a key, besides the prefix and the padding.
const POPULATE_EFFECT_BYTES: u64 = 64;

/// DEBUG POPULATE. Unlike in Redis the writes are replicated, because nodes must not diverge.
pub(super) fn populate(
    core: &mut Core,
    session: &mut Session,
    options: &[&[u8]],
) -> Result<(), CommandError> {
    let count = options.first().copied().unwrap_or_default();
    let count = number::parse_i64(count).and_then(|count| u64::try_from(count).ok());
    let count = count.ok_or(CommandError::NotPositive)?;
    let prefix = options.get(1).copied().unwrap_or(b"key");
    let size = match options.get(2) {
        None => None,
        Some(size) => {
            let size = number::parse_i64(size).and_then(|size| u64::try_from(size).ok());
            Some(size.ok_or(CommandError::NotPositive)?)
        }
    };
    if size.is_some_and(|size| size > core.group.keyspace().string_bytes_max) {
        return Err(CommandError::StringTooLong);
    }
    let key_bytes = POPULATE_EFFECT_BYTES + prefix.len() as u64 + size.unwrap_or(0);
    log_space::check_handler_write(
        core,
        usize::try_from(count.saturating_mul(key_bytes)).unwrap_or(usize::MAX),
    )?;
    for number in 0..count {
        put(core, session.database, prefix, number, size)?;
    }
    session.need = core.group.keyspace().dirty.need_of_all();
    session.out.reply.ok();
    Ok(())
}

fn put(
    core: &mut Core,
    database: DatabaseIndex,
    prefix: &[u8],
    number: u64,
    size: Option<u64>,
) -> Result<(), CommandError> {
    let key = [prefix, b":", number.to_string().as_bytes()].concat();
    guard::check_key(core.group.keyspace(), database, &key)?;
    let mut value = format!("value:{number}").into_bytes();
    if let Some(size) = size
        .and_then(|size| usize::try_from(size).ok())
        .filter(|&size| size > 0)
    {
        value.resize(size, 0);
    }
    internal::execute(core, database, &[b"SET", &key, &value, b"NX"])
}

/// Copies a loaded RDB file into the keyspace through the log (DEBUG RELOAD).
///
/// # Errors
/// A write failed. The writes before it stay in effect.
pub(crate) fn import(
    core: &mut Core,
    from: &Replacement,
    present: Present,
) -> Result<(), CommandError> {
    if present == Present::Flushed {
        execute(core, DatabaseIndex(0), &[b"FLUSHALL"])?;
        record(&mut core.group, &[b"FUNCTION", b"FLUSH"])?;
    }
    let source = from.keyspace();
    for entry in Entries::of(source).iter() {
        if entry.kind.takes(Route::Import) {
            foreign_state::record(core, entry)?;
        }
    }
    for number in 0..source.served_databases_count() {
        let database = DatabaseIndex(number);
        for entry in source.iter(database) {
            restore(core, database, entry)?;
        }
    }
    Ok(())
}
