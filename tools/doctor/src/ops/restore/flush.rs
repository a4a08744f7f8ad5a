//! Finds the last FLUSHALL or FLUSHDB, for `restore --before-flush`.

use holdfast_engine::effects::Effects;
use holdfast_engine::keyspace::DatabaseIndex;

use crate::base::clock::utc_text;
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::inputs::aof::command_names::is_flush;
use crate::inputs::timeline::Timeline;
use crate::inputs::timeline::wall_clock::WallClock;
use crate::ops::history::{self, Change, Filter, Window};

/// A flush in the log.
#[derive(Debug)]
pub(crate) struct Flush {
    pub(super) index: u64,
    pub(super) time_ms: i64,
    /// The effects that precede it in its batch. No index or time names the state after them.
    pub(super) earlier_effects: bytes::BytesMut,
}

impl Flush {
    /// The last flush up to `until_ms` that emptied one of `databases`, or any if that is empty.
    ///
    /// # Errors
    /// There is none, a gap in the log may hide it, or the timeline cannot be read.
    pub(crate) fn last(
        timeline: &dyn Timeline,
        databases: &[u64],
        mut until_ms: Option<i64>,
        interrupt: &Interrupt,
    ) -> Result<Self, DoctorError> {
        // A flush is usually recent, so the log is searched backwards, base by base.
        let bases = timeline.bases()?.into_iter().rev();
        let starts = bases.map(|base| Some(base.time_ms.saturating_add(1)));
        for since_ms in starts.chain([None]) {
            if until_ms.is_some() && since_ms > until_ms {
                continue;
            }
            let window = Window { since_ms, until_ms };
            if let Some(flush) = Self::last_in(timeline, databases, window, interrupt)? {
                return Ok(flush);
            }
            until_ms = since_ms.map(|since_ms| since_ms - 1);
        }
        Err(DoctorError::NothingDone {
            path: timeline.location().to_path_buf(),
            what: "the history has no such FLUSHALL or FLUSHDB; `history` lists its changes".into(),
        })
    }

    fn last_in(
        timeline: &dyn Timeline,
        databases: &[u64],
        window: Window,
        interrupt: &Interrupt,
    ) -> Result<Option<Self>, DoctorError> {
        let (mut last, mut index, mut effects) = (None, 0, Effects::default());
        let mut visit = |change: &Change<'_>| {
            if std::mem::replace(&mut index, change.index) != change.index {
                effects.take();
            }
            if empties(change, databases) {
                let earlier_effects = effects.take();
                last = Some(match last.take() {
                    // Flushes of one batch count as one.
                    Some(first @ Self { index: at, .. }) if at == index => first,
                    _ => Self {
                        index,
                        time_ms: change.time_ms,
                        earlier_effects,
                    },
                });
            }
            effects.push(DatabaseIndex(change.database), change.words);
            Ok(())
        };
        let searched = history::visit(timeline, &Filter::default(), window, interrupt, &mut visit)?;
        let found_at = last.as_ref().map(|flush| flush.index);
        match searched.last_gap().filter(|gap| Some(*gap) > found_at) {
            None => Ok(last),
            Some(gap) => Err(DoctorError::NothingDone {
                path: timeline.location().to_path_buf(),
                what: format!(
                    "the last flush may be in the gap that begins at index {gap}; use another \
                     node's directory, or choose the state with `history` and --to-index"
                ),
            }),
        }
    }

    /// For the report.
    pub(super) fn note(&self, clock: &WallClock) -> String {
        let (index, time) = (self.index, utc_text(clock.wall_ms(self.time_ms)));
        format!("this is the state just before the flush at index {index}, {time}")
    }
}

fn empties(change: &Change<'_>, databases: &[u64]) -> bool {
    let name = change.words.first().copied().unwrap_or_default();
    is_flush(name)
        && (name.eq_ignore_ascii_case(b"flushall")
            || databases.is_empty()
            || databases.contains(&change.database.into()))
}
