//! Point-in-time recovery from a snapshot and the live or archived log after it. `repair` uses it
//! too, for damaged data directories.
//!
//! It runs the server's own code: `holdfast_wal` reads the log, `holdfast_engine::lineage` decides
//! which batches are valid, and `holdfast_engine::replay` applies them.
//!
//! | file | job |
//! |---|---|
//! | `target` | the state that is asked for, and its keys once it is rebuilt |
//! | `rebuild` | picks the base for a target, and says why a target cannot be reached |
//! | `state`, `base`, `replay`, `scope` | load a base and replay the log after it, for the keys that are needed |
//! | `flush` | finds the FLUSHALL or FLUSHDB to undo |
//! | `skip_flush` | replays the effects after a flush on the values from before it |
//! | `into`, `output` | send keys to a running server; write them to a file |
//! | `supply` | gives them the volumes of ledgers, and makes a lost one again from the log |
//! | `moment` | the chosen moment, with the changes on both sides of it |
//! | `timestamp` | parses `--to-time` |
//! | `report` | what was restored, and what is missing |
//!
//! Only the output is written, and it is verified before it gets its final name. A state is
//! reported as complete only if it is exactly the requested one.

mod base;
mod flush;
pub(crate) mod into;
mod moment;
pub(crate) mod output;
mod rebuild;
mod replay;
mod report;
mod scope;
pub(crate) mod skip_flush;
mod state;
mod supply;
mod target;
mod timestamp;

use std::path::{Path, PathBuf};

use holdfast_engine::Keyspace;
use holdfast_engine::hashing::hash_slot;
use holdfast_files::OnLoss;

use self::replay::Tail;
use super::selection::Selection;
use super::source::hand_over;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::progress::Interrupt;
use crate::encode::format::Form;
use crate::inputs::log::Origin;
use crate::inputs::timeline::Timeline;
use crate::inputs::timeline::wall_clock::WallClock;
use crate::inputs::volumes::{Shelf, Volumes};
use crate::model::Item;
use crate::model::key_stats::{KeyInfo, Wants};

pub(crate) use base::ValueLoad;
pub(crate) use flush::{IfNothingRemoved, before_flush};
pub(crate) use moment::{Moment, why_too_early};
pub use report::{Restored, Snapshot};
pub(crate) use target::{Rebuilt, Target};
pub use timestamp::parse as parse_moment;

/// The point up to which the log is replayed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Until {
    /// Up to and including this index.
    Index(u64),
    /// Up to and including this time, in Unix milliseconds.
    TimeMs(i64),
    /// Up to the end of the log.
    #[default]
    End,
}

/// What to do if the log is damaged before the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDamage {
    /// Nothing is written.
    Refuse,
    /// Restore the state before the damage, and report it as lossy.
    KeepWhatIsBefore,
}

/// The target and the output of a restore.
#[derive(Clone, Debug)]
pub struct RestoreOptions {
    /// The recovery target.
    pub until: Until,
    /// What to do about damage.
    pub on_damage: OnDamage,
    /// The file to write; without one there is only a report.
    pub output: Option<PathBuf>,
    /// The output format.
    pub form: Form,
    /// The memory limit for keys during replay.
    pub bound: MemoryBound,
}

/// Rebuilds a state and writes it.
///
/// # Errors
/// If there is no usable snapshot or log, the target is unreachable and `options` allows no earlier
/// state, or the output cannot be written.
pub fn restore(
    origin: &Origin,
    options: &RestoreOptions,
    interrupt: &Interrupt,
) -> Result<Restored, DoctorError> {
    let all = Selection::default();
    let mut rebuilt = Target::new(origin, options, &all, interrupt).rebuild()?;
    match &options.output {
        Some(path) => output::write(&mut rebuilt, &all, (path, options.form), OnLoss::Allow)?,
        None => rebuilt.verify(&all)?,
    }
    Ok(rebuilt.restored)
}

impl RestoreOptions {
    const fn newest(bound: MemoryBound) -> Self {
        Self {
            until: Until::End,
            on_damage: OnDamage::Refuse,
            output: None,
            form: Form::Rdb12,
            bound,
        }
    }
}

/// Calls `read` with a keyspace that has the newest state of a ledger, its volumes, and the wall time of the
/// last write. `None` if there is no such key.
pub(crate) fn with_ledger<T>(
    timeline: &dyn Timeline,
    (database, name): (u64, &[u8]),
    bound: MemoryBound,
    interrupt: &Interrupt,
    read: impl FnOnce(&Keyspace, &mut Shelf, Option<i64>) -> T,
) -> Result<Option<T>, DoctorError> {
    let needed = Selection {
        databases: vec![database],
        slots: Some((hash_slot(name), hash_slot(name))),
        ..Selection::default()
    };
    let mut state =
        Target::new(timeline, &RestoreOptions::newest(bound), &needed, interrupt).rebuild()?;
    let clock = WallClock::of(timeline, interrupt)?;
    let time_ms = state.restored.time_ms.map(|it| clock.wall_ms(it));
    let (mut shelf, mut read, mut result) = (Shelf::of(state.volumes()?), Some(read), None);
    state.for_each_part(&mut |part, _| {
        if let Some(read) = read.take_if(|_| part.has(database, name)) {
            result = Some(read(part.keyspace(), &mut shelf, time_ms));
        }
        Ok(())
    })?;
    Ok(result)
}

/// Passes each item of the newest state of a data directory, log or archive to `sink`. Returns where
/// its volumes are.
///
/// # Errors
/// If that state cannot be fully rebuilt, or `sink` fails.
pub(crate) fn for_each_item(
    path: &Path,
    bound: MemoryBound,
    interrupt: &Interrupt,
    wants: Wants<'_>,
    sink: &mut dyn FnMut(Item) -> Result<(), DoctorError>,
) -> Result<Volumes, DoctorError> {
    let origin = Origin::open(path, None, &[])?;
    let options = RestoreOptions::newest(bound);
    let mut target = Target::new(&origin, &options, &Selection::default(), interrupt);
    target.tail = Tail::Logged;
    let mut state = target.rebuild()?;
    let clock = WallClock::of(&origin, interrupt)?;
    let wants = |key: &KeyInfo<'_>| {
        let expires_at_ms = key.expires_at_ms.map(|at| clock.deadline(at));
        wants(&KeyInfo {
            expires_at_ms,
            ..*key
        })
    };
    state.for_each_part(&mut |part, is_first| {
        hand_over(part, is_first, &wants, &mut |mut item| {
            if let Item::Key(key) = &mut item {
                key.translate_deadlines(|at| clock.deadline(at));
            }
            sink(item)
        })
    })?;
    state.volumes()
}
