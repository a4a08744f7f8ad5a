//! Data that comes from or goes to Redis and Valkey: imports, exports and replication.

mod data_directories;
mod import;
pub(crate) mod initial_import;
mod interrupted_import;
mod json_documents;
pub(crate) mod large_keys;
mod redis_replicas;
mod replayed_commands;
mod replicaof;
mod search_indexes;
