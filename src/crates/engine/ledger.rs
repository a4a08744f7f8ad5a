//! Keeps ledgers in the keyspace. Their rules are in `holdfast_ledger`. See "The ledger" in `docs/internals/state.md`.
//!
//! | modules | job |
//! |---|---|
//! | `keys` | the keys of a ledger |
//! | `values`, `store` | its tables and its journal as values; reading and writing them for a call |
//! | `volumes` | the volumes that keys list |
//! | `upkeep` | what a leader does without a call |
//! | `guard`, `refusals` | keep other commands away; settle refusals after a rollback |
//! | `whole`, `comparison`, `controls` | drop, restore and write-off; the ids that a restore would lose; its routes and seals |

mod comparison;
mod controls;
pub mod guard;
mod keys;
pub mod refusals;
pub(crate) mod store;
mod upkeep;
mod values;
pub mod volumes;
pub(crate) mod whole;

pub use keys::{
    KEY_PREFIX, import_mark_key, is_key_of, is_newer_part, is_volume_list, journal_key, keys_of,
    later_ids_key, owner_of, staged_key,
};
pub use store::{inspect, warm};
pub(crate) use upkeep::verify_all;
pub use upkeep::{damage, is_upkeep_due, shrink_largest_journal, take_upkeep_step};
pub(crate) use values::{due_of, text_of};
pub use whole::{is_arriving, is_head};

/// The name of the effect that holds a fact. It names only the ledger, but changes its other keys too.
pub const EFFECT: &[u8] = b"LEDGER.BOOK";

/// What this node keeps between calls. None of it is replicated.
#[derive(Debug, Default)]
pub(crate) struct Local {
    open: store::OpenLedgers,
    /// Those of the transaction or script that may be rolled back, if one is running.
    refusals: Option<Vec<refusals::Refusal>>,
}

/// Who sends a ledger command. The server sets it before each one.
#[derive(Debug, Default)]
pub struct Sender {
    /// The name of the ACL user.
    pub user: Vec<u8>,
    /// The user may not run LEDGER.SET on this ledger.
    pub needs_routes: bool,
    /// The user may not add to the memory in use.
    pub is_out_of_memory: bool,
}
