//! openraft's two storage traits.
//!
//! | Module | Job |
//! |---|---|
//! | `log_store` | the Raft log, stored in `holdfast-wal` |
//! | `state_machine` | delivers committed entries and received snapshots to the server |

pub(crate) mod log_store;
pub(crate) mod state_machine;
pub(crate) mod term_history;
