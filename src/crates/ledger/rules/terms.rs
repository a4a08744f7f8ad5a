//! The rules of LEDGER.OPEN and LEDGER.SET.

use crate::booking;
use crate::booking::update::Update;
use crate::books::Books;
use crate::error::LedgerError;
use crate::format::amount::Amount;
use crate::format::fact::Fact;
use crate::format::journal::Standing;
use crate::format::part::Part;
use crate::format::spelling;

const DECIMALS_DEFAULT: u8 = 2;

/// How far an account may go below 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overdraft {
    /// By this amount.
    Limited(Amount),
    /// By any amount.
    Unlimited,
}

impl Overdraft {
    /// The default.
    pub const NONE: Self = Self::Limited(Amount::ZERO);

    /// Parses an amount, or UNLIMITED.
    pub fn parse(text: &[u8]) -> Result<Self, LedgerError> {
        match text.eq_ignore_ascii_case(b"unlimited") {
            true => Ok(Self::Unlimited),
            false => Amount::parse(text)
                .map(Self::Limited)
                .ok_or(LedgerError::InvalidAmount),
        }
    }

    fn in_units(self, decimals: u8) -> Result<Option<i128>, LedgerError> {
        match self {
            Self::Limited(amount) => amount
                .in_units(decimals)
                .map(Some)
                .ok_or(LedgerError::TooManyDecimals),
            Self::Unlimited => Ok(None),
        }
    }
}

/// The arguments of LEDGER.OPEN.
#[derive(Clone, Copy, Debug)]
pub struct Opening<'a> {
    /// Its name.
    pub account: &'a [u8],
    /// What it holds.
    pub asset: &'a [u8],
    /// DECIMALS.
    pub decimals: Option<u8>,
    /// OVERDRAFT.
    pub overdraft: Overdraft,
}

/// Returns whether the account is new.
pub fn open(
    books: &Books<'_>,
    update: &mut Update,
    opening: Opening<'_>,
) -> Result<bool, LedgerError> {
    let known_decimals = books.decimals(opening.asset)?;
    let decimals = known_decimals
        .or(opening.decimals)
        .unwrap_or(DECIMALS_DEFAULT);
    if opening.decimals.is_some_and(|given| given != decimals) {
        return Err(LedgerError::Conflict(
            "the asset has another number of decimals",
        ));
    }
    let overdraft = opening.overdraft.in_units(decimals)?;
    if let Some(account) = books.account(opening.account)? {
        return match account.asset == opening.asset && account.first_overdraft == overdraft {
            true => Ok(false),
            false => Err(LedgerError::Conflict(
                "the account was opened with other terms",
            )),
        };
    }
    books.check_name("account's name", opening.account)?;
    // Holdfast would spare the keys, but a replica or a copy with this configuration would not.
    if books.environment.evicts_any_key {
        return Err(LedgerError::EvictingPolicy);
    }
    books.check_memory()?;
    if books.journal.is_none() {
        books.check_name("ledger's name", books.source.name())?;
    }
    if known_decimals.is_none() {
        check_new_asset(books, opening.asset)?;
    }
    let fact = Fact::Open {
        account: opening.account,
        asset: opening.asset,
        decimals,
        overdraft,
    };
    booking::book(books, update, &fact).map(|()| true)
}

/// `eur` or `EUR ` beside `EUR` would be an account that nobody can pay, and whose name is taken for good.
fn check_new_asset(books: &Books<'_>, asset: &[u8]) -> Result<(), LedgerError> {
    books.check_name("asset", asset)?;
    if spelling::is_padded(asset) {
        return Err(LedgerError::Padded("asset"));
    }
    let folded = |name: &[u8]| str::from_utf8(name).ok().map(str::to_lowercase);
    let (own, mut is_taken) = (folded(asset), false);
    books.for_each_field(Part::Assets, &mut |name| {
        is_taken |= own.is_some() && folded(name) == own;
    })?;
    match is_taken {
        true => Err(LedgerError::Conflict(
            "the ledger has this asset in another letter case",
        )),
        false => Ok(()),
    }
}

/// The arguments of LEDGER.SET.
#[derive(Clone, Copy, Debug)]
pub struct Setting<'a> {
    /// Its name.
    pub account: &'a [u8],
    /// OVERDRAFT.
    pub overdraft: Option<Overdraft>,
    /// FROZEN.
    pub is_frozen: Option<bool>,
    /// CLOSED.
    pub is_closed: Option<bool>,
}

/// Changes an account's terms.
pub fn set(
    books: &Books<'_>,
    update: &mut Update,
    setting: Setting<'_>,
) -> Result<(), LedgerError> {
    books.check_exists()?;
    let account = books.account(setting.account)?;
    let account = account.ok_or(LedgerError::NoAccount)?;
    let overdraft = match setting.overdraft {
        Some(overdraft) => overdraft.in_units(account.decimals)?,
        None => account.overdraft,
    };
    let standing = Standing {
        is_frozen: setting.is_frozen.unwrap_or(account.standing.is_frozen),
        is_closed: setting.is_closed.unwrap_or(account.standing.is_closed),
    };
    if (overdraft, standing) == (account.overdraft, account.standing) {
        return Ok(());
    }
    if standing.is_closed && [account.balance, account.held, account.incoming] != [0; 3] {
        return Err(LedgerError::Conflict(
            "only an account without a balance and without open holds can be closed",
        ));
    }
    // A full memory must not keep anybody from stopping a fraud.
    if account.standing.is_frozen || !standing.is_frozen {
        books.check_memory()?;
    }
    let fact = Fact::Set {
        account: setting.account,
        overdraft,
        standing,
    };
    booking::book(books, update, &fact)
}
