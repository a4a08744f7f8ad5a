//! The errors of the LEDGER commands. Programs rely on the first word, and on the second of REFUSED.

use thiserror::Error;

/// Only `Refused` may follow a change of its call.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[expect(missing_docs, reason = "each has its text")]
pub enum LedgerError {
    /// The leg counts from 1, and is 0 if the call has only one.
    #[error("{code} {text}{leg}", code = .0.code(), text = .0.text(), leg = in_leg(*.1))]
    Refused(Reason, u16),
    #[error(
        "ERR {word} {text}{leg}; this refusal was rolled back, so it is not final",
        word = .0.word(), text = .0.text(), leg = in_leg(*.1)
    )]
    Withdrawn(Reason, u16),
    #[error("CONFLICT {0}")]
    Conflict(&'static str),
    #[error(
        "TOOOLD this id has not paid, and is too old to do so now; a hash can look like an old UUIDv7, so send hashes without hyphens"
    )]
    TooOld,
    #[error(
        "NOLEDGER no such ledger; LEDGER.OPEN creates a new one, but one that has vanished must be restored"
    )]
    NoLedger,
    #[error(
        "NOPERM the user may not run LEDGER.SET, and lacks a route for a leg of this payment, or one with FORCE; see LEDGER.ROUTES"
    )]
    NoRoute,
    #[error("SEALED the books are closed through {0}; send the payment with a later DATE")]
    Sealed(String),
    #[error("NOACCOUNT no such account")]
    NoAccount,
    #[error("NOHOLD no hold has this id")]
    NoHold,
    #[error(
        "NOPAYMENT the original is no transfer or capture; the parcels of a hold are reversed by their own ids"
    )]
    NoPayment,
    #[error(
        "ARCHIVED the answer needs entries that are only in a journal archive; see docs/ledger.md"
    )]
    Archived,
    #[error(
        "ARCHIVED the answer needs entries that a script cannot wait for; send the command by itself"
    )]
    OnDisk,
    #[error("IOERR {0}, so nothing was done")]
    Unreadable(String),
    #[error(
        "BROKEN the ledger's keys do not belong together: {0}; see docs/ledger-operations.md#broken"
    )]
    Broken(String),
    #[error("TRYAGAIN the ledger is still releasing holds that have expired, so nothing was done")]
    Overdue,
    #[error("TRYAGAIN this moment has not passed yet")]
    NotPast,
    // The engine words these three as it does for all commands.
    #[error("the ledger's name holds another value")]
    WrongType,
    #[error("the memory is full")]
    OutOfMemory,
    #[error("the journal has used its last id")]
    Exhausted,

    #[error(
        "ERR a ledger's name cannot be empty, start with hf-ledger: or have a brace without a hash tag"
    )]
    InvalidName,
    #[error(
        "ERR this would change the ledger '{0}', which only LEDGER commands do; LEDGER.DROP deletes it"
    )]
    Protected(String),
    #[error("ERR the prefix cannot be empty, start with hf-ledger: or have a brace")]
    InvalidPrefix,
    #[error("ERR no ledger is staged under this prefix")]
    NothingStaged,
    #[error("ERR the {0} is empty")]
    Empty(&'static str),
    #[error("ERR the {0} has a space, a line end or a byte order mark around it")]
    Padded(&'static str),
    #[error("ERR the {0} exceeds holdfast-ledger-{1}-max")]
    Exceeds(&'static str, &'static str),
    #[error(
        "ERR an amount is a positive decimal number such as 12.50, with up to 19 digits before the point and 18 after it"
    )]
    InvalidAmount,
    #[error("ERR DATE must be a day such as 2026-12-31")]
    InvalidDate,
    #[error("ERR this day has not yet ended in any time zone")]
    DayNotEnded,
    #[error("ERR the first leg must have the payer and the payee of the hold")]
    OtherParties,
    #[error("ERR a reversal cannot be reversed; book a new transfer")]
    ReversedTwice,
    #[error("ERR AMOUNTS needs one amount for each leg of the original, which has {0}")]
    AmountsCount(usize),
    #[error("ERR AMOUNTS takes the number of legs, and then an amount for each")]
    InvalidAmounts,
    #[error("ERR this is not the file of a volume: {0}")]
    InvalidVolume(String),
    #[error("ERR the ledger has no volume '{0}'; give the 32 hex digits that IOERR names")]
    NoVolume(String),
    #[error("ERR the amount has more decimals than the asset")]
    TooManyDecimals,
    #[error("ERR DECIMALS must be between 0 and 18")]
    InvalidDecimals,
    #[error("ERR an account cannot pay itself")]
    SameAccount,
    #[error("ERR the amount is more than the hold")]
    MoreThanHeld,
    #[error(
        "ERR the time in this UUIDv7 is more than a day ahead; check the client's clock and generator, or if the id is a hash, send it without hyphens until RAFT UPGRADE"
    )]
    IdAhead,
    #[error("ERR invalid expire time in 'ledger.hold' command")]
    InvalidLifetime,
    #[error("ERR this time looks like seconds; give Unix milliseconds")]
    TimeInSeconds,
    #[error("ERR this time looks like microseconds or nanoseconds; give Unix milliseconds")]
    TimeTooFine,
    #[error("ERR this moment is more than a second ahead of the server's clock")]
    TimeAhead,
    #[error(
        "ERR the server's clock was wrong around this moment; give one before {0} or after {1}"
    )]
    WrongClock(i64, i64),
    #[error("ERR this is no fact of a ledger")]
    InvalidFact,
    #[error("ERR invalid cursor, or its entry was deleted from the journal")]
    InvalidCursor,
    #[error("ERR a ledger needs maxmemory-policy noeviction, or a volatile one")]
    EvictingPolicy,
}

