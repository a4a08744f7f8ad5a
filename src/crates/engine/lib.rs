//! Holdfast's engine: the keyspace, its value types, the command handlers, and the effects that
//! followers replay. It uses no sockets, files, threads or clocks. The caller passes in time and
//! randomness.
//!
//! | modules | job |
//! |---|---|
//! | `command`, `args`, `error` | command definitions, key extraction, argument parsing, errors |
//! | `commands/` | the handlers, grouped by command family |
//! | `context`, `execute` | the interface that handlers use, and the code that runs one |
//! | `effects`, `replay` | recording the effects of commands, and applying them from the Raft log |
//! | `control`, `level` | effects that are not data commands, and the format level |
//! | `old_data` | how the effects that earlier releases logged are replayed |
//! | `state` | the declaration of each kind of replicated state other than keys |
//! | `options`, `settings` | the options that handlers read, and the values that are replicated |
//! | `clock` | the records that relate the log's time to the wall clock |
//! | `changes` | change streams: their rules, and the entries that the leader appends |
//! | `ledger` | the keys that hold a ledger, whose rules are a crate of their own |
//! | `slots` | the replicated state of cluster mode |
//! | `source` | the replicated state of an import or of REPLICAOF in a cluster |
//! | `imports` | the replicated stage of an import into a running group |
//! | `purge` | the last purge of the history |
//! | `repairs` | the replicated record of self-repairs |
//! | `batch`, `lineage` | the batch format, and the batch chain check |
//! | `keyspace/` | databases, expiry, eviction, uncommitted keys, watched keys |
//! | `value`, `values/`, `subkey` | the data types, and the elements that can have TTLs |
//! | `table/`, `packed`, `hashing` | the hash tables and allocations behind them |
//! | `relocate` | moves allocations, for defragmentation |
//! | `notify`, `number`, `pattern` | keyspace notifications, number parsing, glob patterns |
//! | `scripts`, `users` | replicated scripts, function libraries and ACL users |
//! | `search` | the definitions of search indexes, and how they read keys |
//! | `digest`, `comparison` | content digests, and the consistency check between nodes |
//! | `origin`, `newer` | translate the logged commands of other servers |
//! | `saved`, `captured` | values in RDB form, and keys copied for a snapshot |
//! | `pieces` | large collections that arrive in pieces |
//! | `prefixes` | the warning for a PREFIX that looks like a pattern |

pub mod args;
pub mod batch;
pub mod captured;
pub mod changes;
pub mod clock;
pub mod command;
pub mod commands;
pub mod comparison;
pub mod context;
pub mod control;
pub mod copies;
pub mod digest;
pub mod effects;
pub mod error;
pub mod execute;
pub mod hashing;
pub mod imports;
pub mod keyspace;
pub mod ledger;
pub mod level;
pub mod lineage;
pub mod newer;
pub mod notify;
pub mod number;
pub mod old_data;
pub mod options;
pub mod origin;
pub mod packed;
pub mod pattern;
pub mod pieces;
mod prefixes;
pub mod purge;
pub mod relocate;
pub mod repairs;
pub mod replay;
pub mod saved;
pub mod scripts;
pub mod search;
pub mod settings;
pub mod slots;
pub mod source;
pub mod state;
pub mod subkey;
pub mod table;
pub mod users;
pub mod value;
pub mod values;

pub use args::Args;
pub use command::Command;
pub use context::{Block, Caller, OnTimeout, ReadContext, WriteContext};
pub use error::CommandError;
pub use execute::{Engine, Handler, Outcome};
pub use keyspace::Keyspace;
