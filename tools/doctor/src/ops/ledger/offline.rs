//! `Offline`: a ledger in a state that was rebuilt from a data directory or a backup. The engine answers its commands.

use holdfast_engine::args::Args;
use holdfast_engine::commands::{CommandTable, ledger};
use holdfast_engine::context::{Caller, ReadContext};
use holdfast_engine::execute::Handler;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_resp::Protocol;

use crate::base::memory_bound::MemoryBound;
use crate::base::progress::Interrupt;
use crate::inputs::timeline::Timeline;
use crate::inputs::volumes::Shelf;
use crate::ops::journal::error::JournalError;
use crate::ops::live::server::Reply;
use crate::ops::restore::with_ledger;

pub(crate) struct Offline<'o> {
    context: ReadContext<'o>,
    shelf: &'o mut Shelf,
    table: CommandTable,
    /// The wall time of the state's last write.
    pub(super) time_ms: Option<i64>,
}

/// Rebuilds the newest state of a ledger, and calls `work` with it.
pub(crate) fn read<T>(
    timeline: &dyn Timeline,
    (database, name): (u64, &[u8]),
    interrupt: &Interrupt,
    work: impl FnOnce(Offline<'_>) -> Result<T, JournalError>,
) -> Result<T, JournalError> {
    let missing = || {
        JournalError::Refused(format!(
            "database {database} of the source has no such ledger"
        ))
    };
    let index = DatabaseIndex(database.try_into().map_err(|_| missing())?);
    // Its keys have fitted into a server's memory, and must be in one part here too.
    let found = with_ledger(
        timeline,
        (database, name),
        MemoryBound::NONE,
        interrupt,
        |keyspace, shelf, time_ms| {
            work(Offline {
                context: ReadContext {
                    keyspace,
                    database: index,
                    caller: Caller::default(),
                },
                shelf,
                table: CommandTable::default(),
                time_ms,
            })
        },
    );
    found?.ok_or_else(missing)?
}

impl Offline<'_> {
    /// Runs a command that reads, as a server does: first it fetches the old entries that the command needs.
    pub(super) fn ask(&mut self, words: &[&[u8]]) -> Result<Reply, JournalError> {
        let Some((Handler::Read(run), skip)) = self.table.find(words) else {
            unreachable!("the doctor asks only the engine's reads");
        };
        let ReadContext {
            keyspace, database, ..
        } = self.context;
        let mut fetched = Vec::new();
        loop {
            ledger::prepare(keyspace, database, words);
            if !keyspace.ledger_recall.borrow().has_questions() {
                break;
            }
            let unreadable = keyspace
                .ledger_recall
                .borrow_mut()
                .read(&self.shelf.folder()?);
            if let Some(&name) = unreadable.first().filter(|it| !fetched.contains(*it)) {
                keyspace.ledger_recall.take();
                fetched.push(name);
                match self.shelf.hold(&fetched) {
                    Err(error) if error.is_loss() => return Ok(Err(format!("IOERR {error}"))),
                    held => held?,
                }
            }
        }
        let mut reply = holdfast_resp::Reply::new(Protocol::Resp2);
        let result = run(&self.context, &mut Args::new(words, skip), &mut reply);
        keyspace.ledger_recall.take();
        Ok(result
            .map(|()| reply.joined().to_vec())
            .map_err(|error| error.to_string()))
    }
}
