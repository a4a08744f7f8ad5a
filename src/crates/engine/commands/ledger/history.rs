//! The commands that carry a ledger's history, and the preparation of any command that may need its volumes.

use std::collections::BTreeSet;

use holdfast_ledger::rules::{closing, payments, reversals};
use holdfast_ledger::{AllEntries, Books, Kind, LedgerError, Recall, Record, time_in, volume};
use holdfast_resp::{Protocol, Reply};

use super::terms::LEDGER;
use super::{COMMANDS, booking};
use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Command, Group};
use crate::commands::stream::ids;
use crate::context::{Caller, ReadContext, WriteContext};
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::{DatabaseIndex, Keyspace};
use crate::ledger::{due_of, store, verify_all, volumes, whole};

pub(super) const ENTRIES: Command<Handler> =
    Command::read("ledger.entries", Group::Module, entries)
        .arity(Exactly(3))
        .doc(
            "0.8.0",
            "O(1) for each call",
            "Returns the entries after an id in binary form, for holdfast-doctor.",
            &[LEDGER, Argument::string("after")],
        );

pub(super) const VOLUME: Command<Handler> = Command::write(
    "ledger.volume",
    Group::Module,
    add_volume,
)
.arity(AtLeast(3))
.doc(
    "0.8.0",
    "O(N) with N bytes of the file",
    "Brings the file of a volume to every node, for holdfast-doctor, imports and slot moves.",
    &[
        LEDGER,
        Argument::string("file"),
        Argument::string("entry").token("BEFORE").optional(),
    ],
)
.of_the_system();

pub(super) const WRITEOFF: Command<Handler> =
    Command::write("ledger.writeoff", Group::Module, write_off)
        .arity(AtLeast(3))
        .doc(
            "0.9.0",
            "O(N) with N volumes of the ledger",
            "Accepts that no copy of some volumes is left, so that they block nothing else.",
            &[LEDGER, Argument::string("volume").multiple()],
        );

/// Notes in [`Keyspace::ledger_recall`] which entries a command line needs that are not in memory. The line need
/// not be well-formed.
#[inline]
pub fn prepare(keyspace: &Keyspace, database: DatabaseIndex, words: &[&[u8]]) {
    let [command, _, _, ..] = words else {
        return;
    };
    if command
        .get(..7)
        .is_some_and(|it| it.eq_ignore_ascii_case(b"LEDGER."))
        && may_need_history(keyspace, database, words)
    {
        let context = ReadContext {
            keyspace,
            database,
            caller: Caller::default(),
        };
        // The command meets any error again when it runs.
        Recall::prepare(&keyspace.ledger_recall, || drop(rehearse(&context, words)));
        keyspace.observed.forget_met();
    }
}

/// Whether a command has failed only for lack of [`prepare`]. It has then booked nothing of its own.
#[must_use]
pub fn is_unprepared(error: &CommandError) -> bool {
    *error == LedgerError::OnDisk.into()
}

/// Like [`prepare`], for a line of a transaction. An earlier one may end the open hold that it refers to.
pub fn prepare_queued(keyspace: &Keyspace, database: DatabaseIndex, words: &[&[u8]]) {
    prepare(keyspace, database, words);
    let Some(basis) = booking::in_line(words).and_then(|it| it.basis()) else {
        return;
    };
    let read_hold = |books: &Books<'_>| match books.known_record(basis)?.1 {
        Some(hold @ Record::Held(_)) => books.entries(&hold).map(drop),
        _ => Ok(()),
    };
    Recall::prepare(&keyspace.ledger_recall, || {
        drop(store::inspect(keyspace, database, words[1], read_hold));
    });
}

/// It spares an ordinary payment the rehearsal.
fn may_need_history(keyspace: &Keyspace, database: DatabaseIndex, words: &[&[u8]]) -> bool {
    let is = |name: &str| words[0][7..].eq_ignore_ascii_case(name.as_bytes());
    if is("TRANSFER") || is("HOLD") || is("CAPTURE") || is("VOID") {
        let head = keyspace.stored(database, keyspace.key(words[1]));
        let forgotten_ms = head.and_then(|it| due_of(it.value())?.forgotten_ms);
        return forgotten_ms
            .is_some_and(|last_ms| time_in(words[2]).is_some_and(|ms| ms <= last_ms))
            || words[3..]
                .iter()
                .any(|it| it.eq_ignore_ascii_case(b"AGAINST"));
    }
    is("BALANCE") && words.len() > 3
        || ["GET", "REVERSE", "STATEMENT", "FIND", "ENTRIES", "RESTORE"]
            .into_iter()
            .any(is)
}

