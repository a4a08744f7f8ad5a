//! The metrics of ledgers.

use std::fmt;

use super::writer::Writer;
use crate::report::{Data, Ledger};

pub(super) fn write(out: &mut Writer<'_>, data: &Data, ledgers: &[Ledger]) -> fmt::Result {
    let each = |figure: fn(&Ledger) -> u64| {
        ledgers.iter().map(move |it| {
            let (database, name) = (it.database.to_string(), it.name.clone());
            ([("database", database), ("ledger", name)], figure(it))
        })
    };
    out.gauge("holdfast_ledgers_broken", "Ledgers that answer BROKEN.")
        .is(data.broken_ledgers_count)?;
    out.gauge(
        "holdfast_ledger_volumes_damaged",
        "Volumes of ledgers that are missing or damaged on this node.",
    )
    .is(data.damaged_volumes_count)?;
    out.gauge("holdfast_ledger_entries", "A ledger's entries of any age.")
        .each(each(|it| it.entries_count))?;
    out.gauge("holdfast_ledger_memory_bytes", "Memory of a ledger's keys.")
        .each(each(|it| it.memory_bytes))?;
    out.gauge("holdfast_ledger_disk_bytes", "Size of a ledger's volumes.")
        .each(each(|it| it.disk_bytes))?;
    out.gauge(
        "holdfast_ledger_consumer_behind",
        "Whether a consumer group keeps a ledger's old entries in memory.",
    )
    .each(each(|it| it.holding_group.is_some().into()))
}
