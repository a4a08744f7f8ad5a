//! INCREX: an increment with bounds and a TTL. It logs its result as a SET. An increment that the
//! bounds reject changes nothing, not even the TTL.

use std::cmp::Ordering;

use holdfast_resp::Reply;

use super::compare::delete;
use super::options::{Lifetime, deadline_of};
use super::set::log_set;
use crate::args::Args;
use crate::clock::Now;
use crate::command::Arity::AtLeast;
use crate::command::{Argument, Command, Flags, Group, KeySpec};
use crate::commands::time_unit::{EX, EXAT, PX, PXAT, TimeUnit};
use crate::context::WriteContext;
use crate::error::{CommandError, DataError};
use crate::execute::Handler;
use crate::keyspace::{Entry, Expiry, Key};
use crate::notify::NotifyClasses;
use crate::number::{LongDouble, parse_i64};
use crate::value::Value;
use crate::values::string::{IntegerText, StringRef, StringValue};

pub(super) const INCREX: Command<Handler> = Command::write("increx", Group::String, increx)
    .arity(AtLeast(2))
    .flags(Flags::DENY_OOM)
    .keys(&[KeySpec::UPDATE])
    .fast()
    .logs_arguments()
    .doc(
        "8.8.0",
        "O(1)",
        "Increments the number at a key within bounds and sets its TTL. Returns the new value and the applied increment.",
        &[
            Argument::key("key"),
            Argument::one_of(
                "increment",
                &[
                    Argument::double("float").token("BYFLOAT"),
                    Argument::integer("integer").token("BYINT"),
                ],
            )
            .optional(),
            Argument::word("saturate", "SATURATE").optional(),
            Argument::string("lowerbound").token("LBOUND").optional(),
            Argument::string("upperbound").token("UBOUND").optional(),
            Argument::one_of(
                "expiration",
                &[EX, PX, EXAT, PXAT, Argument::word("persist", "PERSIST")],
            )
            .optional(),
            Argument::word("enx", "ENX").optional(),
        ],
    );

/// The arithmetic of BYINT or of BYFLOAT.
trait Number: Copy {
    const ZERO: Self;
    const MIN: Self;
    const MAX: Self;
    /// The keyspace event of a change.
    const EVENT: &'static str;

    /// Parses the argument that errors call `name`.
    fn of_argument(text: &[u8], name: &'static str) -> Result<Self, DataError>;
    fn of_string(string: StringRef<'_>) -> Result<Self, CommandError>;
    fn compare(self, other: Self) -> Ordering;
    /// The sum, or `None` on overflow.
    fn sum(self, other: Self) -> Option<Self>;
    fn difference(self, other: Self) -> Result<Self, DataError>;
    fn to_value(self) -> StringValue;
    fn text(self) -> Vec<u8>;
    fn write(self, reply: &mut Reply);
}

impl Number for i64 {
    const ZERO: Self = 0;
    const MIN: Self = Self::MIN;
    const MAX: Self = Self::MAX;
    const EVENT: &'static str = "incrby";

    fn of_argument(text: &[u8], name: &'static str) -> Result<Self, DataError> {
        parse_i64(text).ok_or(DataError::NotAnInteger(name))
    }

    fn of_string(string: StringRef<'_>) -> Result<Self, CommandError> {
        string.as_integer().ok_or(CommandError::NotAnInteger)
    }

    fn compare(self, other: Self) -> Ordering {
        self.cmp(&other)
    }

    fn sum(self, other: Self) -> Option<Self> {
        self.checked_add(other)
    }

    fn difference(self, other: Self) -> Result<Self, DataError> {
        self.checked_sub(other).ok_or(DataError::AppliedOverflow)
    }

    fn to_value(self) -> StringValue {
        StringValue::Integer(self)
    }

    fn text(self) -> Vec<u8> {
        self.to_string().into_bytes()
    }

    fn write(self, reply: &mut Reply) {
        reply.integer(self);
    }
}

impl Number for LongDouble {
    const ZERO: Self = Self::ZERO;
    const MIN: Self = Self::LARGEST.negated();
    const MAX: Self = Self::LARGEST;
    const EVENT: &'static str = "incrbyfloat";

    fn of_argument(text: &[u8], name: &'static str) -> Result<Self, DataError> {
        Self::parse(text).ok_or(DataError::NotAFloat(name))
    }

    fn of_string(string: StringRef<'_>) -> Result<Self, CommandError> {
        match Self::parse(string.bytes(&mut IntegerText::default())) {
            None => Err(CommandError::NotAFloat),
            Some(number) if number.is_finite() => Ok(number),
            Some(_) => Err(DataError::ValueInfinite.into()),
        }
    }

    fn compare(self, other: Self) -> Ordering {
        self.order(other)
    }

    fn sum(self, other: Self) -> Option<Self> {
        self.plus(other)
    }

    fn difference(self, other: Self) -> Result<Self, DataError> {
        self.plus(other.negated()).ok_or(DataError::AppliedInfinite)
    }

    fn to_value(self) -> StringValue {
        StringValue::Whole(self.to_text())
    }

    fn text(self) -> Vec<u8> {
        self.to_text()
    }

    fn write(self, reply: &mut Reply) {
        reply.double_text(&self.to_text());
    }
}

#[derive(Clone, Copy)]
enum Increment {
    Integer(i64),
    Float(LongDouble),
}

/// The options. None may be repeated. The bounds are parsed once the type of the increment is
/// known.
struct Options<'a> {
    increment: Option<Increment>,
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    saturates: bool,
    lifetime: Lifetime<'a>,
    /// `ENX`: a TTL that the key already has stays.
    keeps_old_ttl: bool,
}

impl<'a> Options<'a> {
    fn read(args: &mut Args<'a>) -> Result<Self, CommandError> {
        let mut options = Self {
            increment: None,
            lower: None,
            upper: None,
            saturates: false,
            lifetime: Lifetime::Unsaid,
            keeps_old_ttl: false,
        };
        while !args.is_done() {
            options.read_one(args)?;
        }
        Ok(options)
    }

