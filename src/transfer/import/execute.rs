//! Executes what `source` reads, in short turns on the core thread, as effects in the log.
//!
//! Always holds: each key is compared with what was read as soon as it is there, but for those whose time
//! comes in between; no turn is longer than [`TURN_MAX`] and one item.

use std::time::{Duration, Instant};

use holdfast_engine::Caller;
use holdfast_engine::digest::{self, Digest};
use holdfast_engine::keyspace::{DatabaseIndex, Entry};
use holdfast_resp::{Protocol, Reply};
use smallvec::SmallVec;
use tokio::sync::mpsc;
use tracing::info;

use super::source::{self, Item, SourceError};
use super::{BATCHES_WAITING_MAX, ImportError, POLL, REPORT_INTERVAL, differs, scripts};
use crate::node::clients::acl;
use crate::node::core::{Core, Shared};
use crate::node::exec::scripts::run;
use crate::node::exec::{blocking, completion};
use crate::node::tasks::eviction;
use crate::node::transfers::jobs::{Counts, Present};
use crate::shard::replication::Phase;

/// For how long items are executed before others have their turn.
pub(super) const TURN_MAX: Duration = Duration::from_millis(1);

/// What became of what was read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Tally {
    /// Keys that are there.
    keys: u64,
    /// Keys, and keys with fields, whose time came in between.
    lapsed: u64,
    /// Users that were not taken.
    pub(super) users_left: u64,
    /// The digest of the keys, as they were when they had been put.
    digest: Digest,
}

impl Tally {
    /// Whether the time of any key or field came in between.
    pub(super) const fn has_lapsed(&self) -> bool {
        self.lapsed > 0
    }
}

/// Reads the files on a thread, executes what they hold, and compares the two.
///
/// # Errors
/// At the first item that cannot be read or executed; those before it stay.
pub(super) async fn read_and_execute(
    shared: &Shared,
    settings: source::Settings,
    present: Present,
) -> Result<(Tally, Counts), ImportError> {
    let (sender, receiver) = mpsc::channel(BATCHES_WAITING_MAX);
    let reader = tokio::task::spawn_blocking(move || source::read(&settings, &sender));
    let tally = execute_all(shared, receiver, present).await?;
    let counts = reader.await.unwrap_or(Err(SourceError::Died))?;
    differs(&counts, tally.keys, tally.digest)?;
    Ok((tally, counts))
}

async fn execute_all(
    shared: &Shared,
    mut batches: mpsc::Receiver<Vec<Item>>,
    present: Present,
) -> Result<Tally, ImportError> {
    let started = Instant::now();
    let (mut executed, mut reported) = (0_u64, Instant::now());
    let mut tally = Tally::default();
    while let Some(batch) = batches.recv().await {
        let mut items = batch.into_iter().peekable();
        while items.peek().is_some() {
            let is_held_up = {
                let mut core = shared.borrow_mut();
                if core.shard.phase() != Phase::Leading {
                    return Err(ImportError::Stopped);
                }
                let turn = Instant::now();
                while has_room_for_items(&core)
                    && turn.elapsed() < TURN_MAX
                    && let Some(item) = items.next()
                {
                    core.tick();
                    execute_item(&mut core, &item, present, &mut tally)?;
                    executed += 1;
                }
                core.transfers.jobs_mut().items_count = executed;
                !has_room_for_items(&core)
            };
            if is_held_up {
                tokio::time::sleep(POLL).await;
            } else {
                tokio::task::yield_now().await;
            }
        }
        if reported.elapsed() >= REPORT_INTERVAL {
            reported = Instant::now();
            let rate = executed as f64 / started.elapsed().as_secs_f64();
            info!(executed, per_second = rate as u64, "importing");
        }
    }
    Ok(tally)
}

/// Whether writes may be executed now.
pub(super) fn has_room_for_items(core: &Core) -> bool {
    !core.shard.replication().is_full()
        && !core.shard.replication().is_log_full()
        && !core.is_quiesced()
        && core.process.eviction().headroom() != eviction::Headroom::Coming
}

fn execute_item(
    core: &mut Core,
    item: &Item,
    present: Present,
    tally: &mut Tally,
) -> Result<(), ImportError> {
    if eviction::make_room(core) == eviction::Headroom::Lacking {
        return Err(ImportError::Memory);
    }
    match item {
        Item::Key { .. } => put_key(core, item, present, tally)?,
        Item::Command {
            database,
            arguments,
        } => {
            let command: Vec<&[u8]> = arguments.iter().map(Vec::as_slice).collect();
            if scripts::is_call(&command) {
                scripts::run(core, DatabaseIndex(*database), &command)?;
            } else {
                execute_imported(core, *database, &command)?;
            }
        }
        Item::Library(code) => {
            let loaded = run::record(core, &[b"FUNCTION", b"LOAD", b"REPLACE", code]);
            loaded.map_err(failed("FUNCTION LOAD"))?;
        }
        Item::Script(body) => {
            let loaded = run::record(core, &[b"SCRIPT", b"LOAD", body]);
            loaded.map_err(failed("SCRIPT LOAD"))?;
        }
        // Whoever may name a file does not decide who may do what.
        Item::User(..) if present != Present::Absent => tally.users_left += 1,
        Item::User(name, rules) => {
            acl::record_user(core, name, rules).map_err(failed("ACL SETUSER"))?;
        }
    }
    blocking::serve_touched_keys(core);
    completion::propagate(core);
    Ok(())
}

