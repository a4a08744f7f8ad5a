//! Parses the server's command line. `holdfast_config` does the work; this module tells it the
//! version and the command names.

use std::ffi::OsString;

use holdfast_config::start::{self, Program, Start, StartError};

use crate::client::acl::configured::ConfiguredUsers;
use crate::client::registry::Registry;
use crate::platform::version::REDIS_VERSION;

/// Parses the arguments (without the program name), the configuration file that they name, and the
/// environment.
///
/// # Errors
/// An argument, a variable or a line of the file is invalid.
pub fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<Start, StartError> {
    let version = env!("CARGO_PKG_VERSION");
    let registry = Registry::new();
    let program = Program {
        version: format!("holdfast {version} (speaks Redis {REDIS_VERSION})\n"),
        commands: registry.iter().map(|command| command.spec.name).collect(),
    };
    start::start_with_environment(arguments, std::env::vars_os(), &program, |config| {
        let error = ConfiguredUsers::read(config, &registry).err();
        error.as_ref().map(ToString::to_string)
    })
}