    fn read_one(&mut self, args: &mut Args<'a>) -> Result<(), CommandError> {
        if self.increment.is_none() && args.accept("BYINT") {
            let increment = i64::of_argument(args.next()?, "Increment")?;
            self.increment = Some(Increment::Integer(increment));
        } else if self.increment.is_none() && args.accept("BYFLOAT") {
            let increment = LongDouble::of_argument(args.next()?, "Increment")?;
            if !increment.is_finite() {
                return Err(DataError::IncrementInfinite.into());
            }
            self.increment = Some(Increment::Float(increment));
        } else if self.lower.is_none() && args.accept("LBOUND") {
            self.lower = Some(args.next()?);
        } else if self.upper.is_none() && args.accept("UBOUND") {
            self.upper = Some(args.next()?);
        } else if !self.saturates && args.accept("SATURATE") {
            self.saturates = true;
        } else if !self.keeps_old_ttl && self.lifetime != Lifetime::Persist && args.accept("ENX") {
            self.keeps_old_ttl = true;
        } else if self.lifetime != Lifetime::Unsaid {
            return Err(CommandError::Syntax);
        } else if !self.keeps_old_ttl && args.accept("PERSIST") {
            self.lifetime = Lifetime::Persist;
        } else {
            let unit = TimeUnit::read(args).ok_or(CommandError::Syntax)?;
            self.lifetime = Lifetime::Given((unit, args.next()?));
        }
        Ok(())
    }

    fn bounds<N: Number>(&self) -> Result<(N, N), DataError> {
        let bound = |text: Option<&[u8]>, name, default| {
            text.map_or(Ok(default), |text| N::of_argument(text, name))
        };
        let lower = bound(self.lower, "LBOUND", N::MIN)?;
        let upper = bound(self.upper, "UBOUND", N::MAX)?;
        match lower.compare(upper) {
            Ordering::Greater => Err(DataError::BoundsReversed),
            _ => Ok((lower, upper)),
        }
    }

    fn expiry(&self, now: Now) -> Result<Expiry, CommandError> {
        match self.lifetime {
            Lifetime::Given(time) => Ok(Expiry::At(deadline_of(time, now, "increx")?)),
            _ if self.keeps_old_ttl => Err(DataError::EnxWithoutTtl.into()),
            Lifetime::Persist => Ok(Expiry::Never),
            Lifetime::Unsaid | Lifetime::Keep => Ok(Expiry::Keep),
        }
    }
}

fn increx(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let key = context.key(args.next()?);
    let options = Options::read(args)?;
    match options.increment.unwrap_or(Increment::Integer(1)) {
        Increment::Integer(increment) => add(context, key, increment, &options, reply),
        Increment::Float(increment) => add(context, key, increment, &options, reply),
    }
}

fn add<N: Number>(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    increment: N,
    options: &Options<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (lower, upper) = options.bounds::<N>()?;
    let expiry = options.expiry(context.keyspace.now())?;
    let old = context.string(key)?.map_or(Ok(N::ZERO), N::of_string)?;
    let saturated = |bound: N| options.saturates.then_some(bound);
    let new = match old.sum(increment) {
        Some(sum) if sum.compare(upper).is_gt() => saturated(upper),
        Some(sum) if sum.compare(lower).is_lt() => saturated(lower),
        Some(sum) => Some(sum),
        None if increment.compare(N::ZERO).is_gt() => saturated(upper),
        None => saturated(lower),
    };
    let applied = new.map_or(Ok(N::ZERO), |new| new.difference(old))?;
    if let Some(new) = new {
        let stored = context.keyspace.stored(context.database, key);
        let has_ttl = stored.and_then(Entry::expires_at_ms).is_some();
        let expiry = match expiry {
            Expiry::At(_) if has_ttl && options.keeps_old_ttl => Expiry::Keep,
            Expiry::Never if !has_ttl => Expiry::Keep,
            other => other,
        };
        store(context, key, new, expiry);
    }
    reply.array(2);
    new.unwrap_or(old).write(reply);
    applied.write(reply);
    Ok(())
}

fn store<N: Number>(context: &mut WriteContext<'_>, key: Key<'_>, number: N, expiry: Expiry) {
    if matches!(expiry, Expiry::At(at_ms) if at_ms <= context.keyspace.expiry_ms()) {
        context.keyspace.count_key_expired_on_write();
        delete(context, key);
        return;
    }
    context.put(key, Value::String(number.to_value()), expiry);
    context.changed(key, NotifyClasses::STRING, N::EVENT);
    match expiry {
        Expiry::Keep => {}
        Expiry::Never => context.notify(key, NotifyClasses::GENERIC, "persist"),
        Expiry::At(_) => context.notify(key, NotifyClasses::GENERIC, "expire"),
    }
    log_set(context, key, &number.text(), expiry);
}
