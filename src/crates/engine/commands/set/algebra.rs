//! Intersection, union and difference of sets.

use holdfast_formats::{DecimalBuffer, Element};
use holdfast_resp::Reply;

use crate::args::Args;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, Flags, Group, KeySpec};
use crate::commands::difference::{set_of, unite_small};
use crate::commands::element::write_element;
use crate::commands::numbered_keys::read_positive;
use crate::context::{ReadContext, WriteContext};
use crate::error::CommandError;
use crate::execute::Handler;
use crate::keyspace::Key;
use crate::notify::NotifyClasses;
use crate::value::{Collection, ValueRef};
use crate::values::encodings::Encodings;
use crate::values::set::{SetValue, UnexpiredMembers};
use crate::values::ttls::Expiring as _;

const EACH_KEY: Argument = Argument::key("key").multiple();
const KEYS: &[Argument] = &[EACH_KEY];
const STORE: &[Argument] = &[
    Argument::key("destination"),
    Argument::new("key", crate::command::ArgumentKind::Key(1)).multiple(),
];
const NUMKEYS: Argument = Argument::integer("numkeys");
const LIMIT: Argument = Argument::integer("limit").token("LIMIT").optional();
const READ_ALL: &[KeySpec] = &[KeySpec::READ.range(-1, 1)];
const STORE_KEYS: &[KeySpec] = &[KeySpec::OVERWRITE, KeySpec::READ.index(2).range(-1, 1)];

pub(super) const SINTER: Command<Handler> = Command::read("sinter", Group::Set, sinter)
    .tips(&["nondeterministic_output_order"])
    .arity(AtLeast(2))
    .keys(READ_ALL)
    .doc(
        "1.0.0",
        "O(N*M) in the smallest set and the number of sets",
        "Returns the intersection of the sets.",
        KEYS,
    );

pub(super) const SINTERSTORE: Command<Handler> =
    Command::write("sinterstore", Group::Set, sinterstore)
        .arity(AtLeast(3))
        .flags(Flags::DENY_OOM)
        .keys(&[KeySpec::CHANGE, KeySpec::READ.index(2).range(-1, 1)])
        .logs_arguments()
        .doc(
            "1.0.0",
            "O(N*M) in the smallest set and the number of sets",
            "Stores the intersection of the sets.",
            STORE,
        );

pub(super) const SINTERCARD: Command<Handler> = Command::read("sintercard", Group::Set, sintercard)
    .arity(AtLeast(3))
    .keys(&[KeySpec::READ.counted()])
    .doc(
        "7.0.0",
        "O(N*M) in the smallest set and the number of sets",
        "Counts the members in the intersection of the sets.",
        &[NUMKEYS, EACH_KEY, LIMIT],
    );

pub(super) const SUNION: Command<Handler> = Command::read("sunion", Group::Set, sunion)
    .tips(&["nondeterministic_output_order"])
    .arity(AtLeast(2))
    .keys(READ_ALL)
    .doc(
        "1.0.0",
        "O(N) in all members",
        "Returns the union of the sets.",
        KEYS,
    );

pub(super) const SUNIONSTORE: Command<Handler> =
    Command::write("sunionstore", Group::Set, sunionstore)
        .arity(AtLeast(3))
        .flags(Flags::DENY_OOM)
        .keys(STORE_KEYS)
        .logs_arguments()
        .doc(
            "1.0.0",
            "O(N) in all members",
            "Stores the union of the sets.",
            STORE,
        );

pub(super) const SDIFF: Command<Handler> = Command::read("sdiff", Group::Set, sdiff)
    .tips(&["nondeterministic_output_order"])
    .arity(AtLeast(2))
    .keys(READ_ALL)
    .doc(
        "1.0.0",
        "O(N) in all members",
        "Returns the members of the first set that are in none of the others.",
        KEYS,
    );

pub(super) const SDIFFSTORE: Command<Handler> =
    Command::write("sdiffstore", Group::Set, sdiffstore)
        .arity(AtLeast(3))
        .flags(Flags::DENY_OOM)
        .keys(STORE_KEYS)
        .logs_arguments()
        .doc(
            "1.0.0",
            "O(N) in all members",
            "Stores the members of the first set that are in none of the others.",
            STORE,
        );

