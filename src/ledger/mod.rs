//! What the server does for ledgers. Their rules are in `holdfast_ledger`, and their commands in the engine.
//!
//! | module | job |
//! |---|---|
//! | `calls` | guards a ledger's keys, names the sender of a call, and waits for a moment |
//! | `rollbacks` | makes the writes beside a payment atomic |
//! | `recall` | reads old entries on another thread |
//! | `indexes` | keeps the indexes of ids and references up to date |
//! | `journals` | lets memory bound the sum of all journals |
//! | `volumes` | writes volumes, and replaces those that are lost |
//! | `alarm`, `sizes` | find broken ledgers; measure all of them |

pub(crate) mod alarm;
pub(crate) mod calls;
pub(crate) mod indexes;
pub(crate) mod journals;
pub(crate) mod recall;
pub(crate) mod rollbacks;
pub(crate) mod sizes;
pub(crate) mod volumes;

/// The state of the feature.
#[derive(Debug, Default)]
pub(crate) struct Ledgers {
    pub(crate) broken: alarm::BrokenLedgers,
    writer: volumes::VolumeWriter,
}
