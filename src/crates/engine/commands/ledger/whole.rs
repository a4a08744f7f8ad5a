//! The commands that delete or replace a whole ledger.

use holdfast_resp::Reply;

use super::terms::LEDGER;
use crate::args::Args;
use crate::command::Arity::Exactly;
use crate::command::{Argument, Command, Group};
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::ledger::whole::{self, Undone};

/// What a reply needs for an id beside its text.
const FRAMING_BYTES: usize = 16;

pub(super) const DROP: Command<Handler> = Command::write("ledger.drop", Group::Module, delete)
    .arity(Exactly(2))
    .doc(
        "0.8.0",
        "O(1)",
        "Deletes a ledger with its accounts, ids and journal.",
        &[LEDGER],
    );

pub(super) const RESTORE: Command<Handler> = Command::write(
    "ledger.restore",
    Group::Module,
    restore,
)
.arity(Exactly(3))
.doc(
    "0.8.0",
    "O(N) with N ids that the present ledger remembers",
    "Replaces a ledger by the one that holdfast-doctor has staged, and voids its later ids.",
    &[LEDGER, Argument::string("prefix")],
)
.of_the_system();

fn delete(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    reply.integer(whole::delete(context, args.next()?)?.into());
    Ok(())
}

/// Replies with the number of voided ids, with as many of them as a reply may hold, and with the days of the undone seals.
fn restore(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let Undone { voided, seals } = whole::restore(context, args.next()?, args.next()?)?;
    let mut bytes = 0;
    let listed = voided.iter().take_while(|id| {
        bytes += id.len() + FRAMING_BYTES;
        bytes < context.keyspace.output_bytes_max / 2
    });
    reply.array(3);
    reply.integer(voided.len() as i64);
    reply.array_of(|reply| listed.inspect(|id| reply.bulk(id)).count());
    reply.array(seals.len());
    seals.iter().for_each(|day| reply.bulk_display(day));
    Ok(())
}
