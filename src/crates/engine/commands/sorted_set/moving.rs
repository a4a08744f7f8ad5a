//! ZMOVE, BZMOVE and ZMOVEMEMBER.
//!
//! All are logged as a ZREM and a ZADD, which every release and every Redis replica can replay.

use std::collections::BTreeSet;
use std::ops::Range;

use holdfast_resp::Reply;

use super::pop::{ENDS, read_end, write_pairs};
use super::selection::parse_scores;
use super::store::log_added;
use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, ArgumentKind, Command, Flags, Group, KeySpec};
use crate::commands::numbered_keys::{read_pop_count, read_positive};
use crate::commands::waiting::{keeps_waiting, parse_timeout, wait_or_answer};
use crate::context::{OnTimeout, WriteContext};
use crate::error::{CommandError, DataError};
use crate::execute::Handler;
use crate::keyspace::Key;
use crate::notify::NotifyClasses;
use crate::subkey::Subkey;
use crate::values::direction::Direction;
use crate::values::sorted_set::{Inserted, SortedSet, SortedSetRef};

const KEYS: &[KeySpec] = &[KeySpec::TAKE, KeySpec::CHANGE.index(2)];
const SOURCE: Argument = Argument::key("source");
const DESTINATION: Argument = Argument::new("destination", ArgumentKind::Key(1));
const SCORES: Argument = Argument::block(
    "byscore",
    &[Argument::double("score-min"), Argument::double("score-max")],
)
.token("BYSCORE");
const WHERE: Argument = Argument::one_of("where", const { &[ENDS[0], ENDS[1], SCORES] });
const COUNT: Argument = Argument::integer("count").token("COUNT").optional();
const COST: &str = "O(M*log(N)) with M members moved";

pub(super) const ZMOVE: Command<Handler> = Command::write("zmove", Group::SortedSet, zmove)
    .arity(AtLeast(4))
    .flags(Flags::DENY_OOM)
    .keys(KEYS)
    .doc(
        "8.12.0",
        COST,
        "Moves members from an end or a range of scores to another sorted set.",
        &[SOURCE, DESTINATION, WHERE, COUNT],
    );

pub(super) const BZMOVE: Command<Handler> = Command::write("bzmove", Group::SortedSet, bzmove)
    .arity(AtLeast(5))
    .flags(Flags::DENY_OOM.with(Flags::BLOCKING))
    .keys(KEYS)
    .doc(
        "8.12.0",
        COST,
        "Moves members from an end to another sorted set, or blocks until there are any.",
        &[
            SOURCE,
            DESTINATION,
            Argument::one_of("where", ENDS),
            Argument::double("timeout"),
            COUNT,
        ],
    );

pub(super) const ZMOVEMEMBER: Command<Handler> =
    Command::write("zmovemember", Group::SortedSet, zmovemember)
        .arity(AtLeast(6))
        .flags(Flags::DENY_OOM)
        .keys(KEYS)
        .doc(
            "8.12.0",
            COST,
            "Moves the named members to another sorted set.",
            &[
                SOURCE,
                DESTINATION,
                Argument::one_of(
                    "condition",
                    &[Argument::word("nx", "NX"), Argument::word("xx", "XX")],
                )
                .optional(),
                Argument::integer("num-members").token("MEMBERS"),
                Argument::string("member").multiple(),
            ],
        );

type Elements = Vec<(Vec<u8>, f64)>;

struct Move<'a> {
    source: Key<'a>,
    destination: Key<'a>,
    /// NX or XX: whether the destination must have a member already.
    must_exist: Option<bool>,
}

impl<'a> Move<'a> {
    fn read(context: &WriteContext<'_>, args: &mut Args<'a>) -> Result<Self, CommandError> {
        Ok(Self {
            source: context.key(args.next()?),
            destination: context.key(args.next()?),
            must_exist: None,
        })
    }

    fn run_at_end(
        &self,
        context: &mut WriteContext<'_>,
        reply: &mut Reply,
        (direction, count): (Direction, usize),
    ) -> Result<(), CommandError> {
        let event = match direction {
            Direction::Forward => "zpopmin",
            Direction::Backward => "zpopmax",
        };
        self.run(context, reply, event, |set| {
            copy(set, set.first_ranks(count, direction), direction)
        })
    }