fn in_leg(leg: u16) -> String {
    match leg {
        0 => String::new(),
        _ => format!(" (leg {leg})"),
    }
}

/// Why a call was refused for good. Records store its position in this list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each has its text")]
pub enum Reason {
    NoFunds,
    NoAccount,
    Frozen,
    Assets,
    Decimals,
    Overflow,
    Voided,
    Expired,
    Spent,
    Exceeds,
    Closed,
}

impl Reason {
    const ALL: [Self; 11] = [
        Self::NoFunds,
        Self::NoAccount,
        Self::Frozen,
        Self::Assets,
        Self::Decimals,
        Self::Overflow,
        Self::Voided,
        Self::Expired,
        Self::Spent,
        Self::Exceeds,
        Self::Closed,
    ];

    pub(crate) fn of_number(number: usize) -> Option<Self> {
        Self::ALL.get(number).copied()
    }

    /// The two words by which programs know its final refusal.
    pub fn code(self) -> String {
        format!("REFUSED {}", self.word())
    }

    /// The second of them.
    pub const fn word(self) -> &'static str {
        self.words().0
    }

    const fn text(self) -> &'static str {
        self.words().1
    }

    const fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::NoFunds => (
                "nofunds",
                "the payer's available money and overdraft do not cover the amount",
            ),
            Self::NoAccount => ("noaccount", "the payer or the payee has no account"),
            Self::Frozen => ("frozen", "the payer's or the payee's account is frozen"),
            Self::Assets => ("assets", "the accounts have different assets"),
            Self::Decimals => ("decimals", "the amount has more decimals than the asset"),
            Self::Overflow => ("overflow", "a balance could exceed 38 digits"),
            Self::Voided => ("voided", "this id was voided"),
            Self::Expired => ("expired", "the hold has expired"),
            Self::Spent => ("spent", "nothing is left of the hold"),
            Self::Exceeds => (
                "exceeds",
                "the amount is more than is left of the hold, or of the original",
            ),
            Self::Closed => ("closed", "the payer's or the payee's account is closed"),
        }
    }
}
