//! What a ledger stores and logs, and its encoding. See "Ledger" in `docs/internals/formats.md`.
//!
//! | modules | job |
//! |---|---|
//! | `codec` | numbers and texts as bytes |
//! | `amount`, `date`, `moments` | exact amounts; value dates; the times of entries |
//! | `spelling`, `id` | the ways to write a UUID or ULID; where an id is filed |
//! | `part`, `head`, `generations` | the parts of a ledger, what describes them, and those of UUIDv7 ids |
//! | `order`, `notes`, `route` | the terms of a call |
//! | `account`, `record`, `journal`, `volume` | what is stored of an account, an id, a change, and of old changes |
//! | `occasion`, `fact`, `wording` | what the leader has decided, and when; that in words |

pub(crate) mod account;
pub(crate) mod amount;
pub(crate) mod codec;
pub(crate) mod date;
pub(crate) mod fact;
pub(crate) mod generations;
pub(crate) mod head;
pub(crate) mod id;
pub mod journal;
pub(crate) mod moments;
pub(crate) mod notes;
pub(crate) mod occasion;
pub(crate) mod order;
pub(crate) mod part;
pub(crate) mod record;
pub(crate) mod route;
pub(crate) mod spelling;
pub mod volume;
pub(crate) mod wording;
