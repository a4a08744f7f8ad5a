//! Options from files, the environment and CONFIG SET.

mod environment;
mod mixed_config_set;
mod mode_change_warning;
mod settings;
