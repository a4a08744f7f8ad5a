//! `Scope`: the keys that a replay needs in order to rebuild the selected ones.
//!
//! It starts as the selection. An effect that changes a key in scope and uses another one, such as
//! RENAME, widens it. The replay then lacks that key's past: it only collects further keys, and must
//! be repeated. Most restores take one pass.
//!
//! The keys of a ledger are in scope together: any of them brings its head, and the head all others.

use std::borrow::Cow;
use std::collections::HashSet;

use holdfast_engine::control::{is_control, is_restored};
use holdfast_engine::effects::Effects;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::ledger::owner_of;
use holdfast_engine::replay::ReplayError;
use holdfast_engine::slots::moves::Step;
use holdfast_engine::value::Value;

use crate::base::error::DoctorError;
use crate::inputs::aof::command_names::{
    books_into, changed_keys, for_each_independent, is_of_series, keys, other_database,
    reads_any_key, swapped,
};
use crate::inputs::timeline::batches::{for_each_effect, move_step};
use crate::ops::selection::Selection;

/// Beyond either of these, replaying every key is the cheaper way. The result is the same.
const NARROW_PASSES_MAX: u32 = 3;
const DEPENDENCIES_MAX: usize = 100_000;

/// The default is every key.
#[derive(Clone, Debug, Default)]
pub(super) struct Scope {
    /// Only its conditions on names and databases.
    selection: Selection,
    /// Unselected keys that the selected ones depend on.
    dependencies: HashSet<Vec<u8>>,
    has_grown: bool,
    passes_count: u32,
}

impl Scope {
    pub(super) fn of(selection: &Selection) -> Self {
        let selection = Selection {
            pattern: selection.pattern.clone().filter(|pattern| pattern != "*"),
            databases: selection.databases.clone(),
            slots: selection.slots,
            ..Selection::default()
        };
        Self {
            selection,
            ..Self::default()
        }
    }

    pub(super) fn is_everything(&self) -> bool {
        self.selection.is_all()
    }

    pub(super) fn contains(&self, database: u64, name: &[u8]) -> bool {
        self.selection.wants_database(database) && self.has_name(name)
    }

    fn has_name(&self, name: &[u8]) -> bool {
        let has = |name: &[u8]| self.selection.wants_name(name) || self.dependencies.contains(name);
        has(name) || owner_of(name).is_some_and(has)
    }

    /// Notes a key that the replay uses.
    pub(super) fn note_name(&mut self, name: &[u8]) {
        let name = owner_of(name).unwrap_or(name);
        if !self.has_name(name) {
            self.has_grown |= self.dependencies.insert(name.to_vec());
        }
    }

    /// The scope for another pass, or `None` if this pass had all the keys that it needed.
    pub(super) fn for_next_pass(&self) -> Option<Self> {
        self.has_grown.then(|| match self.passes_count + 1 {
            NARROW_PASSES_MAX => Self::default(),
            passes_count => Self {
                has_grown: false,
                passes_count,
                ..self.clone()
            },
        })
    }

    /// Notes a value that was loaded. A time series may be written by a compaction rule of any other.
    pub(super) fn note_value(&mut self, value: &Value) {
        if matches!(value, Value::TimeSeries(_)) {
            self.add_all_names();
        }
    }

    /// The effects of a batch that are to be executed.
    pub(super) fn select<'b>(&mut self, body: &'b [u8]) -> Result<Cow<'b, [u8]>, DoctorError> {
        if self.is_everything() {
            return Ok(Cow::Borrowed(if self.has_grown { &[] } else { body }));
        }
        let mut selected = Effects::default();
        let Ok(is_intact) = for_each_effect(body, &mut |database, words| {
            if is_control(words) && !is_restored(words[0]) {
                return Ok(());
            }
            for_each_independent(words, &mut |words| {
                if self.admit(database.into(), words) && !self.has_grown {
                    selected.push(DatabaseIndex(database), words);
                }
                Ok::<(), !>(())
            })
        });
        match is_intact {
            true => Ok(Cow::Owned(selected.take().into())),
            false => Err(DoctorError::Diverged(ReplayError::Malformed { at: 0 })),
        }
    }

    /// Whether an effect may change a key in scope. If so, the scope grows by all that it uses.
    fn admit(&mut self, database: u64, words: &[&[u8]]) -> bool {
        let changed = changed_keys(words);
        if changed.is_empty() {
            if swapped(words).is_some() || matches!(move_step(words), Some((Step::Take, _))) {
                self.add_all_databases();
            }
            return true;
        }
        let has_name = |name: &[u8]| self.has_name(name);
        if !changed.iter().copied().any(has_name) && !books_into(words, has_name) {
            return false;
        }
        if other_database(words).is_some() {
            self.add_all_databases();
        }
        if !self.selection.wants_database(database) {
            return false;
        }
        for name in keys(words) {
            self.note_name(name);
        }
        let uses_unnamed_keys =
            is_of_series(words) || words.first().is_some_and(|name| reads_any_key(name));
        if uses_unnamed_keys || self.dependencies.len() > DEPENDENCIES_MAX {
            self.add_all_names();
        }
        true
    }

    fn add_all_databases(&mut self) {
        self.has_grown |= !std::mem::take(&mut self.selection.databases).is_empty();
    }

    fn add_all_names(&mut self) {
        self.has_grown |= self.selection.pattern.take().is_some();
        self.has_grown |= self.selection.slots.take().is_some();
        self.dependencies = HashSet::new();
    }
}
