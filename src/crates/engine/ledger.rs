//! The built-in ledger: double-entry books in a few keys that only its own commands change.
//!
//! A call reads the [`books::Books`] and decides on a [`fact::Fact`]. Booking that fact gives an
//! [`update::Update`], and only then is anything stored. The log holds the fact alone, and every
//! other node books it with the same code. See "The ledger" in `docs/internals/state.md`.
//!
//! | modules | job |
//! |---|---|
//! | `amount`, `moments` | exact amounts; the times of entries |
//! | `spelling`, `id` | the ways to write a UUID or ULID; where an id is filed |
//! | `keys`, `head`, `generations` | the keys of a ledger, the one that describes the others, and those of UUIDv7 ids |
//! | `order`, `notes`, `date` | the terms of a call |
//! | `account`, `record`, `journal`, `codec` | what is stored of an account, an id and a change, and how |
//! | `volume`, `history` | the files of old entries; reading entries at any age |
//! | `books`, `lookup`, `statement`, `summary` | reading a ledger; its ids and references; its past; its size |
//! | `terms`, `payments`, `reversals` | decide: on OPEN and SET; on transfers and holds; on reversals |
//! | `upkeep`, `closing` | decide: on expiry and forgetting; on volumes |
//! | `fact`, `booking`, `parties`, `update` | what was decided, what follows from it, and storing that |
//! | `wording` | a logged fact in words, for the doctor |
//! | `call` | takes a call or a logged fact through these steps |
//! | `guard`, `refusals`, `whole` | keep other commands away; settle refusals after a rollback; drop and restore |
//! | `old_data` | reads and converts a ledger of release 0.7.0 |

#[path = "../ledger/format/account.rs"]
pub(crate) mod account;
#[path = "../ledger/format/amount.rs"]
pub(crate) mod amount;
#[path = "../ledger/booking.rs"]
mod booking;
#[path = "../ledger/books.rs"]
pub(crate) mod books;
#[path = "../ledger/open.rs"]
pub(crate) mod call;
#[path = "../ledger/rules/closing.rs"]
pub(crate) mod closing;
#[path = "../ledger/format/codec.rs"]
mod codec;
#[path = "../ledger/format/date.rs"]
mod date;
#[path = "../ledger/format/fact.rs"]
pub(crate) mod fact;
#[path = "../ledger/format/generations.rs"]
mod generations;
pub mod guard;
#[path = "../ledger/format/head.rs"]
pub(crate) mod head;
#[path = "../ledger/books/entries.rs"]
pub mod history;
#[path = "../ledger/format/id.rs"]
pub(crate) mod id;
#[path = "../ledger/format/journal.rs"]
pub mod journal;
mod keys;
#[path = "../ledger/books/lookup.rs"]
pub(crate) mod lookup;
#[path = "../ledger/format/moments.rs"]
mod moments;
#[path = "../ledger/format/notes.rs"]
mod notes;
#[path = "../ledger/booking/old_data.rs"]
mod old_data;
#[path = "../ledger/format/order.rs"]
pub(crate) mod order;
#[path = "../ledger/booking/parties.rs"]
mod parties;
#[path = "../ledger/rules/payments.rs"]
pub(crate) mod payments;
#[path = "../ledger/format/record.rs"]
pub(crate) mod record;
pub mod refusals;
#[path = "../ledger/rules/reversals.rs"]
pub(crate) mod reversals;
#[path = "../ledger/format/spelling.rs"]
mod spelling;
#[path = "../ledger/books/statement.rs"]
pub(crate) mod statement;
#[path = "../ledger/books/summary.rs"]
mod summary;
#[path = "../ledger/rules/terms.rs"]
pub(crate) mod terms;
#[path = "../ledger/booking/update.rs"]
pub(crate) mod update;
#[path = "../ledger/rules/upkeep.rs"]
mod upkeep;
#[path = "../ledger/format/volume.rs"]
pub mod volume;
pub(crate) mod whole;
#[path = "../ledger/format/wording.rs"]
mod wording;

pub use amount::Money;
pub use date::Date;
pub use head::is_head;
pub use keys::{
    KEY_PREFIX, is_volume_list, journal_key, keys_of, later_ids_key, owner_of, staged_key,
};
pub use moments::{Moment, SEQUENCES_PER_MS, time_of};
pub use notes::Notes;
pub use summary::Summary;
pub use upkeep::{damage, is_upkeep_due, take_upkeep_step};
pub use wording::words_of_fact;

use crate::level::FormatLevel;

/// The name of the effect that holds a fact. It names only the ledger, but changes its other keys too.
pub const EFFECT: &[u8] = b"LEDGER.BOOK";

/// From this format level on, a ULID and its UUID are one id, and a hash that looks like a UUIDv7 may be one.
const VALUES_LEVEL: FormatLevel = FormatLevel(10);

/// The `holdfast-ledger-*` options. They apply to what is new, so lowering one fails no repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// How long a UUIDv7 is remembered.
    pub id_ms: i64,
    /// What a journal keeps in memory.
    pub journal_bytes: u64,
    /// The legs of one transfer.
    pub legs_max: usize,
    /// The name of a ledger, an account or an asset, an id, and a reference.
    pub name_bytes_max: usize,
    /// A memo.
    pub memo_bytes_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            id_ms: 7 * 24 * 3_600_000,
            journal_bytes: 32 << 20,
            legs_max: 64,
            name_bytes_max: 256,
            memo_bytes_max: 1024,
        }
    }
}

/// Who sends a ledger command. The server sets it before each one.
#[derive(Debug, Default)]
pub struct Sender {
    /// The name of the ACL user.
    pub user: Vec<u8>,
    /// The user may not add to the memory in use.
    pub is_out_of_memory: bool,
}
