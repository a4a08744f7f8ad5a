//! Makes a payment and the writes beside it all or nothing, without ATOMIC, and settles refusals after
//! the rollback. See "Rollbacks" in `docs/internals/commits.md`.
//!
//! What the outermost transaction or script has called decides whether it rolls back. A savepoint only makes
//! that quick: where none was foreseen, `limits` rebuilds the keyspace.

use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::ledger::guard;
use holdfast_engine::ledger::refusals::{self, Withdrawn};
use holdfast_engine::number::parse_i64;

use crate::client::session::Writes;
use crate::node::core::Core;
use crate::node::log_space;

/// What the record of a refusal may take in the log, with the entry of a change stream.
const REFUSAL_BYTES_MAX: usize = 16 << 10;

/// What the outermost transaction or script has to do with ledgers.
#[derive(Debug, Default)]
pub(crate) struct Payments {
    writes: Writes,
    /// The first error that a script has got from a write to a ledger. It may have caught it.
    error: Option<String>,
}

impl Payments {
    /// Whether a ledger and something else change, so that any failure takes back all.
    pub(crate) const fn are_mixed(&self) -> bool {
        self.writes.are_mixed()
    }

    pub(crate) fn error(&self) -> Option<&str> {
        self.error.as_deref()
    }

    pub(crate) fn note_error(&mut self, text: &[u8]) {
        let text = || String::from_utf8_lossy(text.trim_ascii_end()).into();
        self.error.get_or_insert_with(text);
    }
}

/// Notes what the running transaction or script is about to write. Returns whether that is a ledger.
#[inline]
pub(crate) fn note(core: &mut Core, more: Writes) -> bool {
    let writes = &mut core.execution.payments_mut().writes;
    writes.to_others |= more.to_others;
    if more.to_ledger && !std::mem::replace(&mut writes.to_ledger, true) {
        refusals::begin(core.group.keyspace_mut());
    }
    more.to_ledger
}

/// Ends the outermost transaction or script.
#[inline]
pub(crate) fn end(core: &mut Core) {
    if std::mem::take(core.execution.payments_mut())
        .writes
        .to_ledger
    {
        refusals::end(core.group.keyspace_mut());
    }
}

/// Whether the call of a script declares a ledger as one of its keys.
#[inline]
pub(crate) fn declares_ledger(core: &Core, database: DatabaseIndex, line: &[&[u8]]) -> bool {
    let keyspace = core.group.keyspace();
    let ([_, _, count, arguments @ ..], true) = (line, keyspace.may_have_ledgers(database)) else {
        return false;
    };
    let count = parse_i64(count).and_then(|it| usize::try_from(it).ok());
    let mut keys = arguments.iter().take(count.unwrap_or(0));
    keys.any(|&key| guard::protector_of(keyspace, database, key) == Some(key))
}

/// After a rollback, settles the refusals that follow the first `earlier_count`.
pub(crate) fn settle_refusals(core: &mut Core, earlier_count: usize) -> Withdrawn {
    let count = refusals::count(core.group.keyspace()).saturating_sub(earlier_count);
    let bytes = count * REFUSAL_BYTES_MAX;
    let may_log = count > 0
        && core.group.is_leading()
        && (bytes <= log_space::unchecked_bytes(core) || log_space::may_log_more(core, bytes));
    match may_log {
        true => refusals::settle(&mut core.group.engine(), earlier_count),
        false => Withdrawn::all(core.group.keyspace(), earlier_count),
    }
}
