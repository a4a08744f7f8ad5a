//! Removing members.

use std::ops::Range;

use holdfast_resp::Reply;

use super::selection::{parse_lex, parse_scores, ranks_by_lex};
use crate::args::Args;
use crate::command::Arity::{AtLeast, Exactly};
use crate::command::{Argument, Command, Group, KeySpec};
use crate::commands::index_range::IndexRange;
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::{Expiry, Key, Part};
use crate::notify::NotifyClasses;
use crate::value::Collection;
use crate::values::sorted_set::{SortedSet, SortedSetRef};

const COST: &str = "O(log(N)+M) with M members removed";

pub(super) const ZREM: Command<Handler> = Command::write("zrem", Group::SortedSet, zrem)
    .arity(AtLeast(3))
    .keys(&[KeySpec::DELETE])
    .fast()
    .logs_arguments()
    .doc(
        "1.2.0",
        "O(M*log(N)) with M members to remove",
        "Removes members. Deletes the set if it becomes empty.",
        &[Argument::key("key"), Argument::string("member").multiple()],
    );

pub(super) const ZREMRANGEBYRANK: Command<Handler> =
    Command::write("zremrangebyrank", Group::SortedSet, zremrangebyrank)
        .arity(Exactly(4))
        .keys(&[KeySpec::DELETE])
        .logs_arguments()
        .doc(
            "2.0.0",
            COST,
            "Removes a range of members by index.",
            &[
                Argument::key("key"),
                Argument::integer("start"),
                Argument::integer("stop"),
            ],
        );

pub(super) const ZREMRANGEBYSCORE: Command<Handler> =
    Command::write("zremrangebyscore", Group::SortedSet, zremrangebyscore)
        .arity(Exactly(4))
        .keys(&[KeySpec::DELETE])
        .logs_arguments()
        .doc(
            "1.2.0",
            COST,
            "Removes a range of members by score.",
            &[
                Argument::key("key"),
                Argument::double("min"),
                Argument::double("max"),
            ],
        );

pub(super) const ZREMRANGEBYLEX: Command<Handler> =
    Command::write("zremrangebylex", Group::SortedSet, zremrangebylex)
        .arity(Exactly(4))
        .keys(&[KeySpec::DELETE])
        .logs_arguments()
        .doc(
            "2.8.9",
            COST,
            "Removes the members in a lexicographical range.",
            &[
                Argument::key("key"),
                Argument::string("min"),
                Argument::string("max"),
            ],
        );

/// Replies with the number of removed members. If there were any, also notifies and logs.
fn finish(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    removed: usize,
    event: &'static str,
    reply: &mut Reply,
) {
    if removed > 0 {
        context.changed(key, NotifyClasses::SORTED_SET, event);
        context.remove_if_empty::<SortedSet>(key);
        context.log_as_given();
    }
    reply.integer(i64::try_from(removed).unwrap_or(i64::MAX));
}

fn zrem(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (key, members) = (context.key(args.next()?), args.take_rest());
    let set = context.elements_mut::<SortedSet>(key, members.iter().copied())?;
    let removed = set.map_or(0, |mut set| {
        let removed = members.iter().filter(|member| set.remove(member).is_some());
        removed.count()
    });
    finish(context, key, removed, "zrem", reply);
    Ok(())
}

fn remove_ranks(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    ranks: impl Fn(SortedSetRef<'_>) -> Range<usize>,
    event: &'static str,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let mut rest = None;
    let set = context.part_mut::<SortedSet>(key, Part::Ranks(&ranks))?;
    let removed = set.map_or(0, |mut set| {
        let ranks = ranks(set.as_ref());
        rest = set.small_rest(ranks.clone());
        if rest.is_some() {
            ranks.len()
        } else {
            set.remove_ranks(ranks, |_, _| {})
        }
    });
    if let Some(rest) = rest {
        // Replacing the whole value lets a large set be freed in the background.
        context.put(key, rest.into_value(), Expiry::Keep);
    }
    finish(context, key, removed, event, reply);
    Ok(())
}

fn zremrangebyrank(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let range = IndexRange::read(args)?;
    let ranks = |set: SortedSetRef<'_>| range.within(set.len());
    remove_ranks(context, key, ranks, "zremrangebyrank", reply)
}

fn zremrangebyscore(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let range = parse_scores(args.next()?, args.next()?)?;
    let ranks = |set: SortedSetRef<'_>| set.ranks_by_score(&range);
    remove_ranks(context, key, ranks, "zremrangebyscore", reply)
}

fn zremrangebylex(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let range = parse_lex(args.next()?, args.next()?)?;
    let ranks = |set: SortedSetRef<'_>| ranks_by_lex(set, &range);
    remove_ranks(context, key, ranks, "zremrangebylex", reply)
}

#[cfg(test)]
mod tests {
    use crate::commands::testing::Harness;

    #[test]
    fn a_range_of_all_members_is_freed_in_the_background() {
        let members: Vec<_> = (0..500).map(|number| format!("0 m{number}")).collect();
        for (name, range) in [
            ("zremrangebyrank", "0 -1"),
            ("zremrangebyscore", "0 0"),
            ("zremrangebylex", "- +"),
        ] {
            let mut harness = Harness::new();
            harness.run(&format!("ZADD z {}", members.join(" ")));
            harness.listen();
            assert_eq!(harness.run(&format!("{name} z {range}")), ":500");
            assert_eq!(harness.heard(), format!("{name} z, del z"));
            assert_eq!(harness.keyspace.discarded.len(), 1, "{name}");
            assert!(harness.keyspace.is_empty());
        }
    }
}
