//! Units of time arguments: seconds or milliseconds, relative or since the Unix epoch.

use crate::args::Args;
use crate::clock::Now;
use crate::command::{Argument, ArgumentKind};

/// The command table's descriptions of the expiration options.
pub(super) const EX: Argument = Argument::integer("seconds").token("EX");
pub(super) const PX: Argument = Argument::integer("milliseconds").token("PX");
pub(super) const EXAT: Argument =
    Argument::new("unix-time-seconds", ArgumentKind::UnixTime).token("EXAT");
pub(super) const PXAT: Argument =
    Argument::new("unix-time-milliseconds", ArgumentKind::UnixTime).token("PXAT");

/// An unparsed time argument with its unit.
pub(super) type GivenTime<'a> = (TimeUnit, &'a [u8]);

/// The unit and origin of a time argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TimeUnit {
    /// EXPIRE, `EX`.
    Seconds,
    /// PEXPIRE, `PX`.
    Milliseconds,
    /// EXPIREAT, `EXAT`.
    SecondsSinceEpoch,
    /// PEXPIREAT, `PXAT`.
    MillisecondsSinceEpoch,
}

impl TimeUnit {
    /// Reads `EX`, `PX`, `EXAT` or `PXAT`, if one of them is next.
    pub(super) fn read(args: &mut Args<'_>) -> Option<Self> {
        let words = [
            ("EX", Self::Seconds),
            ("PX", Self::Milliseconds),
            ("EXAT", Self::SecondsSinceEpoch),
            ("PXAT", Self::MillisecondsSinceEpoch),
        ];
        let found = words.into_iter().find(|(word, _)| args.accept(word));
        found.map(|(_, unit)| unit)
    }

    /// Whether times count from 1970.
    pub(super) const fn is_absolute(self) -> bool {
        matches!(self, Self::SecondsSinceEpoch | Self::MillisecondsSinceEpoch)
    }

    /// Converts `time` to a stored expiry time. `None` on overflow.
    pub(super) fn deadline_ms(self, time: i64, now: Now) -> Option<i64> {
        let unit_ms = match self {
            Self::Seconds | Self::SecondsSinceEpoch => 1000,
            Self::Milliseconds | Self::MillisecondsSinceEpoch => 1,
        };
        let ms = time.checked_mul(unit_ms)?;
        match self.is_absolute() {
            true => Some(now.clock.stored_deadline(ms)),
            false => now.deadline_in(ms),
        }
    }
}