/// Runs a read, or the lookups of a write.
fn rehearse(context: &ReadContext<'_>, words: &[&[u8]]) -> Result<(), CommandError> {
    let command = COMMANDS
        .iter()
        .find(|it| it.spec.name.as_bytes().eq_ignore_ascii_case(words[0]));
    if let Some(Handler::Read(read)) = command.map(|it| it.run) {
        return read(
            context,
            &mut Args::new(words, 1),
            &mut Reply::new(Protocol::Resp2),
        );
    }
    if words[0].eq_ignore_ascii_case(b"LEDGER.RESTORE") {
        whole::prepare_restore(context, words[1], words[2]);
        return Ok(());
    }
    store::read(context, words[1], |books| {
        if let (None, Some(booking)) = (books.record(words[2])?.1, booking::in_line(words)) {
            match booking.kind {
                Kind::Against(hold) => {
                    payments::check_source(books, hold, &booking.orders[0])?;
                }
                Kind::Reverse(original, _) => drop(reversals::entries_of(books, original)?),
                Kind::Transfer | Kind::Hold(_) => {}
            }
        }
        Ok(())
    })
}

/// Replies with the number of entries that the ledger lacks, a block, and the id of the ledger's last entry.
fn entries(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    store::read(context, args.next()?, |books| {
        let entries = AllEntries::of(books)?;
        let block = entries.block_after(ids::parse(args.next()?, 0)?)?;
        reply.array(4);
        reply.integer(entries.missing_count().cast_signed());
        reply.bulk(&block);
        ids::write(reply, books.last_entry());
        reply.bulk(&books.steps().encode());
        Ok(())
    })
}

/// The only page of `LEDGER.SCAN … VOLUMES`: the members of the list, oldest first.
pub(super) fn list_volumes(
    context: &ReadContext<'_>,
    name: &[u8],
    reply: &mut Reply,
) -> Result<(), CommandError> {
    store::read(context, name, |books| AllEntries::of(books).map(drop))?;
    let listed = volumes::with_gaps_of(context.keyspace, context.database, name);
    reply.array(2);
    reply.bulk(b"0");
    reply.array(listed.len());
    for it in listed {
        reply.bulk(&it.member());
    }
    Ok(())
}

fn add_volume(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (name, file) = (args.next()?, args.next()?);
    let before = args.accept("BEFORE").then(|| args.next()).transpose()?;
    args.finish()?;
    let volume = volume::verify(file).map_err(|it| LedgerError::InvalidVolume(it.to_string()))?;
    if let Some(next) = before {
        let next = (next != b"+").then(|| ids::parse(next, 0)).transpose()?;
        store::run(context, name, |books, update| {
            closing::prepend(books, update, volume, next)
        })?;
    }
    context.keyspace.volumes.add_received(volume, file.to_vec());
    context.changed_beside(context.key(name));
    context.log_with_substitutes(&[volume::COMMAND, name, file], Default::default);
    whole::take_back(context, name, volume);
    reply.ok();
    Ok(())
}

/// Replies with the number of volumes that were no gaps before.
fn write_off(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    context.keyspace.require_level_ten("gaps in ledgers")?;
    let name = args.next()?;
    store::read(&context.looking(), name, verify_all)?;
    let listed = volumes::with_gaps_of(context.keyspace, context.database, name);
    let listed: BTreeSet<_> = listed.iter().map(|it| it.volume.name()).collect();
    let mut lost = BTreeSet::new();
    while !args.is_done() {
        let word = args.next()?;
        let volume = String::from_utf8_lossy(word)
            .trim_suffix(".vol")
            .parse()
            .ok();
        let unknown = || LedgerError::NoVolume(format!("{:.64}", word.escape_ascii().to_string()));
        lost.insert(
            volume
                .filter(|it| listed.contains(it))
                .ok_or_else(unknown)?,
        );
    }
    reply.integer(whole::write_off(context, name, &lost)?);
    Ok(())
}