    /// Moves the members that `choose` finds in the source, and replies with them.
    fn run(
        &self,
        context: &mut WriteContext<'_>,
        reply: &mut Reply,
        event: &'static str,
        choose: impl FnOnce(SortedSetRef<'_>) -> Elements,
    ) -> Result<(), CommandError> {
        let (source, destination) = (self.source, self.destination);
        let mut moved = Elements::new();
        if let Some(chosen) = context.get::<SortedSet>(source)?.map(choose)
            && source.bytes != destination.bytes
        {
            let set = context.get::<SortedSet>(destination)?;
            let exists = |member: &[u8]| set.is_some_and(|set| set.score(member).is_some());
            moved = chosen;
            moved.retain(|it| self.must_exist.is_none_or(|wanted| exists(&it.0) == wanted));
        }
        if moved.is_empty() {
            reply.null_array();
            return Ok(());
        }
        let names = || moved.iter().map(|(member, _)| member.as_slice());
        let scored: Vec<_> = moved.iter().map(|it| (it.1, it.0.as_slice())).collect();
        let (encodings, mut is_changed) = (context.encodings(), false);
        let always = None::<fn(Option<f64>, f64) -> bool>;
        context
            .elements_or_create::<SortedSet>(destination, names())?
            .insert_many(&scored, always, &encodings, |it| {
                is_changed |= it != Inserted::Same;
            });
        if let Some(mut set) = context.elements_mut::<SortedSet>(source, names())? {
            names().for_each(|member| _ = set.remove(member));
        }
        context.changed(source, NotifyClasses::SORTED_SET, event);
        context.remove_if_empty::<SortedSet>(source);
        context.log(&Vec::from_iter(
            [b"ZREM", source.bytes].into_iter().chain(names()),
        ));
        if is_changed {
            context.changed(destination, NotifyClasses::SORTED_SET, "zadd");
            log_added(context, destination, &moved);
        }
        write_pairs(reply, &moved);
        Ok(())
    }
}

fn copy(set: SortedSetRef<'_>, ranks: Range<usize>, direction: Direction) -> Elements {
    let elements = set.range(ranks, direction);
    elements.map(|(it, score)| (it.to_vec(), score)).collect()
}

fn zmove(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let wanted = Move::read(context, args)?;
    if !args.accept("BYSCORE") {
        return wanted.run_at_end(context, reply, (read_end(args)?, read_pop_count(args)?));
    }
    let bounds = args
        .take(2)
        .map_err(|_| CommandError::WrongArity("zmove".into()))?;
    let scores = parse_scores(bounds[0], bounds[1])?;
    let count = if args.is_done() {
        usize::MAX
    } else {
        read_pop_count(args)?
    };
    wanted.run(context, reply, "zrem", |set| {
        let ranks = set.ranks_by_score(&scores);
        copy(
            set,
            ranks.start..ranks.start + ranks.len().min(count),
            Direction::Forward,
        )
    })
}

fn bzmove(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (wanted, direction) = (Move::read(context, args)?, read_end(args)?);
    let (timeout_ms, count) = (parse_timeout(args.next()?)?, read_pop_count(args)?);
    let keys = [wanted.source.bytes];
    // Nothing ever moves from a key to itself.
    let waits = keeps_waiting::<SortedSet>(context, &keys)
        || context.get::<SortedSet>(wanted.source)?.is_none()
            && keys[0] != wanted.destination.bytes;
    if waits {
        wait_or_answer(context, reply, &keys, timeout_ms, OnTimeout::NullArray);
        return Ok(());
    }
    wanted.run_at_end(context, reply, (direction, count))
}

fn zmovemember(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let mut wanted = Move::read(context, args)?;
    let (mut only_new, mut only_present, mut members) = (false, false, None);
    while !args.is_done() {
        if !only_new && args.accept("NX") {
            only_new = true;
        } else if !only_present && args.accept("XX") {
            only_present = true;
        } else if members.is_none() && args.remaining() > 1 && args.accept("MEMBERS") {
            let count = read_positive(args).ok_or(CommandError::FieldsCount(Subkey::Member))?;
            members = Some(args.take(count).map_err(|_| DataError::MembersTooFew)?);
        } else {
            return Err(CommandError::Syntax);
        }
    }
    let members = members.ok_or(DataError::MembersAbsent)?;
    if only_new && only_present {
        return Err(CommandError::XxAndNx);
    }
    wanted.must_exist = (only_new || only_present).then_some(only_present);
    wanted.run(context, reply, "zrem", |set| {
        let mut seen = BTreeSet::new();
        let distinct = members.iter().filter(|&&member| seen.insert(member));
        distinct
            .filter_map(|it| Some((it.to_vec(), set.score(it)?)))
            .collect()
    })
}

#[cfg(test)]
mod tests {
    use crate::commands::testing::Harness;

    #[test]
    fn moves_are_logged_as_zrem_and_zadd() {
        Harness::at_level_nine().expect_logged(&[
            ("ZADD z 1 a 2 b 3 c 4 d", ":4", "ZADD z 1 a 2 b 3 c 4 d"),
            ("ZMOVE z y MAX", "*1|*2|$1|d|$1|4", "ZREM z d; ZADD y 4 d"),
            (
                "ZMOVE z y BYSCORE (1 +inf COUNT 1",
                "*1|*2|$1|b|$1|2",
                "ZREM z b; ZADD y 2 b",
            ),
            ("ZMOVEMEMBER z y XX MEMBERS 1 a", "*-1", ""),
            (
                "ZMOVEMEMBER z y NX MEMBERS 3 a a none",
                "*1|*2|$1|a|$1|1",
                "ZREM z a; ZADD y 1 a",
            ),
            ("ZMOVE z z MIN", "*-1", ""),
        ]);
    }
}
