//! Parses the server's command line. `holdfast_config` does the work; this module tells it the
//! version and the command names.

use std::ffi::OsString;
use std::path::Path;

use holdfast_config::start::{self, Program, Start, StartError};

use super::own_entry;
use crate::client::acl::configured::ConfiguredUsers;
use crate::client::registry::Registry;
use crate::platform::version::{REDIS_VERSION, TEST_BUILD_WARNING};

/// Parses the arguments (without the program name), the configuration file that they name, and the
/// environment.
///
/// # Errors
/// An argument, a variable or a line of the file is invalid.
pub fn parse(
    arguments: impl IntoIterator<Item = OsString>,
    commit: Option<&'static str>,
) -> Result<Start, StartError> {
    let program = program(commit);
    let mut start = start::start(arguments, std::env::vars_os(), &program, |config| {
        let error = ConfiguredUsers::read(config, &Registry::new()).err();
        error.as_ref().map(ToString::to_string)
    })?;
    if let Start::Serve(config) = &mut start {
        config.commit = commit;
        config.is_called_redis_server = is_called_redis_server();
        own_entry::complete(config).map_err(StartError::Arguments)?;
    }
    Ok(start)
}

pub(super) fn program(commit: Option<&str>) -> Program {
    Program {
        version: version_line(commit),
        commands: Registry::new().iter().map(|it| it.spec.name).collect(),
    }
}

/// Tools that start a `redis-server` for tests read its version and its standard output.
fn is_called_redis_server() -> bool {
    let program = std::env::args_os().next();
    program.is_some_and(|it| Path::new(&it).ends_with("redis-server"))
}

/// What `--version` prints. Additions go at the end, because scripts read the start.
fn version_line(commit: Option<&str>) -> String {
    let version = env!("CARGO_PKG_VERSION");
    let commit = commit.map_or_else(String::new, |commit| format!(" commit {commit}"));
    let warning = TEST_BUILD_WARNING.map_or_else(String::new, |warning| format!(" {warning}"));
    let disguise = match is_called_redis_server() {
        true => format!("Redis server v={REDIS_VERSION} "),
        false => String::new(),
    };
    format!("{disguise}holdfast {version} (speaks Redis {REDIS_VERSION}){commit}{warning}\n")
}