pub(super) const SUNIONCARD: Command<Handler> = Command::read("sunioncard", Group::Set, sunioncard)
    .arity(AtLeast(3))
    .keys(&[KeySpec::READ.counted()])
    .doc(
        "8.10.0",
        "O(N) in all members",
        "Counts the members in the union of the sets.",
        &[
            NUMKEYS,
            EACH_KEY,
            Argument::word("approx", "APPROX").optional(),
            LIMIT,
        ],
    );

pub(super) const SDIFFCARD: Command<Handler> = Command::read("sdiffcard", Group::Set, sdiffcard)
    .arity(AtLeast(3))
    .keys(&[KeySpec::READ.counted()])
    .doc(
        "8.10.0",
        "O(N) in all members",
        "Counts the members of the first set that are in none of the others.",
        &[NUMKEYS, EACH_KEY, LIMIT],
    );

/// A set operation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Algebra {
    Intersection,
    Union,
    Difference,
}

type Sets<'a> = Vec<Option<UnexpiredMembers<'a>>>;

fn sets<'a>(context: &ReadContext<'a>, keys: &[Key<'_>]) -> Result<Sets<'a>, CommandError> {
    keys.iter().map(|&key| context.members(key)).collect()
}

/// An intersection or a difference: the members of one set that pass a test against the others.
struct Filter<'a> {
    source: UnexpiredMembers<'a>,
    others: Vec<UnexpiredMembers<'a>>,
    /// Members that are left out in any case.
    excluded: SetValue,
    /// Whether a member must be in all of the others, or in none.
    wants_shared: bool,
}

impl<'a> Filter<'a> {
    /// `None` if a missing key leaves no members.
    fn intersection(sets: &Sets<'a>) -> Option<Self> {
        let mut others = sets.iter().copied().collect::<Option<Vec<_>>>()?;
        others.sort_by_key(|set| set.len());
        Some(Self {
            source: others.remove(0),
            others,
            excluded: SetValue::new(),
            wants_shared: true,
        })
    }

    /// `None` if a missing key leaves no members.
    fn difference(sets: &Sets<'a>, encodings: &Encodings) -> Option<Self> {
        let (&first, others) = sets.split_first()?;
        let (source, mut others) = (first?, others.iter().copied().flatten().collect());
        Some(Self {
            source,
            excluded: unite_small(
                (source, &mut others),
                (UnexpiredMembers::len, UnexpiredMembers::iter),
                encodings,
            ),
            others,
            wants_shared: false,
        })
    }

    fn iter(&self) -> impl Iterator<Item = Element<'a>> {
        self.source.iter().filter(|&member| self.keeps(member))
    }

    fn in_order(&self) -> impl Iterator<Item = Element<'a>> {
        (self.source.stored).in_order_where(|it| self.source.shows(it) && self.keeps(it))
    }

    fn keeps(&self, member: Element<'_>) -> bool {
        let mut text = DecimalBuffer::new();
        let (bytes, mut others) = (member.to_bytes(&mut text), self.others.iter());
        let excluded = self.excluded.as_ref();
        others.all(|set| set.contains(bytes) == self.wants_shared)
            && (excluded.is_empty() || !excluded.contains(bytes))
    }
}

impl Algebra {
    fn to_set(self, sets: &Sets<'_>, encodings: &Encodings) -> SetValue {
        let filter = match self {
            Self::Intersection => Filter::intersection(sets),
            Self::Difference => Filter::difference(sets, encodings),
            Self::Union => {
                return set_of(sets.iter().flatten().flat_map(|set| set.iter()), encodings);
            }
        };
        set_of(filter.iter().flat_map(Filter::iter), encodings)
    }

    /// Like [`Self::to_set`], with TTLs. A member gets the latest of its TTLs in a union, and the earliest in
    /// an intersection. A set in which it has none does not count.
    fn to_stored(self, sets: &Sets<'_>, encodings: &Encodings) -> SetValue {
        let mut result = self.to_set(sets, encodings);
        let mut timed = Vec::from_iter(sets.iter().flatten());
        timed.retain(|set| set.stored.ttls().any());
        if self == Self::Union {
            for set in timed {
                ValueRef::Set(set.stored).for_each_deadline(|member, at_ms| {
                    let latest = result.as_ref().deadline(member).max(Some(at_ms));
                    result.set_deadline(member, latest, encodings.seed);
                });
            }
        } else if !timed.is_empty() {
            for member in Vec::from_iter(result.as_ref().iter().map(Element::to_vec)) {
                let times = timed.iter().filter_map(|set| set.stored.deadline(&member));
                result.set_deadline(&member, times.min(), encodings.seed);
            }
        }
        result
    }

