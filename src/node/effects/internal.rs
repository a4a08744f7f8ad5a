//! Writes that the server makes on its own behalf: for imports, MIGRATE, DEBUG, and changes to
//! scripts, libraries and users. They go through the Raft log like a client's writes, but skip
//! admission, and their replies are discarded.

use holdfast_engine::keyspace::{DatabaseIndex, Entry};
use holdfast_engine::{Caller, CommandError, saved};
use holdfast_formats::rdb::{Compression, DumpWriter};
use holdfast_resp::{Protocol, Reply};

use crate::client::registry::Run;
use crate::node::core::Core;
use crate::raft_group::RaftGroup;

/// What an import does with the existing data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Present {
    /// It is flushed first.
    Flushed,
    /// It is kept. Imported keys replace those with the same name.
    Merged,
}

pub(crate) fn restore(
    core: &mut Core,
    database: DatabaseIndex,
    entry: &Entry,
) -> Result<(), CommandError> {
    if core
        .group
        .keyspace()
        .change_rules
        .is_stream(database, entry.key())
    {
        return Ok(());
    }
    let mut writer = DumpWriter::new(Compression::Lzf);
    saved::write_value(entry.value(), writer.value()).expect("writing to memory cannot fail");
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
    core.in_log_time(|core| execute(core, database, command))
}

/// Executes an engine command and logs its effects.
///
/// # Errors
/// The command failed.
pub(crate) fn execute(
    core: &mut Core,
    database: DatabaseIndex,
    command: &[&[u8]],
) -> Result<(), CommandError> {
    let registry = std::rc::Rc::clone(core.execution.registry());
    let name = command.first().copied().unwrap_or_default();
    let Some(Run::Engine(handler)) = registry.command(name).map(|found| found.run) else {
        unreachable!("{name:?} is not an engine command");
    };
    let mut engine = core.group.engine();
    let mut reply = Reply::new(Protocol::Resp2);
    let outcome = engine.execute(handler, command, 1, database, Caller::default(), &mut reply);
    outcome.error.map_or(Ok(()), Err)
}

/// Applies and logs a change to the stored scripts, libraries or users. Returns its batch.
///
/// # Errors
/// The effect failed.
pub(crate) fn record(group: &mut RaftGroup, command: &[&[u8]]) -> Result<u64, CommandError> {
    let (mut engine, table) = group.engine_with_replay_table();
    let Some((handler, skip)) = table.find(command) else {
        return Err(CommandError::Syntax);
    };

    let mut reply = Reply::default();
    let database = DatabaseIndex::default();
    let caller = Caller::default();
    let outcome = engine.execute(handler, command, skip, database, caller, &mut reply);
    outcome.error.map_or(Ok(outcome.need), Err)
}
