//! BF.SCANDUMP and BF.LOADCHUNK: dump and restore a filter in chunks.
//!
//! A chunk's iterator value is the byte offset of its end in the bit arrays, plus one.

use holdfast_resp::Reply;

use crate::args::Args;
use crate::command::Arity::Exactly;
use crate::command::{Argument, Command, Flags, Group, KeySpec};
use crate::context::{ReadContext, WriteContext};
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::Expiry;
use crate::notify::NotifyClasses;
use crate::number::parse_i64;
use crate::value::Collection;
use crate::values::bloom::BloomFilter;

/// The maximum size of a chunk.
const PIECE_BYTES_MAX: usize = 16 << 20;

pub(super) const SCANDUMP: Command<Handler> = Command::read("bf.scandump", Group::Module, scandump)
    .arity(Exactly(3))
    .keys(&[KeySpec::READ])
    .doc(
        "1.0.0",
        "O(n) where n is the size of the piece",
        "Returns the next chunk of a Bloom filter.",
        &[Argument::key("key"), Argument::integer("iterator")],
    );

pub(super) const LOADCHUNK: Command<Handler> =
    Command::write("bf.loadchunk", Group::Module, loadchunk)
        .arity(Exactly(4))
        .flags(Flags::DENY_OOM)
        .keys(&[KeySpec::INSERT])
        .logs_arguments()
        .doc(
            "1.0.0",
            "O(n) where n is the size of the piece",
            "Restores a chunk of a Bloom filter that was returned by `BF.SCANDUMP`.",
            &[
                Argument::key("key"),
                Argument::integer("iterator"),
                Argument::string("data"),
            ],
        );

fn scandump(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let filter = context.get::<BloomFilter>(key)?;
    let filter = filter.ok_or(CommandError::BloomNotFound)?;
    let iterator = parse_i64(args.next()?).ok_or(CommandError::BloomIterator)?;
    reply.array(2);
    if iterator == 0 {
        reply.integer(1);
        reply.bulk(&filter.dump_head());
        return Ok(());
    }
    let from = u64::try_from(iterator.saturating_sub(1)).ok();
    match from.and_then(|from| filter.dump_bits(from, PIECE_BYTES_MAX)) {
        Some(piece) => {
            reply.integer(iterator + i64::try_from(piece.len()).unwrap_or(0));
            reply.bulk(&piece);
        }
        None => {
            reply.integer(0);
            reply.bulk(b"");
        }
    }
    Ok(())
}

fn loadchunk(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, iterator, piece) = (context.key(args.next()?), args.next()?, args.next()?);
    let iterator = parse_i64(iterator).ok_or(CommandError::BloomChunkIterator)?;
    let is_there = context.get::<BloomFilter>(key)?.is_some();
    if !is_there && iterator == 1 {
        let filter = BloomFilter::from_dump_head(piece).ok_or(CommandError::BloomChunk)?;
        context.put(key, filter.into_value(), Expiry::Never);
    } else {
        let filter = context.get_mut::<BloomFilter>(key)?;
        let filter = filter.ok_or(CommandError::BloomNotFound)?;
        let position = u64::try_from(iterator.saturating_sub(1)).ok();
        let position = position.and_then(|end| end.checked_sub(piece.len() as u64));
        let is_put = position.is_some_and(|position| filter.load_bits(position, piece));
        if !is_put {
            return Err(CommandError::BloomChunk);
        }
    }
    context.changed(key, NotifyClasses::MODULE, "bf.loadchunk");
    context.log_as_given();
    reply.ok();
    Ok(())
}
