//! Receipts and end marks in the log. `client::forwarding::receipt` says what they are for.
//!
//! A batch gets its receipts when it is sealed, so they cannot end up in another batch than the
//! effects that they confirm, and a pipeline needs only one.

use std::rc::Rc;

use holdfast_engine::Engine;
use holdfast_engine::control::{RECEIPT, RESOLVED};
use holdfast_engine::effects::{Effects, next_piece};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_wal::mutants::{Mutant, has};

use crate::client::forwarding::receipt::Journal;
use crate::client::forwarding::trunk::TrunkId;

/// These effects concern no database.
const DATABASE: DatabaseIndex = DatabaseIndex(0);

/// An effect of a committed batch that concerns forwarding.
#[derive(Debug)]
pub(crate) enum Logged {
    /// Any number of encoded receipts.
    Receipts(Vec<u8>),
    EndMark(TrunkId),
}

/// The receipts on their way into the log and out of it.
#[derive(Debug, Default)]
pub(crate) struct Receipts {
    /// The channels that may have effects in the open batch.
    due: Vec<Rc<Journal>>,
    is_listening: bool,
    logged: Vec<Logged>,
    /// Always empty, except under [`Mutant::ReceiptInNextBatch`].
    postponed: Vec<u8>,
}

impl Receipts {
    /// Makes the open batch carry a receipt for this channel.
    pub(crate) fn require(&mut self, journal: &Rc<Journal>) {
        if !journal.is_due.replace(true) {
            self.due.push(Rc::clone(journal));
        }
    }

    /// Appends the receipts that are due to the batch that is being sealed.
    pub(super) fn seal(&mut self, effects: &mut Effects) {
        let mut receipts = Vec::new();
        for journal in self.due.drain(..) {
            journal.is_due.set(false);
            journal.write_receipt(&mut receipts);
        }
        if has(Mutant::ReceiptInNextBatch) {
            std::mem::swap(&mut receipts, &mut self.postponed);
        }
        if !receipts.is_empty() {
            effects.push(DATABASE, &[RECEIPT, &receipts]);
        }
    }

    /// Drops the receipts of a batch that is discarded.
    pub(super) fn discard(&mut self) {
        for journal in self.due.drain(..) {
            journal.is_due.set(false);
            journal.record_loss();
        }
    }

    /// Whether to collect what committed batches say about forwarding.
    pub(crate) const fn listen(&mut self, is_listening: bool) {
        self.is_listening = is_listening;
    }

    pub(super) const fn is_listening(&self) -> bool {
        self.is_listening
    }

    /// Collects from the body of a committed batch. Its replay reports a malformed one.
    pub(super) fn collect(&mut self, mut body: &[u8]) {
        let mut arguments = Vec::new();
        while !body.is_empty()
            && let Ok((_, length)) = next_piece(body, &mut arguments)
        {
            match arguments[..] {
                [RECEIPT, receipts] => self.logged.push(Logged::Receipts(receipts.to_vec())),
                [RESOLVED, id] => {
                    let id = std::str::from_utf8(id).ok().and_then(|id| id.parse().ok());
                    self.logged.extend(id.map(TrunkId).map(Logged::EndMark));
                }
                _ => {}
            }
            arguments.clear();
            body = body.get(length..).unwrap_or_default();
        }
    }

    pub(crate) fn take_logged(&mut self) -> Vec<Logged> {
        std::mem::take(&mut self.logged)
    }
}

/// Adds a trunk's end mark to the open batch.
pub(crate) fn log_end_mark(engine: Engine<'_>, trunk: TrunkId) {
    let id = trunk.0.to_string();
    engine.effects.push(DATABASE, &[RESOLVED, id.as_bytes()]);
}

/// Makes sure that the open batch will be sealed although a command has left no effects, and that
/// messages published from now on wait for it. It then carries the command's receipt.
pub(crate) fn open_batch(engine: Engine<'_>) {
    if engine.effects.is_empty() {
        engine.effects.push(DATABASE, &[RECEIPT]);
    }
    engine.keyspace.dirty.mark_batch();
}
