//! The built-in ledger: double-entry books in a few keys of the ordinary types.
//!
//! A call reads the [`books::Books`], which have verified that their keys belong together, and
//! collects its changes in an [`update::Update`]. Only then is anything stored, and logged as
//! ordinary effects. See "The ledger" in `docs/internals/state.md`.
//!
//! | modules | job |
//! |---|---|
//! | `amount` | exact amounts |
//! | `keys`, `head` | the keys of a ledger, and the one that vouches for the others |
//! | `account`, `record`, `codec` | what is stored of an account and of an id, and how |
//! | `journal` | the entries of the journal |
//! | `books`, `update` | reading a ledger, and changing it |
//! | `terms`, `payments` | the rules of OPEN and SET; of transfers and holds |
//! | `statement` | statements and past balances |
//! | `upkeep` | expiring holds and forgetting ids |

pub(crate) mod account;
pub(crate) mod amount;
pub(crate) mod books;
mod codec;
pub(crate) mod head;
pub mod journal;
mod keys;
pub(crate) mod payments;
pub(crate) mod record;
pub(crate) mod statement;
pub(crate) mod terms;
pub(crate) mod update;
mod upkeep;

pub use amount::Money;
pub use head::is_head;
pub use keys::{KEY_PREFIX, journal_key, owner_of};
pub use upkeep::{is_upkeep_due, take_upkeep_step};

/// The `holdfast-ledger-*` options. They apply to what is new, so lowering one fails no repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// How long a UUIDv7 is remembered.
    pub id_ms: i64,
    /// The legs of one transfer.
    pub legs_max: usize,
    /// The name of a ledger, an account or an asset, and an id.
    pub name_bytes_max: usize,
    /// A memo.
    pub memo_bytes_max: usize,
    /// The caller may not add to the memory in use. The server sets it before each command.
    pub is_out_of_memory: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            id_ms: 7 * 24 * 3_600_000,
            legs_max: 64,
            name_bytes_max: 256,
            memo_bytes_max: 1024,
            is_out_of_memory: false,
        }
    }
}
