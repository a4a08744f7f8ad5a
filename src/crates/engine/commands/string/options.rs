//! The options of SET, MSETEX and GETEX: conditions and TTLs.

use super::compare::Comparison;
use crate::args::Args;
use crate::clock::Now;
use crate::commands::time_unit::{GivenTime, TimeUnit};
use crate::error::CommandError;
use crate::keyspace::Expiry;
use crate::number;

/// Converts a time argument to a stored expiry time. `command` is named in errors.
pub(super) fn deadline_of(
    (unit, time): GivenTime<'_>,
    now: Now,
    command: &'static str,
) -> Result<i64, CommandError> {
    let time = number::parse_i64(time).ok_or(CommandError::NotAnInteger)?;
    let deadline = unit.deadline_ms(time, now).filter(|_| time > 0);
    deadline.ok_or(CommandError::InvalidExpireTime(command))
}

/// The expiration option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lifetime<'a> {
    /// No option was given.
    Unsaid,
    /// `KEEPTTL`.
    Keep,
    /// `PERSIST`.
    Persist,
    /// `EX`, `PX`, `EXAT` or `PXAT`.
    Given(GivenTime<'a>),
}

impl Lifetime<'_> {
    /// The TTL of a string that `command` stores.
    pub(super) fn expiry(self, now: Now, command: &'static str) -> Result<Expiry, CommandError> {
        Ok(match self {
            Self::Given(time) => Expiry::At(deadline_of(time, now, command)?),
            Self::Keep => Expiry::Keep,
            Self::Unsaid | Self::Persist => Expiry::Never,
        })
    }
}

/// The existence condition of SET.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    /// No condition.
    Always,
    /// `NX`: the key must not exist.
    IfAbsent,
    /// `XX`: the key must exist.
    IfPresent,
}

impl Condition {
    /// Whether a key that exists, or not, may be set.
    pub(super) const fn allows(self, exists: bool) -> bool {
        match self {
            Self::Always => true,
            Self::IfAbsent => !exists,
            Self::IfPresent => exists,
        }
    }
}

/// The options of SET. MSETEX has only the first two.
#[derive(Clone, Copy, Debug)]
pub(super) struct SetOptions<'a> {
    pub(super) condition: Condition,
    pub(super) lifetime: Lifetime<'a>,
    pub(super) returns_old: bool,
    /// `IFEQ` or a similar keyword, with its operand.
    pub(super) comparison: Option<(Comparison, &'a [u8])>,
}

impl<'a> SetOptions<'a> {
    const NONE: Self = Self {
        condition: Condition::Always,
        lifetime: Lifetime::Unsaid,
        returns_old: false,
        comparison: None,
    };

    pub(super) fn read(args: &mut Args<'a>) -> Result<Self, CommandError> {
        let mut options = Self::NONE;
        while !args.is_done() {
            if args.accept("GET") {
                options.returns_old = true;
            } else if let Some(comparison) = args.peek().and_then(Comparison::named) {
                options.read_comparison(args, comparison)?;
            } else {
                options.read_shared(args)?;
            }
        }
        Ok(options)
    }

    pub(super) fn read_msetex(args: &mut Args<'a>) -> Result<Self, CommandError> {
        let mut options = Self::NONE;
        while !args.is_done() {
            options.read_shared(args)?;
        }
        Ok(options)
    }

    /// Redis refuses NX or XX before a comparison. After one it accepts them, and both must hold.
    fn read_comparison(
        &mut self,
        args: &mut Args<'a>,
        comparison: Comparison,
    ) -> Result<(), CommandError> {
        let has_other = self.comparison.is_some_and(|(old, _)| old != comparison);
        if has_other || self.condition != Condition::Always {
            return Err(CommandError::Syntax);
        }
        args.next()?;
        self.comparison = Some((comparison, args.next()?));
        Ok(())
    }

    /// Parses an option that SET and MSETEX share.
    fn read_shared(&mut self, args: &mut Args<'a>) -> Result<(), CommandError> {
        if self.condition != Condition::IfPresent && args.accept("NX") {
            self.condition = Condition::IfAbsent;
        } else if self.condition != Condition::IfAbsent && args.accept("XX") {
            self.condition = Condition::IfPresent;
        } else if matches!(self.lifetime, Lifetime::Unsaid | Lifetime::Keep)
            && args.accept("KEEPTTL")
        {
            self.lifetime = Lifetime::Keep;
        } else {
            self.lifetime = read_time(args, self.lifetime)?;
        }
        Ok(())
    }
}

/// Reads the options of GETEX.
pub(super) fn read_getex<'a>(args: &mut Args<'a>) -> Result<Lifetime<'a>, CommandError> {
    let mut lifetime = Lifetime::Unsaid;
    while !args.is_done() {
        if matches!(lifetime, Lifetime::Unsaid | Lifetime::Persist) && args.accept("PERSIST") {
            lifetime = Lifetime::Persist;
        } else {
            lifetime = read_time(args, lifetime)?;
        }
    }
    Ok(lifetime)
}

/// Parses EX, PX, EXAT or PXAT and its value. They are mutually exclusive, but one may be repeated,
/// and then the last value wins.
fn read_time<'a>(args: &mut Args<'a>, before: Lifetime<'a>) -> Result<Lifetime<'a>, CommandError> {
    let unit = TimeUnit::read(args).ok_or(CommandError::Syntax)?;
    match before {
        Lifetime::Unsaid => {}
        Lifetime::Given((same, _)) if same == unit => {}
        _ => return Err(CommandError::Syntax),
    }
    Ok(Lifetime::Given((unit, args.next()?)))
}
