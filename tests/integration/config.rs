//! Options from files, the environment and CONFIG SET.

mod backup_location;
mod check_config;
mod differing;
mod environment;
mod mixed_config_set;
mod mode_of_data;
mod rewrite;
mod settings;