fn put_key(
    core: &mut Core,
    item: &Item,
    present: Present,
    tally: &mut Tally,
) -> Result<(), ImportError> {
    let Item::Key {
        database,
        key,
        payload,
        expires_at_ms,
        field_expires_at_ms,
        idle_seconds,
        frequency,
        digest,
    } = item
    else {
        return Ok(());
    };
    tally.keys += 1;
    let now_ms = core.shard.keyspace().now_ms();
    let has_come = |at_ms: &Option<i64>| at_ms.is_some_and(|at_ms| at_ms <= now_ms);
    if has_come(expires_at_ms) || has_come(field_expires_at_ms) {
        tally.lapsed += 1;
    }
    let ttl = expires_at_ms.unwrap_or(0).to_string();
    let use_of_it = match (idle_seconds, frequency) {
        (Some(seconds), _) => Some((&b"IDLETIME"[..], seconds.to_string())),
        (None, Some(frequency)) => Some((&b"FREQ"[..], frequency.to_string())),
        (None, None) => None,
    };
    let mut command =
        SmallVec::<[&[u8]; 8]>::from_slice(&[b"RESTORE", key, ttl.as_bytes(), payload, b"ABSTTL"]);
    if present == Present::Replaced {
        command.push(b"REPLACE");
    }
    if let Some((name, value)) = &use_of_it {
        command.extend([*name, value.as_bytes()]);
    }
    execute_imported(core, *database, &command)?;
    core.shard.keyspace_mut().go_back_to_ms(0);
    let found = digest::of_name(core.shard.keyspace(), DatabaseIndex(*database), key);
    core.shard.keyspace_mut().set_now_ms(now_ms);
    if found != Some(*digest) {
        return Err(ImportError::Key(key.escape_ascii().to_string()));
    }
    tally.digest = tally.digest.plus(*digest);
    Ok(())
}

/// Has `execute` run a command as if no time had passed since it was logged: a key whose deadline has come may get a later one
/// from a command that follows. Those that stay overdue expire when the import is over.
pub(super) fn at_its_time<T>(
    core: &mut Core,
    database: DatabaseIndex,
    command: &[&[u8]],
    execute: impl FnOnce(&mut Core) -> T,
) -> T {
    let now_ms = core.shard.keyspace().now_ms();
    // What needs a time gets the latest at which its key was there.
    let then_ms = key_in_time(command).map_or(0, |key| {
        let stored = core
            .shard
            .keyspace()
            .stored(database, core.shard.keyspace().key(key));
        let deadline = stored.and_then(Entry::expires_at_ms);
        deadline.map_or(now_ms, |deadline| deadline.saturating_sub(1))
    });
    core.shard.keyspace_mut().go_back_to_ms(then_ms);
    let executed = execute(core);
    core.shard.keyspace_mut().set_now_ms(now_ms);
    executed
}

fn execute_imported(core: &mut Core, database: u32, command: &[&[u8]]) -> Result<(), ImportError> {
    let database = DatabaseIndex(database);
    at_its_time(core, database, command, |core| {
        execute_now(core, database, command)
    })
}

fn execute_now(
    core: &mut Core,
    database: DatabaseIndex,
    command: &[&[u8]],
) -> Result<(), ImportError> {
    let word = |at: usize| String::from_utf8_lossy(command.get(at).copied().unwrap_or_default());
    let (mut engine, table) = core.shard.engine_with_replay_table();
    let found = table.find(command);
    let (handler, skip) = found.ok_or_else(|| ImportError::unknown(command))?;

    let outcome = engine.execute(
        handler,
        command,
        skip,
        database,
        Caller::default(),
        &mut Reply::new(Protocol::Resp2),
    );
    match outcome.error {
        None => Ok(()),
        Some(source) => Err(failed(&format!("{} {}", word(0), word(1)))(source)),
    }
}

/// Whether a command means the present: by a time to live, or an id that is the time. Servers log deadlines and ids instead; their
/// early versions, and other programs that write such files, may not.
fn counts_from_now(command: &[&[u8]]) -> bool {
    let is = |word: &[u8], names: &[&str]| {
        names
            .iter()
            .any(|name| word.eq_ignore_ascii_case(name.as_bytes()))
    };
    let Some((name, rest)) = command.split_first() else {
        return false;
    };
    let by_name = [
        "expire", "pexpire", "setex", "psetex", "hexpire", "hpexpire",
    ];
    let by_option = ["set", "getex", "hsetex", "hgetex"];
    let has = |names: &[&str]| rest.iter().any(|word| is(word, names));
    is(name, &by_name)
        || is(name, &by_option) && has(&["ex", "px"])
        || is(name, &["restore"]) && !has(&["absttl"])
        || is(name, &["xadd", "ts.add", "ts.madd"]) && has(&["*"])
        || is(name, &["ts.incrby", "ts.decrby"]) && !has(&["timestamp"])
}

/// The key of a command that cannot run at the beginning of time: it counts from now, or notes when a consumer was given an entry,
/// which others would then claim at once.
fn key_in_time<'a>(command: &[&'a [u8]]) -> Option<&'a [u8]> {
    match *command {
        [name, key, ..] if name.eq_ignore_ascii_case(b"xclaim") || counts_from_now(command) => {
            Some(key)
        }
        [name, _, key, ..] if name.eq_ignore_ascii_case(b"xgroup") => Some(key),
        _ => None,
    }
}

fn failed(name: &str) -> impl FnOnce(holdfast_engine::CommandError) -> ImportError {
    let name = name.to_owned();
    move |source| ImportError::Failed { name, source }
}
