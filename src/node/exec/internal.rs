//! DEBUG RELOAD and LOADAOF: all data through a snapshot and back, while nobody notices; and a file
//! from elsewhere, which goes through the log like any other write.

use holdfast_engine::keyspace::{DatabaseIndex, Entry, Replacement};
use holdfast_engine::{Caller, CommandError, saved};
use holdfast_formats::rdb::{Compression, DumpWriter};
use holdfast_resp::{Protocol, Reply};

use crate::client::registry::Run;
use crate::node::clients::acl;
use crate::node::core::Core;
use crate::shard::Shard;

/// What becomes of the data that are there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Present {
    /// They are removed first.
    Flushed,
    /// They stay; keys that arrive take the place of those of the same name.
    Merged,
}

/// Puts what a file holds into the keyspace, as effects in the log.
///
/// # Errors
/// A command that puts a key failed; those before it are executed.
pub fn import(core: &mut Core, from: &Replacement, present: Present) -> Result<(), CommandError> {
    if present == Present::Flushed {
        execute(core, DatabaseIndex(0), &[b"FLUSHALL"])?;
        record(&mut core.shard, &[b"FUNCTION", b"FLUSH"])?;
    }
    let arriving = from.keyspace();
    for library in arriving.scripts.libraries() {
        record(
            &mut core.shard,
            &[b"FUNCTION", b"LOAD", b"REPLACE", &library.code],
        )?;
    }
    for (_, body) in arriving.scripts.scripts() {
        record(&mut core.shard, &[b"SCRIPT", b"LOAD", body])?;
    }
    for (name, rules) in arriving.users.iter() {
        acl::record_user(core, name, rules)?;
    }
    for number in 0..arriving.databases_count() {
        let database = DatabaseIndex(number);
        for entry in arriving.iter(database) {
            restore(core, database, entry)?;
        }
    }
    Ok(())
}

fn restore(core: &mut Core, database: DatabaseIndex, entry: &Entry) -> Result<(), CommandError> {
    let mut writer = DumpWriter::new(Compression::Lzf);
    saved::write_value(entry.value(), writer.value()).expect("memory takes every write");
    let payload = writer.finish();
    let ttl = entry.expires_at_ms().unwrap_or(0).to_string();
    let command: &[&[u8]] = &[
        b"RESTORE",
        entry.key(),
        ttl.as_bytes(),
        &payload,
        b"REPLACE",
        b"ABSTTL",
    ];
    execute(core, database, command)
}

/// Executes a command of the engine on the server's own behalf; its reply goes nowhere.
///
/// # Errors
/// The command's own.
pub fn execute(
    core: &mut Core,
    database: DatabaseIndex,
    command: &[&[u8]],
) -> Result<(), CommandError> {
    let registry = std::rc::Rc::clone(core.execution.registry());
    let name = command.first().copied().unwrap_or_default();
    let Some(Run::Engine(handler)) = registry.command(name).map(|found| found.run) else {
        unreachable!("{name:?} is a command of the engine");
    };
    let mut engine = core.shard.engine();
    let mut reply = Reply::new(Protocol::Resp2);
    let outcome = engine.execute(handler, command, 1, database, Caller::default(), &mut reply);
    outcome.error.map_or(Ok(()), Err)
}

/// Applies and logs a change to the stored scripts, libraries or users. Returns its batch.
///
/// # Errors
/// The effect failed.
pub(crate) fn record(shard: &mut Shard, command: &[&[u8]]) -> Result<u64, CommandError> {
    let (mut engine, table) = shard.engine_with_replay_table();
    let Some((handler, skip)) = table.find(command) else {
        return Err(CommandError::Syntax);
    };

    let mut reply = Reply::default();
    let database = DatabaseIndex::default();
    let caller = Caller::default();
    let outcome = engine.execute(handler, command, skip, database, caller, &mut reply);
    outcome.error.map_or(Ok(outcome.need), Err)
}
