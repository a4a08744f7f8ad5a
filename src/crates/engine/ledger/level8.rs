//! Writes a ledger as release 0.7.0 does, while nodes of that release may be in the group.
//!
//! Its entries are text and name no user, its log holds ordinary commands, and each change gives the
//! tables that it touches a new mark. [`super::old_data`] reads all this.

use smallvec::SmallVec;

use super::codec::Writer;
use super::head::{Head, TAG};
use super::journal::{Change, Words};
use super::keys::Part;
use super::old_data::{MARK_FIELD, Marks, VERSION};
use super::update::Update;
use crate::number::DecimalBuffer;

/// The head of a new ledger.
pub(super) fn new_head() -> Head {
    Head {
        marks: Some(Box::default()),
        clock_ms: i64::MAX,
        ..Head::default()
    }
}

/// Returns the entry's check.
pub(super) fn add_entry(update: &mut Update, change: &Change<'_>) -> u64 {
    let mut words = Words::of(update.entry, change);
    let check = words.check(update.head.journal.check);
    words.end(None, check);
    words
        .iter()
        .skip(1)
        .for_each(|it| update.add_entry_word(it));
    check
}

/// Marks the tables that change, and those that are new. Their marks keep them from ever being empty.
pub(super) fn mark_tables(update: &mut Update, random: u64) {
    // Positive, and exact as a score.
    let mark = (random >> 16).cast_signed() + 1;
    // When generations come or go, a table that every head knows changes too. Otherwise a head from
    // before could pass for the current one.
    let needs_mark = |&table: &Part| {
        update.changes(table)
            || update.head.len(table) == 0
            || table == Part::Ids && update.drops_generation()
    };
    let tables: SmallVec<Part, 8> = update.head.tables().filter(needs_mark).collect();
    for table in tables {
        match table {
            Part::Deadlines => update.schedule(MARK_FIELD, -mark),
            _ => update.set(table, MARK_FIELD, |value| {
                value.bytes(DecimalBuffer::new().format(mark));
            }),
        }
        update.head.marks.get_or_insert_default()[table.table_index()] = mark;
    }
}

pub(super) fn write_head(head: &Head, marks: &Marks, name: &[u8], writer: &mut Writer) {
    let generations = &head.generations;
    writer.bytes(TAG);
    writer.number(VERSION);
    writer.optional(head.deadline_ms);
    let latest = generations
        .kept
        .iter()
        .map(|it| it.changed_ms.max(it.ids_ms.1));
    writer.optional(latest.min());
    writer.text(name);
    writer.optional(generations.forgotten_ms_max());
    writer.entry(head.journal.last);
    writer.number(head.journal.added_count);
    writer.word(head.journal.check);
    let stamp = |writer: &mut Writer, table: Part| {
        writer.signed(marks[table.table_index()]);
        writer.number(head.len(table));
    };
    Part::TABLES.into_iter().for_each(|it| stamp(writer, it));
    for it in &generations.kept {
        writer.number(it.number);
        stamp(writer, Part::Generation(it.number));
        for ms in [it.started_ms, it.changed_ms, it.ids_ms.0, it.ids_ms.1] {
            writer.signed(ms);
        }
    }
}
