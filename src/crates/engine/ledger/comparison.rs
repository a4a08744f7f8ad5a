//! Finds the records of ids in which a ledger differs from the one that is staged to replace it.
//!
//! Another thread compares clones of their tables first. A clone shares each segment until that changes, so the restore
//! itself looks only at those that have. Without that job, it compares all.

use holdfast_ledger::{Job, Part};

use super::keys::Name;
use crate::context::ReadContext;
use crate::keyspace::Keyspace;
use crate::value::Collection as _;
use crate::values::hash::{HashRef, HashValue};

/// A restore compares up to so many records by itself, in about a millisecond.
const RECORDS_AT_ONCE_MAX: usize = 10_000;

/// The same table of both ledgers. The live one may be broken, so its keys are taken as they are.
#[derive(Clone, Copy)]
struct Pair<'a> {
    part: Part,
    live: HashRef<'a>,
    staged: Option<HashRef<'a>>,
}

/// The clones of a pair, and the fields in which they differ.
#[derive(Debug)]
struct Compared {
    part: Part,
    live: HashValue,
    staged: Option<HashValue>,
    fields: Vec<Vec<u8>>,
}

#[derive(Debug, Default)]
pub(super) struct Comparison(Vec<Compared>);

impl Comparison {
    /// Asks for the job, if the ledger is large and another one is staged.
    pub(super) fn prepare(context: &ReadContext<'_>, live: Name<'_>, staged: Name<'_>) {
        let pairs = Vec::from_iter(pairs(context, live, staged));
        let records_count: usize = pairs.iter().map(|it| it.live.len()).sum();
        if records_count > RECORDS_AT_ONCE_MAX && pairs.iter().any(|it| it.staged.is_some()) {
            let clone = |it: &Pair<'_>| Compared {
                part: it.part,
                live: it.live.to_value(),
                staged: it.staged.map(HashRef::to_value),
                fields: Vec::new(),
            };
            let job = || Box::new(Self(pairs.iter().map(clone).collect())) as _;
            context.keyspace.ledger_recall.borrow_mut().ask_for(job);
        }
    }

    /// What was prepared for the running command, or else nothing.
    pub(super) fn take(keyspace: &Keyspace) -> Box<Self> {
        keyspace
            .ledger_recall
            .borrow_mut()
            .take_job()
            .unwrap_or_default()
    }

    /// The table, the field and the value of each live record that the staged table lacks.
    pub(super) fn records(
        &self,
        context: &ReadContext<'_>,
        live: Name<'_>,
        staged: Name<'_>,
    ) -> Vec<(Part, Vec<u8>, Vec<u8>)> {
        let mut records = Vec::new();
        for pair in pairs(context, live, staged) {
            let earlier = self
                .0
                .iter()
                .find(|it| it.part == pair.part && it.has_staged(pair.staged));
            for field in pair.differing_fields(earlier) {
                let value = pair.live.get(&field);
                records.extend(value.map(|it| (pair.part, field, it.to_vec())));
            }
        }
        records
    }

    /// The clones may be the last holders of the replaced tables.
    pub(super) fn discard(self, keyspace: &mut Keyspace) {
        for it in self.0 {
            keyspace.discard(it.live.into_value());
        }
    }
}

impl Job for Comparison {
    fn run(&mut self) {
        for it in &mut self.0 {
            let pair = Pair {
                part: it.part,
                live: it.live.as_ref(),
                staged: it.staged.as_ref().map(HashValue::as_ref),
            };
            it.fields = pair.differing_fields(None);
        }
    }
}

impl Compared {
    /// Whether that is certainly the table with which it was compared.
    fn has_staged(&self, staged: Option<HashRef<'_>>) -> bool {
        match (self.staged.as_ref().map(HashValue::as_ref), staged) {
            (Some(then), Some(now)) => then.not_shared_with(now).next().is_none(),
            (then, _) => then.is_none(),
        }
    }
}

impl<'a> Pair<'a> {
    fn differing_fields(self, earlier: Option<&'a Compared>) -> Vec<Vec<u8>> {
        let (mut fields, unknown) = match earlier {
            Some(it) => (
                it.fields.clone(),
                self.live.not_shared_with(it.live.as_ref()),
            ),
            None => (Vec::new(), Box::new(self.live.iter()) as _),
        };
        let unknown = unknown.map(|(field, value)| (field.to_vec(), value));
        let differing = unknown
            .filter(|(field, value)| self.staged.and_then(|it| it.get(field)) != Some(*value));
        fields.extend(differing.map(|it| it.0));
        fields.sort_unstable();
        fields.dedup();
        fields
    }
}

fn pairs<'a>(
    context: &ReadContext<'a>,
    live: Name<'_>,
    staged: Name<'_>,
) -> impl Iterator<Item = Pair<'a>> {
    let hash = move |name: Name<'_>, part| {
        let entry = context
            .keyspace
            .stored(context.database, context.key(&name.key(part)))?;
        HashValue::of(entry.value())
    };
    Part::all()
        .filter(|it| it.has_records())
        .filter_map(move |part| {
            Some(Pair {
                part,
                live: hash(live, part)?,
                staged: hash(staged, part),
            })
        })
}