    fn answer(
        self,
        context: &ReadContext<'_>,
        args: &mut Args<'_>,
        reply: &mut Reply,
    ) -> Result<(), CommandError> {
        let keys: Vec<Key<'_>> = args
            .take_rest()
            .iter()
            .map(|key| context.key(key))
            .collect();
        let sets = sets(context, &keys)?;
        let filter = match self {
            Self::Intersection => Filter::intersection(&sets),
            Self::Difference => Filter::difference(&sets, &context.keyspace.encodings),
            Self::Union => {
                let all = self.to_set(&sets, &context.keyspace.encodings);
                reply.set(all.as_ref().len());
                all.as_ref()
                    .in_order()
                    .for_each(|it| write_element(reply, it));
                return Ok(());
            }
        };
        let members = filter.iter().flat_map(Filter::in_order);
        reply.set_of(|reply| members.inspect(|&it| write_element(reply, it)).count());
        Ok(())
    }

    /// The count is exact, even with APPROX.
    fn count(
        self,
        context: &ReadContext<'_>,
        args: &mut Args<'_>,
        reply: &mut Reply,
    ) -> Result<(), CommandError> {
        let keys_count = read_positive(args).ok_or(CommandError::NumkeysNotPositive)?;
        let keys = args
            .take(keys_count)
            .map_err(|_| CommandError::NumkeysTooLarge)?;
        let keys: Vec<Key<'_>> = keys.iter().map(|key| context.key(key)).collect();
        let mut limit = 0;
        while !args.is_done() {
            if args.remaining() > 1 && args.accept("LIMIT") {
                let wanted = args.next_i64().map_err(|_| CommandError::LimitNegative)?;
                limit = usize::try_from(wanted).map_err(|_| CommandError::LimitNegative)?;
            } else if self != Self::Union || !args.accept("APPROX") {
                return Err(CommandError::Syntax);
            }
        }
        let count_max = if limit == 0 { usize::MAX } else { limit };
        let (sets, encodings) = (sets(context, &keys)?, &context.keyspace.encodings);
        let count = |filter: Filter<'_>| filter.iter().take(count_max).count();
        let found = match self {
            Self::Intersection => Filter::intersection(&sets).map_or(0, count),
            Self::Difference => Filter::difference(&sets, encodings).map_or(0, count),
            Self::Union => {
                let (mut seen, mut text) = (SetValue::new(), DecimalBuffer::new());
                let members = sets.iter().flatten().flat_map(|set| set.iter());
                let new = members.filter(|it| seen.add(it.to_bytes(&mut text), encodings));
                new.take(count_max).count()
            }
        };
        reply.integer(i64::try_from(found).unwrap_or(i64::MAX));
        Ok(())
    }

    fn store(
        self,
        context: &mut WriteContext<'_>,
        args: &mut Args<'_>,
        reply: &mut Reply,
        event: &'static str,
    ) -> Result<(), CommandError> {
        let destination = context.key(args.next()?);
        let keys: Vec<Key<'_>> = args
            .take_rest()
            .iter()
            .map(|key| context.key(key))
            .collect();
        let encodings = context.encodings();
        let result = self.to_stored(&sets(&context.reading(&keys), &keys)?, &encodings);
        let count = result.as_ref().len();
        if count > 0 {
            context.overwrite(destination, result.into_value());
            context.changed(destination, NotifyClasses::SET, event);
            context.log_as_given();
        } else if context.remove(destination) {
            context.changed(destination, NotifyClasses::GENERIC, "del");
            context.log_as_given();
        }
        reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
        Ok(())
    }
}

fn sinter(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    Algebra::Intersection.answer(context, args, reply)
}

fn sunion(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    Algebra::Union.answer(context, args, reply)
}

fn sdiff(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    Algebra::Difference.answer(context, args, reply)
}

fn sinterstore(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    Algebra::Intersection.store(context, args, reply, "sinterstore")
}

fn sunionstore(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    Algebra::Union.store(context, args, reply, "sunionstore")
}

fn sdiffstore(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    Algebra::Difference.store(context, args, reply, "sdiffstore")
}

fn sintercard(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    Algebra::Intersection.count(context, args, reply)
}

fn sunioncard(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    Algebra::Union.count(context, args, reply)
}

fn sdiffcard(
    context: &ReadContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    Algebra::Difference.count(context, args, reply)
}
