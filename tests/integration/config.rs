//! Options from files, the environment and CONFIG SET.

mod backup_location;
mod check_config;
mod differing;
mod environment;
mod mixed_config_set;
mod mode_change_warning;
mod rewrite;
mod settings;
